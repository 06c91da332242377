//! Calls to one member. All callers share a stream, which is opened on demand and after errors. Batches of commands
//! and repairs have further streams, so that their large messages do not delay short calls.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as AsyncMutex, Semaphore, mpsc, oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout, timeout_at},
};

use super::{
    frame::{Flow, Frame, Frames, RECEIPT},
    message::{self, CLOCK, DONE, Kind, PROPOSE_BEFORE, REFUSED, REPAIRS, TIMED},
    round_trip::RoundTrip,
    stream::{Connection, Purpose, broken},
    transport::Transport,
};
use crate::{Error, pipeline::MAX_DEPTH, runtime::task};

/// Most calls that wait to be written.
const WAITING: usize = 64;

/// Longest batch in bytes on the shared stream. A longer one gets a stream of its own, which is closed when its callers
/// time out. Otherwise it would continue to block other batches on a slow link.
const SHARED: usize = 2 << 20;

/// Time after a failed dial in which reads do not ask the member. Each of their rounds would dial again.
const REDIAL_PAUSE: Duration = Duration::from_millis(50);

/// Why a call has no result.
#[derive(Debug)]
pub(crate) enum CallError {
    /// No stream could be opened. The call was not made.
    Unreached(io::Error),
    /// The stream broke or the call timed out. The call may have been carried out.
    Lost(String),
    /// The other member has returned an error.
    Refused(Error),
}

type Answer = oneshot::Sender<Result<Bytes, Error>>;

/// Connection to one member.
pub(crate) struct Link {
    target: u64,
    calls: StreamSlot,
    batches: StreamSlot,
    repairs: StreamSlot,
    /// Number of receipts of the member for long appends.
    receipts: AtomicU64,
    /// Number of calls and new streams from the member.
    incoming: AtomicU64,
    /// Whether the member's release probes other members.
    probes: AtomicBool,
    round_trip: Mutex<RoundTrip>,
    failed_dial: Mutex<Option<Instant>>,
    /// Limits the unanswered heartbeats for reads, which would pile up at a member that is slower than the majority.
    pub(crate) confirmations: Arc<Semaphore>,
}

/// An open stream, if there is one.
type StreamSlot = AsyncMutex<Option<Arc<OpenStream>>>;

struct OpenStream {
    /// Protocol version.
    version: u8,
    calls: mpsc::Sender<Frame>,
    shared: Arc<Shared>,
    /// Held while a batch waits for the first clock.
    clock_turn: AsyncMutex<()>,
    tasks: [JoinHandle<()>; 2],
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

struct Shared {
    pending: Mutex<PendingCalls>,
    last_received: Mutex<Instant>,
    flow: Flow,
    /// Last received clock of the called member, and when it arrived.
    clock: watch::Sender<Option<(u64, Instant)>>,
}

#[derive(Default)]
struct PendingCalls {
    next: u64,
    answers: BTreeMap<u64, Answer>,
    broken: bool,
}

impl Link {
    pub(crate) fn new(target: u64) -> Self {
        Link {
            target,
            calls: StreamSlot::default(),
            batches: StreamSlot::default(),
            repairs: StreamSlot::default(),
            receipts: AtomicU64::new(0),
            incoming: AtomicU64::new(0),
            probes: AtomicBool::new(false),
            round_trip: Mutex::default(),
            failed_dial: Mutex::default(),
            confirmations: Arc::new(Semaphore::new(MAX_DEPTH)),
        }
    }

    /// Round-trip time of the network. `None` if the member has not answered recently.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.round_trip.lock().get(Instant::now())
    }

    pub(crate) fn was_just_unreachable(&self) -> bool {
        self.failed_dial.lock().is_some_and(|failed| failed.elapsed() < REDIAL_PAUSE)
    }

    /// Records a receipt of the member for a long append.
    pub(super) fn received(&self) {
        self.receipts.fetch_add(1, Ordering::Relaxed);
    }

    /// Number of receipts for long appends.
    pub(crate) fn receipts(&self) -> u64 {
        self.receipts.load(Ordering::Relaxed)
    }

    /// Records that the member has reached this one.
    pub(super) fn record_call(&self) {
        self.incoming.fetch_add(1, Ordering::Relaxed);
    }

    /// How often the member has reached this one. `None` if its release does not call regularly.
    pub(crate) fn incoming_calls(&self) -> Option<u64> {
        self.probes.load(Ordering::Relaxed).then(|| self.incoming.load(Ordering::Relaxed))
    }

