//! The bounds that all HTTP servers except the store's share.
//!
//! | invariant | kept by |
//! |---|---|
//! | A server has a bounded number of connections, and those of vanished machines end | [`Listener`] |
//! | A connection without a request ends | [`ConnectionLimits`] |
//! | A response that its client does not read ends | [`SendLimit`] |
//! | Unsent responses have a bounded size, and leave room for other users | [`ResponseBudget`] |
//! | A connection through a proxy ends when the server has ended it | [`relay`] |

mod bodies;
mod budget;
mod connection;
mod listener;
mod proxy;
#[cfg(test)]
mod tests;
mod timed_stream;

pub use budget::{Account, Charge, ResponseBudget, Turn, is_small};
pub use connection::{ConnectionLimits, STREAM_STALL};
pub use listener::{Accepted, Listener};
pub use proxy::relay;
pub use timed_stream::ClientStream;

pub use crate::http2::connection::ResponseFuture;
pub use crate::send_limit::SendLimit;
