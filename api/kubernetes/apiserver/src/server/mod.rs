//! The parts around the handlers: sockets, limits, health, discovery, metrics.

pub mod body;
mod client;
pub mod delivery;
mod diagnosis;
pub mod discovery;
pub mod exchange;
pub mod extension;
mod fairness;
pub mod health;
pub mod inflight;
mod listener;
pub mod local;
mod log_probe;
pub mod metrics;
pub mod offload;
pub mod openapi;
mod presentation;
pub mod recovery;
mod replacement;
pub mod reserve;
mod response_sizes;
pub mod revocation;
mod spans;
mod state;

pub(crate) use state::ServerState;
