//! The data directory of a stopped etcd: one that `etcdutl snapshot restore` has made, or one on which an etcd has run.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use kelson_bolt::{Db, Wal, schema};
use kelson_raft::Member;
use serde::Deserialize;

/// The subdirectory of a data directory that holds an etcd's data.
pub const MEMBER: &str = "member";

/// Why the data of an etcd cannot be used. Each text includes its cause.
#[derive(Debug, thiserror::Error)]
pub enum EtcdDirectoryError {
    /// The backend file cannot be opened or locked.
    #[error("cannot {action} {}: {cause}", .path.display())]
    Io { action: &'static str, path: PathBuf, cause: io::Error },
    /// An etcd holds the lock of this directory.
    #[error("an etcd is running on {}: stop it, or name its URL with --from", .0.display())]
    InUse(PathBuf),
    /// The write-ahead log cannot be read.
    #[error("without its log an etcd's data may not be complete: {0}")]
    Wal(kelson_bolt::Error),
    /// The backend file is damaged.
    #[error("{0}")]
    Backend(kelson_bolt::Error),
    /// The etcd was killed, and would apply these entries from its log at the next start.
    #[error(
        "the last {entries} entries of {} are in its write-ahead log alone: start the etcd on it once more and stop it \
         with SIGTERM. etcd 3.4 always leaves such entries: start it, and name its URL with --from",
        .path.display()
    )]
    Unapplied { entries: u64, path: PathBuf },
    /// The record of a member is not the expected JSON.
    #[error("member {id:x} in the etcd's data: {cause}")]
    Member { id: u64, cause: serde_json::Error },
}

/// The data of a stopped etcd.
pub struct EtcdDirectory {
    /// The backend file.
    pub db: Db,
    /// The member that the data belongs to.
    pub(crate) wal: Wal,
    pub(crate) members: Vec<Member>,
    /// File lock. Keeps an etcd from starting on the directory meanwhile.
    _lock: File,
}

/// A member as etcd stores it, JSON.
#[derive(Deserialize)]
struct StoredMember {
    #[serde(default)]
    name: String,
    #[serde(default, rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
}

impl EtcdDirectory {
    /// Opens `member/` of a data directory. The write-ahead log lies in it, or in `wal_dir`.
    ///
    /// # Errors
    /// Where it is in use, damaged, or does not hold all that the etcd has acknowledged.
    pub fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<EtcdDirectory, EtcdDirectoryError> {
        let path = data_dir.join(MEMBER).join("snap/db");
        let failed = |action, cause| EtcdDirectoryError::Io { action, path: path.clone(), cause };
        let lock = File::open(&path).map_err(|cause| failed("open", cause))?;
        lock.try_lock_shared().map_err(|error| match error {
            TryLockError::WouldBlock => EtcdDirectoryError::InUse(data_dir.into()),
            TryLockError::Error(cause) => failed("lock", cause),
        })?;
        let wal_dir = wal_dir.map_or_else(|| data_dir.join(MEMBER).join("wal"), PathBuf::from);
        let wal = Wal::read(&wal_dir).map_err(EtcdDirectoryError::Wal)?;
        let db = Db::open(&path).map_err(EtcdDirectoryError::Backend)?;
        let parts = schema::parts(&db).map_err(EtcdDirectoryError::Backend)?;
        if parts.consistent_index < wal.last {
            let entries = wal.last - parts.consistent_index;
            return Err(EtcdDirectoryError::Unapplied { entries, path: data_dir.into() });
        }
        let members = parts.members.iter().map(|(id, stored)| member(*id, stored)).collect::<Result<_, _>>()?;
        Ok(EtcdDirectory { db, wal, members, _lock: lock })
    }
}

fn member(id: u64, stored: &str) -> Result<Member, EtcdDirectoryError> {
    let StoredMember { name, peer_urls, is_learner } =
        serde_json::from_str(stored).map_err(|cause| EtcdDirectoryError::Member { id, cause })?;
    Ok(Member { id, name, peer_urls, is_learner, ..Member::default() })
}
