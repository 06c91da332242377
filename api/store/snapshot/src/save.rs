//! `kelson snapshot save`, and the fetching that it shares with `kelson migrate`.

use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use kelson_bolt::Db;
use kelson_common::failpoint;
use kelson_common::file::sync_parent;
use kelson_process::progress::Progress;
use kelson_wire::remote::SnapshotStream;
use tokio::task::spawn_blocking;

use crate::connection::StoreConnection;
use crate::file::copy_with_sum;

/// A file that is removed unless it gets its real name.
pub struct Part {
    path: PathBuf,
    file: File,
    is_renamed: bool,
}

impl Part {
    /// Creates `TARGET.part`, and locks it: two writers would replace the target by a mixture.
    pub fn create(target: &Path) -> Result<Part> {
        if std::fs::metadata(target).is_ok_and(|found| !found.is_file()) {
            bail!("{} is not a regular file: name a new file", target.display());
        }
        let mut name = target.file_name().with_context(|| format!("{} names no file", target.display()))?.to_owned();
        name.push(".part");
        let path = target.with_file_name(name);
        let opened = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
        let unwritable = || format!("cannot write {}", path.display());
        let file = opened.with_context(unwritable)?;

        // A file system without locks is still usable.
        let is_locked = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        // Another writer may have renamed the file between the two calls.
        let inode = file.metadata().with_context(unwritable)?.ino();
        if is_locked || !std::fs::metadata(&path).is_ok_and(|found| found.ino() == inode) {
            bail!("another command writes {}: wait for it, or name another file", target.display());
        }
        file.set_len(0).with_context(unwritable)?;
        Ok(Part { path, file, is_renamed: false })
    }

    /// Writes the pages of a backend and their checksum, and makes the file `target`.
    pub fn finish_with(self, pages: File, target: &Path) -> Result<()> {
        copy_with_sum(pages, &self.file).with_context(|| format!("cannot write {}", target.display()))?;
        failpoint::check("archive-restore/replace")?;
        self.finish(target)
    }

    /// Syncs and renames the snapshot, and reports it.
    fn finish(mut self, target: &Path) -> Result<()> {
        self.file.sync_all().with_context(|| format!("cannot write {}", self.path.display()))?;
        failpoint::check("snapshot-save/rename")?;
        std::fs::rename(&self.path, target)
            .with_context(|| format!("cannot rename {} to {}", self.path.display(), target.display()))?;
        self.is_renamed = true;
        sync_parent(target).with_context(|| format!("cannot sync the directory of {}", target.display()))?;
        println!("Snapshot saved at {}", target.display());
        Ok(())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // After the rename the path may be that of the next writer.
        if !self.is_renamed {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Fetches into FILE.part, checks, syncs, renames.
pub async fn from_store(store: &StoreConnection, target: &Path) -> Result<()> {
    let part = Part::create(target)?;
    let (transfer, _) = store.connect().await?;
    failpoint::check("snapshot-save/fetch")?;
    let version = fetch(transfer.snapshot().await?, &part.file, &part.path).await?;

    // The checksum only covers the transfer. A damaged store must not replace a usable snapshot.
    let path = part.path.clone();
    let checked = spawn_blocking(move || Db::open(&path)?.status(|_| {})).await?;
    if let Err(damage) = checked {
        // It may be the last copy before a repair.
        let kept = part.path.with_extension("damaged");
        part.finish(&kept)?;
        bail!(
            "the member has sent a damaged snapshot, kept as {}: ask another member if there is one ({damage})",
            kept.display()
        );
    }
    part.finish(target)?;
    if !version.is_empty() {
        println!("Server version {version}");
    }
    Ok(())
}

/// [`kelson_follow::download`] with a progress bar.
pub(crate) async fn fetch(stream: SnapshotStream, file: &File, path: &Path) -> Result<String, kelson_follow::Error> {
    let mut bar = None;
    let mut show = |done, total| bar.get_or_insert_with(|| Progress::bytes("fetching", total)).set(done);
    kelson_follow::download(stream, file, path, &mut show).await
}
