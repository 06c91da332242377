//! Wakes a loop that derives its whole state from informers.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Keyed;
use kelson_wire::kube::informer::Informer;
use tokio::sync::Notify;

/// Time in which further changes are collected for the same run.
const BATCH: Duration = Duration::from_millis(25);

/// Whether anything has changed since the last run.
#[derive(Clone, Default)]
pub struct Changes(Arc<Notify>);

impl Changes {
    /// Counts each change of an informer.
    pub fn follow<T: Keyed>(&self, informer: &Informer<T>) {
        self.follow_if(informer, |_, _| true);
    }

    /// Counts additions, deletions, and the updates for which `differs` holds.
    pub fn follow_if<T: Keyed>(
        &self,
        informer: &Informer<T>,
        differs: impl Fn(&T, &T) -> bool + Send + Sync + 'static,
    ) {
        let changes = self.clone();
        informer.on_change(move |delta| {
            if delta.old.as_ref().zip(delta.new.as_ref()).is_none_or(|(old, new)| differs(old, new)) {
                changes.mark();
            }
        });
    }

    /// Counts a change.
    pub fn mark(&self) {
        self.0.notify_one();
    }

    /// Waits for a change, at most for `longest`.
    pub async fn next(&self, longest: Duration) {
        if tokio::time::timeout(longest, self.0.notified()).await.is_ok() {
            tokio::time::sleep(BATCH).await;
        }
    }
}
