use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use bytes::Bytes;
use kelson_engine::Backend;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{BEGIN, END, PATIENCE, PIECE, READY, REFUSED, STORED, TAKEN, piece::read, window::Window};
use crate::{
    codec::Body,
    peer::{
        frame::{self, Frame, Frames, RECEIPT},
        message,
        pacer::Pacer,
        stream::{Connection, Purpose, broken},
        transport::Transport,
    },
    runtime::task,
};

/// Most pieces that are read but not sent.
pub(super) const READ_AHEAD: usize = 4;
/// Time for a member to restart with a complete snapshot.
const RESTART: Duration = Duration::from_secs(300);
/// Pause between two streams for the same snapshot.
const PAUSE: Duration = Duration::from_millis(200);

/// An open stream to a member.
type Open = Frames<Box<dyn Connection>>;

/// Opens a stream for a snapshot.
pub(crate) async fn open(transport: &Transport, target: u64) -> io::Result<Open> {
    let opened = timeout(transport.timing.connect, transport.open(target, Purpose::State)).await;
    opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Sends the current state of `backend`, at most `rate` bytes per second. Returns when the other member has accepted
/// it. `head` identifies the snapshot, see [`message::encode_begin`]. After an error a new stream resumes the transfer,
/// as long as it makes progress.
pub(crate) async fn send(
    transport: &Transport,
    target: u64,
    stream: Open,
    backend: Arc<dyn Backend>,
    head: &[u8],
    rate: u64,
) -> io::Result<()> {
    let (pieces, ready) = mpsc::channel(READ_AHEAD);
    let reading = task::spawn(read_in_background(backend, pieces));
    let mut state = Outgoing::new(ready, Pacer::new(transport.write_latency.clone(), rate, Instant::now()));
    let mut moved = Instant::now();
    let mut opened = Ok(stream);
    loop {
        let before = state.stored;
        let ended = match opened {
            Ok(stream) => state.deliver(stream, head).await,
            Err(error) => Err(error),
        };
        let broke = match ended {
            Ok(Ended::Taken) => return Ok(()),
            Ok(Ended::Refused(why)) => return Err(io::Error::other(why)),
            Ok(Ended::Forgotten) => return Err(io::Error::other("the other member has lost what it had of the state")),
            Ok(Ended::Unread) => {
                reading.await.map_err(io::Error::other)??;
                return Err(io::Error::other("the state could not be read to its end"));
            }
            Err(error) => error,
        };
        if state.stored > before {
            moved = Instant::now();
        }
        if moved.elapsed() > if state.whole { RESTART } else { PATIENCE } {
            return Err(broke);
        }
        tracing::debug!("the state for member {target:x} goes on after {} pieces: {broke}", state.stored);
        tokio::time::sleep(PAUSE).await;
        opened = open(transport, target).await;
    }
}

/// Final result of a stream.
#[derive(Debug, PartialEq)]
pub(super) enum Ended {
    Taken,
    Refused(String),
    /// The receiver has fewer pieces than it acknowledged. The missing ones are no longer in memory.
    Forgotten,
    /// Reading the state has failed.
    Unread,
}

/// A snapshot that is being sent.
pub(super) struct Outgoing {
    /// Pieces of the state. `None` marks the end.
    ready: mpsc::Receiver<Option<Bytes>>,
    /// Pieces without an acknowledgement.
    pending: VecDeque<Bytes>,
    /// Number of acknowledged pieces, which precede the pending ones.
    pub(super) stored: u64,
    /// Checksum of all pieces so far.
    crc: u32,
    /// Whether the last piece was read.
    whole: bool,
    pacer: Pacer,
    /// Number of bytes sent so far.
    pub(super) sent: u64,
}

impl Outgoing {
    pub(super) fn new(ready: mpsc::Receiver<Option<Bytes>>, pacer: Pacer) -> Self {
        Outgoing { ready, pending: VecDeque::new(), stored: 0, crc: 0, whole: false, pacer, sent: 0 }
    }

    /// Sends the missing pieces until the other member accepts the snapshot or the stream breaks.
    pub(super) async fn deliver<S>(&mut self, mut stream: Frames<S>, head: &[u8]) -> io::Result<Ended>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        frame::write(stream.stream(), Frame::with(BEGIN, head)).await?;
        let mut ready = false;
        let mut ended = false;
        let mut window = Window::new();
        loop {
            let is_all_sent = window.pieces() == self.pending.len();
            if ready && is_all_sent && self.whole && !ended {
                ended = true;
                frame::write(stream.stream(), Frame::with(END, &self.crc.to_le_bytes())).await?;
            }
            tokio::select! {
                biased;
                answer = timeout(PATIENCE, stream.next()) => match answer?? {
                    Some((READY, body)) if !ready => {
                        if self.acknowledge(body)?.is_none() {
                            return Ok(Ended::Forgotten);
                        }
                        ready = true;
                    }
                    Some((STORED, body)) if ready => {
                        let now = Instant::now();
                        if !self.acknowledge(body)?.is_some_and(|pieces| (0..pieces).all(|_| window.acknowledge(now))) {
                            return Err(broken("pieces are stored that were not sent"));
                        }
                    }
                    // A receipt for a part of a large piece.
                    Some((RECEIPT, _)) => {}
                    Some((TAKEN, _)) => return Ok(Ended::Taken),
                    Some((REFUSED, why)) => return Ok(Ended::Refused(Body::of(why).string().map_err(broken)?)),
                    Some((kind, _)) => return Err(broken(format!("an answer of kind {kind} to a state"))),
                    None => return Err(io::ErrorKind::UnexpectedEof.into()),
                },
                () = self.pacer.ready(), if ready && !is_all_sent && window.has_room() => {
                    let piece = &self.pending[window.pieces()];
                    let now = Instant::now();
                    self.sent += piece.len() as u64;
                    self.pacer.record(piece.len(), now);
                    window.record(piece.len(), now);

                    let mut frame = Frame::new(PIECE);
                    frame.put_shared(piece);
                    frame::write_within(stream.stream(), frame, PATIENCE).await?;
                    // The node's other tasks run on this thread, and serve clients.
                    tokio::task::yield_now().await;
                }
                piece = self.ready.recv(), if ready && is_all_sent && !self.whole => match piece {
                    Some(Some(piece)) => {
                        self.crc = crc32c::crc32c_append(self.crc, &piece);
                        self.pending.push_back(piece);
                    }
                    Some(None) => self.whole = true,
                    None => return Ok(Ended::Unread),
                },
            }
        }
    }

    /// Handles an acknowledgement. Returns the number of newly acknowledged pieces; `None` if the receiver has lost
    /// pieces.
    fn acknowledge(&mut self, body: Bytes) -> io::Result<Option<usize>> {
        let stored = message::number(body).map_err(broken)?;
        let Some(pieces) = stored.checked_sub(self.stored) else { return Ok(None) };
        let pieces = usize::try_from(pieces).ok().filter(|pieces| *pieces <= self.pending.len());
        let pieces = pieces.ok_or_else(|| broken("pieces are stored that were not sent"))?;
        self.pending.drain(..pieces);
        self.stored = stored;
        Ok(Some(pieces))
    }
}

/// Runs [`read`] in the background. Sends `None` after the last piece.
#[cfg(not(feature = "sim"))]
pub(super) async fn read_in_background(
    backend: Arc<dyn Backend>,
    pieces: mpsc::Sender<Option<Bytes>>,
) -> io::Result<()> {
    let read = move || {
        read(&*backend, &mut |piece| pieces.blocking_send(Some(piece)).is_ok())?;
        // The receiver of the channel has reported its error.
        let _ = pieces.blocking_send(None);
        Ok::<_, kelson_engine::Error>(())
    };
    crate::runtime::task::blocking(read).await?.map_err(io::Error::other)
}

#[cfg(feature = "sim")]
pub(super) async fn read_in_background(
    backend: Arc<dyn Backend>,
    pieces: mpsc::Sender<Option<Bytes>>,
) -> io::Result<()> {
    let mut all = Vec::new();
    read(&*backend, &mut |piece| {
        all.push(Some(piece));
        true
    })
    .map_err(io::Error::other)?;
    for piece in all.into_iter().chain([None]) {
        // The receiver of the channel has reported its error.
        let _ = pieces.send(piece).await;
    }
    Ok(())
}
