//! The protocol of one connection, without I/O: preface, frames, settings, header blocks, stream states, flow control
//! and flood limits.
//!
//! A driver owns the socket, the output and the table of streams, each of which contains a [`StreamState`]. It passes
//! its input to [`Session::receive`], and acts on the [`Event`]s. The drivers are [`connection`](super::connection),
//! with a task for each stream; the store's server, which executes calls in the task that reads them; and the load
//! generator's client in `benches/src/transport.rs`.

mod event;
mod fields;
mod flow;
mod http_fields;
mod receive;
mod settings;
mod state;
mod stream;
#[cfg(test)]
mod tests;

pub use event::{Event, NewRequest};
pub use fields::FieldSink;
pub(crate) use fields::is_for_one_hop;
pub use http_fields::HttpFields;
#[cfg(test)]
pub(crate) use receive::MAX_STRIKES;
pub(crate) use settings::Role;
pub use settings::Settings;
pub use state::Session;
pub(crate) use stream::Phase;
pub use stream::StreamState;
