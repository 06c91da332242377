//! Signs that a manifest file is incomplete. Most prefixes of a YAML file are valid, so the parser does not notice.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

/// How a YAML file ends.
pub struct FileEnd {
    pub length: u64,
    pub has_newline: bool,
}

impl FileEnd {
    /// `length` must not be zero.
    pub fn read(path: &Path, length: u64) -> io::Result<FileEnd> {
        let mut last = [0_u8];
        File::open(path)?.read_exact_at(&mut last, length.saturating_sub(1))?;
        Ok(FileEnd { length, has_newline: last[0] == b'\n' })
    }
}

/// Fails if a visible process has one of the files open for writing, as during a slow download.
pub fn ensure_no_writer<'a>(files: impl Iterator<Item = &'a Path>) -> Result<()> {
    let files: Vec<PathBuf> = files.filter_map(|file| file.canonicalize().ok()).collect();
    if files.is_empty() {
        return Ok(());
    }
    for process in entries(PathBuf::from("/proc")) {
        for descriptor in entries(process.join("fd")) {
            // The permissions of the link are the descriptor's access mode.
            if let Ok(file) = fs::read_link(&descriptor)
                && files.contains(&file)
                && descriptor.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
            {
                bail!(
                    "{} is still being written: wait for the process {}, or stop it",
                    file.display(),
                    process.display()
                );
            }
        }
    }
    Ok(())
}

fn entries(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}
