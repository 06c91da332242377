use std::{future::Future, io, pin::pin, sync::Arc};

use bytes::Bytes;
use kelson_engine::{
    Backend,
    backend::Batch,
    planted_bugs::{Bug, planted},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Mutex, mpsc, watch},
    time::{interval, timeout},
};

use super::{BEGIN, END, PATIENCE, PIECE, READY, REFUSED, STORED, TAKEN, WANTED, piece::decode};
use crate::{
    Error,
    peer::{
        frame::{self, Frame, Frames, RECEIPTS},
        message,
        staging::Staging,
        stream::broken,
    },
    runtime::task,
};

/// Most received pieces that wait to be written. They share one write.
const WAITING: usize = 8;
/// Number of receipts for parts of a piece within the sender's timeout.
const SIGNS: u32 = 6;
/// Error of a stream that was replaced by a later one.
pub(super) const REPLACED: &str = "another stream has taken over";

/// The snapshot that this member receives. Only one stream is active: a later one replaces an earlier one, because a
/// sender opens a new stream only when the old one is useless. It resumes if it has the same snapshot.
#[derive(Default)]
pub(crate) struct Receiving {
    /// State left by the last stream. Locked by the active stream.
    left: Mutex<Handover>,
    turn: watch::Sender<ActiveStream>,
}

/// State that a stream leaves to the next one.
#[derive(Default)]
enum Handover {
    #[default]
    Nothing,
    Part(Partial),
    /// A complete snapshot that waits for the restart of this member.
    Kept,
}

#[derive(Clone, Copy, Default)]
struct ActiveStream {
    number: u64,
    /// Term of the leader that sends the snapshot. A leader with an older term cannot replace the stream.
    term: u64,
}

impl Receiving {
    /// Makes a stream the active one. `None` if the active stream is from a leader with a later term.
    fn activate(&self, term: u64) -> Option<u64> {
        let mut mine = None;
        self.turn.send_if_modified(|turn| {
            let later = term >= turn.term;
            if later {
                *turn = ActiveStream { number: turn.number + 1, term };
                mine = Some(turn.number);
            }
            later
        });
        mine
    }

    /// Ends the stream of a leader before `term`. If that leader is gone, its timeouts would hold up a repair.
    pub(super) fn end_outdated(&self, term: u64) {
        self.turn.send_if_modified(|turn| {
            let is_outdated = turn.term < term;
            turn.number += u64::from(is_outdated);
            is_outdated
        });
    }

    /// Waits until another stream becomes active.
    async fn replaced(&self, mine: u64) {
        // The sender is a field of `self`, so it is not dropped meanwhile.
        let _ = self.turn.subscribe().wait_for(|turn| turn.number != mine).await;
    }
}

/// An incomplete snapshot.
struct Partial {
    /// Header that identifies the snapshot.
    head: Bytes,
    incoming: Incoming,
    /// Checksum of the received pieces.
    crc: u32,
}

/// Receives a snapshot on this stream. Returns `true` if it is complete and stored, so that the node must restart, and
/// `false` if this member does not need it, because `applied` is already as new.
pub(crate) async fn receive<S>(
    mut frames: Frames<S>,
    applied: impl Fn() -> u64 + Send + Sync + 'static,
    staging: Arc<dyn Staging>,
    receiving: &Receiving,
) -> io::Result<bool>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let Some((BEGIN, head)) = timeout(PATIENCE, frames.next()).await?? else {
        return Err(broken("a state without a beginning"));
    };
    let (vote, last) = message::mark(head.clone()).map_err(broken)?;
    let last = last.ok_or_else(|| broken("a state of nothing"))?;
    let needed = move || applied() < last.index;
    if !needed() {
        // Repeated for a sender that has missed it before.
        frame::write(frames.stream(), Frame::new(TAKEN)).await?;
        return Ok(false);
    }
    let Some(mine) = receiving.activate(vote.leader_id.term) else {
        return refuse(&mut frames, io::Error::other("a later leader sends its state")).await;
    };
    let mut left = receiving.left.lock().await;
    let partial = match std::mem::take(&mut *left) {
        Handover::Part(partial) if partial.head == head => partial,
        Handover::Part(_) | Handover::Nothing => {
            let needed = Box::new(needed);
            let incoming = Incoming { staging, backend: None, needed, pieces: 0, whole: false, kept: false };
            Partial { head, incoming, crc: 0 }
        }
        Handover::Kept => {
            *left = Handover::Kept;
            return Err(io::Error::other("this member is about to start again"));
        }
    };
    match take(&mut frames, partial, receiving.replaced(mine)).await {
        // The sender gets this response from the restarted member. Until then this member must not report the snapshot
        // as accepted, because it still answers raft with its old state.
        Ok(Taken::Whole { kept: true }) => {
            *left = Handover::Kept;
            Ok(true)
        }
        Ok(Taken::Whole { kept: false }) => {
            frame::write(frames.stream(), Frame::new(TAKEN)).await?;
            Ok(false)
        }
        Ok(Taken::Part(partial, why)) => {
            if timeout(PATIENCE, receiving.replaced(mine)).await.is_ok() {
                *left = Handover::Part(partial);
            }
            Err(why)
        }
        Err(error) => refuse(&mut frames, error).await,
    }
}

