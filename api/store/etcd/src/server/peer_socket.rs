//! The socket of a connection that another member has opened.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};

/// A socket that moves to the runtime that uses it.
///
/// A connection thread reads the first bytes and passes the stream to the node's thread. If the socket stayed with the
/// first runtime, each message would wake both threads.
pub(super) struct PeerSocket {
    /// `None` after a failed move.
    stream: Option<TcpStream>,
    runtime: runtime::Id,
}

impl PeerSocket {
    /// `stream` must belong to the current runtime.
    pub(super) fn new(stream: TcpStream) -> Self {
        PeerSocket { stream: Some(stream), runtime: Handle::current().id() }
    }

    /// Returns the socket, registered with the current runtime. Wakers from before a move are dropped.
    fn stream(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        let current = Handle::try_current().map_or(self.runtime, |runtime| runtime.id());
        if std::mem::replace(&mut self.runtime, current) != current
            && let Some(stream) = self.stream.take()
        {
            self.stream = Some(TcpStream::from_std(stream.into_std()?)?);
        }
        self.stream.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl AsyncRead for PeerSocket {
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream()?.poll_read(task, into)
    }
}

impl AsyncWrite for PeerSocket {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().stream()?.poll_write(task, data)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().stream()?.poll_write_vectored(task, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream()?.poll_flush(task)
    }

    fn poll_shutdown(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream()?.poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::time::Duration;

    use tokio::io::AsyncReadExt;
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn a_socket_needs_only_the_runtime_that_reads_it() {
        let [first, second] = [(); 2].map(|()| Builder::new_current_thread().enable_all().build().unwrap());
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut far = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (near, _) = listener.accept().unwrap();
        near.set_nonblocking(true).unwrap();
        let mut near = first.block_on(async { PeerSocket::new(TcpStream::from_std(near).unwrap()) });
        far.write_all(b"ab").unwrap();
        assert_eq!(first.block_on(near.read_u8()).unwrap(), b'a');
        // The first runtime does not run any more, so it reports no further data.
        second.block_on(async {
            assert_eq!(near.read_u8().await.unwrap(), b'b');
            let send = async { far.write_all(b"c").unwrap() };
            let (read, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(20), near.read_u8()), send);
            assert_eq!(read.unwrap().unwrap(), b'c');
        });
    }
}
