//! Forwards the commands that a follower receives to the leader in batches. The follower answers its callers when it
//! applies the batch.
//!
//! Only the leader that got a batch can append it to the log. When this member applies an entry of a later leader,
//! batches that it sent to an earlier leader and has not applied are lost for certain and are forwarded again. So no
//! command takes effect twice, and a change of leader delays clients without an error.
//!
//! Commands whose callers have timed out are not proposed, neither here nor by the leader, however long the batch was
//! in transit: the callers may have written newer values since.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kelson_engine::planted_bugs::{Bug, planted};
use openraft::{RaftMetrics, ServerState, async_runtime::WatchReceiver, type_config::alias::WatchReceiverOf};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    Error,
    peer::{CallError, Transport, message},
    pipeline::Slot,
    proposal::{
        batch::{Batch, Origin},
        inbox::Inboxes,
        queue::{Queue, QueuedCommand, Reply},
    },
    runtime::task,
    types::{LeaderId, Replies, Types, is_learner},
};

/// Pause before a refused batch is sent again, and between two checks for a leader.
const PAUSE: Duration = Duration::from_millis(10);

/// A batch that is not applied yet.
struct ForwardedBatch {
    /// Leader that got the batch.
    leader: LeaderId,
    batch: Bytes,
    replies: Vec<Reply>,
}

/// Shared by the proposer, which sends batches, and the state machine, which completes them.
pub(crate) struct Forwarder {
    me: u64,
    /// Incarnation of this member.
    incarnation: u64,
    transport: Arc<Transport>,
    queue: Arc<Queue>,
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    state: Mutex<State>,
    /// Set when raft has refused a batch.
    refusal: AtomicBool,
}

#[derive(Default)]
struct State {
    next: u64,
    pending: BTreeMap<u64, ForwardedBatch>,
    /// Leader of the entry that was applied last.
    leader: Option<LeaderId>,
    closed: bool,
}

/// The leader, as far as this member knows.
enum KnownLeader {
    Me,
    Other(LeaderId),
    Unknown,
}

impl Forwarder {
    pub(crate) fn new(incarnation: u64, transport: Arc<Transport>, queue: Arc<Queue>) -> Self {
        queue.set_timeout(transport.timing.request);
        let metrics = OnceLock::new();
        let state = Mutex::default();
        Forwarder { me: transport.me, incarnation, transport, queue, metrics, state, refusal: AtomicBool::new(false) }
    }

    /// Sets the source of raft's state.
    pub(crate) fn follow(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once.
        let _ = self.metrics.set(metrics);
    }

    fn leader(&self) -> KnownLeader {
        let Some(metrics) = self.metrics.get() else { return KnownLeader::Unknown };
        let now = metrics.borrow_watched();
        if now.state == ServerState::Leader {
            return KnownLeader::Me;
        }
        match now.current_leader {
            Some(leader) if leader != self.me && self.transport.hears_leader() => {
                KnownLeader::Other(now.vote.leader_id)
            }
            _ => KnownLeader::Unknown,
        }
    }

    pub(crate) fn transport(&self) -> Arc<Transport> {
        self.transport.clone()
    }

    /// The leader ID of this member, if it leads.
    pub(crate) fn lead(&self) -> Option<LeaderId> {
        let now = self.metrics.get()?.borrow_watched();
        (now.state == ServerState::Leader).then_some(now.vote.leader_id)
    }

    /// Whether this member leads a cluster with other members, including learners.
    pub(crate) fn leads_others(&self) -> bool {
        let Some(metrics) = self.metrics.get() else { return true };
        let now = metrics.borrow_watched();
        now.state == ServerState::Leader && now.membership_config.nodes().count() > 1
    }

