//! Asks the CSI driver for the files of inline volumes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelson_wire::clock::activity::Busy;
use kelson_wire::clock::{self, Instant};

use crate::driver::shared::SimulatorState;
use crate::sources::SourceKind;

/// Time between two checks for volumes that are due or unused.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Most calls at a time, and the longest call.
const CONCURRENCY: usize = 16;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs until dropped. It is started when the first pod has a volume of the driver.
pub(super) async fn run(shared: Arc<SimulatorState>) {
    let Some(driver) = shared.inline_driver.get() else { return };
    shared.update_agents(|agents, now| agents.sources_synced(now, SourceKind::Inline));
    loop {
        let due = shared.update_agents(|agents, now| agents.due_inline_volumes(now, CONCURRENCY)).unwrap_or_default();
        let calls = due.iter().map(|volume| async {
            let _busy = Busy::new(|| format!("{}: a volume of the pod {}", driver.name(), volume.pod));
            let result = tokio::time::timeout(CALL_TIMEOUT, driver.publish(volume)).await;
            let result = result.unwrap_or_else(|_| Err("context deadline exceeded".into()));
            shared.update_agents(|agents, now| agents.inline_volume_published(now, volume, result));
        });
        if join_all(calls).await.len() < CONCURRENCY {
            clock::sleep_at_least("inline volumes", Instant::now() + POLL_INTERVAL, None).await;
        }
    }
}
