//! Paces the log for a follower that is far behind.
//!
//! Invariant: only appends that bring the follower closer than it has been are paced. So it catches up, however much
//! clients write, unless its link or its disk is too slow for that.

use std::sync::Arc;

use openraft::LogIdOptionExt;
use tokio::time::Instant;

use crate::peer::{
    message::{self, Append},
    pacer::{Pacer, WriteLatency},
};

/// A follower that lacks more committed entries is far behind.
const FAR: u64 = 256;

pub(super) struct CatchUp {
    latency: Arc<WriteLatency>,
    /// Most bytes per second.
    limit: u64,
    /// While the follower is far behind: the pacer, and the fewest entries that it has lacked.
    far: Option<(Pacer, u64)>,
}

impl CatchUp {
    pub(super) fn new(latency: Arc<WriteLatency>, limit: u64) -> Self {
        CatchUp { latency, limit, far: None }
    }

    /// Waits until the append after this one, which had `bytes` bytes, may be sent.
    pub(super) async fn pace(&mut self, append: &Append, bytes: usize) {
        let lacks = append.leader_commit.next_index().saturating_sub(message::last_id(append).next_index());
        if lacks <= FAR {
            self.far = None;
            return;
        }

        let now = Instant::now();
        let (pacer, fewest) =
            self.far.get_or_insert_with(|| (Pacer::new(self.latency.clone(), self.limit, now), lacks));
        if lacks < *fewest {
            *fewest = lacks;
            pacer.record(bytes, now);
            pacer.ready().await;
        }
    }
}
