//! The quota of a store that frees its own space and admits writes by priority. See `docs/design/full-store.md`.
//!
//! It does not use the NOSPACE alarm, under which the state machine refuses even the writes that deletions need.

mod schedule;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kelson_engine::command::Command;
use kelson_engine::{AlarmAction, AlarmKind, Error as EngineError};
use kelson_raft::{Error, Node};
use kelson_wire::space::{Usage, WritePriority};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use schedule::{LastRound, PRESSURE_PERCENT};

/// A full store accepts all writes again below this share of its quota, in percent.
const RECOVERY_PERCENT: u64 = 95;
/// Writes of high priority may exceed the quota by this fraction.
const RESERVE_FRACTION: u64 = 4;
/// Time in which watches can deliver a revision before it is compacted.
const WATCH_GRACE: Duration = Duration::from_secs(1);
/// Longest time for which a round holds up the writes that do not fit.
const MAX_WRITE_DELAY: Duration = Duration::from_secs(5);
/// Time between two readings under pressure.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same without pressure, for the writes of other members. Those of this one wake the task.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after a round that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Its task ends when it is dropped, or when the node stops.
pub(super) struct SpaceManager {
    pub space: Arc<Space>,
    _task: AbortOnDropHandle<()>,
}

pub(super) struct Space {
    node: Node,
    quota_bytes: u64,
    pressure: Notify,
    /// Whether a write did not fit even without history.
    is_full: AtomicBool,
    /// Whether a write of normal priority was admitted since the current round began.
    has_admitted: AtomicBool,
    /// Since when writes wait for the end of a round.
    waiting_since: Mutex<Option<Instant>>,
    /// Changes at the end of each round, to whether a further one is unlikely to free more.
    round_ended: watch::Sender<bool>,
}

impl SpaceManager {
    pub fn start(node: Node, quota_bytes: u64) -> SpaceManager {
        let space = Arc::new(Space {
            node,
            quota_bytes,
            pressure: Notify::new(),
            is_full: AtomicBool::new(false),
            has_admitted: AtomicBool::new(false),
            waiting_since: Mutex::default(),
            round_ended: watch::Sender::new(false),
        });
        let managed = space.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = managed.node.stopped() => {}
                () = managed.run() => {}
            }
        });
        SpaceManager { space, _task: AbortOnDropHandle::new(task) }
    }
}