/// Asks for the state that was offered on this stream, and stores it for the next start even if it is older than the
/// present one. A snapshot that the leader is sending has precedence.
pub(super) async fn receive_wanted<S>(
    mut frames: Frames<S>,
    staging: Arc<dyn Staging>,
    receiving: &Receiving,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut left = receiving.left.try_lock().map_err(|_| io::Error::other("the leader is sending its own"))?;
    if matches!(*left, Handover::Kept) {
        return Ok(());
    }
    *left = Handover::Nothing;

    frame::write(frames.stream(), Frame::new(WANTED)).await?;
    let Some((BEGIN, head)) = timeout(PATIENCE, frames.next()).await?? else {
        return Err(broken("a state without a beginning"));
    };
    let needed = Box::new(|| true);
    let incoming = Incoming { staging: staging.clone(), backend: None, needed, pieces: 0, whole: false, kept: false };
    let failure = match take(&mut frames, Partial { head, incoming, crc: 0 }, std::future::pending()).await {
        Ok(Taken::Whole { .. }) => None,
        Ok(Taken::Part(_, why)) | Err(why) => Some(why),
    };
    if let Some(why) = failure {
        // This transfer is not resumed, and its files may have filled the disk.
        task::blocking(move || staging.discard()).await?;
        return Err(why);
    }
    *left = Handover::Kept;
    // The state is complete without this response.
    let _ = frame::write(frames.stream(), Frame::new(TAKEN)).await;
    Ok(())
}

async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(frames: &mut Frames<S>, error: io::Error) -> io::Result<bool> {
    let mut why = Vec::new();
    crate::codec::put_str(&mut why, &error.to_string());
    frame::write(frames.stream(), Frame::with(REFUSED, &why)).await?;
    Err(error)
}

/// Result of one stream.
enum Taken {
    /// The snapshot is complete. `kept`: whether this member still needed it.
    Whole { kept: bool },
    /// The stream broke with this error.
    Part(Partial, io::Error),
}

async fn take<S>(frames: &mut Frames<S>, partial: Partial, over: impl Future<Output = ()>) -> io::Result<Taken>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Partial { head, incoming, mut crc } = partial;
    let (pieces, waiting) = mpsc::channel(WAITING);
    let (stored, storing) = watch::channel(incoming.pieces);
    let writing = task::spawn(write_in_background(incoming, waiting, stored));
    let ended = relay(frames, &pieces, storing, &mut crc, over).await;
    drop(pieces);
    let incoming = writing.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
    match ended {
        Ok(()) if incoming.whole => Ok(Taken::Whole { kept: incoming.kept }),
        Ok(()) => Err(broken("the state's checksum is wrong")),
        Err(why) => Ok(Taken::Part(Partial { head, incoming, crc }, why)),
    }
}

