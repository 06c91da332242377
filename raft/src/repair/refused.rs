//! Repairs a data directory before its node starts. No file of state or log changes until a whole state has arrived.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kelson_engine::{Engine, RocksBackend, backend::remedy};
use openraft::LogIdOptionExt;
use tokio::time::Instant;

use super::{
    peer_list::PeerList,
    sources::{Promises, Requirement, SOLE_VOTER, Sources},
};
use crate::{
    Config, Data, Error,
    codec::{self, Identity},
    healing::{Repair, count_repair},
    log::{
        self,
        disk::{LogChange, Meta},
        segment::{self, LogEnd, Loss, SegmentDisk},
    },
    peer::{DirStaging, Receiving},
    runtime::task::blocking,
    state::applied::log_id,
    storage::{
        dir::{self, DataDir},
        segments::SegmentThreshold,
    },
    types::LogId,
};

/// Time for which a refused start waits for other members that can repair it. A running transfer is not ended.
const PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 3 } else { 30 });
const PAUSE: Duration = Duration::from_millis(200);
/// The remedy for a member whose files may have the only copy of a write.
const SALVAGE: &str = "write all that can be read into a snapshot (kelson snapshot salvage), move the data aside, \
                       restore that snapshot or a backup, and add the other members again with empty data directories";

/// The damaged part of a member.
#[derive(Clone, Copy)]
enum Damage {
    /// Only the state. The log stays, with the vote and all entries.
    State(Requirement),
    /// The log, which is replaced together with the state. `applied` is the position of the state, if it can be read.
    Log { applied: Option<LogId> },
}

/// A locked data directory of a member with others.
struct Directory {
    dir: DataDir,
    log_dir: PathBuf,
    list: PeerList,
}

/// Tries once to replace a state in which an earlier run has found damage. If that fails, the start decides whether
/// the state can still be used.
#[inline(never)]
pub(crate) fn fetch_if_marked(config: &Config) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        if !matches!(&config.data, Data::Dir(path) if dir::is_marked_damaged(path)) {
            return;
        }
        let Some((directory, damage)) = diagnose(config, None).await else { return };
        if let Err(reason) = directory.repair(config, damage, Duration::ZERO).await {
            tracing::warn!("the damaged state is not replaced yet: {reason}");
        }
    })
}

/// Repairs the damage for which a start was refused.
///
/// # Errors
/// `refusal` if it has another cause, or the member has no others. A remedy if these cannot repair it safely.
#[inline(never)]
pub(crate) fn repair(config: &Config, refusal: Error) -> BoxFuture<'_, Result<(), Error>> {
    Box::pin(async move {
        let Some((directory, damage)) = diagnose(config, Some(refusal.clone())).await else { return Err(refusal) };
        let text = refusal.to_string();
        let cause = remedy::cause(&text);
        tracing::error!("the member asks the others to repair its data: {cause}");
        directory.repair(config, damage, PATIENCE).await.map_err(|reason| {
            let cause = cause.strip_prefix("storage: ").unwrap_or(cause);
            Error::Storage(format!("{cause}. It cannot be repaired now: {}", with_remedy(&reason)))
        })
    })
}

/// Completes the reason for which a repair has failed. Other members are no help against a full disk, for example.
fn with_remedy(reason: &str) -> String {
    let reason = remedy::cause(reason);
    let advice = match remedy::find(reason) {
        _ if reason == SOLE_VOTER => SALVAGE.to_owned(),
        Some(local) if local != remedy::REPLACE => local.to_owned(),
        _ => format!("start the other members, and then this one again. If they cannot help, {}", remedy::REPLACE),
    };
    [reason, remedy::SEPARATOR, &advice].concat()
}

/// Finds the damage that has caused `refusal`, or without one the mark. `None` if other members cannot repair it.
async fn diagnose(config: &Config, refusal: Option<Error>) -> Option<(Directory, Damage)> {
    let config = config.clone();
    let diagnosed = blocking(move || {
        let directory = Directory::open(&config)?;
        let damage = directory.find_damage(&config, refusal.as_ref())?;
        Some((directory, damage))
    });
    diagnosed.await.ok()?
}

impl Directory {
    fn open(config: &Config) -> Option<Directory> {
        let Data::Dir(path) = &config.data else { return None };
        let list = PeerList::read(path).filter(|_| config.dial.is_some() && !config.force_new_cluster)?;
        if !config.keep_ids && list.identity != (Identity { cluster: config.cluster_id, node: config.node_id }) {
            return None;
        }
        let dir = DataDir::open(path).ok()?;
        let log_dir = config.log_dir.clone().unwrap_or_else(|| dir.log());
        Some(Directory { dir, log_dir, list })
    }

