//! Frames of the protocol.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::headers::{Decoder, Encoder, Headers};

/// Flag of the last frame of a direction of a stream.
const FIN: u8 = 0x01;
/// Bit of control frames in the first byte.
const CONTROL: u8 = 0x80;
/// Maximum size of a control frame in bytes.
const MAX_CONTROL: usize = 64 << 10;
/// Maximum size of a chunk in which data is delivered, in bytes. Frames may be larger.
const MAX_CHUNK: usize = 32 << 10;

/// Status of `RST_STREAM` for a stream that is not wanted.
pub(super) const REFUSED: u32 = 3;
/// Status of `RST_STREAM` for a stream that is given up.
pub(super) const CANCEL: u32 = 5;

/// A received or sent frame. Frames without a use here are skipped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Open { stream: u32, headers: Headers, is_last: bool },
    Reply { stream: u32, is_last: bool },
    Reset { stream: u32, status: u32 },
    Ping(u32),
    GoAway { last: u32 },
    Data { stream: u32, data: Bytes, is_last: bool },
}

/// Reads frames.
pub(super) struct FrameReader<R> {
    input: R,
    headers: Decoder,
    /// Stream, remaining bytes and flags of a data frame that is being delivered in chunks.
    open: Option<(u32, usize, u8)>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(input: R) -> FrameReader<R> {
        FrameReader { input, headers: Decoder::new(), open: None }
    }

    /// The next frame; `None` at the end of the connection.
    pub async fn next(&mut self) -> io::Result<Option<Frame>> {
        loop {
            if let Some((stream, remaining, flags)) = self.open.take() {
                return self.chunk(stream, remaining, flags).await.map(Some);
            }
            let mut head = [0; 8];
            match self.input.read_exact(&mut head).await {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                Err(error) => return Err(error),
            }
            let length = u32::from_be_bytes([0, head[5], head[6], head[7]]) as usize;
            let flags = head[4];
            if head[0] & CONTROL == 0 {
                let stream = u32::from_be_bytes([head[0], head[1], head[2], head[3]]);
                self.open = Some((stream, length, flags));
                continue;
            }
            if length > MAX_CONTROL {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "SPDY: a control frame is too large"));
            }
            let mut body = vec![0; length];
            self.input.read_exact(&mut body).await?;
            if let Some(frame) = self.control(u16::from_be_bytes([head[2], head[3]]), flags, &body)? {
                return Ok(Some(frame));
            }
        }
    }

    async fn chunk(&mut self, stream: u32, remaining: usize, flags: u8) -> io::Result<Frame> {
        let size = remaining.min(MAX_CHUNK);
        let mut data = BytesMut::zeroed(size);
        self.input.read_exact(&mut data).await?;
        if size < remaining {
            self.open = Some((stream, remaining - size, flags));
        }
        Ok(Frame::Data { stream, data: data.freeze(), is_last: size == remaining && flags & FIN != 0 })
    }

    fn control(&mut self, kind: u16, flags: u8, body: &[u8]) -> io::Result<Option<Frame>> {
        let number = |at: usize| {
            let bytes = body.get(at..at + 4).and_then(|bytes| <[u8; 4]>::try_from(bytes).ok());
            bytes.map(u32::from_be_bytes).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "SPDY: short frame"))
        };
        let is_last = flags & FIN != 0;
        Ok(Some(match kind {
            1 => {
                number(6)?;
                Frame::Open { stream: number(0)? & !(1 << 31), headers: self.headers.decode(&body[10..])?, is_last }
            }
            // Headers of replies have no use, but the compression state must follow them.
            2 | 8 => {
                let stream = number(0)? & !(1 << 31);
                self.headers.decode(&body[4..])?;
                if kind == 8 {
                    return Ok(None);
                }
                Frame::Reply { stream, is_last }
            }
            3 => Frame::Reset { stream: number(0)? & !(1 << 31), status: number(4)? },
            6 => Frame::Ping(number(0)?),
            7 => Frame::GoAway { last: number(0)? },
            // Settings and window updates.
            _ => return Ok(None),
        }))
    }
}

/// Encodes frames.
#[derive(Default)]
pub(super) struct FrameEncoder {
    headers: Encoder,
}

impl FrameEncoder {
    /// Returns the bytes before the data of a frame, and the data.
    pub fn encode(&mut self, frame: Frame) -> io::Result<(Vec<u8>, Bytes)> {
        let control = |kind: u8, is_last: bool, body: &[u8]| {
            let length = (body.len() as u32).to_be_bytes();
            let head = [CONTROL, 3, 0, kind, if is_last { FIN } else { 0 }, length[1], length[2], length[3]];
            [&head[..], body].concat()
        };
        let two = |first: u32, second: u32| [first.to_be_bytes(), second.to_be_bytes()].concat();
        let bytes = match frame {
            Frame::Open { stream, headers, is_last } => {
                // Stream, associated stream, priority and slot.
                let mut body = [&two(stream, 0)[..], &[0, 0]].concat();
                self.headers.encode(&headers, &mut body)?;
                control(1, is_last, &body)
            }
            Frame::Reply { stream, is_last } => {
                let mut body = stream.to_be_bytes().to_vec();
                self.headers.encode(&[], &mut body)?;
                control(2, is_last, &body)
            }
            Frame::Reset { stream, status } => control(3, false, &two(stream, status)),
            Frame::Ping(id) => control(6, false, &id.to_be_bytes()),
            Frame::GoAway { last } => control(7, false, &two(last, 0)),
            Frame::Data { stream, data, is_last } => {
                let length = (data.len() as u32).to_be_bytes();
                let flags = if is_last { FIN } else { 0 };
                let head = [&stream.to_be_bytes()[..], &[flags, length[1], length[2], length[3]]].concat();
                return Ok((head, data));
            }
        };
        Ok((bytes, Bytes::new()))
    }
}
