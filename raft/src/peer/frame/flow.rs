//! Flow control for long frames.
//!
//! The buffers of kernels and networks hide how much of a frame has arrived: after the last write, megabytes may still
//! be in transit. So the receiver of a long frame regularly sends receipts with the number of received bytes. They show
//! the sender that a slow transfer makes progress. The sender keeps only as much data in transit as the link needs, so
//! that heartbeats and other short frames are not delayed.

use std::{
    collections::VecDeque,
    io,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::Notify,
    time::Instant,
};

use super::{Frame, HEAD, LONGEST_BEFORE, write, write_pieces};
use crate::peer::stream::broken;

/// First protocol version with receipts.
pub(in crate::peer) const RECEIPTS: u8 = 2;

/// Kind of a receipt frame, on all streams.
pub(crate) const RECEIPT: u8 = 255;

/// Frames up to this length in bytes are written at once and cause no receipts.
pub(super) const SHORT: usize = 64 << 10;

/// Bytes between two receipts.
const STEP: u64 = 8 << 10;

/// Bounds for the unacknowledged bytes of a long frame.
const LEAST: u64 = 2 * STEP;
const MOST: u64 = 8 << 20;

/// A receipt that takes this much longer than on an idle link reduces the window.
const DELAY: Duration = Duration::from_millis(50);

/// Assumed minimum bandwidth in bytes per second of a link without receipts.
const SLOWEST: u64 = 64 << 10;

/// State of the sender.
pub(crate) struct Flow {
    /// Whether the receiver sends receipts.
    receipts: bool,
    written: AtomicU64,
    state: Mutex<State>,
    more: Notify,
}

struct State {
    /// Received bytes according to the last receipt.
    arrived: u64,
    /// Last time at which data arrived or, without receipts, was written.
    moved: Instant,
    /// Most unacknowledged bytes.
    window: u64,
    timed: Option<TimedWrite>,
    /// Time until a receipt on the idle link.
    quickest: Option<Duration>,
}

/// The write whose receipt is being measured.
struct TimedWrite {
    /// Position that the receipt must reach.
    position: u64,
    since: Instant,
    /// End of the frame, if this was its last write. A receipt from there on may be sent much later than the arrival.
    frame_end: Option<u64>,
}

impl Flow {
    /// Creates the state for a stream with this protocol version.
    pub(crate) fn new(version: u8) -> Self {
        let state = State { arrived: 0, moved: Instant::now(), window: LEAST, timed: None, quickest: None };
        Flow {
            receipts: version >= RECEIPTS,
            written: AtomicU64::new(0),
            state: Mutex::new(state),
            more: Notify::new(),
        }
    }

    /// Writes a frame and flushes the stream. Waits for receipts without a timeout: the reader of the stream ends it if
    /// it makes no progress.
    pub(crate) async fn write<W: AsyncWrite + Unpin>(&self, into: &mut W, frame: Frame) -> io::Result<()> {
        let length = frame.len() + HEAD;
        if !self.receipts && frame.len() > LONGEST_BEFORE {
            let why = format!("a frame of {} bytes is too long for the other member: upgrade it", frame.len());
            return Err(broken(why));
        }
        if length <= SHORT {
            write(into, frame).await?;
            self.written.fetch_add(length as u64, Ordering::Relaxed);
            return Ok(());
        }
        let begin = self.written.load(Ordering::Relaxed);
        let mut at = begin;
        let mut rest = VecDeque::from(frame.finish()?);
        while at < begin + length as u64 {
            let room = usize::try_from(self.wait_for_window(begin, at).await).unwrap_or(usize::MAX);
            let next = take(&mut rest, room);
            write_pieces(into, &next).await?;
            into.flush().await?;
            let start = at;
            at += next.iter().map(|piece| piece.len() as u64).sum::<u64>();
            self.record_write(start, at, at == begin + length as u64);
        }
        Ok(())
    }

    /// Waits until more of the frame that started at `begin` may be written. Returns the number of bytes.
    async fn wait_for_window(&self, begin: u64, at: u64) -> u64 {
        if !self.receipts {
            return SHORT as u64;
        }
        loop {
            {
                let state = self.state.lock();
                let room = state.window.saturating_sub(at - state.arrived.clamp(begin, at));
                if room >= STEP {
                    return room;
                }
            }
            self.more.notified().await;
        }
    }

