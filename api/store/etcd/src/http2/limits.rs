//! Limits of one HTTP/2 connection.

use std::time::Duration;

use kelson_wire::http2::session::{Session, Settings};

/// Flow-control window of a stream, in bytes. With the default of 64 KiB, clients with many small or some large
/// requests wait for window updates.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
/// Flow-control window of the connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum payload of a frame in both directions, in bytes.
const MAX_FRAME: usize = 64 << 10;
/// Maximum size of the headers of a request, calculated as in HTTP/2, in bytes.
const MAX_HEADERS: u32 = 16 << 10;

/// Maximum size of responses that wait for the client, in bytes. Beyond it no call starts or reads.
pub(super) const MAX_PENDING_RESPONSE_BYTES: usize = 8 << 20;
/// Size in bytes from which on these responses count for the limit of all connections.
pub(super) const MIN_BACKLOG: usize = 64 << 10;
/// Maximum size of incomplete request messages, in bytes. Beyond it they are refused.
pub(super) const MAX_PARTIAL_REQUEST_BYTES: usize = 256 << 20;
/// Strikes that are taken back in each round with input. A client that cancels its calls at once gets no responses, and
/// keeps its connection for days. Only a flood may end it.
pub(super) const FREE_STRIKES_PER_ROUND: u32 = 128;

/// Starts a session with these limits. Its first frames are written to `out`.
pub(super) fn start_session(max_streams: u32, out: &mut Vec<u8>) -> Session {
    let settings = Settings {
        stream_window: STREAM_WINDOW,
        connection_window: CONNECTION_WINDOW,
        max_streams,
        max_header_list: MAX_HEADERS,
        // The store has timers of its own, which follow etcd's flags.
        ping_interval: Duration::MAX,
        ping_timeout: Duration::MAX,
        idle_timeout: None,
    };
    Session::server(settings, MAX_FRAME, out)
}
