//! Keeps the objects of a folder's manifests in the cluster.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use kelson_kubectl::manifest;
use kelson_wire::kube::Transport;
use tokio_util::sync::CancellationToken;

use crate::failures::{Failures, Reporter};
use crate::inventory::{GracePeriod, Inventory, Origin, file_name};
use crate::partial_files::{FileEnd, ensure_no_writer};

/// Time between two looks at the folder. Files are read when two looks agree, so not while they are being copied.
const INTERVAL: Duration = Duration::from_secs(2);
/// Time for which a manifest must stay absent after these two looks before its object is deleted.
const GRACE_PERIOD: Duration = Duration::from_secs(8);
const ENDINGS: [&str; 3] = ["json", "yaml", "yml"];
/// Bytes of all files together.
const MAX_BYTES: u64 = 64 << 20;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileState {
    path: PathBuf,
    is_file: bool,
    length: u64,
    modified: SystemTime,
}

/// Applies, updates and deletes objects as the files in `folder` change, until `stop`. `server` is the name of this
/// server. A file that cannot be read stops all of that until it is corrected.
///
/// # Errors
/// None: failures are logged, and tried again.
pub async fn run(admin: Arc<dyn Transport>, folder: PathBuf, server: String, stop: CancellationToken) -> Result<()> {
    run_with(admin, folder, server, Arc::new(|_, _| {}), stop).await
}

/// [`run`] that also reports its failures, as the task `manifests`.
///
/// # Errors
/// None.
pub async fn run_with(
    admin: Arc<dyn Transport>,
    folder: PathBuf,
    server: String,
    reporter: Reporter,
    stop: CancellationToken,
) -> Result<()> {
    let inventory = Inventory::new(admin, &format!("kelson-manifests-{server}"));
    let work = async {
        let mut seen = None;
        let mut failures = Failures::new("manifests", &reporter);
        let mut grace = GracePeriod::new(GRACE_PERIOD);
        let mut due = Instant::now();
        loop {
            let files = list(&folder);
            if files.as_ref().ok() != seen.as_ref() {
                (seen, due) = (files.ok(), Instant::now());
            } else if Instant::now() >= due {
                let result = async { sync(&inventory, &folder, files?, &mut grace).await };
                let pause = failures.pause_after(result.await);
                let retry_at = Instant::now() + pause;
                due = grace.next_end.take().map_or(retry_at, |end| end.min(retry_at));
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
            files.push(FileState { path, is_file: file.is_file(), length: file.len(), modified: file.modified()? });
        }
    }
    files.sort();
    Ok(files)
}

/// Inodes are used again, and devices can get other numbers at a boot. So the time of creation has priority.
fn folder_id(folder: &Path) -> Result<String> {
    let found = folder.metadata().with_context(|| format!("cannot read {}", folder.display()))?;
    let created = found.created().ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    Ok(format!("{}-{}", found.ino(), created.map_or(found.dev().into(), |time| time.as_nanos())))
}

pub(crate) async fn sync(
    inventory: &Inventory,
    folder: &Path,
    files: Vec<FileState>,
    grace: &mut GracePeriod,
) -> Result<()> {
    let bytes = files.iter().fold(0_u64, |sum, file| sum.saturating_add(file.length));
    ensure!(bytes <= MAX_BYTES, "the files in {} have more than {} MiB", folder.display(), MAX_BYTES >> 20);
    let folder = folder.to_path_buf();
    let read = move || {
        let mut manifests = Vec::new();
        let mut origin = Origin { folder_id: folder_id(&folder)?, ..Origin::default() };
        ensure_no_writer(files.iter().map(|file| file.path.as_path()))?;
        for file in &files {
            // Container runtimes mount a folder in the place of a missing file.
            let objects = if file.is_file { manifest::read(&file.path)? } else { Vec::new() };
            if objects.is_empty() {
                origin.empty_files.push(file_name(&file.path));
            } else if file.path.extension().is_some_and(|ending| ending != "json") {
                origin.file_ends.insert(file_name(&file.path), FileEnd::read(&file.path, file.length)?);
            }
            manifests.extend(objects);
        }
        ensure!(list(&folder)? == files, "{} has changed while it was read", folder.display());
        Ok((manifests, origin))
    };
    let (manifests, origin) = tokio::task::spawn_blocking(read).await??;
    inventory.sync_from(&manifests, &origin, grace).await
}
