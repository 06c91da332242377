//! `kelson snapshot save`, and the fetching that it shares with `kelson migrate`.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;
use kelson_common::file::sync_parent;
use kelson_wire::remote::SnapshotStream;

use super::connection::{ConnectionOptions, connect};
use crate::progress::Progress;

/// A file that is removed unless it gets its real name.
pub struct Part {
    path: PathBuf,
    pub file: File,
}

impl Part {
    /// Creates `TARGET.part`.
    pub fn create(target: &Path) -> Result<Part> {
        if std::fs::metadata(target).is_ok_and(|found| !found.is_file()) {
            bail!("{} is not a regular file: name a new file", target.display());
        }
        let mut name = target.file_name().with_context(|| format!("{} names no file", target.display()))?.to_owned();
        name.push(".part");
        let path = target.with_file_name(name);
        let opened = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        Ok(Part { file: opened.with_context(|| format!("cannot write {}", path.display()))?, path })
    }

    /// Syncs and renames the snapshot, and reports it.
    pub fn finish(self, target: &Path) -> Result<()> {
        self.file.sync_all().with_context(|| format!("cannot write {}", self.path.display()))?;
        std::fs::rename(&self.path, target)
            .with_context(|| format!("cannot rename {} to {}", self.path.display(), target.display()))?;
        sync_parent(target).with_context(|| format!("cannot sync the directory of {}", target.display()))?;
        println!("Snapshot saved at {}", target.display());
        Ok(())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // Gone already where it was renamed.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[derive(Args)]
pub struct SaveOptions {
    /// Where to write the snapshot.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The endpoint to ask: a snapshot is one member's.
    #[arg(long, default_value = "http://127.0.0.1:2379", value_name = "URL")]
    pub endpoints: String,
    #[command(flatten)]
    pub connection: ConnectionOptions,
}

/// Fetches into FILE.part, checks, syncs, renames.
pub async fn run(options: SaveOptions) -> Result<()> {
    if options.endpoints.contains(',') {
        bail!("--endpoints {}: a snapshot is one member's, name one endpoint", options.endpoints);
    }
    let part = Part::create(&options.file)?;
    let (transfer, _) = connect(&[options.endpoints], &options.connection, "--endpoints").await?;
    let version = fetch(transfer.snapshot().await?, &part.file, &part.path).await?;
    part.finish(&options.file)?;
    if !version.is_empty() {
        println!("Server version {version}");
    }
    Ok(())
}

/// [`kelson_follow::download`] with a progress bar.
pub async fn fetch(stream: SnapshotStream, file: &File, path: &Path) -> Result<String, kelson_follow::Error> {
    let mut progress = None;
    let mut show = |done, total| progress.get_or_insert_with(|| Progress::bytes("fetching", total)).set(done);
    let version = kelson_follow::download(stream, file, path, &mut show).await?;
    if let Some(progress) = progress {
        progress.finish();
    }
    Ok(version)
}