    /// Makes a call. `limit` is the timeout for opening a stream, if necessary, and for the response.
    pub(crate) async fn call(
        &self,
        transport: &Transport,
        kind: Kind,
        limit: Duration,
        body: impl FnOnce(&mut Frame),
    ) -> Result<Bytes, CallError> {
        let begun = Instant::now();
        let live = self.reach(transport, &self.calls, limit).await?;
        let sent = Instant::now();
        let call = Call { kind: kind as u8, limit: limit.saturating_sub(sent - begun) };
        let outcome = call_on(transport, &self.calls, &live, call, body).await;

        if matches!(outcome, Ok(_) | Err(CallError::Refused(_))) {
            let now = Instant::now();
            self.round_trip.lock().record(now - sent, now);
        }
        outcome
    }

    /// Makes a call of [`Kind::Record`] or [`Kind::Damage`]. `None` if the member's release does not know them.
    pub(crate) async fn call_for_repair(
        &self,
        transport: &Transport,
        kind: Kind,
        limit: Duration,
        body: &[u8],
    ) -> Result<Option<Bytes>, CallError> {
        let live = self.reach(transport, &self.repairs, limit).await?;
        if live.version < REPAIRS {
            return Ok(None);
        }
        let call = Call { kind: kind as u8, limit };
        call_on(transport, &self.repairs, &live, call, |frame| frame.put(body)).await.map(Some)
    }

    /// Makes a call of [`Kind::Propose`] with a body of about `length` bytes. `limit` is the timeout for the response.
    /// The batch is not proposed after `before`, however late it arrives, unless the member has protocol version 1 or
    /// 2.
    pub(crate) async fn propose(
        &self,
        transport: &Transport,
        before: Instant,
        limit: Duration,
        length: usize,
        body: impl FnOnce(&mut Frame),
    ) -> Result<Bytes, CallError> {
        let begun = Instant::now();
        let own = StreamSlot::default();
        let slot = if length > SHARED { &own } else { &self.batches };
        let live = self.reach(transport, slot, limit).await?;
        let left = || limit.saturating_sub(begun.elapsed());
        if live.version < TIMED {
            return call_on(transport, slot, &live, Call { kind: Kind::Propose as u8, limit: left() }, body).await;
        }
        // The clock follows the handshake immediately. Batches wait for it in turn, which keeps their order.
        let until = Instant::now() + left().min(transport.timing.connect);
        let turn = live.clock_turn.lock().await;
        let mut clock = live.shared.clock.subscribe();
        let shown = timeout_at(until, clock.wait_for(Option::is_some)).await;
        let shown = shown.ok().and_then(Result::ok).and_then(|shown| *shown);
        drop(turn);
        let Some((shown, when)) = shown else {
            forget(slot, &live).await;
            return Err(CallError::Unreached(io::ErrorKind::TimedOut.into()));
        };
        let before = shown + u64::try_from(before.saturating_duration_since(when).as_millis()).unwrap_or(0);
        let timed = |frame: &mut Frame| {
            frame.put(&before.to_le_bytes());
            body(frame);
        };
        call_on(transport, slot, &live, Call { kind: PROPOSE_BEFORE, limit: left() }, timed).await
    }

    async fn reach(
        &self,
        transport: &Transport,
        slot: &StreamSlot,
        limit: Duration,
    ) -> Result<Arc<OpenStream>, CallError> {
        let dialled = timeout(limit, self.live(transport, slot)).await;
        let dialled = dialled.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        *self.failed_dial.lock() = dialled.is_err().then(Instant::now);
        dialled.map_err(CallError::Unreached)
    }

    async fn live(&self, transport: &Transport, slot: &StreamSlot) -> io::Result<Arc<OpenStream>> {
        // Waiting and dialling have a timeout each. With a common one, none of many waiting callers would have enough
        // time left for a handshake.
        let mut live = timeout(transport.timing.connect, slot.lock()).await?;
        if let Some(live) = live.as_ref().filter(|live| !live.shared.pending.lock().broken) {
            return Ok(live.clone());
        }
        *live = None;
        let stream = timeout(transport.timing.connect, transport.open(self.target, Purpose::Calls)).await??;
        let made = Arc::new(OpenStream::new(stream));
        self.probes.store(made.version >= TIMED, Ordering::Relaxed);
        *live = Some(made.clone());
        Ok(made)
    }
}

/// Header of a call.
struct Call {
    kind: u8,
    limit: Duration,
}

