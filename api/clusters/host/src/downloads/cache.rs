//! The cache of downloads. A folder is filled under another name, synced and then renamed, so it is complete or absent.
//! A lock lets one process fill it while the others wait.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use kelson_common::file::{replace, sync_parent, unless_absent};
use kelson_programs::flags::tool::variable;

use super::checksums;
use crate::sudo;

/// Variable with the folder of the cache.
const VARIABLE: &str = "KELSON_PROGRAM_CACHE";
/// File in each entry with its origins as comments, and the checksums of its programs as `sha256sum` prints them.
pub(super) const CONTENTS: &str = "SHA256SUMS";

/// The folder of the cache. It need not exist.
pub fn folder() -> Result<PathBuf> {
    if let Some(named) = variable(VARIABLE) {
        return Ok(std::path::absolute(named)?);
    }
    let in_home = || variable("HOME").map(|home| Path::new(&home).join(".cache"));
    let base = variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(in_home);
    let base = std::path::absolute(base.with_context(|| format!("HOME is not set: name a folder in {VARIABLE}"))?)?;

    // `sudo -E` keeps the user's HOME. Files of root in it would break that user's later downloads.
    let owner = base.ancestors().find_map(|folder| folder.metadata().ok()).map(|found| found.uid());
    let base = if sudo::is_root() && owner != Some(0) { sudo::home_of_root().join(".cache") } else { base };
    Ok(base.join("kelson/programs"))
}

/// One folder of the cache.
pub struct Entry {
    folder: PathBuf,
    unfinished: PathBuf,
    lock: PathBuf,
    /// The first lines of [`CONTENTS`]. Another release of Kelson can fill the folder from other files.
    heading: String,
}

impl Entry {
    pub fn new(cache: &Path, name: &str, origins: &[&str]) -> Entry {
        Entry {
            folder: cache.join(name),
            unfinished: cache.join(format!(".{name}.unfinished")),
            lock: cache.join(format!(".{name}.lock")),
            heading: origins.iter().map(|origin| format!("# {origin}\n")).collect(),
        }
    }

    /// Returns the folder. If it is absent or has changed, `fill` first writes its files into an empty folder.
    pub fn get_or_fill(self, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
        if self.is_intact() {
            return Ok(self.folder);
        }
        let unwritable = || format!("cannot write {} (change it with {VARIABLE})", self.folder.display());
        let _lock = self.take_lock().with_context(unwritable)?;
        if self.is_intact() {
            return Ok(self.folder);
        }
        if self.folder.exists() {
            eprintln!("warning: {} has changed since its download, and is replaced", self.folder.display());
        }

        // A killed process can have left it.
        unless_absent(fs::remove_dir_all(&self.unfinished)).with_context(unwritable)?;
        DirBuilder::new().mode(0o755).create(&self.unfinished).with_context(unwritable)?;
        let filled = fill(&self.unfinished).and_then(|()| self.commit().with_context(unwritable));
        if filled.is_err() {
            // Otherwise the next attempt removes it.
            let _ = fs::remove_dir_all(&self.unfinished);
        }
        filled.map(|()| self.folder)
    }

    /// Reads only the programs that were written after their checksums: reading all would delay each start.
    fn is_intact(&self) -> bool {
        let contents = self.folder.join(CONTENTS);
        let modified = |file: &Path| file.metadata().and_then(|found| found.modified());
        let Ok(text) = fs::read_to_string(&contents) else { return false };
        let Ok(listed_at) = modified(&contents) else { return false };
        let Some(list) = text.strip_prefix(&self.heading) else { return false };

        let is_unchanged = |(checksum, name): (&str, &str)| {
            let file = self.folder.join(name);
            modified(&file).is_ok_and(|time| time < listed_at)
                || checksums::of_file(&file).is_ok_and(|found| found == checksum)
        };
        !list.is_empty() && checksums::entries(list).all(is_unchanged)
    }

    fn take_lock(&self) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o755).create(self.lock.parent().unwrap_or(Path::new("/")))?;
        let lock = File::options().create(true).append(true).open(&self.lock)?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => {
                eprintln!("waiting for another process, which downloads {}", self.folder.display());
                lock.lock()?;
            }
            locked => locked?,
        }
        Ok(lock)
    }

    fn commit(&self) -> io::Result<()> {
        let mut text = self.heading.clone();
        for entry in fs::read_dir(&self.unfinished)? {
            let entry = entry?;
            File::open(entry.path())?.sync_all()?;
            text += &format!("{}  {}\n", checksums::of_file(&entry.path())?, entry.file_name().display());
        }
        replace(&self.unfinished.join(CONTENTS), text, 0o644)?;

        unless_absent(fs::remove_dir_all(&self.folder))?;
        fs::rename(&self.unfinished, &self.folder)?;
        sync_parent(&self.folder)
    }
}
