//! Waits for a state instead of a time.

use std::time::{Duration, Instant};

/// How long any state may take. Generous, because the machine may be busy.
pub const DEADLINE: Duration = Duration::from_secs(90);

const STEP: Duration = Duration::from_millis(50);

/// Pauses between two looks; panics with `what` after [`DEADLINE`].
pub struct Poll(Instant);

impl Poll {
    pub fn new() -> Poll {
        Poll(Instant::now())
    }

    pub async fn pause(&self, what: impl FnOnce() -> String) {
        assert!(self.0.elapsed() < DEADLINE, "not within {DEADLINE:?}: {}", what());
        tokio::time::sleep(STEP).await;
    }
}
