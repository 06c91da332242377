//! Disk space that is set aside for a start on a full disk. The store writes when it opens, and only a running server
//! has a kubelet that makes room.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::fs::FallocateFlags;

use crate::data_dir::{DataDir, free_bytes};

pub const FILE: &str = "reserve";
const RESERVE_BYTES: u64 = 64 << 20;
/// Free bytes from which the reserve is made.
const AMPLE_BYTES: u64 = 4 * RESERVE_BYTES;
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Frees the reserve if the disk has less room than that.
pub fn release_if_full(dir: &DataDir) {
    let free = free_bytes(dir.path()).unwrap_or(u64::MAX);
    release(&dir.path().join(FILE), free);
}

/// Makes the reserve whenever it is missing and the disk has room. Runs until it is dropped.
pub async fn replenish(dir: DataDir) -> anyhow::Result<()> {
    loop {
        let dir = dir.clone();
        let make = move || allocate(&dir.path().join(FILE), free_bytes(dir.path())?);
        // A server can do without it.
        if let Err(error) = tokio::task::spawn_blocking(make).await? {
            tracing::debug!(%error, "no disk space is reserved");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn release(path: &Path, free: u64) {
    if free < RESERVE_BYTES && fs::remove_file(path).is_ok() {
        tracing::warn!("the disk of {} is full, and the server starts on that reserve: make room", path.display());
    }
}

fn allocate(path: &Path, free: u64) -> io::Result<()> {
    if free < AMPLE_BYTES || fs::metadata(path).is_ok_and(|file| file.len() == RESERVE_BYTES) {
        return Ok(());
    }
    Ok(rustix::fs::fallocate(File::create(path)?, FallocateFlags::empty(), 0, RESERVE_BYTES)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_reserve_is_made_with_ample_room_and_freed_on_a_full_disk() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let reserved = || fs::metadata(&path).is_ok_and(|file| file.blocks() * 512 >= RESERVE_BYTES);

        allocate(&path, AMPLE_BYTES - 1).unwrap();
        assert!(!reserved());

        allocate(&path, AMPLE_BYTES).unwrap();
        release(&path, RESERVE_BYTES);
        assert!(reserved());

        release(&path, 0);
        assert!(!reserved());
    }
}
