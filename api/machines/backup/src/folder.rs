//! Backups in a folder. All functions block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use kelson_common::file::sync_parent;

use crate::error::BackupError;

/// Names and sizes of the files. A missing folder has none.
pub fn list(folder: &Path) -> Result<Vec<(String, u64)>, BackupError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(BackupError::at("cannot read", folder))?,
    };
    // Another server may delete a file of a shared folder meanwhile.
    let describe = |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()));
    Ok(entries.flatten().filter_map(describe).collect())
}

/// Creates a private file with what `write` writes. It gets its name when it is complete and durable.
pub fn create(
    folder: &Path,
    name: &str,
    writer: &str,
    write: impl FnOnce(&File) -> io::Result<()>,
) -> Result<u64, BackupError> {
    // The name has no time, so that the next backup replaces what a killed server has left.
    let unfinished = folder.join(format!(".{writer}.unfinished"));
    let path = folder.join(name);
    let steps = || -> io::Result<u64> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let _ = fs::remove_file(&unfinished);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        write(&file)?;
        file.sync_all()?;
        fs::rename(&unfinished, &path)?;
        sync_parent(&path)?;
        Ok(file.metadata()?.len())
    };
    let created = steps();
    if created.is_err() {
        let _ = fs::remove_file(&unfinished);
    }
    created.map_err(BackupError::at("cannot write", &path))
}
