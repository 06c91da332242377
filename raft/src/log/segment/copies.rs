//! Second copies of dictionaries that live entries need, but whose own entries are purged. Damage to a purged entry
//! then costs no later one.
//!
//! The copies for a file of the log are in a sparse file beside it, each at the offset of its original without tags.
//! They are never synced and need no format: an entry has the checksums of its dictionaries, so a copy that is missing,
//! torn or outdated is not used. They are removed with their file.

use std::{
    collections::HashSet,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::{
    frame::read_data,
    record::Index,
    spare::{self, numbers_with},
};
use crate::storage::fs::{self, File, OpenOptions};

const SUFFIX: &str = ".dict";

fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}{SUFFIX}"))
}

/// Writes the copies. Only the oldest file with an entry can have both purged and live ones.
#[derive(Default)]
pub(super) struct DictionaryCopies {
    /// File and offset of the first live entry at the last call.
    start: (u64, u64),
    /// Offsets of the dictionaries in that file that have a copy.
    copied: HashSet<u64>,
}

impl DictionaryCopies {
    /// Copies what the entries need after a purge, or after `added` new ones. `oldest` has the first entry.
    pub(super) fn update(&mut self, dir: &Path, index: &Index, oldest: &File, added: usize) -> io::Result<()> {
        let places = index.places();
        let Some(first) = places.front() else { return Ok(()) };
        let before = std::mem::replace(&mut self.start, (first.file, first.at));
        if before.0 != first.file {
            self.copied.clear();
        }
        let seen = if before == self.start { places.len().saturating_sub(added) } else { 0 };
        let unseen = places.range(seen..).take_while(|place| place.file == first.file);
        let mut needed = unseen.flat_map(|place| place.values.dictionaries());

        needed.try_for_each(|(at, length)| {
            if at >= first.at || !self.copied.insert(at) {
                return Ok(());
            }
            let copies = OpenOptions::new().write(true).create(true).truncate(false).open(path(dir, first.file))?;
            copies.write_all_at(&read_data(oldest, at, length)?, at)
        })
    }
}

/// The copy of the dictionary after `at` bytes of data in the file with this number, if there is one.
pub(super) fn read(dir: &Path, number: u64, at: u64, length: usize) -> Option<Vec<u8>> {
    let mut copy = vec![0; length];
    File::open(path(dir, number)).ok()?.read_exact_at(&mut copy, at).ok()?;
    copy.iter().any(|byte| *byte != 0).then_some(copy)
}

pub(super) fn remove(dir: &Path, number: u64) -> io::Result<()> {
    let path = path(dir, number);
    if fs::exists(&path) { fs::remove_file(path) } else { Ok(()) }
}

/// Removes the copies whose file is gone.
pub(super) fn remove_unused(dir: &Path) -> io::Result<()> {
    let has_file = |number: u64| {
        [spare::file_name(number), spare::set_aside_name(number)].iter().any(|name| fs::exists(dir.join(name)))
    };
    numbers_with(dir, SUFFIX)?
        .into_iter()
        .filter(|number| !has_file(*number))
        .try_for_each(|number| remove(dir, number))
}
