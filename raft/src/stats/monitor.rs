//! Counts changes of the leader, and heartbeats that this member sends too late as the leader, for `/metrics`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use openraft::{async_runtime::WatchReceiver, metrics::MetricsRecorder};
use tokio::time::Instant;

use crate::{state::Raft, stats::traffic::Traffic};

/// Number with which openraft reports the leader state to a recorder.
const LEADER: u8 = 3;

/// Runs until the node ends. Wakes up for a new leader or membership, not for entries.
pub(crate) async fn run(raft: Raft, traffic: Arc<Traffic>, heartbeat: Duration) {
    let mut metrics = raft.server_metrics();
    let mut last = None;
    let heartbeats = Arc::new(Heartbeats::new(heartbeat, traffic.late_heartbeats.clone()));
    let mut recorder = Some(heartbeats.clone());
    let mut was_alone = false;
    loop {
        let (leader, is_alone) = {
            let now = metrics.borrow_watched();
            (now.current_leader.map(|_| now.vote.leader_id), now.membership_config.nodes().count() <= 1)
        };
        // A leader that is elected again counts again.
        if leader.is_some() && leader != last {
            traffic.leaders.fetch_add(1, Relaxed);
            last = leader;
        }
        // A member that is alone sends no heartbeats, so the first one afterwards is not late.
        if std::mem::replace(&mut was_alone, is_alone) {
            heartbeats.last.store(0, Relaxed);
        }
        if !is_alone
            && let Some(recorder) = recorder.take()
            && raft.set_metrics_recorder(Some(recorder)).await.is_err()
        {
            return;
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Counts heartbeats that a leader sends late because of a slow disk or CPU.
#[derive(Debug)]
struct Heartbeats {
    interval: Duration,
    /// Longest time between two heartbeats that is not late.
    limit: Duration,
    began: Instant,
    /// Time of the last heartbeat in microseconds since `began`; 0 if this member has not led since.
    last: AtomicU64,
    late: Arc<AtomicU64>,
}

impl Heartbeats {
    fn new(interval: Duration, late: Arc<AtomicU64>) -> Self {
        Heartbeats { interval, limit: interval * 2, began: Instant::now(), last: AtomicU64::new(0), late }
    }

    /// Records a heartbeat, with its time since `began`.
    fn sent(&self, at: Duration) {
        let at = u64::try_from(at.as_micros()).unwrap_or(u64::MAX).max(1);
        let last = self.last.swap(at, Relaxed);
        let apart = Duration::from_micros(at.saturating_sub(last));
        if last != 0 && apart > self.limit {
            self.late.fetch_add(1, Relaxed);
            tracing::warn!(
                "heartbeat-interval" = ?self.interval,
                "expected-duration" = ?self.limit,
                "exceeded-duration" = ?(apart - self.limit),
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
            );
        }
    }
}

/// Called only by raft's core.
impl MetricsRecorder for Heartbeats {
    fn increment_heartbeat(&self) {
        self.sent(self.began.elapsed());
    }

    fn set_server_state(&self, state: u8) {
        if state != LEADER {
            self.last.store(0, Relaxed);
        }
    }

    fn record_apply_batch(&self, _: u64) {}
    fn record_append_batch(&self, _: u64) {}
    fn record_write_batch(&self, _: u64) {}
    fn set_current_term(&self, _: u64) {}
    fn set_last_log_index(&self, _: u64) {}
    fn set_committed_index(&self, _: u64) {}
    fn set_applied_index(&self, _: u64) {}
    fn set_snapshot_index(&self, _: u64) {}
    fn set_purged_index(&self, _: u64) {}
    fn increment_vote(&self) {}
    fn increment_append(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_late_after_two_intervals_of_one_lead() {
        let late = Arc::new(AtomicU64::new(0));
        let heartbeats = Heartbeats::new(Duration::from_millis(100), late.clone());
        for (at, counted) in [(500, 0), (600, 0), (800, 0), (1001, 1), (1120, 1), (2000, 2)] {
            heartbeats.sent(Duration::from_millis(at));
            assert_eq!(late.load(Relaxed), counted, "at {at} ms");
        }
        heartbeats.set_server_state(1);
        heartbeats.set_server_state(LEADER);
        heartbeats.sent(Duration::from_secs(9));
        assert_eq!(late.load(Relaxed), 2, "another lead begins anew");
    }
}
