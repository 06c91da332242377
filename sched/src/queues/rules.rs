//! Settings that apply to all queues.

/// The evictions that are allowed, and their bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rules {
    /// Milliseconds without progress after which the reservation goes to the next job.
    pub reservation_timeout: u64,
    /// Jobs evict pods of other queues.
    pub reclaims: bool,
    /// Jobs evict pods of lower priority in their own queue.
    pub preempts: bool,
    /// Preemptible jobs move other pods, if these all fit elsewhere.
    pub consolidates: bool,
    /// A job that reclaims may also move pods of the queues that it reclaims from.
    pub moves_for_reclaim: bool,
    /// The percentage of the cluster's time that avoidable evictions may lose, from 1. With 100 they never pause.
    pub max_lost_percent: u64,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            reservation_timeout: 3_600_000,
            reclaims: true,
            preempts: true,
            consolidates: true,
            moves_for_reclaim: true,
            max_lost_percent: 2,
        }
    }
}
