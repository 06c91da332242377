//! Replaces the damaged state of a running member. It goes on voting and writing its log while the new state arrives,
//! so the quorum does not depend on the transfer. Also collects lost log entries while there is no leader.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kelson_engine::backend::remedy::{self, Cause};
use openraft::{ServerState, async_runtime::WatchReceiver, storage::RaftLogStorage};
use tokio::time::Instant;

use super::{
    deference::{Deference, Support},
    peer_list::PeerList,
    sources::{Requirement, Round, Sources, commits_alone},
};
use crate::{
    Config, Data, Error,
    cluster::{history, sole_member},
    codec::Identity,
    healing::{Repair, count_repair},
    log::{
        self,
        runs::{Chain, Run},
        segment::UNKNOWN_INDEX,
    },
    peer::{Dial, PeerServer},
    runtime::task::{blocking, next_round},
    state::applied::log_id,
    storage::{dir, fs},
    types::{LogId, NO_MEMBER},
};

/// Interval at which the state is asked for damage.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// Pauses between two attempts to fetch a state: the first one, which doubles, and the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Longest pause between two searches for lost entries, in election timeouts.
const LONGEST_SEARCH_PAUSE: u32 = 4;
/// Interval at which the file `peers` is compared with the membership, also if that has not changed.
const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// Bytes that must stay free beside a second state: the next files of the log, and a flush.
const SPARE_BYTES: u64 = 64 << 20;

/// The repair of a member with a data directory that can call others.
#[derive(Clone)]
pub(crate) struct StateRepair {
    server: Arc<PeerServer>,
    dial: Arc<dyn Dial>,
    path: PathBuf,
    incarnation: u64,
}

impl StateRepair {
    pub(crate) fn new(config: &Config, server: &Arc<PeerServer>) -> Option<StateRepair> {
        let Data::Dir(path) = &config.data else { return None };
        let dial = config.dial.clone()?;
        Some(StateRepair { server: server.clone(), dial, path: path.clone(), incarnation: config.life })
    }

    /// A task that keeps the file `peers` current.
    pub(crate) async fn record_peers(self) {
        let mut metrics = self.server.handles.raft.server_metrics();
        loop {
            // The copy marks the metrics as seen.
            drop(metrics.borrow_and_update());
            let list = self.peer_list();
            let path = self.path.clone();
            if let Err(error) = blocking(move || list.store(&path)).await.flatten() {
                let text = format!("{}: {error}", self.path.join(dir::PEERS).display());
                tracing::warn!("{}", Cause::of(&error).explain(text));
            }
            if let Ok(Err(_)) = tokio::time::timeout(LIST_INTERVAL, metrics.changed()).await {
                return;
            }
        }
    }

