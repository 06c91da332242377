//! The parts around the handlers: sockets, limits, health, discovery, metrics.

mod client;
pub mod discovery;
pub mod health;
pub mod inflight;
mod listener;
pub mod metrics;
pub mod openapi;
