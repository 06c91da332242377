//! Replaces a copy that lacks changes which etcd has compacted.
//!
//! The coordinator imports a new snapshot beside its data, records a [`Replacement`], and starts again as the only
//! member of a cluster with a new ID. Each other member sees that ID, records a replacement too, and joins again.
//!
//! - Only a copy before its cut-over is replaced, so etcd has all that is discarded.
//! - A start repeats a recorded replacement from its beginning, until the record is removed.
//! - Members of two copies never talk raft to each other.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kelson_common::failpoint;
use kelson_common::file::{replace_private, sync_parent, unless_absent};
use kelson_raft::{Config, Data, DataImport, Dial, Dialing, discover_cluster};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::import::copy_into;
use super::journal::{Copies, FOLDER, Journal};
use crate::error::{Error, Result};
use crate::feed::unix_ms;
use crate::source::Source;

pub(super) const OVERTAKEN: &str = "etcd has compacted changes that the copy lacks";

/// The pause between two attempts doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// Time without an attempt after which the pauses begin anew.
const QUIET_TIME: Duration = Duration::from_secs(3600);

fn since_last(copies: Copies) -> Duration {
    Duration::from_millis((unix_ms(SystemTime::now()) - copies.time_ms).try_into().unwrap_or(0))
}

/// The time until the next attempt may begin. Each one makes etcd send its whole file.
pub(super) fn pause(copies: Copies) -> Duration {
    let Some(doublings) = copies.recent.checked_sub(1) else { return Duration::ZERO };
    let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(doublings)).min(MAX_PAUSE);
    pause.saturating_sub(since_last(copies))
}

pub(super) fn count_attempt(copies: Copies) -> Copies {
    let recent = if since_last(copies) < QUIET_TIME { copies.recent } else { 0 };
    Copies { total: copies.total + 1, recent: recent + 1, time_ms: unix_ms(SystemTime::now()) }
}

/// Imports a new snapshot beside the data of the running coordinator, and records the replacement.
pub(super) async fn stage(source: &Source, data_dir: &Path, journal: Journal) -> Result<()> {
    // An earlier attempt may have recorded the files that are removed next.
    Replacement::clear(data_dir)?;
    let staged = Replacement::staged(data_dir);
    failpoint::check("migration-recopy/fetch")?;
    let directory = DataImport::begin(Config::new("copy", Data::Dir(staged)))?;
    let auth = copy_into(source, directory, Box::new(|_| Ok(()))).await?;

    let copies = Copies { time_ms: unix_ms(SystemTime::now()), ..journal.copies };
    let journal = Journal { auth, has_diverged: false, copies, ..journal };
    Replacement { cluster: rand::random_range(1..=u64::MAX), journal: Some(journal) }.save(data_dir)
}

/// The record that a member's data must make way for a new copy.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Replacement {
    /// The ID of the new copy's cluster.
    cluster: u64,
    /// The next journal of the coordinator.
    journal: Option<Journal>,
}

impl Replacement {
    pub(super) fn of_follower(cluster: u64) -> Replacement {
        Replacement { cluster, journal: None }
    }

    fn path(data_dir: &Path) -> PathBuf {
        data_dir.join(FOLDER).join("replacement.json")
    }

    fn staged(data_dir: &Path) -> PathBuf {
        data_dir.join(FOLDER).join("copy")
    }

    /// The record in `data_dir`, if there is one.
    ///
    /// # Errors
    /// If it is unreadable.
    pub fn load(data_dir: &Path) -> Result<Option<Replacement>> {
        let path = Replacement::path(data_dir);
        let loaded = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        unless_absent(loaded).map_err(Error::at("cannot read", &path))
    }

    pub(super) fn save(&self, data_dir: &Path) -> Result<()> {
        let path = Replacement::path(data_dir);
        failpoint::check("migration-recopy/record")?;
        let encoded = serde_json::to_vec(self).map_err(io::Error::from);
        encoded.and_then(|bytes| replace_private(&path, bytes)).map_err(Error::at("cannot write", &path))
    }

    /// Whether the member has the new copy. Otherwise it must join the coordinator.
    pub fn has_copy(&self) -> bool {
        self.journal.is_some()
    }

