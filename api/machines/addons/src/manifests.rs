//! Keeps the objects of a folder's manifests in the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use kelson_client::manifest;
use kelson_wire::kube::Transport;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::inventory::{Failures, Inventory};

/// Time between two looks at the folder. Files are read when two looks agree, so not while they are being copied.
const INTERVAL: Duration = Duration::from_secs(2);
const ENDINGS: [&str; 3] = ["json", "yaml", "yml"];
/// Bytes of all files together.
const MAX_BYTES: u64 = 64 << 20;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileState {
    path: PathBuf,
    length: u64,
    modified: SystemTime,
}

/// Applies, updates and deletes objects as the files in `folder` change, until `stop`. `server` is the name of this
/// server. A file that cannot be read stops all of that until it is corrected.
///
/// # Errors
/// None: failures are logged, and tried again.
pub async fn run(admin: Arc<dyn Transport>, folder: PathBuf, server: String, stop: CancellationToken) -> Result<()> {
    let inventory = Inventory::new(admin, &format!("kelson-manifests-{server}"));
    let work = async {
        let mut seen = None;
        let mut failures = Failures::default();
        let mut due = Instant::now();
        loop {
            let files = list(&folder);
            if files.as_ref().ok() != seen.as_ref() {
                (seen, due) = (files.ok(), Instant::now());
            } else if Instant::now() >= due {
                let result = async { sync(&inventory, &folder, files?).await };
                let pause = failures.pause_after(result.await);
                due = Instant::now() + pause;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(work).await;
    Ok(())
}

/// The manifests in the order of their names, without hidden files.
pub(crate) fn list(folder: &Path) -> Result<Vec<FileState>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let entry = entry?;
        let path = entry.path();
        let has_ending = path.extension().is_some_and(|found| ENDINGS.iter().any(|ending| found == *ending));
        if has_ending && !entry.file_name().as_encoded_bytes().starts_with(b".") {
            let file = path.metadata().with_context(|| format!("cannot read {}", path.display()))?;
            if file.is_file() {
                files.push(FileState { path, length: file.len(), modified: file.modified()? });
            }
        }
    }
    files.sort();
    Ok(files)
}

pub(crate) async fn sync(inventory: &Inventory, folder: &Path, files: Vec<FileState>) -> Result<()> {
    let bytes = files.iter().fold(0_u64, |sum, file| sum.saturating_add(file.length));
    ensure!(bytes <= MAX_BYTES, "the files in {} have more than {} MiB", folder.display(), MAX_BYTES >> 20);
    let folder = folder.to_path_buf();
    let read = move || {
        let mut manifests = Vec::new();
        for file in &files {
            manifests.extend(manifest::read(&file.path)?);
        }
        ensure!(list(&folder)? == files, "{} has changed while it was read", folder.display());
        Ok(manifests)
    };
    inventory.sync(&tokio::task::spawn_blocking(read).await??).await
}
