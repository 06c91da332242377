//! Frames of a stream: `length of kind and body (4, little endian) | kind (1) | body`.

use std::{
    io::{self, IoSlice},
    sync::Arc,
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf},
    time::timeout,
};

use super::stream::broken;

mod flow;

use flow::SHORT;
pub(super) use flow::{Arrivals, Flow, RECEIPT, RECEIPTS};

/// Bytes of the length field.
pub(super) const HEAD: usize = 4;

/// Longest frame for members of protocol version 1. Later versions accept any length, because a single command can be
/// as large as the limit of a request. Memory is allocated only for received data.
pub(super) const LONGEST_BEFORE: usize = 256 << 20;

/// Longest frame before the handshake is complete, when the other end can be any client. A handshake has less than 100
/// bytes, and a refusal one sentence.
const LONGEST_HANDSHAKE: usize = 8 << 10;

/// Pieces up to this length are copied into a common buffer. Longer ones are written directly.
const COPIED: usize = 8 << 10;

/// Most bytes that are allocated for data that has not arrived.
const MAX_RESERVED: usize = 1 << 20;

/// Reads frames. [`Frames::next`] is cancel safe.
pub(crate) struct Frames<R> {
    from: R,
    read: BytesMut,
    agreed: Agreed,
    /// Bytes received since the handshake.
    arrived: u64,
    arrivals: Option<Arc<Arrivals>>,
    /// Bytes to reserve once, when the buffer is empty, for another frame like the last long one.
    expected: usize,
}

/// Result of the handshake.
#[derive(Clone, Copy, Default)]
pub(super) struct Agreed {
    /// Protocol version; 0 before the handshake.
    pub(super) version: u8,
    /// ID of the member that opened the stream.
    pub(super) caller: u64,
}

impl Agreed {
    /// Longest allowed frame.
    fn longest(self) -> usize {
        match self.version {
            0 => LONGEST_HANDSHAKE,
            1 => LONGEST_BEFORE,
            _ => u32::MAX as usize,
        }
    }
}

impl<R: AsyncRead + Unpin> Frames<R> {
    pub(crate) fn new(from: R) -> Self {
        let read = BytesMut::with_capacity(16 << 10);
        Frames { from, read, agreed: Agreed::default(), arrived: 0, arrivals: None, expected: 0 }
    }

    /// Sets the result of the handshake.
    pub(super) fn agree(&mut self, agreed: Agreed) {
        self.agreed = agreed;
        self.arrived = self.read.len() as u64;
    }

    pub(super) fn agreed(&self) -> Agreed {
        self.agreed
    }

    /// Counter of received bytes, for receipts.
    pub(super) fn arrivals(&mut self) -> Arc<Arrivals> {
        self.arrivals.get_or_insert_default().clone()
    }

    /// Reads the next frame. Returns its kind and body; `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> io::Result<Option<(u8, Bytes)>> {
        loop {
            if let Some(frame) = self.whole()? {
                return Ok(Some(frame));
            }
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }

    /// Like [`Frames::next`], but fails if no data arrives for `patience`. A whole frame may take longer.
    pub(crate) async fn next_within(&mut self, patience: Duration) -> io::Result<Option<(u8, Bytes)>> {
        loop {
            if let Some(frame) = self.whole()? {
                return Ok(Some(frame));
            }
            if !timeout(patience, self.fill()).await?? {
                return Ok(None);
            }
        }
    }

