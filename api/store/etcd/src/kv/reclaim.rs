//! Frees compacted history for writes that do not fit the quota. Concurrent writes share one round.

use kelson_raft::Node;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The newest round.
#[derive(Default)]
pub(super) struct Reclaimer(Mutex<Option<Round>>);

/// One rewrite of the files with compacted history. It continues when the writes that wait for it are cancelled.
#[derive(Clone)]
pub(super) struct Round {
    /// Revision of the last compaction when the round began.
    compacted: i64,
    pub(super) began: Instant,
    /// Cancelled at the end of the round.
    pub(super) done: CancellationToken,
}

impl Reclaimer {
    /// Returns the running round, or starts one. `None` if the history up to `compacted` is freed.
    pub(super) fn round(&self, node: &Node, compacted: i64) -> Option<Round> {
        let mut newest = self.0.lock();
        if let Some(running) = newest.as_ref().filter(|round| !round.done.is_cancelled()) {
            return Some(running.clone());
        }
        if compacted <= newest.as_ref().map_or(0, |round| round.compacted) {
            return None;
        }

        let round = Round { compacted, began: Instant::now(), done: CancellationToken::new() };
        let done = round.done.clone().drop_guard();
        let node = node.clone();
        tokio::spawn(async move {
            if let Err(error) = node.compaction_done().await {
                tracing::warn!("the space of compacted history was not freed: {error}");
            }
            drop(done);
        });
        Some(newest.insert(round).clone())
    }
}
