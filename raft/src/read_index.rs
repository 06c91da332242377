//! Linearizable reads in a cluster of several members (raft's read index). All waiting readers share one round of
//! heartbeats. Rounds overlap between distant members, see [`crate::pipeline`].

mod confirmation;

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kelson_engine::planted_bugs::{Bug, planted};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, timeout},
};

use crate::{
    Error,
    cluster::history,
    peer::{CallError, Kind, Transport, message},
    pipeline::Pipeline,
    state::Raft,
};

/// Pause before a round without a leader is repeated.
const PAUSE: Duration = Duration::from_millis(10);

type Reader = oneshot::Sender<Result<u64, Error>>;

/// Readers that wait for the next round.
pub(crate) struct ReadIndex {
    /// `None` after [`ReadIndex::close`].
    waiting: Mutex<Option<Vec<Reader>>>,
    joined: Notify,
    /// Most readers per round. Further ones are refused.
    limit: usize,
}

impl ReadIndex {
    pub(crate) fn new(limit: usize) -> Self {
        ReadIndex { waiting: Mutex::new(Some(Vec::new())), joined: Notify::new(), limit }
    }

    /// Joins the next round. The receiver gets the read index when that is applied here. It includes everything that
    /// was committed before this call.
    pub(crate) fn join(&self) -> Result<oneshot::Receiver<Result<u64, Error>>, Error> {
        let (reader, answer) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        let readers = waiting.as_mut().ok_or(Error::Stopped)?;
        if readers.len() >= self.limit {
            return Err(Error::TooManyRequests);
        }
        readers.push(reader);
        drop(waiting);
        self.joined.notify_one();
        Ok(answer)
    }

    /// Drops the waiting readers, which then get [`Error::Stopped`], and refuses new ones.
    pub(crate) fn close(&self) {
        self.waiting.lock().take();
    }
}

/// Runs rounds until the node stops. A round starts after its readers have joined: an earlier one could miss writes
/// that they must see.
pub(crate) async fn run(raft: Raft, transport: Arc<Transport>, read_index: Arc<ReadIndex>) {
    let mut pipeline = Pipeline::new(1);
    let mut rounds = FuturesUnordered::new();
    let raft = &raft;
    let transport = &transport;
    loop {
        let is_due = async {
            pipeline.ready(|| transport.travel_time()).await;
            read_index.joined.notified().await;
        };
        tokio::select! {
            biased;
            Some(()) = rounds.next() => continue,
            () = is_due => {}
        }

        let readers = match &mut *read_index.waiting.lock() {
            Some(waiting) => std::mem::take(waiting),
            None => return,
        };
        if readers.is_empty() {
            continue;
        }
        let slot = pipeline.begin(0);
        rounds.push(async move {
            let outcome = round(raft, transport).await;
            drop(slot);
            for reader in readers {
                // The reader may have timed out.
                let _ = reader.send(outcome.clone());
            }
        });
    }
}

/// Runs one round. A leader sends heartbeats; another member asks the leader for its read index and waits until it is
/// applied. Repeated during a change of leader, which is safe for reads.
async fn round(raft: &Raft, transport: &Arc<Transport>) -> Result<u64, Error> {
    let until = Instant::now() + transport.timing.request;
    loop {
        let leader = raft.metrics().borrow_watched().current_leader;
        let left = until.saturating_duration_since(Instant::now());
        let asked = match leader {
            Some(leader) if leader != transport.me && transport.hears_leader() => {
                let link = transport.link(leader);
                let committed = history::committed(raft);
                let called = tokio::select! {
                    biased;
                    called = link.call(transport, Kind::Read, left, |_| ()) => called,
                    // A leader behind a partition never responds, and all later readers wait for this round.
                    () = replaced(raft, leader) => Err(CallError::Lost("another member leads".to_owned())),
                };
                match called {
                    Ok(_) if planted(Bug::FollowerReadsEarly) => Ok(0),
                    Ok(body) => match (message::number(body).map_err(Error::Storage)?, committed) {
                        // The index of a confirmed leader includes everything that was committed before the call.
                        (index, Some(own)) if index < own.index => Err(history::stop(transport, leader, own.index)),
                        (index, _) => applied(raft, index, left).await.map(|()| index),
                    },
                    Err(CallError::Refused(error)) => Err(error),
                    Err(CallError::Unreached(_) | CallError::Lost(_)) => Err(Error::NoLeader),
                }
            }
            Some(leader) if leader == transport.me => {
                if planted(Bug::LeaderReadsAlone) {
                    return Ok(raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index));
                }
                let confirmed = tokio::select! {
                    biased;
                    confirmed = confirmation::confirmed_index(raft, transport) => confirmed,
                    () = replaced(raft, leader) => Err(Error::NoLeader),
                };
                match confirmed {
                    Ok(index) => applied(raft, index, left).await.map(|()| index),
                    refused => refused,
                }
            }
            _ => Err(Error::NoLeader),
        };
        match asked {
            Err(Error::NoLeader | Error::Timeout) if Instant::now() + PAUSE < until => tokio::time::sleep(PAUSE).await,
            asked => return asked,
        }
    }
}

/// Waits until another member than `leader` leads, or this one stops.
async fn replaced(raft: &Raft, leader: u64) {
    let mut metrics = raft.metrics();
    while metrics.borrow_watched().current_leader.is_none_or(|current| current == leader) {
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Waits until the entry at `index` is applied here.
pub(crate) async fn applied(raft: &Raft, index: u64, limit: Duration) -> Result<(), Error> {
    let mut metrics = raft.metrics();
    let reached = async {
        loop {
            if metrics.borrow_watched().last_applied.is_some_and(|id| id.index >= index) {
                return Ok(());
            }
            metrics.changed().await.map_err(|_| Error::Stopped)?;
        }
    };
    timeout(limit, reached).await.unwrap_or(Err(Error::Timeout))
}
