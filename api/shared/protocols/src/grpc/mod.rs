//! gRPC for messages that are declared with `prost`, without generated services: the framing, which the store's client
//! uses as well, and a client and a server for the plugins on Unix sockets.

mod client;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub use client::{CODES, Call, RpcError, connect, unary, unary_over};
pub use message::frame;
pub(crate) use message::{ResponseMessages, decode};
pub use server::{Handler, serve_connection};
