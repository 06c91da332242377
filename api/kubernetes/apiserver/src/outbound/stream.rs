//! One outgoing connection: TCP or a stream through a kubelet, with or without TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::{Connected, Connection};
use kelson_generic::egress::Tunnel;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection for hyper.
pub(super) struct Stream {
    pub bytes: Box<dyn Tunnel>,
    /// Whether HTTP/2 was negotiated.
    pub has_http2: bool,
    /// Whether the peer is a forward proxy, which needs the whole URL of a request.
    pub is_proxy: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        if self.has_http2 { Connected::new().negotiated_h2() } else { Connected::new().proxy(self.is_proxy) }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.bytes).poll_write(cx, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_shutdown(cx)
    }
}
