//! State that all tasks of a simulator share, and the containment of panics in its steps.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::{Cache, Client, Recorder};
use kelson_wire::panics::{self, CaughtPanic};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::node_connections::NodeConnections;
use crate::Millis;
use crate::agents::Agents;
use crate::inline_volume::InlineDriver;
use crate::pod_update::PodUpdate;

/// Wake-ups are rounded up to this interval, so that actions are combined.
pub(super) const TIMER_RESOLUTION: Millis = 10;
/// Longest timer of the event loop: a year. Clocks do not support arbitrary delays.
const MAX_SLEEP: Millis = 365 * 24 * 3_600_000;
/// Component of caught panics in the metrics.
pub(super) const COMPONENT: &str = "nodesim";

/// Runs a step of the agents; `None` after a panic. A step takes its update, timer or job from the queue first, so a
/// panic loses only that one.
pub(super) fn contain<T>(step: impl FnOnce() -> T) -> Option<T> {
    panics::catch(COMPONENT, step).inspect_err(log_panic).ok()
}

pub(super) fn log_panic(error: &CaughtPanic) {
    tracing::error!(%error, "a step of a simulated node is skipped after a fault in Kelson; please report it");
}

/// The cluster's wall time at the start, advanced by a monotonic clock.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    /// Since 1970.
    wall: Duration,
    start: Instant,
}

impl Clock {
    pub fn new() -> Clock {
        Clock { wall: clock::since(UNIX_EPOCH), start: Instant::now() }
    }

    pub fn now(&self) -> Millis {
        u64::try_from((self.wall + self.start.elapsed()).as_millis()).unwrap_or(0)
    }

    /// The instant from which [`Clock::now`] returns `at`, but at most [`MAX_SLEEP`] from now.
    pub fn instant(&self, at: Millis) -> Instant {
        self.start + Duration::from_millis(at.min(self.now() + MAX_SLEEP)).saturating_sub(self.wall)
    }
}

/// State machine and its resources, shared by all tasks.
pub(crate) struct SimulatorState {
    pub core: Mutex<LockedState>,
    pub clock: Clock,
    pub client: Client,
    /// Cancelled when the settings of the simulation have been read.
    pub settings_known: CancellationToken,
    /// Unset if all nodes use `client`.
    pub(super) node_connections: OnceLock<NodeConnections>,
    pub(super) inline_driver: OnceLock<Box<dyn InlineDriver>>,
    /// Names and versions of the pods that the watch has reported.
    pub(super) pods: Arc<Cache<PodUpdate>>,
    pub(super) recorder: Recorder,
    pub(super) wake: Notify,
    /// Watches of objects that pods refer to. Each is started when the first pod needs it.
    pub(super) source_watches: Mutex<JoinSet<()>>,
    /// Time at which the loop wakes up by itself.
    pub(super) sleeps_until: AtomicU64,
    pub(super) concurrency: usize,
}

/// State that is guarded by one lock.
pub(crate) struct LockedState {
    pub agents: Agents,
    /// Number of running caller tasks.
    pub(super) callers: usize,
    /// The latest time that the agents were given.
    pub(super) reached: Millis,
    /// Whether an advance may pass the loop's deadline. That timer can outlast the advance that set it.
    pub(super) skips_heartbeats: bool,
    /// Whether the simulator has ended. Callers then leave the rest of the queue.
    pub(super) has_ended: bool,
}

impl LockedState {
    /// Returns the time for the next call of the agents. After a jump of the clock their timers run first, each at its
    /// own time, so that the delays of a pod's stages do not add up.
    pub(super) fn catch_up(&mut self, time: &Clock) -> Millis {
        let now = time.now();
        if clock::is_held() {
            while let Some(at) = self.agents.next_change().filter(|at| *at < now) {
                self.reached = self.reached.max(at);
                contain(|| self.agents.advance(self.reached));
            }
        }
        self.reached = now;
        now
    }
}

impl SimulatorState {
    /// Applies an update, and wakes the loop if something is due earlier than planned.
    /// Returns `None` if the change panics.
    pub fn update_agents<T>(&self, change: impl FnOnce(&mut Agents, Millis) -> T) -> Option<T> {
        let mut core = self.core.lock();
        let now = core.catch_up(&self.clock);
        let result = contain(|| change(&mut core.agents, now));
        let is_early = self.is_early(&core);
        drop(core);
        if is_early {
            self.wake.notify_one();
        }
        result
    }

    /// Whether something is due before the loop wakes up by itself.
    fn is_early(&self, core: &LockedState) -> bool {
        let due = core.agents.next_deadline().unwrap_or(Millis::MAX);
        due.saturating_add(TIMER_RESOLUTION) < self.sleeps_until.load(Ordering::Relaxed)
            || core.agents.runtime.sources.is_requested()
            || (core.agents.backlog() > 0 && core.callers < self.concurrency)
            // The next stop of an advance may have changed.
            || clock::is_held()
            || core.skips_heartbeats
    }
}
