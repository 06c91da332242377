//! Log replication to one follower: pipelined appends, answered in order, with limits on both sides.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::Stream;
use kelson_engine::planted_bugs::{Bug, planted};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf},
    sync::{Notify, Semaphore},
    task::JoinHandle,
    time::{Instant, timeout_at},
};

use super::{
    frame::{Flow, Frame, Frames, RECEIPT},
    link::Link,
    message::{self, Append, Streamed},
    stream::{Connection, Purpose, broken},
    transport::Transport,
};
use crate::{
    log::{LogStore, digest::EntryDigest},
    runtime::task,
    types::LogId,
};

mod catch_up;
mod commit_delay;
mod follower;
mod merge;
#[cfg(test)]
mod tests;

use catch_up::CatchUp;
use commit_delay::CommitDelay;
pub(crate) use follower::serve;

/// Places for the unanswered appends to one follower: enough for the pipelines of three members and their commits.
const WINDOW: usize = 256;
/// An append takes one place for each of these many bytes, up to [`MAX_PLACES`].
const PLACE_BYTES: usize = 32 << 10;
/// Places of an append of [`READ_BYTES`](crate::log), or of a single larger entry. So a slow follower has 8 MiB or 32
/// such entries in flight.
const MAX_PLACES: usize = 8;

/// Number of checks per stall timeout on a stream that may have much data in transit.
const LOOKS: u32 = 4;

const APPEND: u8 = 1;
const APPENDED: u8 = 2;
/// Kind of a frame with the digest of the entry before the next append.
const DIGEST: u8 = 3;

/// First protocol version with [`DIGEST`].
const DIGESTS: u8 = 4;

/// The leader's end of the stream.
pub(crate) struct Appends {
    frames: Frames<ReadHalf<Box<dyn Connection>>>,
    writer: JoinHandle<()>,
    window: Arc<Window>,
    flow: Arc<Flow>,
    answered: u64,
    /// Bytes written when the last append was answered.
    settled: u64,
    /// Since when a response is outstanding.
    since: Instant,
    /// Time of the next check for progress.
    look: Instant,
    stall: Duration,
    /// Link for calls to the same member.
    link: Arc<Link>,
}

struct Window {
    places: Semaphore,
    /// Places of each unanswered append.
    taken: parking_lot::Mutex<VecDeque<usize>>,
    sent: AtomicU64,
    /// Whether the input has ended.
    ended: AtomicBool,
    changed: Notify,
    /// ID of the last sent entry.
    #[cfg(feature = "sim")]
    newest: parking_lot::Mutex<Option<LogId>>,
}

impl Drop for Appends {
    fn drop(&mut self) {
        self.writer.abort();
    }
}

impl Appends {
    /// Opens a stream to a member and sends the appends of `input`, at most `rate` bytes per second while the member is
    /// far behind. `previous` is the entry of `log` before the first append.
    pub(crate) async fn open<S>(
        transport: &Transport,
        target: u64,
        (log, previous): (&LogStore, Option<LogId>),
        input: S,
        rate: u64,
    ) -> io::Result<Appends>
    where
        S: Stream<Item = Append> + Send + Unpin + 'static,
    {
        let (frames, into) = transport.open(target, Purpose::Appends).await?.split();
        let flow = Arc::new(Flow::new(frames.agreed().version));
        let digest = match previous {
            Some(previous) if frames.agreed().version >= DIGESTS => EntryDigest::read(log, previous).await,
            _ => None,
        };
        let window = Arc::new(Window {
            places: Semaphore::new(WINDOW),
            taken: parking_lot::Mutex::default(),
            sent: AtomicU64::new(0),
            ended: AtomicBool::new(false),
            changed: Notify::new(),
            #[cfg(feature = "sim")]
            newest: parking_lot::Mutex::default(),
        });
        let input = CommitDelay::new(input, target);
        let catch_up = CatchUp::new(transport.write_latency.clone(), rate);
        let writer = task::spawn(write(digest, input, into, window.clone(), flow.clone(), catch_up));
        let since = Instant::now();
        let stall = transport.timing.stall;
        Ok(Appends {
            frames,
            writer,
            window,
            flow,
            answered: 0,
            settled: 0,
            since,
            look: since + stall / LOOKS,
            stall,
            link: transport.link(target),
        })
    }

