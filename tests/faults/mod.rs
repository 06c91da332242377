//! Faults from outside: kills, full and read-only disks, damaged files, slow links, stalled clients. `docs/testing.md`
//! describes how to replay a failure.

mod audit;
pub mod disk;
mod kills;
mod large;
pub mod linear;
mod links;
mod load;
pub mod order;
mod quorum;
mod run;
mod stall;
mod store;
mod watchers;
