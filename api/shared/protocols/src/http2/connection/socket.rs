//! The bytes of a connection, with or without TLS.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::error::ConnectionError;
use crate::http2::frame::COPY_SIZE;
use crate::proxy::ByteStream;

/// Most bytes of one read. rustls would read 4 KiB with each system call.
const READ_SIZE: usize = 64 << 10;
/// Pieces that rustls gets at once: four whole records.
const PIECES: usize = 32;

thread_local! {
    /// Receives the bytes of all connections that this thread reads.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(Vec::with_capacity(READ_SIZE));
}

/// An established connection. Its stream must not buffer writes.
pub struct Socket {
    io: Box<dyn ByteStream>,
    tls: Option<Box<rustls::Connection>>,
    /// Whether data that arrived with the end of the handshake is still to be read.
    is_new: bool,
    /// Output without TLS; rustls holds its own.
    unsent: Bytes,
}

impl Socket {
    /// A connection without TLS.
    pub fn plain(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Socket {
        Socket { io: Box::new(io), tls: None, is_new: true, unsent: Bytes::new() }
    }

    /// A connection whose TLS handshake is complete.
    pub fn secure(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, mut tls: rustls::Connection) -> Socket {
        // The driver adds output only when the previous one is sent.
        tls.set_buffer_limit(None);
        Socket { tls: Some(Box::new(tls)), ..Socket::plain(io) }
    }

    /// Reads once, and passes the data to `take` in pieces. The end of the input is [`ConnectionError::Closed`].
    pub(super) fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        take: &mut dyn FnMut(&[u8]) -> Result<(), ConnectionError>,
    ) -> Poll<Result<(), ConnectionError>> {
        if std::mem::take(&mut self.is_new)
            && let Some(tls) = &mut self.tls
        {
            decrypt(tls, take)?;
        }
        READ_BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::uninit(buffer.spare_capacity_mut());
            ready!(Pin::new(&mut self.io).poll_read(context, &mut buffer))?;
            let mut bytes = buffer.filled();
            if bytes.is_empty() {
                return Poll::Ready(Err(ConnectionError::Closed));
            }
            let Some(tls) = &mut self.tls else { return Poll::Ready(take(bytes)) };
            while !bytes.is_empty() {
                if tls.read_tls(&mut bytes)? == 0 {
                    return Poll::Ready(Err(ConnectionError::Closed));
                }
                decrypt(tls, take)?;
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Reads once without decrypting. Ready with whether more can follow.
    pub(super) fn poll_discard(&mut self, context: &mut Context<'_>) -> Poll<bool> {
        READ_BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::uninit(buffer.spare_capacity_mut());
            let read = ready!(Pin::new(&mut self.io).poll_read(context, &mut buffer));
            Poll::Ready(read.is_ok() && !buffer.filled().is_empty())
        })
    }

    /// Adds output for [`Socket::poll_send`].
    pub(super) fn push(&mut self, frames: Vec<u8>) -> io::Result<()> {
        match &mut self.tls {
            Some(tls) if frames.len() <= COPY_SIZE => return tls.writer().write_all(&frames),
            Some(tls) => {
                let pieces: Vec<_> = frames.chunks(COPY_SIZE).map(IoSlice::new).collect();
                // Each record searches the pieces from the first one.
                for pieces in pieces.chunks(PIECES) {
                    let length: usize = pieces.iter().map(|piece| piece.len()).sum();
                    if tls.writer().write_vectored(pieces)? < length {
                        return Err(io::ErrorKind::WriteZero.into());
                    }
                }
            }
            None if self.unsent.is_empty() => self.unsent = frames.into(),
            None => self.unsent = [&self.unsent[..], &frames[..]].concat().into(),
        }
        Ok(())
    }

    /// Ready when all output is with the system.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut writer = PollWriter { io: &mut self.io, context };
        loop {
            let written = match &mut self.tls {
                Some(tls) if tls.wants_write() => tls.write_tls(&mut writer),
                None if !self.unsent.is_empty() => writer.write(&self.unsent).inspect(|n| self.unsent.advance(*n)),
                _ => break,
            };
            match written {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        self.unsent = Bytes::new();
        Poll::Ready(Ok(()))
    }

    /// Sends the remaining output and ends this direction.
    pub(super) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
        }
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

/// Passes on the content of all complete records.
fn decrypt(
    tls: &mut rustls::Connection,
    take: &mut dyn FnMut(&[u8]) -> Result<(), ConnectionError>,
) -> Result<(), ConnectionError> {
    let processed = tls.process_new_packets();
    let mut reader = tls.reader();
    loop {
        let length = match reader.fill_buf() {
            Ok([]) => return Err(ConnectionError::Closed),
            Ok(content) => take(content).map(|()| content.len())?,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error.into()),
        };
        reader.consume(length);
    }
    processed.map(drop).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error).into())
}

/// Reports a pending write as [`io::ErrorKind::WouldBlock`].
struct PollWriter<'a, 'b> {
    io: &'a mut Box<dyn ByteStream>,
    context: &'a mut Context<'b>,
}

impl Write for PollWriter<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        now(Pin::new(&mut *self.io).poll_write(self.context, bytes))
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match pieces {
            // send(2) takes a shorter way through the kernel than writev(2).
            [piece] => self.write(piece),
            _ => now(Pin::new(&mut *self.io).poll_write_vectored(self.context, pieces)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn now(written: Poll<io::Result<usize>>) -> io::Result<usize> {
    match written {
        Poll::Ready(written) => written,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}
