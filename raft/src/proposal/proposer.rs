//! Group commit: all waiting commands become one log entry. The next entry collects commands while the current one is
//! written, see [`crate::pipeline`].

use std::{sync::Arc, time::Duration};

use kelson_engine::Command;
use openraft::{ServerState, async_runtime::WatchReceiver, errors::ClientWriteError, raft::ClientWriteResult};
use tokio::time::Instant;

use crate::{
    Error,
    cluster::sole_member::{ServerMetrics, is_sole},
    pipeline::Pipeline,
    proposal::{
        batch::Batch,
        batch_delay::BatchDelay,
        forwarder::Forwarder,
        inbox::Inboxes,
        queue::{Queue, QueuedCommand, Reply},
        sole_commit::SoleCommits,
    },
    runtime::task,
    state::Raft,
    types::{Callback, Replies, Types},
};

mod check_quorum;
mod reachability;

/// Entries in flight between near members. The next entry is sent when the current one is applied. If it were sent as
/// soon as the current one is synced, it would be small, because the clients of the current one have not sent new
/// commands yet. Small entries lead to more small entries, and each costs a sync and several thread wake-ups.
const ENTRY_DEPTH: usize = 1;

/// Forwarded batches in flight to a near leader.
const FORWARD_DEPTH: usize = 4;

/// Pause after raft has refused a batch, before it is proposed again or forwarded.
const PAUSE: Duration = Duration::from_millis(5);

/// Limits of one log entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) commands: usize,
    pub(crate) bytes: usize,
}

