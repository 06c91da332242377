//! Hierarchical queues with guarantees, limits and fair shares. Times are in milliseconds of one clock.
//!
//! Invariants, which `tests/queues` checks:
//!
//! 1. No start passes a limit, and pods that are not preemptible stay within the quota.
//! 2. A queue within its guarantee loses no pod to another queue, and takes back what others have borrowed.
//! 3. A gang starts and is evicted as a whole. Pods are evicted only if the claimant then fits.
//! 4. Evictions do not cycle; `reversals` has the bound for gangs.
//! 5. Backfill does not delay the job that holds the reservation.
//! 6. A job that fits beside the guarantees of other queues starts in the end, if running jobs end.

mod admission;
mod amounts;
mod fence;
mod jobs;
mod order;
mod pass;
mod reservation;
mod reversals;
mod search;
mod shares;
mod state;
mod tree;
mod victims;

pub use amounts::{Amounts, CPU, GPU, MEMORY, RESOURCES, UNLIMITED};
pub use jobs::{JobId, JobSpec, Member, Stage, Wait};
pub use pass::{Eviction, Outcome};
pub use state::Queues;
pub use tree::{Defect, MAX_DEPTH, Queue, QueueSpec, Usage};
pub use victims::Ground;
