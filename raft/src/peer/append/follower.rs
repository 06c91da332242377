//! The follower's end of a replication stream.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::Semaphore,
    time::{Instant, MissedTickBehavior, interval},
};

use super::{APPEND, APPENDED, DIGEST};
use crate::{
    cluster::append_check::check_append,
    handles::Handles,
    peer::{
        frame::{self, Frame, Frames, RECEIPTS},
        message::{self, Append},
        stream::broken,
        transport::Transport,
    },
    runtime::task,
    state::Raft,
};

/// Number of receipts per stall timeout while this member processes an append. Writing a large entry to disk may take
/// longer than the timeout.
const RECEIPTS_PER_STALL: u32 = 4;

/// Passes appends to raft and sends its responses.
pub(crate) async fn serve<S>(handles: Handles, mut frames: Frames<S>) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let agreed = frames.agreed();
    let receipts = agreed.version >= RECEIPTS;
    let arrivals = frames.arrivals();
    let (frames, mut into) = frames.split();
    let broke = Arc::new(parking_lot::Mutex::new(None));
    let taken = Arc::new(AtomicU64::new(0));
    let raft = handles.raft.clone();
    let transport = handles.transport.clone();
    let input = stream::unfold((frames, handles), {
        let failed = broke.clone();
        let taken = taken.clone();
        move |(mut frames, handles)| {
            let failed = failed.clone();
            let taken = taken.clone();
            async move {
                let read = next_append(&mut frames, &handles).await.transpose()?;
                match read {
                    Ok(append) => {
                        handles.transport.record_leader_contact();
                        taken.fetch_add(1, Ordering::Relaxed);
                        Some((append, (frames, handles)))
                    }
                    Err(error) => {
                        *failed.lock() = Some(error);
                        None
                    }
                }
            }
        }
    });
    let mut answers = std::pin::pin!(raft.stream_append(input));
    let mut answered = 0;
    let mut signs_of_leader = LeaderSigns::new(raft, transport, agreed.caller);
    let mut signs = interval(signs_of_leader.transport.timing.stall / RECEIPTS_PER_STALL);
    signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = 0;
    loop {
        tokio::select! {
            biased;
            answer = answers.next() => {
                let Some(answer) = answer else { break };
                answered += 1;
                let answer = answer.map_err(io::Error::other)?;
                frame::write(&mut into, Frame::with(APPENDED, &message::encode_streamed(&answer))).await?;
            }
            () = arrivals.due() => {
                signs_of_leader.on_data();
                if receipts {
                    frame::write(&mut into, arrivals.receipt()).await?;
                }
            }
            _ = signs.tick() => {
                let now = arrivals.bytes();
                let working = taken.load(Ordering::Relaxed) > answered;
                if receipts && (working || now > last) {
                    frame::write(&mut into, arrivals.receipt()).await?;
                }
                last = now;
            }
        }
    }
    let failed = broke.lock().take();
    failed.map_or(Ok(()), Err)
}

/// Reads and checks the next append. `None` at the end of the stream.
async fn next_append<R: AsyncRead + Unpin>(frames: &mut Frames<R>, handles: &Handles) -> io::Result<Option<Append>> {
    let mut previous = None;
    loop {
        match frames.next().await? {
            Some((DIGEST, body)) => previous = Some(message::digest(body).map_err(broken)?),
            Some((APPEND, body)) => {
                let append = message::append(body).map_err(broken)?;
                check_append(handles, &append, previous).await?;
                return Ok(Some(append));
            }
            Some((kind, _)) => return Err(broken(format!("kind {kind} among appends"))),
            None => return Ok(None),
        }
    }
}

/// Treats each received part of a long frame as a sign of the leader. Its heartbeats may be delayed on a link that the
/// frame fills, and this member must not start an election meanwhile.
struct LeaderSigns {
    raft: Raft,
    transport: Arc<Transport>,
    from: u64,
    last: Instant,
    /// Limits the number of tasks that wait for raft to one.
    turn: Arc<Semaphore>,
}

impl LeaderSigns {
    fn new(raft: Raft, transport: Arc<Transport>, from: u64) -> Self {
        LeaderSigns { raft, transport, from, last: Instant::now(), turn: Arc::new(Semaphore::new(1)) }
    }

    fn on_data(&mut self) {
        if self.last.elapsed() < self.transport.timing.stall / RECEIPTS_PER_STALL {
            return;
        }
        let vote = self.raft.metrics().borrow_watched().vote;
        // Data of a former leader does not count.
        if !vote.committed || vote.leader_id.node_id != self.from {
            return;
        }
        self.last = Instant::now();
        self.transport.record_leader_contact();
        let Ok(turn) = self.turn.clone().try_acquire_owned() else { return };
        let raft = self.raft.clone();
        task::spawn(async move {
            // raft treats this like a heartbeat. An error means that the node has stopped.
            let _ =
                raft.append_entries(Append { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }).await;
            drop(turn);
        });
    }
}