    /// Discards the data of the stopped member of `config`, and gives the coordinator its new copy.
    ///
    /// # Errors
    /// If the directory is in use or cannot be written.
    pub async fn apply(self, config: Config) -> Result<()> {
        let Data::Dir(data_dir) = config.data.clone() else { return Ok(()) };
        let apply = move || -> Result<()> {
            failpoint::check("migration-recopy/discard")?;
            mark_unfinished(&data_dir, config.log_dir.as_deref()).map_err(Error::at("cannot clear", &data_dir))?;
            let Some(journal) = self.journal else {
                // An import clears an unfinished directory, and leaves nothing behind when it is dropped.
                drop(DataImport::begin(config)?);
                return Ok(());
            };
            failpoint::check("migration-recopy/install")?;
            let config = Config { cluster_id: self.cluster, ..config };
            DataImport::from_checkpoint(config, &Replacement::staged(&data_dir).join("state"), 0)?;
            failpoint::check("migration-recopy/journal")?;
            journal.save(&data_dir)
        };
        spawn_blocking(apply).await?
    }

    /// Ends the replacement. That must precede the start of the new data.
    ///
    /// # Errors
    /// If the files cannot be deleted.
    pub fn remove(data_dir: &Path) -> Result<()> {
        failpoint::check("migration-recopy/finish")?;
        Replacement::clear(data_dir)
    }

    fn clear(data_dir: &Path) -> Result<()> {
        let path = Replacement::path(data_dir);
        let removed = unless_absent(fs::remove_file(&path)).and_then(|_| sync_parent(&path));
        removed.map_err(Error::at("cannot delete", &path))?;
        let staged = Replacement::staged(data_dir);
        unless_absent(fs::remove_dir_all(&staged)).map(drop).map_err(Error::at("cannot delete", &staged))
    }
}

/// Makes a member's directory that of an interrupted [`DataImport`], whose mark names a log that is elsewhere.
fn mark_unfinished(data_dir: &Path, log_dir: Option<&Path>) -> io::Result<()> {
    let lock = File::options().create(true).truncate(false).write(true).open(data_dir.join("lock"))?;
    lock.try_lock().map_err(|_| io::Error::other("another process uses it"))?;
    // A state that the old cluster has sent would replace the new one.
    unless_absent(fs::remove_file(data_dir.join("received")))?;
    unless_absent(fs::remove_dir_all(data_dir.join("incoming")))?;
    let log_dir = log_dir.map(std::path::absolute).transpose()?.unwrap_or_default();
    replace_private(&data_dir.join("unfinished"), log_dir.as_os_str().as_encoded_bytes())
}

/// Connects only to members of the same copy. Raft would end a member that meets too many with another history.
pub(super) struct ClusterDial {
    pub inner: Arc<dyn Dial>,
    peers: watch::Sender<Peers>,
}

#[derive(Clone, Copy, PartialEq)]
enum Peers {
    /// The node is not open yet.
    Unknown,
    OfCluster(u64),
    All,
}

impl ClusterDial {
    pub fn new(inner: Arc<dyn Dial>) -> ClusterDial {
        ClusterDial { inner, peers: watch::Sender::new(Peers::Unknown) }
    }

    /// Connections wait for the first call.
    pub fn restrict_to(&self, cluster: Option<u64>) {
        self.peers.send_replace(cluster.map_or(Peers::All, Peers::OfCluster));
    }
}

impl Dial for ClusterDial {
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a> {
        Box::pin(async move {
            let mut known = self.peers.subscribe();
            let peers = *known.wait_for(|peers| *peers != Peers::Unknown).await.map_err(io::Error::other)?;
            if let Peers::OfCluster(own) = peers
                && discover_cluster(&*self.inner, url).await?.cluster != own
            {
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, "it has another copy of etcd"));
            }
            self.inner.dial(url).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_between_copies_grows_to_a_bound_and_shrinks_after_a_quiet_time() {
        let mut copies = Copies::default();
        assert_eq!(pause(copies), Duration::ZERO);
        for attempt in 1..100 {
            copies = count_attempt(copies);
            let wanted = Duration::from_secs(1 << attempt.min(20)).min(MAX_PAUSE);
            assert!(pause(copies) <= wanted && pause(copies) > wanted / 2, "{attempt}");
        }

        copies.time_ms -= QUIET_TIME.as_millis() as i64;
        assert_eq!(pause(copies), Duration::ZERO);
        let copies = count_attempt(copies);
        assert!(copies.total == 100 && pause(copies) <= FIRST_PAUSE);
    }
}