/// Makes a call on an open stream.
async fn call_on(
    transport: &Transport,
    slot: &StreamSlot,
    live: &Arc<OpenStream>,
    call: Call,
    body: impl FnOnce(&mut Frame),
) -> Result<Bytes, CallError> {
    let (answer, answered) = oneshot::channel();
    let number = {
        let mut pending = live.shared.pending.lock();
        pending.next += 1;
        let number = pending.next;
        // If the stream is broken, dropping `answer` ends the call at once.
        if !pending.broken {
            pending.answers.insert(number, answer);
        }
        number
    };
    let mut frame = Frame::new(call.kind);
    frame.put(&number.to_le_bytes());
    body(&mut frame);
    let made = async {
        if live.calls.send(frame).await.is_err() {
            return Err(CallError::Lost("the stream has ended".to_owned()));
        }
        match answered.await {
            Ok(answer) => answer.map_err(CallError::Refused),
            Err(_) => Err(CallError::Lost("the stream has ended".to_owned())),
        }
    };
    let outcome = timeout(call.limit, made).await;
    if outcome.is_err() {
        live.shared.pending.lock().answers.remove(&number);
    }
    let outcome = outcome.unwrap_or_else(|_| Err(CallError::Lost("no answer in time".to_owned())));
    if matches!(outcome, Err(CallError::Refused(Error::Removed))) {
        transport.removed();
    }
    if matches!(outcome, Err(CallError::Lost(_))) && live.shared.is_silent(transport.timing.stall) {
        // After a partition a stream can stay silent for a long time.
        forget(slot, live).await;
    }
    outcome
}

/// Removes a stream from its slot. The next call dials a new one.
async fn forget(slot: &StreamSlot, live: &Arc<OpenStream>) {
    let mut open = slot.lock().await;
    if open.as_ref().is_some_and(|open| Arc::ptr_eq(open, live)) {
        *open = None;
    }
}

impl OpenStream {
    fn new(stream: Frames<Box<dyn Connection>>) -> Self {
        let version = stream.agreed().version;
        let shared = Arc::new(Shared {
            pending: Mutex::default(),
            last_received: Mutex::new(Instant::now()),
            flow: Flow::new(if version < TIMED { 1 } else { version }),
            clock: watch::Sender::new(None),
        });
        let (calls, mut waiting) = mpsc::channel::<Frame>(WAITING);
        let (mut frames, mut into) = stream.split();
        let writing = {
            let shared = shared.clone();
            task::spawn(async move {
                while let Some(frame) = waiting.recv().await {
                    if shared.flow.write(&mut into, frame).await.is_err() {
                        break;
                    }
                }
                shared.end();
            })
        };
        let reading = {
            let shared = shared.clone();
            task::spawn(async move {
                let ended = loop {
                    match frames.next().await {
                        Ok(Some((kind, body))) => {
                            if let Err(error) = shared.take(kind, body) {
                                break error.to_string();
                            }
                        }
                        Ok(None) => break "it was closed".to_owned(),
                        Err(error) => break error.to_string(),
                    }
                };
                tracing::debug!("a stream of calls has ended: {ended}");
                shared.end();
            })
        };
        OpenStream { version, calls, shared, clock_turn: AsyncMutex::default(), tasks: [writing, reading] }
    }
}

impl Shared {
    fn take(&self, kind: u8, mut body: Bytes) -> io::Result<()> {
        let now = Instant::now();
        if kind == RECEIPT {
            self.flow.receipt(message::number(body).map_err(broken)?);
            return Ok(());
        }
        *self.last_received.lock() = now;
        if kind == CLOCK {
            let shown = message::number(body).map_err(broken)?;
            self.clock.send_replace(Some((shown, now)));
            return Ok(());
        }
        if body.len() < 8 {
            return Err(broken("an answer without a number"));
        }
        let mut number = [0; 8];
        number.copy_from_slice(&body.split_to(8));
        let mut pending = self.pending.lock();
        // The caller may have timed out.
        let Some(answer) = pending.answers.remove(&u64::from_le_bytes(number)) else { return Ok(()) };
        if pending.answers.is_empty() {
            self.flow.settle();
        }
        drop(pending);
        let _ = match kind {
            DONE => answer.send(Ok(body)),
            REFUSED => answer.send(Err(message::error(body))),
            other => return Err(broken(format!("an answer of kind {other}"))),
        };
        Ok(())
    }

    /// Whether nothing was received, and no sent data has arrived, for `stall`.
    fn is_silent(&self, stall: Duration) -> bool {
        self.last_received.lock().max(self.flow.last_progress()).elapsed() > stall
    }

    fn end(&self) {
        let mut pending = self.pending.lock();
        pending.broken = true;
        pending.answers.clear();
    }
}
