//! Detects the protocol of a connection from its first bytes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use kelson_wire::http2::PREFACE;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http1,
    Http2,
    /// Raft messages of another member.
    Peer,
}

/// Reads until the protocol is known. `begun` receives the data, which the protocol has to read again. Returns `None`
/// if the connection ended before.
pub(super) async fn read<S: AsyncRead + Unpin>(stream: &mut S, begun: &mut BytesMut) -> io::Result<Option<Protocol>> {
    loop {
        if let Some(protocol) = detect(begun) {
            return Ok(Some(protocol));
        }
        if stream.read_buf(begun).await? == 0 {
            // A client that closes its side within a preface sends no request.
            return Ok(None);
        }
    }
}

fn detect(begun: &[u8]) -> Option<Protocol> {
    for (preface, protocol) in [(PREFACE, Protocol::Http2), (kelson_raft::GREETING, Protocol::Peer)] {
        let common = begun.iter().zip(preface).take_while(|(byte, expected)| byte == expected).count();
        if common == preface.len() {
            return Some(protocol);
        }
        if common == begun.len() {
            return None;
        }
    }
    Some(Protocol::Http1)
}

/// A stream that returns data again that was already read.
pub(super) struct ReplayStream<S> {
    begun: Bytes,
    stream: S,
}

impl<S> ReplayStream<S> {
    pub(super) fn new(begun: Bytes, stream: S) -> Self {
        Self { begun, stream }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReplayStream<S> {
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.begun.is_empty() {
            return Pin::new(&mut this.stream).poll_read(task, into);
        }
        let part = this.begun.len().min(into.remaining());
        into.put_slice(&this.begun.split_to(part));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReplayStream<S> {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(task, data)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(task, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(task)
    }

    fn poll_shutdown(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_byte_that_differs_tells() {
        assert_eq!(detect(b""), None);
        assert_eq!(detect(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r"), None);
        assert_eq!(detect(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nmore"), Some(Protocol::Http2));
        assert_eq!(detect(b"G"), Some(Protocol::Http1));
        assert_eq!((detect(b"KELSON/1"), detect(b"KELSON/1\nmore")), (None, Some(Protocol::Peer)));
        assert_eq!(detect(b"KEY / HTTP/1.1"), Some(Protocol::Http1));
        assert_eq!(detect(b"PRI * HTTP/1.1\r\n"), Some(Protocol::Http1));
        assert_eq!(detect(b"POST / HTTP/1.1"), Some(Protocol::Http1));
    }

    #[tokio::test]
    async fn data_after_the_preface_is_kept() {
        for text in [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nframes"[..], b"GET / HTTP/1.1\r\n", b"PR"] {
            for size in 1..text.len() {
                let (mut near, mut far) = tokio::io::duplex(size);
                let sent = text.to_vec();
                let sending = tokio::spawn(async move {
                    // The reader may have stopped.
                    let _ = tokio::io::AsyncWriteExt::write_all(&mut far, &sent).await;
                });
                let mut begun = BytesMut::new();
                let protocol = read(&mut near, &mut begun).await.unwrap();
                drop(near);
                sending.await.unwrap();
                assert_eq!(protocol, detect(text));
                assert!(text.starts_with(&begun));
            }
        }
    }
}
