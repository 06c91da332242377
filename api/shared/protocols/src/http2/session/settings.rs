//! Limits and timers of a connection.

use std::time::Duration;

/// Limits and timers of one end of a connection. The session applies the limits, and its driver the timers.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Received and unread bytes of one stream; at least 65,535.
    pub stream_window: u32,
    /// Received and unread bytes of all streams; at least 65,535.
    pub connection_window: u32,
    /// Requests at a time that a server accepts. A client assumes this number until it has the server's.
    pub max_streams: u32,
    /// Largest list of received headers, in bytes as RFC 9113 counts them. A server answers a larger one with 431.
    pub max_header_list: u32,
    /// Silence after which the peer gets a ping. An unused client sends none, which gRPC servers forbid.
    pub ping_interval: Duration,
    /// Further silence after which the connection ends.
    pub ping_timeout: Duration,
    /// Time without streams after which the connection is closed.
    pub idle_timeout: Option<Duration>,
}

/// The end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}
