//! Runs the state machine: watches as input, API calls as output, and one loop that sleeps until something is due.

mod endpoint_watch;
mod event_loop;
pub(crate) mod handle;
mod inline_volumes;
mod kwok;
pub(crate) mod metrics;
mod node_connections;
mod settings_watch;
pub(crate) mod shared;
pub(crate) mod simulator;
mod source_watch;
