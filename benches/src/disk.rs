//! Disk space of a folder, and bytes that reach its device.

use std::collections::HashSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Unit of `st_blocks` and of the kernel's device statistics, in bytes.
const SECTOR: u64 = 512;

/// Waits until the file system of `folder` has written everything.
pub(crate) fn sync(folder: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(fs::File::open(folder)?)?)
}

/// Bytes that all processes and the journal have written to the device of `folder`. `None` without a block device.
pub(crate) fn device_written(folder: &Path) -> Option<u64> {
    let device = fs::metadata(folder).ok()?.dev();
    let path = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let sectors: u64 = fs::read_to_string(path).ok()?.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * SECTOR)
}

/// Bytes that are allocated to the files below `folder`. A file with several hard links counts once.
pub(crate) fn used(folder: &Path) -> io::Result<u64> {
    allocated(folder, &mut HashSet::new())
}

fn allocated(path: &Path, seen: &mut HashSet<(u64, u64)>) -> io::Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        let is_new = seen.insert((metadata.dev(), metadata.ino()));
        return Ok(if is_new { metadata.blocks() * SECTOR } else { 0 });
    }

    let mut bytes = 0;
    for entry in fs::read_dir(path)? {
        match allocated(&entry?.path(), seen) {
            // A running server deletes files at any time.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            found => bytes += found?,
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hard_link_and_a_hole_take_no_space() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        fs::create_dir(path("state")).unwrap();
        fs::write(path("first"), crate::data::value(1, 1 << 20)).unwrap();
        fs::write(path("state/second"), crate::data::value(2, 1 << 20)).unwrap();
        fs::hard_link(path("first"), path("state/link")).unwrap();
        fs::File::create(path("hole")).unwrap().set_len(1 << 30).unwrap();
        assert_eq!(used(folder.path()).unwrap() >> 20, 2);
        assert!(used(&path("missing")).is_err());
    }
}