    /// Records a write from `start` to `end`. The time until its receipt is measured, unless that of an earlier write
    /// within a frame is.
    fn record_write(&self, start: u64, end: u64, ends_frame: bool) {
        self.written.store(end, Ordering::Relaxed);
        let mut state = self.state.lock();
        if !self.receipts {
            state.moved = Instant::now();
        } else if state.timed.as_ref().is_none_or(|timed| timed.frame_end.is_some() && !ends_frame) {
            // The end of a frame gets no receipt, so the start of its last write is timed.
            let position = if ends_frame { start + 1 } else { end };
            state.timed = Some(TimedWrite { position, since: Instant::now(), frame_end: ends_frame.then_some(end) });
        }
    }

    /// Ends the measurement when all data has arrived. A frame that arrives at once gets no receipt, and a later one
    /// would look like a slow link.
    pub(crate) fn settle(&self) {
        self.state.lock().timed = None;
    }

    /// Handles a receipt: the receiver has `arrived` bytes of the stream.
    pub(crate) fn receipt(&self, arrived: u64) {
        let state = &mut *self.state.lock();
        // A repeated receipt for all data shows that the receiver is still processing it.
        if arrived > state.arrived || arrived >= self.written.load(Ordering::Relaxed) {
            state.moved = Instant::now();
        }
        state.arrived = state.arrived.max(arrived);
        if let Some(timed) = state.timed.take_if(|timed| arrived >= timed.position)
            && timed.frame_end.is_none_or(|end| arrived < end)
        {
            let took = timed.since.elapsed();
            // Increases slowly, because the route may have changed to a longer one.
            let quickest = state.quickest.map_or(took, |quickest| took.min(quickest + quickest / 16));
            state.quickest = Some(quickest);
            let slow = took > quickest + DELAY;
            state.window = if slow { (state.window / 2).max(LEAST) } else { (state.window * 2).min(MOST) };
        }
        self.more.notify_one();
    }

    /// Last time at which the stream made progress.
    pub(crate) fn last_progress(&self) -> Instant {
        self.state.lock().moved
    }

    /// Bytes written so far.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Time without visible progress after which a stream has stalled. `stall` is the timeout with receipts, and
    /// responses are outstanding for the bytes after `answered`. Without receipts all of these may still be in transit.
    pub(crate) fn stall_timeout(&self, stall: Duration, answered: u64) -> Duration {
        let hidden = if self.receipts { 0 } else { self.written().saturating_sub(answered) };
        stall + Duration::from_millis(hidden.saturating_mul(1000) / SLOWEST)
    }

    /// Whether the receiver may seem silent only because much data is in transit.
    pub(crate) fn may_hide_responses(&self, answered: u64) -> bool {
        !self.receipts && self.written().saturating_sub(answered) > SHORT as u64
    }
}

/// Removes up to `most` bytes from the front of the pieces.
fn take(pieces: &mut VecDeque<Bytes>, mut most: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while let Some(first) = pieces.front_mut().filter(|_| most > 0) {
        let part = first.split_to(first.len().min(most));
        if first.is_empty() {
            pieces.pop_front();
        }
        most -= part.len();
        taken.push(part);
    }
    taken
}

/// State of the receiver.
#[derive(Default)]
pub(crate) struct Arrivals {
    bytes: AtomicU64,
    acknowledged: AtomicU64,
    due: Notify,
}

impl Arrivals {
    /// Updates the number of received bytes. `long`: whether the last ones belong to an incomplete long frame.
    pub(super) fn note(&self, bytes: u64, long: bool) {
        self.bytes.store(bytes, Ordering::Relaxed);
        if long && bytes >= self.acknowledged.load(Ordering::Relaxed) + STEP {
            self.due.notify_one();
        }
    }

    /// Received bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Waits until a receipt is due.
    pub(crate) async fn due(&self) {
        self.due.notified().await;
    }

    /// Creates a receipt for all received data.
    pub(crate) fn receipt(&self) -> Frame {
        let bytes = self.bytes.load(Ordering::Relaxed);
        self.acknowledged.store(bytes, Ordering::Relaxed);
        Frame::with(RECEIPT, &bytes.to_le_bytes())
    }
}
