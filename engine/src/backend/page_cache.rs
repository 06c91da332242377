//! Keeps history that is written fast from filling the page cache.
//!
//! Reads ask for the newest versions, which are mostly in the newest files. If all files stayed cached, a burst of
//! updates would take new pages at its whole rate: that evicts the data of other processes, and in a virtual machine
//! the host must first provide each page. With older files released, a flush reuses their pages.
//!
//! Files that were written at a low rate stay cached, because RocksDB reads them again to drop their history.

use std::fs::File;
use std::path::Path;

use rocksdb::LiveFile;
use rustix::fs::{Advice, fadvise};

/// A table of RocksDB. Newer ones have higher numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct TableFile {
    number: u64,
    bytes: u64,
}

impl TableFile {
    pub fn of(file: &LiveFile) -> Option<TableFile> {
        let number = Path::new(&file.name).file_stem()?.to_str()?.parse().ok()?;
        Some(TableFile { number, bytes: file.size as u64 })
    }

    /// Releases the cached pages of the file in `directory`. A compaction may have deleted it.
    pub fn release(self, directory: &Path) -> std::io::Result<()> {
        let file = File::open(directory.join(format!("{:06}.sst", self.number)))?;
        Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
    }
}

/// Chooses the files to release.
#[derive(Default)]
pub(super) struct CachedFiles {
    /// Files up to this number are released, or stay cached. `None` before the first choice.
    decided: Option<u64>,
}

impl CachedFiles {
    /// Returns the files that are new since a call without `is_busy` and not among the newest `kept_bytes`, each once.
    pub fn outdated(&mut self, mut files: Vec<TableFile>, kept_bytes: u64, is_busy: bool) -> Vec<TableFile> {
        files.sort_unstable_by_key(|file| std::cmp::Reverse(file.number));
        let Some(decided) = self.decided.filter(|_| is_busy) else {
            self.decided = Some(files.first().map_or(0, |newest| newest.number));
            return Vec::new();
        };
        let mut newer_bytes = 0;
        files.retain(|file| {
            let is_outdated = file.number > decided && newer_bytes >= kept_bytes;
            newer_bytes += file.bytes;
            is_outdated
        });
        self.decided = Some(files.first().map_or(decided, |newest| newest.number));
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_files_of_a_burst_are_released_and_each_once() {
        let mut cached = CachedFiles::default();
        let mut outdated = |count, kept_bytes, is_busy| {
            let files = (1..=count).map(|number| TableFile { number, bytes: 10 }).collect();
            cached.outdated(files, kept_bytes, is_busy).iter().map(|file| file.number).collect::<Vec<_>>()
        };
        assert_eq!(outdated(3, 20, true), [0; 0], "files of an earlier start");
        assert_eq!(outdated(7, 70, true), [0; 0], "no history");
        assert_eq!(outdated(7, 20, true), [5, 4]);
        assert_eq!(outdated(8, 11, true), [6]);
        assert_eq!(outdated(12, 20, false), [0; 0]);
        assert_eq!(outdated(15, 20, true), [13]);
    }

    #[test]
    fn the_files_of_rocksdb_are_found_and_stay_readable() {
        let dir = tempfile::tempdir().unwrap();
        let db = rocksdb::DB::open_default(dir.path()).unwrap();
        db.put("key", "value").unwrap();
        db.flush().unwrap();
        TableFile::of(&db.live_files().unwrap()[0]).unwrap().release(dir.path()).unwrap();
        assert_eq!(db.get("key").unwrap().as_deref(), Some(&b"value"[..]));
    }
}
