//! The test oracle: it decides whether a run with faults ended like the runs without.
//!
//! A `Recorder` follows the store during a run and yields an `Observation`. A `Baseline` holds those of the clean runs
//! and judges others. Comparing states and deletions with reference runs is the idea of Sieve
//! (<https://github.com/sieve-project/sieve>).
//!
//! Invariants, tested with generated clusters:
//!
//! - Other generated names, ids, times, addresses, nodes and orders yield no finding.
//! - One planted difference yields one finding, whose signature does not depend on any of these.
//! - No finding contains a value of a Secret.
//! - A random value may be any, but is kept, renewed and copied as in all clean runs.
//! - Missed changes of a spec excuse records of the past, and no other difference.
//! - An object that a step creates and deletes is compared as far as a status has vouched for it.
//! - Whatever is left out of the comparison beyond the fixed masks is named by `Baseline::not_compared`.

mod baseline;
mod causes;
mod comparison;
mod coverage;
mod difference;
mod fields;
mod finding;
mod history;
mod ignore;
mod liveness;
mod mask;
mod names;
mod observation;
mod recorder;
mod relations;
mod secrets;
#[cfg(test)]
mod tests;
mod traces;
mod transients;
mod view;

pub(crate) use baseline::Baseline;
pub use finding::{Finding, FindingKind};
pub use ignore::Ignore;
pub(crate) use names::is_custom_group;
pub(crate) use observation::{Gap, Observation, StepEnd};
pub(crate) use recorder::Recorder;
pub(crate) use traces::is_keep_marker;
