//! Waiting for a state.

use std::time::Duration;

use super::DEADLINE;

/// Waits until a condition holds.
pub async fn until(condition: impl AsyncFn() -> bool) {
    let reached = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, reached).await.expect("the state in time");
}
