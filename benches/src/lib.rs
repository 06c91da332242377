//! The benchmarks [`api`], [`load`], [`platform`], [`pods`], [`sched`], [`soak`] and [`store`] of `kelson bench`, and a
//! load generator for etcd.
//!
//! The load generator has its own HTTP/2 driver to leave most of the CPU to the measured server: requests are
//! encoded once, flow-control windows are large, and a few threads own all connections. Closed loops measure the peak
//! throughput. Open loops send at a fixed rate and measure latencies from when a request was due, so a stall of the
//! server counts for every request that it delays (no coordinated omission).
//!
//! The crate links no API server and no store: they are processes, or the caller starts them. `micro/` has criterion
//! benchmarks of the core crates.

pub mod api;
mod child;
#[doc(hidden)]
pub mod cluster;
mod connection;
mod connection_pool;
pub mod data;
mod deprecated;
mod disk;
mod drive;
mod error;
mod frame;
pub mod lease;
pub mod load;
pub mod platform;
mod pod;
pub mod pods;
mod port;
pub mod process;
#[doc(hidden)]
pub mod replay;
pub mod report;
pub mod sched;
mod schedule;
pub mod soak;
pub mod source;
pub mod store;
#[cfg(test)]
mod tests;
mod transport;
mod watch;
mod watch_decoder;

pub use connection::{Connection, Method, Receiving, Sending};
pub use connection_pool::{ConnectionPool, RunControl, Tick};
pub use deprecated::*;
pub use drive::{Call, Failures, Load, Outcome, Pacing, Source};
pub use error::Error;
pub use frame::{Keep, frame};
pub use pod::PodView;
pub use port::free_port;
pub use schedule::{LONGEST, Schedule, histogram};
pub use watch::{Watch, WatchCounts, Watching};