    fn find_damage(&self, config: &Config, refusal: Option<&Error>) -> Option<Damage> {
        let lost_log = || refusal.map(|_| Damage::Log { applied: self.applied() });
        let inspected = match SegmentDisk::inspect(&self.log_dir) {
            // A log that is absent may be on a disk that is not mounted.
            Ok(inspected) => inspected?,
            Err(error) if error.kind() == io::ErrorKind::InvalidData && segment::has_frames(&self.log_dir) => {
                return lost_log();
            }
            Err(_) => return None,
        };
        let disk = inspected.disk();
        if log::identity(disk).ok()?.is_some_and(|owner| owner != self.list.identity) {
            return None;
        }
        let mark = LogEnd::read(&self.dir.log_end()).ok()?;
        let is_cut = config.fsync && mark.and_then(|mark| inspected.loss(mark)) == Some(Loss::Cut);
        if is_cut || log::verify(disk).is_err() {
            return lost_log();
        }

        let purged = log::purged(disk).ok()?;
        let is_state_damaged = match refusal {
            None => !self.dir.has_received(),
            // Other remedies are for a full disk, missing permissions, or the format of another release.
            Some(Error::Engine(kelson_engine::Error::Storage(text))) => text.ends_with(remedy::REPLACE),
            Some(Error::Storage(text)) => remedy::is_damage(text),
            Some(Error::Mismatch { .. }) => self.applied().next_index() < purged.next_index(),
            Some(_) => false,
        };
        let requirement = Requirement { applied: purged, committed: log::committed(disk).ok()? };
        is_state_damaged.then_some(Damage::State(requirement))
    }

    /// The last entry of the state; `None` if that is empty or cannot be read.
    fn applied(&self) -> Option<LogId> {
        let backend = RocksBackend::inspect(self.dir.newest_state()).ok()??;
        Engine::inspect(Arc::new(backend)).ok()?.applied().map(log_id)
    }

    /// Repeats its attempts for `patience`. The error is that of the last one.
    async fn repair(self, config: &Config, damage: Damage, patience: Duration) -> Result<(), String> {
        let dial = config.dial.clone().ok_or("this member has no way to reach others")?;
        let mut sources = Sources::new(dial, self.list.clone(), config.life);
        let mut promises = None;
        let deadline = Instant::now() + patience;
        let applied = loop {
            match self.fetch(&mut sources, damage, &mut promises).await {
                Ok(applied) => break applied,
                Err(reason) if Instant::now() >= deadline => return Err(reason),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        };

        let Some(promises) = promises else {
            tracing::info!("the damaged state is replaced by that of another member");
            count_repair(Repair::State);
            return Ok(());
        };
        // After a crash before this step the log is refused again, and the repair is repeated.
        let replaced = blocking(move || self.replace_log(promises, applied)).await.flatten();
        replaced.map_err(|error| format!("a new log cannot be written: {error}"))?;
        tracing::info!(
            "the damaged log is replaced: the state of another member has all that it can have acknowledged"
        );
        count_repair(Repair::Log);
        Ok(())
    }

    /// One attempt. Returns an entry that the fetched state has. For a damaged log it sets `promises`, which then stay
    /// valid: the member promises nothing while it does not run.
    async fn fetch(
        &self,
        sources: &mut Sources,
        damage: Damage,
        promises: &mut Option<Promises>,
    ) -> Result<LogId, String> {
        let round = sources.ask().await;
        let requirement = match damage {
            Damage::State(requirement) => requirement,
            Damage::Log { applied } => {
                let promised = promises.map_or_else(|| sources.promises(&round), Ok)?;
                *promises = Some(promised);
                Requirement { applied: promised.last.max(applied), committed: applied }
            }
        };
        let source = sources.choose(round, requirement)?;
        let applied = source.applied;

        let threshold = SegmentThreshold::from_environment().map_err(|error| error.to_string())?;
        let staging = Arc::new(DirStaging { path: self.dir.path().to_owned(), threshold });
        sources.fetch(source, staging, &Receiving::default()).await?;
        Ok(applied)
    }

    fn replace_log(&self, promises: Promises, applied: LogId) -> io::Result<()> {
        let records = [
            (Meta::Identity, codec::encode_identity(self.list.identity)),
            (Meta::Vote, codec::encode_vote(&promises.vote)),
            (Meta::Purged, codec::encode_log_id(&applied)),
        ];
        let changes = records.map(|(name, record)| LogChange::Meta { name, record });
        segment::replace_log(&self.log_dir, LogEnd::read(&self.dir.log_end())?, &changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repair_on_a_full_disk_asks_only_for_space() {
        let full = remedy::append("incoming/000009.sst: No space left on device");
        assert_eq!(with_remedy(&full), full);
    }
}