    /// Waits for the next response. `None` when all appends are answered and the input has ended. Fails if a response
    /// is outstanding and the stream makes no progress for the stall timeout. A slow stream with progress continues.
    pub(crate) async fn next(&mut self) -> Option<io::Result<Streamed>> {
        loop {
            let owed = self.window.sent.load(Ordering::SeqCst) - self.answered;
            if owed == 0 {
                if self.window.ended.load(Ordering::SeqCst) {
                    // Checked again, because another append may have been sent.
                    if self.window.sent.load(Ordering::SeqCst) == self.answered {
                        return None;
                    }
                    continue;
                }
                self.settle();
            }
            let next = tokio::select! {
                biased;
                next = timeout_at(self.look, self.frames.next()) => next,
                () = self.window.changed.notified() => continue,
            };
            match next {
                Ok(Ok(Some((RECEIPT, body)))) => match message::number(body) {
                    Ok(arrived) => {
                        self.link.received();
                        self.flow.receipt(arrived);
                    }
                    Err(why) => return Some(Err(broken(why))),
                },
                Ok(Ok(Some((APPENDED, body)))) => {
                    let Some(places) = self.window.taken.lock().pop_front() else {
                        return Some(Err(broken("an answer without an append")));
                    };
                    self.answered += 1;
                    self.since = Instant::now();
                    self.look = self.since + self.stall / LOOKS;
                    self.window.places.add_permits(places);
                    #[cfg(feature = "sim")]
                    if let (true, Ok(Ok(_)), newest @ Some(_)) =
                        (planted(Bug::SentIsStored), message::streamed(body.clone()), *self.window.newest.lock())
                    {
                        return Some(Ok(Ok(newest)));
                    }
                    return Some(message::streamed(body).map_err(broken));
                }
                Ok(Ok(Some((kind, _)))) => return Some(Err(broken(format!("kind {kind} among answers to appends")))),
                Ok(Ok(None)) => return Some(Err(io::ErrorKind::UnexpectedEof.into())),
                Ok(Err(error)) => return Some(Err(error)),
                Err(_) if owed == 0 => {}
                Err(_) => {
                    let until = match planted(Bug::SlowIsSilent) {
                        true => self.since + self.stall,
                        false => {
                            self.since.max(self.flow.last_progress())
                                + self.flow.stall_timeout(self.stall, self.settled)
                        }
                    };
                    let now = Instant::now();
                    if until <= now {
                        return Some(Err(io::Error::new(io::ErrorKind::TimedOut, "appends are not answered")));
                    }
                    self.look = until;
                    if self.flow.may_hide_responses(self.settled) {
                        // The follower may still be receiving data. It sends no receipts that would show it.
                        self.link.received();
                        self.look = until.min(now + self.stall / LOOKS);
                    }
                }
            }
        }
    }

    /// Records that no response is outstanding.
    fn settle(&mut self) {
        self.since = Instant::now();
        self.look = self.since + self.stall / LOOKS;
        self.settled = self.flow.written();
        self.flow.settle();
    }
}

async fn write<S, W>(
    digest: Option<EntryDigest>,
    mut input: CommitDelay<S>,
    mut into: WriteHalf<W>,
    window: Arc<Window>,
    flow: Arc<Flow>,
    mut catch_up: CatchUp,
) where
    S: Stream<Item = Append> + Send + Unpin,
    W: AsyncRead + AsyncWrite + Unpin,
{
    if let Some(digest) = digest {
        // After an error the first append fails too.
        let _ = flow.write(&mut into, Frame::with(DIGEST, &message::encode_digest(&digest))).await;
    }
    loop {
        // Places are acquired first. The append then contains all entries that have arrived meanwhile.
        let Ok(places) = window.places.acquire_many(MAX_PLACES as u32).await else { break };
        places.forget();
        let Some(append) = input.next().await else { break };
        #[cfg(feature = "sim")]
        if let Some(last) = append.entries.last() {
            *window.newest.lock() = Some(last.log_id);
        }
        let mut frame = Frame::new(APPEND);
        message::put_append(&mut frame, &append);
        let size = frame.len();
        let places = size.div_ceil(PLACE_BYTES).min(MAX_PLACES);
        window.places.add_permits(MAX_PLACES - places);
        window.taken.lock().push_back(places);
        window.sent.fetch_add(1, Ordering::SeqCst);
        window.changed.notify_one();
        // The reader of the stream notices the error too.
        if let Err(error) = flow.write(&mut into, frame).await {
            if error.kind() == io::ErrorKind::InvalidData {
                tracing::error!("a log entry cannot be sent to another member: {error}");
            }
            break;
        }
        catch_up.pace(&append, size).await;
    }
    window.ended.store(true, Ordering::SeqCst);
    window.changed.notify_one();
    // The stream stays open for the responses.
    std::future::pending::<()>().await;
}