    /// Sends commands to the leader, and keeps `slot` until it responds. Without a leader the commands return to the
    /// queue after a short pause, except those that have timed out.
    pub(crate) async fn send(self: &Arc<Self>, waiting: Vec<QueuedCommand>, slot: Slot) {
        let now = Instant::now();
        let (over, waiting): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|waiting| waiting.reply.is_expired(now));
        refuse(over, &Error::Timeout);
        let (waiting, bound): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|waiting| waiting.term == 0);
        refuse(bound, &Error::LeaderChanged);
        if self.metrics.get().is_some_and(|metrics| is_learner(&metrics.borrow_watched(), self.me)) {
            return refuse(waiting, &Error::Learner);
        }
        let leader = match self.leader() {
            KnownLeader::Other(leader) if !waiting.is_empty() => leader,
            KnownLeader::Me => return self.requeue(waiting),
            _ => {
                tokio::time::sleep(PAUSE).await;
                return self.requeue(waiting);
            }
        };
        let bytes = waiting.iter().map(|waiting| waiting.bytes).sum();
        let (commands, replies): (Vec<_>, Vec<_>) = waiting.into_iter().map(|w| (w.command, w.reply)).unzip();
        let batch = Batch::encode(&commands, bytes);
        let first = replies.iter().map(Reply::until).min().unwrap_or(now);
        let last = replies.iter().map(Reply::until).max().unwrap_or(now);
        let Some(number) = self.register(leader, &batch, replies) else { return };
        let forwarder = self.clone();
        task::spawn(async move {
            forwarder.call(leader, number, batch, (first, last)).await;
            drop(slot);
        });
    }

    fn register(&self, leader: LeaderId, batch: &Bytes, replies: Vec<Reply>) -> Option<u64> {
        let mut state = self.state.lock();
        if state.closed {
            return None;
        }
        // Batches whose callers have all timed out may have been lost in transit.
        let now = Instant::now();
        let is_over = |pending: &ForwardedBatch| pending.replies.iter().all(|reply| reply.is_expired(now));
        for (_, over) in state.pending.extract_if(.., |_, pending| is_over(pending)) {
            // A dropped reply would report that the node has stopped.
            over.replies.into_iter().for_each(|reply| reply.send_one(Err(Error::Timeout)));
        }
        state.next += 1;
        let number = state.next;
        state.pending.insert(number, ForwardedBatch { leader, batch: batch.clone(), replies });
        Some(number)
    }

    /// Sends a batch to the leader. `first` and `last` are when the first and the last caller time out. The leader must
    /// not propose the batch after `first`.
    async fn call(&self, leader: LeaderId, number: u64, batch: Bytes, (first, last): (Instant, Instant)) {
        let origin = Origin { node: self.me, incarnation: self.incarnation, number };
        let link = self.transport.link(leader.node_id);
        let limit = last.saturating_duration_since(Instant::now());
        let body = |frame: &mut _| message::put_propose(frame, leader, &origin, &batch);
        let called = link.propose(&self.transport, first, limit, batch.len(), body);
        match called.await {
            // The batch is in the log. Its callers are answered when it is applied.
            Ok(_) => {}
            // The batch is not in any log and cannot get there any more.
            Err(CallError::Unreached(_) | CallError::Refused(Error::NoLeader | Error::Timeout)) => {
                self.retry(number).await
            }
            Err(CallError::Lost(_)) if planted(Bug::LostIsRetried) => self.retry(number).await,
            Err(CallError::Refused(error @ (Error::TooManyRequests | Error::Removed))) => {
                let pending = self.state.lock().pending.remove(&number);
                for reply in pending.into_iter().flat_map(|pending| pending.replies) {
                    reply.send_one(Err(error.clone()));
                }
            }
            // The log shows whether the batch was appended.
            Err(CallError::Refused(_) | CallError::Lost(_)) => {}
        }
    }

    async fn retry(&self, number: u64) {
        tokio::time::sleep(PAUSE).await;
        let pending = self.state.lock().pending.remove(&number);
        pending.into_iter().for_each(|pending| self.propose_again(pending));
    }

    /// Must be called when an entry of `leader` is applied.
    pub(crate) fn observe(&self, leader: LeaderId) {
        let mut state = self.state.lock();
        if state.leader == Some(leader) {
            return;
        }
        state.leader = Some(leader);
        let lost: Vec<u64> =
            state.pending.iter().filter(|(_, pending)| pending.leader < leader).map(|(number, _)| *number).collect();
        let lost: Vec<ForwardedBatch> = lost.iter().filter_map(|number| state.pending.remove(number)).collect();
        drop(state);
        lost.into_iter().for_each(|pending| self.propose_again(pending));
    }

    /// Whether callers of this member wait for a forwarded batch.
    pub(crate) fn awaits(&self, origin: &Origin) -> bool {
        let is_mine = origin.node == self.me && origin.incarnation == self.incarnation;
        is_mine && self.state.lock().pending.contains_key(&origin.number)
    }

    /// Completes a forwarded batch that was applied. If it is one of this member, its callers are answered.
    pub(crate) fn complete(&self, origin: &Origin, replies: &mut Replies) {
        if origin.node != self.me || origin.incarnation != self.incarnation {
            return;
        }
        let Some(pending) = self.state.lock().pending.remove(&origin.number) else { return };
        let mut inboxes = Inboxes::default();
        for (reply, outcome) in pending.replies.into_iter().zip(std::mem::take(replies)) {
            reply.send(outcome.map_err(Error::Engine), &mut inboxes);
        }
    }

    /// Queues the commands of a batch again. It must be certain that the batch has no effect.
    fn propose_again(&self, pending: ForwardedBatch) {
        match Batch::decode(pending.batch) {
            Ok(commands) => self.requeue(weighed(commands, pending.replies)),
            Err(why) => tracing::error!("a batch of this member's own does not read back: {why}"),
        }
    }

    fn requeue(&self, waiting: Vec<QueuedCommand>) {
        waiting.into_iter().for_each(|waiting| self.queue.requeue(waiting));
    }

    /// Handles a batch that this member's raft has refused, so that it is not in any log. Commands that are bound to a
    /// term are not proposed again.
    pub(crate) fn refused(&self, batch: &Batch, replies: Vec<Reply>, terms: &[u64]) {
        self.refusal.store(true, Ordering::SeqCst);
        match Batch::decode(batch.encoded().clone()) {
            Ok(commands) => {
                let terms = terms.iter().copied().chain(std::iter::repeat(0));
                let waiting = weighed(commands, replies).into_iter().zip(terms);
                let waiting = waiting.map(|(waiting, term)| QueuedCommand { term, ..waiting });
                let (waiting, bound): (Vec<_>, Vec<_>) = waiting.partition(|waiting| waiting.term == 0);
                refuse(bound, &Error::LeaderChanged);
                self.requeue(waiting);
            }
            Err(why) => tracing::error!("a batch of this member's own does not read back: {why}"),
        }
    }

    /// Whether raft has refused a batch since the last call.
    pub(crate) fn was_refused(&self) -> bool {
        self.refusal.swap(false, Ordering::SeqCst)
    }

    /// Drops all waiting callers, which then get [`Error::Stopped`].
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.pending.clear();
    }
}

fn refuse(refused: Vec<QueuedCommand>, why: &Error) {
    for waiting in refused {
        waiting.reply.send_one(Err(why.clone()));
    }
}

fn weighed(commands: Vec<kelson_engine::Command>, replies: Vec<Reply>) -> Vec<QueuedCommand> {
    let waiting = commands.into_iter().zip(replies).filter_map(|(command, reply)| QueuedCommand::new(command, reply));
    waiting.collect()
}
