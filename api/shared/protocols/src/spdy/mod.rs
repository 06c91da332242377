//! SPDY/3.1, the protocol in which Kubernetes carries `exec`, `attach` and `port-forward` between its components.
//!
//! Like the implementation that Kubernetes uses, this one sends no window updates: a slow reader of one stream stops
//! the whole connection, and TCP slows down the sender.

mod dictionary;
mod frame;
mod headers;
mod session;

pub use session::{Closed, Session, Stream, StreamReader, StreamWriter};

/// Header value of `Upgrade` for this protocol.
pub const PROTOCOL: &str = "SPDY/3.1";

#[cfg(test)]
mod tests;
