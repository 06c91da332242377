//! The pause between two checks.

pub async fn pause() {
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
}
