//! A region's own copies of downloaded programs. Nodes run from these, so the user can clear the cache at any time.

use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::path::{Path, PathBuf};

use kelson_common::file::sync_parent;

use super::cache::CONTENTS;

/// Whether a folder is an entry of this user's cache.
pub fn is_cached(folder: &Path) -> bool {
    super::cache_folder().is_ok_and(|cache| folder.parent() == Some(&cache)) && folder.join(CONTENTS).is_file()
}

/// Links or copies an entry of the cache into the data directory of a region, and returns the new folder.
pub fn copy_to_region(entry: &Path, region: &Path) -> io::Result<PathBuf> {
    // Entries with one name can come from different mirrors.
    let mut contents = DefaultHasher::new();
    contents.write(&fs::read(entry.join(CONTENTS))?);
    let programs = region.join("programs");
    let copy = programs.join(format!("{}-{:016x}", entry.file_name().unwrap_or_default().display(), contents.finish()));
    if copy.exists() {
        return Ok(copy);
    }

    fs::create_dir_all(&programs)?;
    let unfinished = tempfile::tempdir_in(&programs)?;
    for file in fs::read_dir(entry)? {
        let file = file?;
        let target = unfinished.path().join(file.file_name());
        if fs::hard_link(file.path(), &target).is_err() {
            fs::copy(file.path(), &target)?;
            fs::File::open(&target)?.sync_all()?;
        }
    }
    fs::File::open(unfinished.path())?.sync_all()?;
    match fs::rename(unfinished.path(), &copy) {
        // Another command was faster.
        Err(_) if copy.exists() => {}
        renamed => renamed?,
    }
    sync_parent(&copy)?;
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_programs_of_a_region_outlast_the_cache_and_follow_its_contents() {
        let folder = tempfile::tempdir().unwrap();
        let entry = folder.path().join("runc-1");
        let builds = ["first", "second", "first"];
        let copies = builds.map(|build| {
            fs::create_dir(&entry).unwrap();
            fs::write(entry.join(CONTENTS), build).unwrap();
            fs::write(entry.join("runc"), build).unwrap();
            let copy = copy_to_region(&entry, folder.path()).unwrap();
            fs::remove_dir_all(&entry).unwrap();
            copy
        });
        assert_eq!(copies[0], copies[2]);
        assert_eq!(copies.map(|copy| fs::read_to_string(copy.join("runc")).unwrap()), builds);
    }
}
