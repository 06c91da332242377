//! Reads past the page cache (`O_DIRECT`). They see what the disk has, and evict nothing.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::OFlags;

/// Position, length and memory of a direct read are multiples of this many bytes.
pub(super) const ALIGNMENT: usize = 4096;

pub(super) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path)
}

/// Whether the file system of a RocksDB directory has direct reads.
pub(super) fn is_supported(directory: &Path) -> bool {
    let mut buffer = vec![0; 2 * ALIGNMENT];
    let start = buffer.as_ptr().align_offset(ALIGNMENT);
    open(&directory.join("CURRENT")).and_then(|file| file.read_at(&mut buffer[start..][..ALIGNMENT], 0)).is_ok()
}
