//! Limits of one HTTP/2 connection.

/// Flow-control window of a stream, in bytes. With the default of 64 KiB, clients with many small or some large
/// requests wait for window updates.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
/// Flow-control window of the connection, in bytes.
pub(super) const CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum payload of a frame in both directions, in bytes.
pub(super) const MAX_FRAME: usize = 64 << 10;

/// Maximum size of responses that wait for the client, in bytes. Beyond it no call starts or reads.
pub(super) const MAX_PENDING_RESPONSE_BYTES: usize = 8 << 20;
/// Size in bytes from which on these responses count for the limit of all connections.
pub(super) const MIN_BACKLOG: usize = 64 << 10;
/// Maximum size of incomplete request messages, in bytes. Beyond it they are refused.
pub(super) const MAX_PARTIAL_REQUEST_BYTES: usize = 256 << 20;

/// Maximum number of streams that a client opens and resets within one turn (HTTP/2 rapid reset). Beyond it the
/// connection is closed.
pub(super) const PENDING_RESETS: usize = 128;
/// Maximum number of streams that the server resets because of protocol errors. Beyond it the connection is closed.
pub(super) const LOCAL_RESETS: usize = 1024;