/// Passes received pieces to the writer and acknowledges stored ones, until the end of the snapshot.
async fn relay<S>(
    frames: &mut Frames<S>,
    pieces: &mpsc::Sender<Option<Bytes>>,
    mut storing: watch::Receiver<u64>,
    crc: &mut u32,
    over: impl Future<Output = ()>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let ready = message::encode_number(*storing.borrow());
    frame::write(frames.stream(), Frame::with(READY, &ready)).await?;
    let mut over = pin!(over);
    // A large piece on a slow link takes longer than the sender's timeout.
    let receipts = frames.agreed().version >= RECEIPTS;
    let arrivals = frames.arrivals();
    let mut signs = interval(PATIENCE / SIGNS);
    let mut acknowledged = 0;
    loop {
        tokio::select! {
            biased;
            () = &mut over => return Err(io::Error::other(REPLACED)),
            stored = storing.changed() => {
                if stored.is_err() {
                    // The writer has failed and reports its error.
                    return Ok(());
                }
                let stored = message::encode_number(*storing.borrow_and_update());
                frame::write(frames.stream(), Frame::with(STORED, &stored)).await?;
            }
            _ = signs.tick(), if receipts => {
                if std::mem::replace(&mut acknowledged, arrivals.bytes()) < arrivals.bytes() {
                    frame::write(frames.stream(), arrivals.receipt()).await?;
                }
            }
            frame = frames.next_within(PATIENCE) => match frame? {
                Some((PIECE, piece)) => {
                    *crc = crc32c::crc32c_append(*crc, &piece);
                    if pieces.send(Some(piece)).await.is_err() {
                        return Ok(());
                    }
                }
                Some((END, sum)) => {
                    if *sum == crc.to_le_bytes() {
                        // The writer has failed and reports its error.
                        let _ = pieces.send(None).await;
                    }
                    return Ok(());
                }
                Some((kind, _)) => return Err(broken(format!("kind {kind} in a state"))),
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
            },
        }
    }
}

/// Storage of a snapshot that is being received.
struct Incoming {
    staging: Arc<dyn Staging>,
    backend: Option<Arc<dyn Backend>>,
    /// Whether this member still needs the snapshot.
    needed: Box<dyn Fn() -> bool + Send + Sync>,
    /// Number of stored pieces.
    pieces: u64,
    /// Whether all pieces are stored.
    whole: bool,
    /// Whether the snapshot is marked as the state for the next start.
    kept: bool,
}

impl Incoming {
    /// Stores the next pieces. `None` marks the end of the snapshot.
    fn take(&mut self, pieces: &[Option<Bytes>]) -> Result<(), Error> {
        let backend = match &self.backend {
            Some(backend) => backend,
            None => self.backend.insert(self.staging.begin()?),
        };
        let mut batch = Batch::default();
        for piece in pieces.iter().flatten() {
            decode(piece.clone(), &mut batch).map_err(Error::Storage)?;
            self.pieces += 1;
        }
        if !batch.is_empty() {
            backend.write(batch)?;
        }
        if !pieces.contains(&None) {
            return Ok(());
        }

        backend.flush()?;
        self.whole = true;
        // An older state would lose entries that this member has acknowledged.
        if (self.needed)() || planted(Bug::OldStateKept) {
            self.backend.take().map_or(Ok(()), |backend| self.staging.keep(backend))?;
            self.kept = true;
        }
        Ok(())
    }
}

/// Stores pieces in the background until `None` arrives or no more pieces follow.
#[cfg(not(feature = "sim"))]
async fn write_in_background(
    mut incoming: Incoming,
    mut pieces: mpsc::Receiver<Option<Bytes>>,
    stored: watch::Sender<u64>,
) -> Result<Incoming, Error> {
    let write = move || {
        let mut waiting = Vec::new();
        while pieces.blocking_recv_many(&mut waiting, WAITING) > 0 {
            let taken = incoming.take(&waiting).map_err(Error::with_remedy);
            waiting.clear();
            taken.inspect_err(|error| tracing::error!("the state from another member cannot be stored: {error}"))?;
            stored.send_replace(incoming.pieces);
        }
        Ok(incoming)
    };
    crate::runtime::task::blocking(write).await.map_err(|e| Error::Storage(e.to_string()))?
}

#[cfg(feature = "sim")]
async fn write_in_background(
    mut incoming: Incoming,
    mut pieces: mpsc::Receiver<Option<Bytes>>,
    stored: watch::Sender<u64>,
) -> Result<Incoming, Error> {
    while let Some(piece) = pieces.recv().await {
        if piece.is_none() {
            tokio::time::sleep(incoming.staging.flushes()).await;
        }
        incoming.take(&[piece])?;
        stored.send_replace(incoming.pieces);
    }
    Ok(incoming)
}
