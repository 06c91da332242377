//! HTTP/2 (RFC 9113, RFC 7541): frames, header compression, the protocol of a connection without I/O, and its driver
//! for the API server and the clients.

pub mod connection;
pub mod frame;
pub mod hpack;
mod huffman;
pub mod session;
mod table;

pub use frame::{Head, Reason};
pub use hpack::{Decoder, Malformed};

/// What a client's side of a connection begins with. No request of HTTP/1 does.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Initial flow-control window of a stream and of the connection, in bytes, unless settings change it.
pub const DEFAULT_WINDOW: u32 = 65_535;
/// The largest payload of a frame where nothing else is said; no end may want less.
pub const DEFAULT_FRAME: usize = 16 << 10;
/// The largest window that there is.
pub const MAX_WINDOW: u32 = (1 << 31) - 1;
