//! HTTP/2 connections of the API server and of its clients, and to the store.
//!
//! One task, the driver, reads and writes the socket of a connection. The tasks of the streams write their frames into
//! its output themselves and take their data from it, under one lock. Whatever is in the output when the driver runs
//! leaves with one system call. An idle connection has no buffers besides those of TLS.

mod body;
pub(crate) mod client;
mod driver;
mod error;
pub(crate) mod fields;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod receive;
mod server;
mod socket;
mod state;
mod stream;
#[cfg(test)]
mod tests;

pub use body::Incoming;
pub use error::ConnectionError;
pub use server::{ResponseFuture, ServerConnection};
pub use socket::Socket;
pub use state::combine_writes;

pub use super::session::Settings;