impl Space {
    pub fn usage(&self) -> Usage {
        Usage::new(self.node.reader().size_bytes(), self.quota_bytes)
    }

    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed) && self.usage().percent() >= RECOVERY_PERCENT
    }

    /// Admits a write of `cost` bytes, or refuses it with [`EngineError::NoSpace`].
    pub async fn admit(&self, cost: u64, priority: WritePriority) -> Result<(), Error> {
        // The rare paths are boxed, because this future is part of every write.
        if !self.node.reader().alarms().is_empty() {
            Box::pin(self.disarm()).await?;
        }
        let usage = self.usage();
        if usage.percent() >= PRESSURE_PERCENT {
            self.pressure.notify_one();
        }
        let is_admitted = match priority {
            WritePriority::Critical => true,
            WritePriority::High if usage.used_bytes + cost < self.quota_with_reserve() => true,
            _ => self.try_admit(cost) || Box::pin(self.wait_for_room(cost)).await,
        };
        if is_admitted { Ok(()) } else { Err(Error::Engine(EngineError::NoSpace)) }
    }

    fn quota_with_reserve(&self) -> u64 {
        self.quota_bytes.saturating_add(self.quota_bytes / RESERVE_FRACTION)
    }

    fn try_admit(&self, cost: u64) -> bool {
        let fits = !self.is_full() && self.usage().used_bytes + cost < self.quota_bytes;
        if fits && !self.has_admitted.load(Relaxed) {
            self.has_admitted.store(true, Relaxed);
        }
        fits
    }

    /// Returns whether the write fits once history is freed.
    async fn wait_for_room(&self, cost: u64) -> bool {
        let mut round_ended = self.round_ended.subscribe();
        let own_deadline = Instant::now() + 2 * MAX_WRITE_DELAY;
        while !self.is_full() {
            let deadline = *self.waiting_since.lock().get_or_insert_with(Instant::now) + MAX_WRITE_DELAY;
            self.pressure.notify_one();
            let has_timed_out = timeout_at(deadline.min(own_deadline), round_ended.changed()).await.is_err();
            if self.try_admit(cost) {
                return true;
            }
            if has_timed_out || *round_ended.borrow() {
                break;
            }
        }
        false
    }

    /// Clears the NOSPACE alarms that an earlier release or a client of the etcd port has caused.
    async fn disarm(&self) -> Result<(), Error> {
        let mut alarms = self.node.reader().alarms().to_vec();
        alarms.retain(|alarm| alarm.kind == AlarmKind::NoSpace);
        for alarm in alarms {
            let command = Command::Alarm { action: AlarmAction::Deactivate, member: alarm.member, alarm: alarm.kind };
            self.node.propose(self.node.reader().by_system(command)).await?;
        }
        Ok(())
    }

    async fn run(&self) {
        let mut last = LastRound::default();
        let mut ended = Instant::now();
        loop {
            if self.usage().percent() < PRESSURE_PERCENT {
                let _ = timeout(IDLE_POLL_INTERVAL, self.pressure.notified()).await;
            } else {
                sleep(POLL_INTERVAL).await;
            }
            if !self.is_full() && self.is_full.swap(false, Relaxed) {
                tracing::warn!(percent = self.usage().percent(), "the store has room again and accepts all writes");
            }

            let keys = self.node.reader().key_count();
            let is_awaited = self.waiting_since.lock().is_some();
            if !last.observe(self.usage(), keys, self.is_full(), ended.elapsed()) && !is_awaited {
                continue;
            }
            self.has_admitted.store(false, Relaxed);
            match self.free_space(is_awaited).await {
                Ok(duration) => {
                    last = LastRound { used_bytes: self.usage().used_bytes, keys, duration };
                    ended = Instant::now();
                    self.conclude(is_awaited && !self.has_admitted.load(Relaxed));
                }
                Err(error) => {
                    tracing::warn!(%error, "the store is close to its quota, and cannot free its history");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// One round. It drops the older half of the history, or all of it if space is short. Returns the time of its work.
    async fn free_space(&self, is_awaited: bool) -> Result<Duration, Error> {
        let reader = self.node.reader();
        let is_short = is_awaited || self.usage().is_high();
        let newest = reader.revision();
        let revision = if is_short { newest } else { newest.midpoint(reader.compacted_revision()) };
        sleep(WATCH_GRACE).await;

        let began = Instant::now();
        match self.node.propose(Command::Compact { revision }).await {
            // Another member or an API server may have compacted further.
            Ok(_) | Err(Error::Engine(EngineError::Compacted)) => {}
            Err(error) => return Err(error),
        }
        self.node.compaction_done().await?;
        if is_short && self.usage().is_high() {
            // A compaction leaves deleted values in files that are mostly in use.
            self.node.free_space().await?;
        }
        tracing::info!(
            revision,
            percent = self.usage().percent(),
            "compacted the store early to stay within its quota"
        );
        Ok(began.elapsed())
    }

    /// Ends a round. It is final if writes were held up throughout, so that little history is left.
    fn conclude(&self, is_final: bool) {
        let usage = self.usage();
        let (percent, quota_bytes) = (usage.percent(), usage.quota_bytes);
        if is_final && percent >= RECOVERY_PERCENT && !self.is_full.swap(true, Relaxed) {
            tracing::error!(quota_bytes, "the store is full and refuses new data; delete objects or raise its quota");
        } else if usage.is_high() && !self.is_full() {
            tracing::warn!(percent, quota_bytes, "the store is short of space; delete objects or raise its quota");
        }
        *self.waiting_since.lock() = None;
        self.round_ended.send_replace(is_final);
    }
}
