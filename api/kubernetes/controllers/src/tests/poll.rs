//! Polling helper: the only place of these tests that sleeps.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// Maximum time to wait for a state.
const DEADLINE: Duration = Duration::from_secs(30);
/// Time between two checks.
const STEP: Duration = Duration::from_millis(10);

/// Polls until the result is `Ok`. After the deadline it panics with `what` and the last error.
pub async fn until<T, E: Debug>(what: &str, mut look: impl AsyncFnMut() -> Result<T, E>) -> T {
    let begun = Instant::now();
    loop {
        match look().await {
            Ok(value) => return value,
            Err(last) => assert!(begun.elapsed() < DEADLINE, "{what}: not within {DEADLINE:?}; last seen: {last:#?}"),
        }
        tokio::time::sleep(STEP).await;
    }
}
