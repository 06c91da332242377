//! Hierarchical queues with guarantees, limits and fair shares. Times are in milliseconds of one clock.
//!
//! Invariants, which `tests/queues` checks:
//!
//! 1. No start passes a limit, and pods that are not preemptible stay within the quota.
//! 2. A queue within its quota loses no pod to another queue or to a pod without one, whatever the capacity is, and
//!    takes back what others have borrowed. Only consolidation may move its pods, and only if they come back.
//!    A gang takes its queue below the quota only if it has borrowed itself, and only for the quota of another queue.
//! 3. A gang starts and is evicted as a whole. Pods are evicted only if the claimant then fits, and it gets the room.
//! 4. Evictions do not cycle; `reversals` has the bound for gangs, and `pacing` that for moves.
//! 5. Backfill does not delay the job that holds the reservation.
//! 6. A job that fits beside the guarantees of other queues starts in the end, if running jobs end.
//! 7. The work for one event depends on the number of different waiting jobs, not on the number of equal ones.

mod admission;
mod amounts;
mod backlog;
mod contest;
mod fence;
mod harm;
mod history;
mod jobs;
mod order;
mod outsiders;
mod pacing;
mod pass;
mod queue;
mod reservation;
mod reversals;
mod rights;
mod rules;
mod search;
mod shares;
mod shortfall;
mod state;
mod tree;
mod victims;

pub use amounts::{Amounts, CPU, GPU, MEMORY, RESOURCES, UNLIMITED};
pub use harm::{Harm, Stakes, Tolerance};
pub use history::History;
pub use jobs::{JobId, JobSpec, Member, Stage, Wait};
pub use pass::{Eviction, Outcome};
pub use queue::{Defect, Queue, QueueSpec, Usage};
pub use rules::Rules;
pub use state::Queues;
pub use tree::MAX_DEPTH;
pub use victims::Ground;