/// Runs until the queue is closed or raft has stopped.
pub(crate) async fn run(
    raft: Raft,
    queue: Arc<Queue>,
    limits: Limits,
    forwarder: Arc<Forwarder>,
    sole_commits: Arc<SoleCommits>,
    mut batch_delay: BatchDelay,
) {
    let transport = forwarder.transport();
    let mut entries = Pipeline::new(ENTRY_DEPTH);
    let mut forwards = Pipeline::new(FORWARD_DEPTH);
    let mut forwarded_to = None;
    let mut server = raft.server_metrics();
    task::spawn(check_quorum::run(raft.clone(), forwarder.transport()));
    task::spawn(reachability::run(raft.clone(), forwarder.transport()));
    loop {
        let (leads, leader) = role(&server);
        if leader.is_some() && leader != forwarded_to {
            // A former leader may never respond.
            forwards = Pipeline::new(FORWARD_DEPTH);
            forwarded_to = leader;
        }

        // The commands are collected afterwards, so that those which arrive during this wait join the batch.
        let pipeline = if leads { &mut entries } else { &mut forwards };
        tokio::select! {
            biased;
            () = pipeline.ready(|| transport.travel_time()) => {}
            // Entries in flight may never be applied.
            () = queue.closed() => return,
            // An entry of this member's former term may wait for the next leader. Other commands need not wait for it.
            () = role_changed(&mut server, (leads, leader)) => continue,
        }
        batch_delay.gather(&queue).await;
        if !queue.filled().await {
            return;
        }
        if role(&server) != (leads, leader) {
            continue;
        }

        let Some(first) = queue.pop() else { continue };
        let Some(lead) = forwarder.lead() else {
            let waiting = waiting(first, &queue, limits);
            let slot = forwards.begin(waiting.iter().map(|waiting| waiting.bytes).sum());
            forwarder.send(waiting, slot).await;
            continue;
        };
        let is_sole = is_sole(&server.borrow_watched()) && entries.is_empty();
        sole_commits.prepare(is_sole).await;
        let Collected { commands, replies, bytes, terms } = collect(first, &queue, limits, lead.term);
        if commands.is_empty() {
            continue;
        }
        batch_delay.begin(commands.len());
        let batch = Batch::new(commands, bytes, entries.begin(bytes));
        match sole_commits.commit(&batch) {
            Some(Ok(outcomes)) => {
                deliver(replies, outcomes);
                sole_commits.report_if_due().await;
                if queue.len() > 0 {
                    // Nothing else in this loop would wait, so timers and other tasks get their turn here. The task
                    // runs on the node's runtime: a yield on a caller's thread would wait for that caller's runtime.
                    let _ = task::spawn(tokio::task::yield_now()).await;
                }
                continue;
            }
            // The replies are dropped, and their callers get the reason when the node has stopped.
            Some(Err(error)) => return transport.end(Error::storage(error).with_remedy()),
            None => sole_commits.catch_up().await,
        }
        let refused = batch.clone();
        let returns = forwarder.clone();
        let bound = !terms.is_empty();
        let began = Instant::now();
        let answer = Callback::new(move |result: ClientWriteResult<Types>| {
            if result.is_ok() {
                returns.transport().write_latency.record(began.elapsed());
            }
            answer(result, replies, (&refused, &terms[..]), &returns);
        });
        // After an error the replies are dropped, and their callers get [`Error::Stopped`].
        let proposed = match bound {
            true => raft.write(batch).responder(answer).with_leader(lead).await,
            false => raft.client_write_ff(batch, Some(answer)).await,
        };
        if proposed.is_err() {
            queue.close();
            return;
        }
        if forwarder.was_refused() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Whether this member leads, and the leader that it knows.
fn role(server: &ServerMetrics) -> (bool, Option<u64>) {
    let now = server.borrow_watched();
    (now.state == ServerState::Leader, now.current_leader)
}

/// Waits until the result of [`role`] differs from `before`.
async fn role_changed(server: &mut ServerMetrics, before: (bool, Option<u64>)) {
    while role(server) == before {
        if server.changed().await.is_err() {
            // raft has stopped. The next proposal reports that.
            std::future::pending::<()>().await;
        }
    }
}

/// Takes commands from the queue up to the limits of a batch, for forwarding.
fn waiting(first: QueuedCommand, queue: &Queue, limits: Limits) -> Vec<QueuedCommand> {
    let mut waiting = vec![first];
    let mut bytes = waiting[0].bytes;
    while waiting.len() < limits.commands && bytes < limits.bytes {
        let Some(next) = queue.pop() else { break };
        bytes += next.bytes;
        waiting.push(next);
    }
    waiting
}

/// Content of one entry.
#[derive(Default)]
struct Collected {
    commands: Vec<Command>,
    replies: Vec<Reply>,
    bytes: usize,
    /// Term that each command is bound to. Empty if there are none.
    terms: Vec<u64>,
}

/// Takes commands from the queue up to the limits of an entry. Refuses commands that are bound to another term than
/// `term`, and those whose callers have timed out.
fn collect(first: QueuedCommand, queue: &Queue, limits: Limits, term: u64) -> Collected {
    let places = (queue.len() + 1).min(limits.commands);
    let mut collected =
        Collected { commands: Vec::with_capacity(places), replies: Vec::with_capacity(places), ..Collected::default() };
    let mut next = Some(first);
    let now = Instant::now();
    while let Some(waiting) = next {
        let is_bound_elsewhere = waiting.term != 0 && waiting.term != term;
        if is_bound_elsewhere || waiting.reply.is_expired(now) {
            waiting.reply.send_one(Err(if is_bound_elsewhere { Error::LeaderChanged } else { Error::Timeout }));
            next = queue.pop();
            continue;
        }
        if waiting.term != 0 || !collected.terms.is_empty() {
            collected.terms.resize(collected.commands.len(), 0);
            collected.terms.push(waiting.term);
        }
        collected.bytes += waiting.bytes;
        collected.commands.push(waiting.command);
        collected.replies.push(waiting.reply);
        let fits = collected.commands.len() < limits.commands && collected.bytes < limits.bytes;
        next = if fits { queue.pop() } else { None };
    }
    collected
}

fn deliver(replies: Vec<Reply>, outcomes: Replies) {
    let mut inboxes = Inboxes::default();
    for (reply, outcome) in replies.into_iter().zip(outcomes) {
        reply.send(outcome.map_err(Error::Engine), &mut inboxes);
    }
}

fn answer(
    result: ClientWriteResult<Types>,
    replies: Vec<Reply>,
    (batch, terms): (&Batch, &[u64]),
    forwarder: &Forwarder,
) {
    match result {
        Ok(done) => deliver(replies, done.data),
        // The leadership was lost or is being transferred. The entry is not in any log.
        Err(ClientWriteError::ForwardToLeader(_)) => forwarder.refused(batch, replies, terms),
        Err(error) => {
            let error = refusal(&error);
            let mut inboxes = Inboxes::default();
            for reply in replies {
                reply.send(Err(error.clone()), &mut inboxes);
            }
        }
    }
}

pub(crate) fn refusal(error: &ClientWriteError<Types>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(_) => Error::NoLeader,
        ClientWriteError::LogEntryDiscarded(_) => Error::LeaderChanged,
        // Cannot happen for commands. The command is not in the log in any case.
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => Error::NoLeader,
    }
}