    /// Reads available data. Returns `false` at the end of the stream.
    async fn fill(&mut self) -> io::Result<bool> {
        // With room for a whole frame, it takes one system call and no receipt.
        if self.read.is_empty() {
            self.read.reserve(std::mem::take(&mut self.expected));
        }
        let came = self.from.read_buf(&mut self.read).await?;
        if came == 0 {
            return if self.read.is_empty() { Ok(false) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
        self.arrived += came as u64;
        if let Some(arrivals) = &self.arrivals {
            arrivals.note(self.arrived, self.needs_receipt());
        }
        Ok(true)
    }

    /// Whether the sender may wait for a receipt: the last frame in the buffer is long and incomplete.
    fn needs_receipt(&self) -> bool {
        let mut rest = &self.read[..];
        while let Some(head) = rest.first_chunk() {
            let length = u32::from_le_bytes(*head) as usize + HEAD;
            match rest.get(length..) {
                Some(next) => rest = next,
                None => return length > SHORT,
            }
        }
        false
    }

    fn whole(&mut self) -> io::Result<Option<(u8, Bytes)>> {
        let Some(head) = self.read.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_le_bytes(*head) as usize;
        if length == 0 || length > self.agreed.longest() {
            return Err(broken(format!("a frame of {length} bytes")));
        }
        if self.read.len() < 4 + length {
            // Allocated in steps: the length field alone does not cause a large allocation.
            self.read.reserve((4 + length - self.read.len()).min(MAX_RESERVED));
            return Ok(None);
        }
        self.read.advance(4);
        if length > SHORT {
            self.expected = (length + length / 4).min(MAX_RESERVED);
        }
        let mut frame = self.read.split_to(length).freeze();
        let kind = frame.get_u8();
        Ok(Some((kind, frame)))
    }

    /// The underlying stream, for writing.
    pub(crate) fn stream(&mut self) -> &mut R {
        &mut self.from
    }
}

impl<S: AsyncRead + AsyncWrite> Frames<S> {
    /// Splits the stream into its directions. Buffered data is kept.
    pub(crate) fn split(self) -> (Frames<ReadHalf<S>>, WriteHalf<S>) {
        let (from, into) = tokio::io::split(self.from);
        let Frames { read, agreed, arrived, arrivals, expected, .. } = self;
        (Frames { from, read, agreed, arrived, arrivals, expected }, into)
    }
}

/// A frame made of several pieces. Large pieces are not copied.
pub(crate) struct Frame {
    pieces: Vec<Bytes>,
    open: Vec<u8>,
    length: usize,
}

impl Frame {
    pub(crate) fn new(kind: u8) -> Self {
        Frame { pieces: Vec::new(), open: vec![0, 0, 0, 0, kind], length: 1 }
    }

    /// A frame with a single piece.
    pub(crate) fn with(kind: u8, body: &[u8]) -> Self {
        let mut frame = Frame::new(kind);
        frame.put(body);
        frame
    }

    /// Length of kind and body so far.
    pub(crate) fn len(&self) -> usize {
        self.length
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.length += bytes.len();
        self.open.extend_from_slice(bytes);
    }

    pub(crate) fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() <= COPIED {
            return self.put(bytes);
        }
        self.length += bytes.len();
        self.pieces.push(std::mem::take(&mut self.open).into());
        self.pieces.push(bytes.clone());
    }

    /// Returns all pieces in order, with the length field.
    pub(crate) fn finish(self) -> io::Result<Vec<Bytes>> {
        let Frame { mut pieces, open, length } = self;
        let head =
            u32::try_from(length).map_err(|_| broken(format!("a frame of {length} bytes is too long to be sent")))?;
        pieces.push(open.into());
        let mut first = pieces[0].to_vec();
        first[..HEAD].copy_from_slice(&head.to_le_bytes());
        pieces[0] = first.into();
        Ok(pieces)
    }
}

/// Writes a frame and flushes the stream.
pub(crate) async fn write<W: AsyncWrite + Unpin>(into: &mut W, frame: Frame) -> io::Result<()> {
    write_pieces(into, &frame.finish()?).await?;
    into.flush().await
}

/// Writes short frames with one system call, and flushes the stream.
pub(super) async fn write_all<W: AsyncWrite + Unpin>(into: &mut W, frames: Vec<Frame>) -> io::Result<()> {
    let mut bytes = Vec::new();
    for frame in frames {
        frame.finish()?.iter().for_each(|piece| bytes.extend_from_slice(piece));
    }
    into.write_all(&bytes).await?;
    into.flush().await
}

/// Writes the pieces with as few system calls as the stream allows.
async fn write_pieces<W: AsyncWrite + Unpin>(into: &mut W, pieces: &[Bytes]) -> io::Result<()> {
    let mut slices: Vec<_> = pieces.iter().filter(|piece| !piece.is_empty()).map(|piece| IoSlice::new(piece)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match into.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    Ok(())
}

/// Like [`write()`], but fails if no data can be written for `patience`. A whole frame may take longer.
pub(crate) async fn write_within<W>(into: &mut W, frame: Frame, patience: Duration) -> io::Result<()>
where
    W: AsyncWrite + Unpin,
{
    for piece in frame.finish()? {
        for part in piece.chunks(SHORT) {
            timeout(patience, into.write_all(part)).await??;
        }
    }
    timeout(patience, into.flush()).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_come_as_they_were_sent_however_they_are_cut() {
        for size in [1, 2, 3, 7, 64 << 10] {
            let (mut near, far) = tokio::io::duplex(size);
            let large = Bytes::from(vec![7; COPIED + 1]);
            let sent = large.clone();
            let sending = tokio::spawn(async move {
                write(&mut near, Frame::with(1, b"abc")).await.unwrap();
                let mut frame = Frame::new(2);
                frame.put(b"head");
                frame.put_shared(&sent);
                frame.put_shared(&Bytes::from_static(b"tail"));
                write(&mut near, frame).await.unwrap();
                write(&mut near, Frame::new(3)).await.unwrap();
            });
            let mut frames = Frames::new(far);
            frames.agree(Agreed { version: 2, caller: 1 });
            assert_eq!(frames.next().await.unwrap(), Some((1, Bytes::from_static(b"abc"))));
            let (kind, body) = frames.next().await.unwrap().unwrap();
            assert_eq!((kind, body), (2, [b"head", &large[..], b"tail"].concat().into()));
            assert_eq!(frames.next().await.unwrap(), Some((3, Bytes::new())));
            assert_eq!(frames.next().await.unwrap(), None);
            sending.await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_long_frame_needs_receipts_only_until_it_is_complete() {
        let long = Frame::with(1, &[7; SHORT]).finish().unwrap().concat();
        let short = Frame::with(2, b"abc").finish().unwrap().concat();
        let needs_receipt = |parts: &[&[u8]]| {
            let mut frames = Frames::new(tokio::io::empty());
            frames.read.extend_from_slice(&parts.concat());
            frames.needs_receipt()
        };
        assert!(needs_receipt(&[&long[..SHORT]]) && needs_receipt(&[&short, &long, &long[..SHORT]]));
        assert!(!needs_receipt(&[&long]) && !needs_receipt(&[&long, &short[..6]]) && !needs_receipt(&[]));
    }

    #[tokio::test]
    async fn long_frames_pass_the_flow_control_whole_and_in_order() {
        let (mut near, far) = tokio::io::duplex(4 * SHORT);
        let mut frames = Frames::new(far);
        frames.agree(Agreed { version: RECEIPTS, caller: 1 });
        let arrivals = frames.arrivals();
        let flow = Flow::new(RECEIPTS);
        let bodies = [SHORT, 10, 3 * SHORT + 1, SHORT + 7, 9 * SHORT]
            .map(|length| Bytes::from_iter((0..length).map(|at| (at % 251) as u8)));
        let sending = async {
            for body in &bodies {
                let mut frame = Frame::with(1, b"head");
                frame.put_shared(body);
                frame.put(b"tail");
                flow.write(&mut near, frame).await.unwrap();
            }
        };
        let receiving = async {
            for body in &bodies {
                assert_eq!(frames.next().await.unwrap(), Some((1, [b"head", &body[..], b"tail"].concat().into())));
            }
        };
        let receipts = async {
            loop {
                arrivals.due().await;
                arrivals.receipt();
                flow.receipt(arrivals.bytes());
            }
        };
        let both = timeout(Duration::from_secs(20), futures_util::future::join(sending, receiving));
        tokio::select! {
            done = both => assert!(done.is_ok(), "the sender waits for a receipt"),
            () = receipts => {}
        }
    }

    #[tokio::test]
    async fn a_long_frame_before_the_handshake_is_refused_by_its_length() {
        let head = u32::try_from(LONGEST_HANDSHAKE + 1).unwrap().to_le_bytes();
        let refused = Frames::new(&head[..]).next().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData, "{refused}");
    }

    #[tokio::test]
    async fn nonsense_and_cut_frames_are_errors() {
        for bytes in [&[0, 0, 0, 0, 1][..], &[255, 255, 255, 255, 1], &[3, 0, 0, 0, 1, 2], &[3, 0]] {
            assert!(Frames::new(bytes).next().await.is_err(), "{bytes:?}");
        }
    }
}
