//! Frees compacted history between writes, and then its space in the files. Applying an entry frees a little as well.

use std::{sync::Arc, time::Duration};

use tokio::sync::{Notify, watch};

use crate::{runtime::task::next_round, state::Raft, storage::defrag::Defrag};

/// Pause between two steps, which take 1 to 2 ms each. A step is made only if no entry was applied during the pause.
const PAUSE: Duration = Duration::from_millis(10);
/// Interval of the looks for segments to collect. They share a wake-up with the other periodic checks.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait of a collection for the end of a compaction. Before that it would copy values that are deleted next.
const COLLECTION_PATIENCE: Duration = Duration::from_secs(60);

/// Shared by the state machine, which reports remaining work, and the tasks that wait for the end of a compaction.
#[derive(Default)]
pub(crate) struct Compaction {
    pending: watch::Sender<bool>,
    begun: Notify,
}

impl Compaction {
    /// Must be called after every change of the state.
    pub(crate) fn set_pending(&self, pending: bool) {
        let begins = self.pending.send_if_modified(|now| std::mem::replace(now, pending) != pending) && pending;
        if begins {
            self.begun.notify_one();
        }
    }

    /// Returns a receiver that is `true` while a compaction has history to free.
    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.pending.subscribe()
    }
}

/// Collects the segments of the state until the node stops.
pub(crate) async fn collect_values(compaction: Arc<Compaction>, defrag: Defrag) {
    let mut pending = compaction.subscribe();
    loop {
        next_round(COLLECTION_INTERVAL).await;
        drop(tokio::time::timeout(COLLECTION_PATIENCE, pending.wait_for(|pending| !pending)).await);
        if let Err(error) = defrag.collect_if_due().await {
            tracing::warn!("the space of deleted values was not freed: {error}");
        }
    }
}

/// Runs until the node stops.
pub(crate) async fn run(raft: Raft, compaction: Arc<Compaction>, defrag: Defrag) {
    loop {
        compaction.begun.notified().await;
        let mut seen = None;
        while *compaction.pending.borrow() {
            tokio::time::sleep(PAUSE).await;
            let step = raft.with_state_machine(move |machine| Box::pin(async move { machine.compact_if_idle(seen) }));
            match step.await {
                Ok(Ok(applied)) => seen = applied,
                // The next entry will fail too, which stops the node.
                Ok(Err(error)) => {
                    tracing::error!("compaction: {error}");
                    return;
                }
                Err(_) => return,
            }
        }
        // An error of the disk also fails the next write, which stops the node.
        if let Err(error) = defrag.compacted_if_due().await {
            tracing::warn!("the space of compacted history was not freed: {error}");
        }
    }
}
