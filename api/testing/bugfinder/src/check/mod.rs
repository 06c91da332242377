//! `kelson check`: runs of a scenario with faults, compared with runs without them.
//!
//! [`search`] chooses the runs and gives each to a [`Runner`]. [`execute`] carries one out on a [`Fork`].
//!
//! Invariants:
//! - A step ends only when the operator has settled, as `settling` defines it.
//! - A difference is reported only if it has outlasted the long wait once, occurs in three runs, and is absent from
//!   clean runs that wait for the patience. A replay trusts its first failing run.
//! - A finding that needs no fault is reported if two runs have it. These runs precede all faults.
//! - No fault of a reported failure can be left out.
//! - A run with a fault that did not fire is no pass, nor is one that compares nothing.
//! - Each kind of fault is in the plan, or the report says why not.
//! - Each exit of the operator is a finding or a note, except that of a leader without its lease.
//! - The same clean runs and seed give the same plan, and it has no run twice.

mod budget;
mod driver;
mod experiment;
mod fork;
mod injection;
mod leases;
mod outcome;
mod panics;
mod plan;
mod reads;
mod refusals;
mod search;
mod settling;
mod spec_changes;
mod steps;
mod supervisor;
#[cfg(test)]
mod tests;
mod timeline;
mod untried;
mod writes;

pub use driver::execute;
pub use fork::{Fork, Operator};
pub use injection::{FaultKind, Injection};
pub use outcome::{RunOutcome, RunRequest};
pub use search::{NothingToCheck, Runner, Search, SearchOptions, search};
pub use steps::set_up;
