//! The follower's end of a replication stream.

use std::{collections::VecDeque, io, sync::Arc};

use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::Semaphore,
    time::{Instant, MissedTickBehavior, interval},
};

use super::{
    APPENDED,
    merge::{AppendReader, Merged},
};
use crate::{
    cluster::append_check::check_append,
    handles::Handles,
    peer::{
        frame::{self, Frame, Frames, RECEIPTS},
        message::{self, Append},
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
    // For each append that raft has not answered, the last log IDs of its parts. raft takes 64 at most.
    let taken = Arc::new(parking_lot::Mutex::new(VecDeque::new()));
    let raft = handles.raft.clone();
    let transport = handles.transport.clone();
    let input = stream::unfold((AppendReader::new(frames), handles), {
        let failed = broke.clone();
        let taken = taken.clone();
        move |(mut reader, handles)| {
            let failed = failed.clone();
            let taken = taken.clone();
            async move {
                let read = next_append(&mut reader, &handles).await.transpose()?;
                match read {
                    Ok(Merged { append, ends, .. }) => {
                        handles.transport.record_leader_contact();
                        taken.lock().push_back(ends);
                        Some((append, (reader, handles)))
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
    let mut signs_of_leader = LeaderSigns::new(raft, transport, agreed.caller);
    let mut signs = interval(signs_of_leader.transport.timing.stall / RECEIPTS_PER_STALL);
    signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = 0;
    loop {
        tokio::select! {
            biased;
            answer = answers.next() => {
                let Some(answer) = answer else { break };
                let ends = taken.lock().pop_front().unwrap_or_default();
                let response = |answer| Frame::with(APPENDED, &message::encode_streamed(&answer));
                let responses = match answer.map_err(io::Error::other)? {
                    Ok(matched) => ends.into_iter().map(|end| response(Ok(end.min(matched)))).collect(),
                    // A refusal is that of the first part, and ends the stream.
                    refusal => vec![response(refusal)],
                };
                frame::write_all(&mut into, responses).await?;
            }
            () = arrivals.due() => {
                signs_of_leader.on_data();
                if receipts {
                    frame::write(&mut into, arrivals.receipt()).await?;
                }
            }
            _ = signs.tick() => {
                let now = arrivals.bytes();
                let working = !taken.lock().is_empty();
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
async fn next_append<R: AsyncRead + Unpin>(
    reader: &mut AppendReader<R>,
    handles: &Handles,
) -> io::Result<Option<Merged>> {
    let Some(mut merged) = reader.next().await? else { return Ok(None) };
    check_append(handles, &merged.append, merged.previous.take()).await?;
    Ok(Some(merged))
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