    /// A task that waits for damage, fetches a state, and stops the node with [`Error::Replaced`].
    pub(crate) async fn run(self) {
        let mut metrics = self.server.handles.raft.server_metrics();
        // A mark that has outlasted the start is of a repair that no member could help with.
        let was_marked = dir::is_marked_damaged(&self.path);
        let mut is_damaged = was_marked;
        while !is_damaged {
            sole_member::wait_for_others(&mut metrics).await;
            next_round(CHECK_INTERVAL).await;
            is_damaged = self.has_damaged_state() && self.peer_list().has_others();
        }
        self.mark().await;

        let mut sources = Sources::new(self.dial.clone(), self.peer_list(), self.incarnation);
        let mut pause = FIRST_PAUSE;
        while let Err(reason) = self.fetch(&mut sources).await {
            tracing::warn!("the damaged state is not replaced yet: {reason}");
            // If the mark has outlasted a start, that has failed to apply the log, and another one would fail too.
            if !was_marked && self.has_whole_log().await {
                tracing::info!("the member starts again to build its state from the log");
                return self.server.handles.transport.end(Error::Replaced);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
            sole_member::wait_for_others(&mut metrics).await;
            sources.learn(&self.peer_list());
        }
        tracing::info!("the damaged state is replaced by that of another member");
        count_repair(Repair::State);
        self.server.handles.transport.end(Error::Replaced);
    }

    /// A task that finds out which lost entries count, and collects them if no leader can send them. It then stops the
    /// node with [`Error::Replaced`].
    pub(crate) async fn recover_entries(self) {
        let handles = &self.server.handles;
        let mut sources = Sources::new(self.dial.clone(), self.peer_list(), self.incarnation);
        let mut logged = None;
        for attempt in 1_u32.. {
            tokio::time::sleep(handles.transport.timing.stall * attempt.min(LONGEST_SEARCH_PAUSE)).await;
            let Some(lost) = handles.abstention.lost() else { return };
            sources.learn(&self.peer_list());
            let reason = match self.search(&mut sources, lost).await {
                Ok(false) => continue,
                Ok(true) => return handles.transport.end(Error::Replaced),
                Err(reason) => reason,
            };
            if let (Some(loss), false) = (handles.abstention.describe(), logged.as_ref() == Some(&reason)) {
                tracing::error!("{reason}: {loss}");
                logged = Some(reason);
            }
        }
    }

    /// A task that compares the log with those of the other voters, while the member [defers](super::deference).
    pub(crate) async fn defer_to_newer_logs(self) {
        let handles = &self.server.handles;
        let deference = &handles.abstention.deference;
        let election_timeout = handles.transport.timing.stall;
        let mut sources = Sources::new(self.dial.clone(), self.peer_list(), self.incarnation);
        let mut deadline = None;
        while !deference.has_ended() {
            if deference.holds_up_election() {
                deadline.get_or_insert_with(|| Instant::now() + Deference::patience(election_timeout));
            }
            let is_over = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            deference.set(if is_over { Support::Anybody } else { self.compare_logs(&mut sources).await });
            handles.raft.runtime_config().elect(handles.abstention.allows_campaign());
            tokio::time::sleep(election_timeout / 4).await;
        }
    }

    async fn compare_logs(&self, sources: &mut Sources) -> Support {
        let handles = &self.server.handles;
        let list = self.peer_list();
        let leads = handles.raft.metrics().borrow_watched().state == ServerState::Leader;
        if leads || commits_alone(&list.membership, handles.transport.me) {
            return Support::Anybody;
        }
        sources.learn(&list);
        let newest = sources.ask().await.ends_of_voters().max();
        let own = handles.log.clone().get_log_state().await.ok().and_then(|log| log.last_log_id);
        match newest {
            Some(Some(newest)) if Some(newest) > own => Support::From(newest),
            _ if handles.transport.hears_leader() => Support::Anybody,
            Some(_) => Support::ForNow,
            None => Support::Nobody,
        }
    }

    /// One attempt of [`StateRepair::recover_entries`]. Returns whether the next start has entries or a state.
    async fn search(&self, sources: &mut Sources, lost: LogId) -> Result<bool, String> {
        let PeerServer { handles, staging, receiving, .. } = &*self.server;
        let mut round = sources.ask().await;
        // An entry that no other voter has, or has lost, is not committed.
        if let Ok(promises) = sources.promises(&round)
            && promises.last < Some(lost)
        {
            let abstention = handles.abstention.clone();
            blocking(move || abstention.lower(promises.last)).await.flatten().map_err(|error| error.to_string())?;
            return Ok(false);
        }
        #[cfg(feature = "sim")]
        if crate::sim::planted(crate::sim::Bug::OnlyLeadersRepair) {
            return Ok(false);
        }
        if handles.transport.hears_leader() {
            return Ok(false);
        }
        if lost.index == UNKNOWN_INDEX {
            return Err(format!("the other voters have not shown which entries are lost{}", round.describe_silent()));
        }

        let mut chain = Chain::new(handles.reader.applied().map(log_id), lost);
        while let Some(wanted) = chain.wanted() {
            if self.extend(&mut chain, &mut round).await {
                continue;
            }
            // Members that have purged the entry have it in their state.
            let silent = round.describe_silent();
            let mut round = sources.ask().await;
            round.keep_states_with(wanted.index);
            let source =
                sources.choose(round, Requirement { applied: None, committed: history::committed(&handles.raft) });
            if source.is_err() && self.recover_dictionaries(sources, chain.first_index(), lost).await {
                return Ok(false);
            }
            if source.is_err()
                && silent.is_empty()
                && let Some(entries) = self.entries_before(wanted, sources).await
            {
                tracing::warn!("no member has log entry {}, but the others have supplied earlier ones", wanted.index);
                handles.abstention.keep_recovered(entries);
                return Ok(true);
            }
            let source =
                source.map_err(|_| format!("no member that answers has log entry {}{silent}", wanted.index))?;
            check_room(&self.path, handles.reader.size_bytes())?;
            return sources.fetch(source, staging.clone(), receiving).await.map(|()| true);
        }
        let Some(entries) = chain.finish() else { return Ok(false) };
        tracing::info!("the other members have supplied the lost log entries");
        handles.abstention.keep_recovered(entries);
        Ok(true)
    }

    /// Adds the next missing entries of `chain`. Returns whether this member or another one has had any.
    async fn extend(&self, chain: &mut Chain, round: &mut Round) -> bool {
        let Some(wanted) = chain.wanted() else { return false };
        let own = self.server.handles.abstention.entries(chain.first_index(), wanted).await.unwrap_or_default();
        chain.extend(&own) || round.extend(chain).await
    }

    /// The entries after the state, up to the first one that no member has, if they reach further than the log. A
    /// forced cluster would otherwise lose them too. Only an entry of the leader of `missing` is known to precede it.
    async fn entries_before(&self, mut missing: LogId, sources: &mut Sources) -> Option<Run> {
        let handles = &self.server.handles;
        let own = handles.log.clone().get_log_state().await.ok()?.last_log_id;
        let mut round = sources.ask().await;
        loop {
            let last = LogId::new(missing.leader_id, missing.index.checked_sub(1)?);
            if own.is_some_and(|own| own >= last || own.index >= last.index) {
                return None;
            }
            let mut chain = Chain::new(handles.reader.applied().map(log_id), last);
            while self.extend(&mut chain, &mut round).await {}
            let Some(earlier) = chain.wanted() else { return chain.finish() };
            missing = earlier;
        }
    }

    /// Each member chooses its own dictionaries, so an entry can be intact on all of them and depend on a different
    /// damaged one on each. This fetches the entries up to `lost` that only others have, and returns whether their
    /// values make more of this member's entries readable.
    async fn recover_dictionaries(&self, sources: &mut Sources, first_unapplied: u64, lost: LogId) -> bool {
        let abstention = self.server.handles.abstention.clone();
        // The dictionary can be in an entry that the state has, also in one before the first intact entry.
        let first = first_unapplied.min(abstention.first_set_aside().unwrap_or(u64::MAX)).saturating_sub(1);
        let mut round = sources.ask().await;
        let mut fetched = Vec::new();
        let mut oldest = lost;
        while oldest.index > first {
            let wanted = LogId::new(oldest.leader_id, oldest.index - 1);
            let mut piece = Chain::new(None, wanted);
            let own = abstention.entries(first, wanted).await.unwrap_or_default();
            if !piece.extend(&own) && round.extend(&mut piece).await {
                fetched.extend_from_slice(piece.found());
            }
            oldest = piece.found().last().map_or(wanted, |entry| entry.id);
        }
        !fetched.is_empty() && matches!(blocking(move || abstention.decode_with(&fetched)).await, Ok(Ok(true)))
    }

    /// Turns a failure that the next start can repair into [`Error::Replaced`], after which callers reopen the node.
    pub(crate) async fn explain(&self, failure: Error) -> Error {
        let Error::Storage(text) = &failure else { return failure };
        if PeerList::read(&self.path).is_none() {
            return failure;
        }

        if self.has_damaged_state() {
            self.mark().await;
        } else if !self.has_damaged_log().await {
            return failure;
        }
        tracing::error!("the member starts again to repair its data: {}", remedy::cause(text));
        Error::Replaced
    }

    fn has_damaged_state(&self) -> bool {
        self.server.handles.reader.damage().lasting.is_some()
    }

    async fn has_damaged_log(&self) -> bool {
        let disk = self.server.handles.log.disk();
        matches!(blocking(move || disk.verify(&mut |_| true)).await, Ok(Ok(Some(_))))
    }

    /// Whether the log has every entry from the first one on.
    async fn has_whole_log(&self) -> bool {
        let is_unpurged = matches!(log::purged(&*self.server.handles.log.disk()), Ok(None));
        is_unpurged && !self.has_damaged_log().await
    }

    /// Lets the next start fetch a state first. It may not read the damaged part itself.
    async fn mark(&self) {
        let path = self.path.clone();
        if let Err(error) = blocking(move || dir::mark_damaged(&path)).await.flatten() {
            tracing::warn!("the damage cannot be recorded in {}: {error}", self.path.display());
        }
    }

    async fn fetch(&self, sources: &mut Sources) -> Result<(), String> {
        let PeerServer { handles, staging, receiving, state_source, .. } = &*self.server;
        check_room(&self.path, handles.reader.size_bytes())?;
        let round = sources.ask().await;
        let purged = log::purged(&*handles.log.disk()).map_err(|error| error.to_string())?;
        let source =
            sources.choose(round, Requirement { applied: purged, committed: history::committed(&handles.raft) })?;
        // The next start applies the entries after the new state. It fetches another one if they are gone nevertheless.
        let _retained = state_source.retention.retain(NO_MEMBER, source.applied.index);
        sources.fetch(source, staging.clone(), receiving).await
    }

    fn peer_list(&self) -> PeerList {
        let transport = &self.server.handles.transport;
        let membership = self.server.handles.raft.server_metrics().borrow_watched().membership_config.clone();
        PeerList {
            identity: Identity { cluster: transport.cluster, node: transport.me },
            snapshot: transport.bootstrap.snapshot(),
            membership: self.server.handles.abstention.newer_members(&membership),
        }
    }
}

/// A transfer that fills the disk would end the log, and take the vote of this member from the cluster.
fn check_room(path: &Path, state_bytes: u64) -> Result<(), String> {
    let Some(free) = fs::free_bytes(path) else { return Ok(()) };
    let needed = state_bytes.saturating_add(SPARE_BYTES);
    if free >= needed {
        return Ok(());
    }
    Err(format!(
        "a second state needs {} MiB in {}, where {} MiB are free{}free disk space or enlarge the disk",
        needed.div_ceil(1 << 20),
        path.display(),
        free >> 20,
        remedy::SEPARATOR
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_that_does_not_fit_is_not_fetched() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(check_room(dir.path(), 1), Ok(()));
        assert!(check_room(dir.path(), u64::MAX).is_err_and(|refusal| refusal.contains("free disk space")));
    }
}
