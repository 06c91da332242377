//! Failures of connections and streams.

use std::error::Error;
use std::io;
use std::sync::Arc;

use crate::http2::Reason;

/// Why a connection or one of its streams has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConnectionError {
    /// No connection could be made.
    #[error("cannot connect: {0}")]
    Connect(Arc<str>),
    /// The server has certainly not processed the request, so it can be sent again.
    #[error("the request was not processed: {0}")]
    NotProcessed(Arc<ConnectionError>),
    /// The peer has ended the stream with this code (RFC 9113, section 7).
    #[error("the stream was reset by the peer with error code {0}")]
    Reset(u32),
    /// The server has ended the connection with this code and explanation.
    #[error("the server closed the connection with error code {code}: {text:?}")]
    GoAway { code: u32, text: Arc<str> },
    /// The peer has violated the protocol.
    #[error("HTTP/2 protocol error: {0:?}")]
    Protocol(Reason),
    #[error("the connection was closed")]
    Closed,
    #[error("the peer does not answer pings")]
    PingTimeout,
    #[error("the connection failed: {0}")]
    Io(Arc<str>),
}

impl ConnectionError {
    /// A failure to connect, with all its causes.
    pub(crate) fn connect(error: &(dyn Error + 'static)) -> ConnectionError {
        let causes: Vec<_> = std::iter::successors(Some(error), |&error| error.source()).map(<_>::to_string).collect();
        ConnectionError::Connect(causes.join(": ").into())
    }

    pub(super) fn not_processed(self) -> ConnectionError {
        ConnectionError::NotProcessed(Arc::new(self))
    }

    /// Whether a server may have acted on the request.
    pub(crate) fn may_have_effect(&self) -> bool {
        !matches!(self, ConnectionError::Connect(_) | ConnectionError::NotProcessed(_))
    }
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> ConnectionError {
        ConnectionError::Io(kelson_common::tls::explain(&error).into())
    }
}
