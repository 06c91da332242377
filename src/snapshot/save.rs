//! `kelson snapshot save`, and the fetching that it shares with `kelson migrate`.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use kelson_common::file::sync_parent;
use kelson_wire::remote::{SnapshotStream, TransferError};
use sha2::{Digest, Sha256};

use super::connection::{ConnectionOptions, connect};
use super::file::SUM;
use crate::progress::Progress;

/// A file that is removed unless it gets its real name.
struct Part(PathBuf);

impl Drop for Part {
    fn drop(&mut self) {
        // Gone already where it was renamed.
        let _ = std::fs::remove_file(&self.0);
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
    if std::fs::metadata(&options.file).is_ok_and(|found| !found.is_file()) {
        bail!("{} is not a regular file: name a new file", options.file.display());
    }
    let (transfer, _) = connect(&[options.endpoints], &options.connection, "--endpoints").await?;
    let stream = transfer.snapshot().await?;
    let name = options.file.file_name().with_context(|| format!("{} names no file", options.file.display()))?;
    let mut part_name = name.to_owned();
    part_name.push(".part");
    let part = Part(options.file.with_file_name(part_name));
    let failed = || format!("cannot write {}", part.0.display());
    let opened = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part.0);
    let file = opened.with_context(failed)?;
    let version = fetch(stream, &file, &part.0).await?;
    file.sync_all().with_context(failed)?;
    std::fs::rename(&part.0, &options.file)
        .with_context(|| format!("cannot rename {} to {}", part.0.display(), options.file.display()))?;
    sync_parent(&options.file).with_context(|| format!("cannot sync the directory of {}", options.file.display()))?;
    println!("Snapshot saved at {}", options.file.display());
    if !version.is_empty() {
        println!("Server version {version}");
    }
    Ok(())
}

/// Why nothing came.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Transfer(#[from] TransferError),
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

/// Writes a snapshot with its checksum behind it, and checks that against what came.
/// Returns the server's version, which can be empty.
pub async fn fetch(mut stream: SnapshotStream, file: &File, path: &Path) -> Result<String, FetchError> {
    let failed = || format!("cannot write {}", path.display());
    let mut out = BufWriter::with_capacity(1 << 20, file);
    let mut hash = Sha256::new();
    let mut held: Vec<u8> = Vec::new();
    let mut version = String::new();
    let mut progress: Option<Progress> = None;
    let mut done = 0;
    while let Some(piece) = stream.next().await? {
        version = piece.version;
        let whole = done + piece.blob.len() as u64 + piece.remaining_bytes;
        done += piece.blob.len() as u64;
        progress.get_or_insert_with(|| Progress::bytes("fetching", whole)).set(done);
        // The last bytes of all are the checksum, however they are cut into pieces.
        held.extend_from_slice(&piece.blob);
        let ready = held.len().saturating_sub(SUM as usize);
        hash.update(&held[..ready]);
        out.write_all(&held[..ready]).with_context(failed)?;
        held.drain(..ready);
    }
    if let Some(progress) = progress {
        progress.finish();
    }
    let written = done.saturating_sub(SUM);
    if written == 0 || held.len() as u64 != SUM || written % 512 != 0 {
        return Err(anyhow!("sha256 checksum not found [bytes: {done}]: the snapshot broke off, try again").into());
    }
    if hash.finalize()[..] != held[..] {
        return Err(anyhow!("the snapshot does not match its SHA-256: it was damaged on its way, try again").into());
    }
    out.write_all(&held).and_then(|()| out.flush()).with_context(failed)?;
    Ok(version)
}
