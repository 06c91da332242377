//! An HTTP/1.1 connection whose writes fail when the response's [`SendLimit`] is exceeded.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::send_limit::{SendLimit, SendTimer};

/// An accepted connection, with or without TLS.
pub trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    fn socket(&self) -> &TcpStream;
}

impl ClientStream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl ClientStream for TlsStream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// The limit of the response that a connection sends.
pub(super) struct CurrentLimit {
    default: SendLimit,
    limit: Mutex<SendLimit>,
    /// Saves the lock while responses have no limit of their own.
    is_replaced: AtomicBool,
}

impl CurrentLimit {
    pub fn new(default: SendLimit) -> CurrentLimit {
        CurrentLimit { default, limit: Mutex::new(default), is_replaced: AtomicBool::new(false) }
    }

    pub fn set(&self, limit: Option<SendLimit>) {
        if limit.is_some() || self.is_replaced.load(Ordering::Relaxed) {
            *self.limit.lock() = limit.unwrap_or(self.default);
            self.is_replaced.store(limit.is_some(), Ordering::Relaxed);
        }
    }
}

pub(super) struct TimedStream {
    stream: Box<dyn ClientStream>,
    current: Arc<CurrentLimit>,
    timer: SendTimer,
}

impl TimedStream {
    pub fn new(stream: Box<dyn ClientStream>, current: Arc<CurrentLimit>) -> TimedStream {
        TimedStream { stream, current, timer: SendTimer::default() }
    }

    fn limited<T>(&mut self, context: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.timer.clear();
            return written;
        }

        let limit = *self.current.limit.lock();
        ready!(self.timer.poll_expired(context, limit));

        // Closing then resets the connection. That frees the system's buffers, and a proxy notices it.
        let _ = SockRef::from(self.stream.socket()).set_linger(Some(Duration::ZERO));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not read the response")))
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.limited(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.limited(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.limited(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.stream).poll_shutdown(context);
        self.limited(context, closed)
    }
}
