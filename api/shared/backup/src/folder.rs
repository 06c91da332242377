//! Backups in a folder. All functions block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use kelson_common::file::{replace_private, sync_parent, unless_absent};

use crate::error::{BackupError, Result};

/// Names and sizes of the files. A missing folder has none.
pub fn list(folder: &Path) -> Result<Vec<(String, u64)>> {
    let entries = unless_absent(fs::read_dir(folder)).map_err(BackupError::at("cannot read", folder))?;
    let Some(entries) = entries else { return Ok(Vec::new()) };
    let mut files = Vec::new();
    for entry in entries {
        match entry.and_then(|entry| Ok((entry.file_name(), entry.metadata()?.len()))) {
            Ok((name, bytes)) => files.extend(name.into_string().map(|name| (name, bytes))),
            // Another server may delete a file of a shared folder meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            // An incomplete list would pass an older backup off as the newest.
            Err(error) => return Err(BackupError::at("cannot read", folder)(error)),
        }
    }
    Ok(files)
}

/// The first `max_bytes` of a file; `None` if it is missing.
pub fn read(path: &Path, max_bytes: u64) -> Result<Option<Vec<u8>>> {
    let mut content = Vec::new();
    let read = File::open(path).and_then(|file| file.take(max_bytes).read_to_end(&mut content));
    unless_absent(read.map(|_| content)).map_err(BackupError::at("cannot read", path))
}

/// Creates or replaces a small private file.
pub fn write(folder: &Path, name: &str, content: &[u8]) -> Result<()> {
    let path = folder.join(name);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.and_then(|()| replace_private(&path, content)).map_err(BackupError::at("cannot write", &path))
}

/// Creates a private file with what `write` writes. It gets its name when it is complete and durable.
pub fn create(folder: &Path, name: &str, writer: &str, write: impl FnOnce(&File) -> io::Result<()>) -> Result<u64> {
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
