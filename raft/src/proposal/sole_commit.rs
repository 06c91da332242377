//! Commits of a member without others.
//!
//! Its own sync commits an entry, so the proposer appends, syncs and applies the entry in one call. raft's core would
//! need three turns and several channels for that, at about the cost of applying the entry.
//!
//! raft learns of these entries later, many at once: it gets one placeholder for each and gives it the next ID, which
//! is the ID of that entry. Log and state machine skip the placeholders. So raft must have all of them before it
//! appends anything else or changes its role. Each source of such a step holds a [`Pause`]. The log refuses an entry
//! in a place that is taken, so a missing pause stops the node and damages no data.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use openraft::{EntryPayload, RaftState, ServerState, async_runtime::WatchReceiver, raft::ClientWriteResult};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    Error,
    log::LogStore,
    peer::Transport,
    proposal::batch::Batch,
    state::{Applier, Raft},
    types::{Callback, LogEntry, LogId, Replies, Types},
};

/// Number of entries, and their bytes, at which raft learns of them. They stay in the log's cache until then.
const MAX_UNREPORTED_ENTRIES: usize = 128;
const MAX_UNREPORTED_BYTES: usize = 128 << 10;

/// See the module documentation.
pub(crate) struct SoleCommits {
    raft: Raft,
    log: LogStore,
    transport: Arc<Transport>,
    /// Ends with raft.
    applier: Weak<Mutex<Applier>>,
    /// Locked during a commit, so a pause begins after it.
    state: Mutex<State>,
    /// Held while placeholders are sent.
    reporting: tokio::sync::Mutex<()>,
    /// Index of the newest entry that was committed here; 0 for none.
    newest: AtomicU64,
    /// Set when raft has refused a placeholder. It cannot catch up then, and the node stops.
    is_refused: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    /// End of the log, as long as the next entry may be committed here.
    end: Option<LogId>,
    /// Number of present pauses.
    pauses: usize,
    /// Number of pauses that have ever begun.
    generation: u64,
    unreported_entries: usize,
    unreported_bytes: usize,
}

/// While this exists, all entries go through raft.
pub(crate) struct Pause<'a>(&'a SoleCommits);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.state.lock().pauses -= 1;
    }
}

impl SoleCommits {
    pub(crate) fn new(
        raft: Raft,
        log: LogStore,
        transport: Arc<Transport>,
        applier: Weak<Mutex<Applier>>,
    ) -> Arc<Self> {
        let (state, reporting, newest) = Default::default();
        Arc::new(SoleCommits {
            raft,
            log,
            transport,
            applier,
            state,
            reporting,
            newest,
            is_refused: watch::Sender::new(false),
        })
    }

    /// Index of the newest entry that was committed here; 0 for none. raft's metrics may be behind it.
    pub(crate) fn newest(&self) -> u64 {
        self.newest.load(Ordering::Acquire)
    }

    /// Returns when raft knows all entries. Messages that reach raft before the end of the pause may change its log.
    pub(crate) async fn pause(&self) -> Pause<'_> {
        {
            let mut state = self.state.lock();
            state.end = None;
            state.pauses += 1;
            state.generation += 1;
        }
        let pause = Pause(self);
        self.catch_up().await;
        pause
    }

    /// Allows commits if raft confirms `is_sole`. Only for the proposer, while none of its entries is in flight.
    pub(crate) async fn prepare(&self, is_sole: bool) {
        let generation = {
            let mut state = self.state.lock();
            // A simulated disk cannot sync within a call.
            if !is_sole || state.pauses > 0 || cfg!(feature = "sim") {
                state.end = None;
                return;
            }
            if state.end.is_some() {
                return;
            }
            state.generation
        };
        self.catch_up().await;
        // raft handles its messages in order, so the result includes the effects of all earlier pauses.
        let me = *self.raft.node_id();
        let end = self.raft.with_raft_state(move |raft| settled_end(raft, me)).await;
        let mut state = self.state.lock();
        if state.generation == generation {
            state.end = end.ok().flatten();
        }
    }

    /// Appends, syncs and applies a batch. With `None` nothing has happened: the batch must go through raft, after
    /// [`SoleCommits::catch_up`]. After an error the node must stop.
    pub(crate) fn commit(&self, batch: &Batch) -> Option<io::Result<Replies>> {
        let mut state = self.state.lock();
        let end = state.end.take()?;
        let applier = self.applier.upgrade()?;
        let mut applier = applier.lock();
        if applier.last() != Some(end) {
            return None;
        }
        let log_id = LogId::new(end.leader_id, end.index + 1);
        let entry = LogEntry { log_id, payload: EntryPayload::Normal(batch.clone()) };
        let replies = self.log.append_ahead(&entry).and_then(|()| applier.apply_ahead(entry));
        if replies.is_ok() {
            state.end = Some(log_id);
            state.unreported_entries += 1;
            state.unreported_bytes += batch.encoded().len();
            self.newest.store(log_id.index, Ordering::Release);
        }
        Some(replies)
    }

    /// Lets raft learn of the entries if there are enough of them.
    pub(crate) async fn report_if_due(&self) {
        let is_due = {
            let state = self.state.lock();
            state.unreported_entries >= MAX_UNREPORTED_ENTRIES || state.unreported_bytes >= MAX_UNREPORTED_BYTES
        };
        if is_due {
            self.report().await;
        }
    }

    /// Sends the placeholders. raft merges those that wait together. Can be cancelled at any point.
    async fn report(&self) {
        let _reporting = self.reporting.lock().await;
        let entries = {
            let mut state = self.state.lock();
            state.unreported_bytes = 0;
            state.unreported_entries
        };
        for left in (0..entries).rev() {
            let check = (left == 0).then(|| self.stop_if_refused());
            // An error means that raft has stopped, which ends the node.
            if self.raft.client_write_ff(Batch::placeholder(), check).await.is_err() {
                return;
            }
            self.state.lock().unreported_entries -= 1;
        }
    }

    /// raft refuses entries while it transfers the leadership, even if the successor was removed meanwhile.
    fn stop_if_refused(&self) -> Callback<ClientWriteResult<Types>> {
        let transport = self.transport.clone();
        let is_refused = self.is_refused.clone();
        Callback::new(move |result: ClientWriteResult<Types>| {
            if let Err(error) = result {
                let why = format!("raft has refused committed entries ({error}): start it again, no write is lost");
                transport.end(Error::Storage(why));
                is_refused.send_replace(true);
            }
        })
    }

    /// Returns when raft counts all entries that were committed before the call as applied, or the node stops.
    pub(crate) async fn catch_up(&self) {
        let newest = self.newest();
        if newest == 0 {
            return;
        }
        self.report().await;
        let mut metrics = self.raft.metrics();
        let mut is_refused = self.is_refused.subscribe();
        while metrics.borrow_watched().last_applied.is_none_or(|applied| applied.index < newest) {
            tokio::select! {
                biased;
                _ = is_refused.wait_for(|is_refused| *is_refused) => return,
                changed = metrics.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }
}

/// The end of the log, if `me` leads, is the only member, and has committed all entries, the last one in its own term.
fn settled_end(raft: &RaftState<Types>, me: u64) -> Option<LogId> {
    let membership = raft.membership_state.effective();
    let is_sole = membership.get_joint_config().len() == 1 && membership.nodes().map(|(id, _)| *id).eq([me]);
    let end = *raft.log_ids.last()?;
    let leads = raft.server_state == ServerState::Leader && raft.vote_ref().leader_id == end.leader_id;
    (is_sole && leads && raft.local_committed() == Some(&end)).then_some(end)
}
