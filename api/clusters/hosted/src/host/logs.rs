//! The logs that queries read: a cache of the copies in S3, with those of all members of a cluster as one log store.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use kelson_clusters::logs::LogFolders;
use kelson_clusters::logs::collector::Content;

use super::KubernetesHost;
use super::copies::LOGS;
use crate::bucket::Bucket;
use crate::names::DATA_DIR;
use crate::tree::{Chunk, ChunkSource, FileTree};

/// Most bytes in the cache, and the time after its last query for which a cluster stays in it.
const MAX_BYTES: u64 = 4 << 30;
const RETENTION: Duration = Duration::from_secs(300);

/// By uid.
#[derive(Default)]
pub struct LogCache(HashMap<String, CachedLogs>);

struct CachedLogs {
    files: BTreeMap<String, Vec<Chunk>>,
    bytes: u64,
    used: Instant,
}

fn folder(uid: &str) -> FileTree {
    FileTree(Path::new(DATA_DIR).join("logs").join(uid))
}

/// Members number their segments alike, so the place of the member is appended to the number.
fn merged_path(path: &str, member: usize) -> String {
    let name = path.rfind('/').unwrap_or(0);
    let end = path[name..].find(['_', '.']).map_or(path.len(), |length| name + length);
    format!("{}{member:03}{}", &path[..end], &path[end..])
}

impl LogCache {
    async fn update(&mut self, uid: &str, bucket: &Bucket) -> Result<()> {
        for (unused, _) in self.0.extract_if(|other, logs| other != uid && logs.used.elapsed() > RETENTION) {
            folder(&unused).remove()?;
        }
        let target = folder(uid);
        let mut earlier = match self.0.remove(uid) {
            Some(logs) => logs.files,
            // A failed update may have left files.
            None => target.remove().map(|()| BTreeMap::new())?,
        };
        let others: u64 = self.0.values().map(|logs| logs.bytes).sum();

        let mut logs = CachedLogs { files: BTreeMap::new(), bytes: 0, used: Instant::now() };
        for (member, name) in bucket.tree_names(LOGS).await?.into_iter().enumerate() {
            let stored = bucket.tree(&name);
            let manifest = stored.manifest().await?;
            logs.bytes = logs.bytes.saturating_add(manifest.bytes());
            ensure!(logs.bytes <= MAX_BYTES - others, "recent queries have read 4 GiB of logs; ask for fewer clusters");
            for (path, chunks) in manifest.files {
                let path = merged_path(&path, member);
                let present = earlier.remove(&path).unwrap_or_default();
                let same = chunks.iter().zip(&present).take_while(|(new, old)| new == old).count();
                for chunk in &chunks[same..] {
                    let bytes = stored.read(&path, chunk).await?;
                    target.write(&path, chunk.offset, &bytes)?.set_len(chunk.offset + chunk.length)?;
                }
                logs.files.insert(path, chunks);
            }
        }

        for gone in earlier.keys() {
            std::fs::remove_file(target.resolve(gone)?)?;
        }
        self.0.insert(uid.into(), logs);
        Ok(())
    }
}

impl KubernetesHost {
    async fn fetch_logs(&self, uid: &str) -> Result<()> {
        let bucket = self.environment.bucket(uid)?;
        let Ok(cluster) = self.existing(uid) else { return self.logs.lock().await.update(uid, &bucket).await };
        let copied = cluster.copy_logs().await;
        let _copying = cluster.copying.lock().await;
        self.logs.lock().await.update(uid, &bucket).await.and(copied)
    }

    async fn delete_logs(&self, uid: &str) -> Result<()> {
        self.environment.bucket(uid)?.delete(LOGS).await?;
        self.logs.lock().await.0.remove(uid);
        folder(uid).remove()
    }
}

fn as_io_error(error: anyhow::Error) -> std::io::Error {
    std::io::Error::other(format!("{error:#}"))
}

impl LogFolders for KubernetesHost {
    fn log_folder(&self, uid: &str) -> Option<PathBuf> {
        Some(folder(uid).0)
    }

    fn log_files(&self, _uid: &str) -> Vec<(PathBuf, Content)> {
        Vec::new()
    }

    fn workspaces_folder(&self) -> Option<PathBuf> {
        None
    }

    fn fetch<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        self.fetch_logs(uid).map_err(as_io_error).boxed()
    }

    fn discard<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        self.delete_logs(uid).map_err(as_io_error).boxed()
    }
}
