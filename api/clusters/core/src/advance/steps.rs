//! Takes the clock of a cluster from one timer or scan of the autoscaler to the next.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;

use super::state::Advance;
use crate::autoscaler;
use crate::error::{ClusterError, ClusterResult};
use crate::logs::COMPONENT;
use crate::profile::{Profile, Stored};
use crate::region::{ClockHost, Fleet, StepCounts, host_failed, now};
use crate::text::random_guid;

/// Largest offset of a clock. Times in nanoseconds since 1970 overflow in 2262.
const MAX_OFFSET: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Time between two looks at a cluster that cannot take a step.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longest time for which a failing step is repeated. A process that has ended is restarted within it.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Name of the scans among the timers.
const SCANS: &str = "cluster-autoscaler";

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn refused(cluster: &dyn Profile, why: &str) -> ClusterError {
    ClusterError::not_allowed_now(format!("The clock of {} cannot advance: {why}.", cluster.name()))
}

/// Refuses a cluster whose clock cannot take a step.
fn check(cluster: &dyn Profile) -> ClusterResult<()> {
    let why = if cluster.is_deleting() {
        "the cluster is being deleted"
    } else if cluster.is_stopped() {
        "the cluster is stopped. Start it first"
    } else if cluster.has_real_vms() {
        "real nodes have the machine's clock. Advance a fork of it, whose nodes are simulated"
    } else if cluster.members() > 1 {
        "its control plane has several members. Change its tier to Free, or advance a fork of it"
    } else {
        return Ok(());
    };
    Err(refused(cluster, why))
}

impl<C: Stored> Fleet<C> {
    /// How far the clock of a cluster is ahead of the machine's. A cluster whose offset is unknown does not start.
    pub fn clock_offset(&self, uid: &str) -> Duration {
        self.host.clock_host().and_then(|host| host.offset(uid).ok()).unwrap_or_default()
    }

    /// The time of a cluster, in milliseconds since 1970.
    pub fn cluster_time(&self, uid: &str) -> u64 {
        now().saturating_add(milliseconds(self.clock_offset(uid)))
    }

    fn clock_host(&self) -> ClusterResult<&dyn ClockHost> {
        let message = "The clusters of this region have the clock of their host. Use a local region to advance one.";
        self.host.clock_host().ok_or_else(|| ClusterError::not_allowed(message))
    }

    /// Begins to advance the clock of a cluster in the background.
    pub fn begin_advance(self: &Arc<Fleet<C>>, cluster: &C, duration: Duration) -> ClusterResult<()> {
        self.clock_host()?;
        check(cluster)?;
        if cluster.version().is_empty() {
            // A fork has its offset only then.
            return Err(refused(cluster, "the cluster is being created. Wait for that"));
        }
        if self.clock_offset(cluster.uid()).saturating_add(duration) > MAX_OFFSET {
            return Err(refused(cluster, "it would be more than 100 years ahead. Choose a shorter duration"));
        }

        let from = self.cluster_time(cluster.uid());
        let advance = Advance { id: random_guid(), from, to: from + milliseconds(duration), ..Advance::default() };
        if !self.advances.begin(cluster.uid(), advance.clone()) {
            return Err(refused(cluster, "another advance is in progress. Wait for it, or abort it"));
        }

        let fleet = self.clone();
        let uid = cluster.uid().to_owned();
        let stepper = Stepper {
            fleet,
            key: cluster.key(),
            uid,
            advance,
            settled: None,
            last_scan: 0,
            next_scan: 0,
            counted: StepCounts::default(),
            has_moved: false,
        };
        tokio::spawn(stepper.run().boxed());
        Ok(())
    }
}

/// One advance. Times are those of the cluster, in milliseconds since 1970.
struct Stepper<C> {
    fleet: Arc<Fleet<C>>,
    key: String,
    uid: String,
    advance: Advance,
    /// The time at which the cluster is at rest with a held clock; `None` after work of the region.
    settled: Option<u64>,
    last_scan: u64,
    next_scan: u64,
    /// The scans, and the steps before the clock was last released.
    counted: StepCounts,
    has_moved: bool,
}

impl<C: Stored> Stepper<C> {
    async fn run(mut self) {
        let stepped = self.take_steps().await;
        let is_complete = stepped.is_ok();
        let result = stepped.and(self.release().await);

        let fleet = &self.fleet;
        let to = self.advance.to;
        let reached = if is_complete { to } else { fleet.cluster_time(&self.uid).min(to) };
        let seconds = reached.saturating_sub(self.advance.from) / 1000;
        let why = result.as_ref().err().map(|error| format!(": {error}")).unwrap_or_default();
        if self.cluster().is_ok_and(|cluster| !cluster.is_deleting()) {
            fleet.host.log(&self.uid, COMPONENT, &format!("the clock has advanced by {seconds} s{why}"));
        }
        fleet.advances.update(&self.uid, |advance| advance.end = Some((reached, result)));
    }

    /// A new cluster may have taken the name.
    fn cluster(&self) -> ClusterResult<Arc<C>> {
        let cluster = self.fleet.clusters.get(&self.key).filter(|cluster| cluster.uid() == self.uid);
        cluster.ok_or_else(|| ClusterError::not_allowed_now("The cluster was deleted."))
    }

    async fn release(&mut self) -> ClusterResult<()> {
        self.settled = None;
        self.counted = self.publish_counts().await?;
        self.fleet.clock_host()?.release(&self.uid).await.map_err(host_failed)
    }

    /// Shows clients the steps so far, and returns them.
    async fn publish_counts(&self) -> ClusterResult<StepCounts> {
        let held = self.fleet.clock_host()?.counts(&self.uid).await;
        let mut all = self.counted.clone();
        for (sums, counts) in [(&mut all.stops, held.stops), (&mut all.unsettled, held.unsettled)] {
            counts.into_iter().for_each(|(name, count)| *sums.entry(name).or_default() += count);
        }
        self.fleet.advances.update(&self.uid, |advance| {
            advance.stops.clone_from(&all.stops);
            advance.unsettled.clone_from(&all.unsettled);
        });
        Ok(all)
    }

    async fn take_steps(&mut self) -> ClusterResult<()> {
        let mut failing_since = None;
        while self.settled.is_none_or(|time| time < self.advance.to) {
            if self.advance.cancel.is_cancelled() {
                return Err(ClusterError::conflict("OperationCanceled", "The advance was aborted."));
            }
            let cluster = self.cluster()?;
            check(&*cluster)?;

            if !cluster.is_busy() {
                let is_move = self.settled.is_some();
                let Err(error) = self.step(&cluster).await else {
                    failing_since = failing_since.filter(|_| !is_move);
                    continue;
                };
                if failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT {
                    return Err(error);
                }
            }
            // Operations and restarts need a running clock, and may change the cluster.
            self.release().await?;
            self.next_scan = 0;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Lets the cluster settle, or else has it scanned or repaired, or else moves its clock.
    async fn step(&mut self, cluster: &C) -> ClusterResult<()> {
        let fleet = &self.fleet;
        let host = fleet.clock_host()?;
        let Some(present) = self.settled.take() else {
            fleet.wake(&self.key).await?;
            self.settled = Some(host.step(&self.uid, None).await.map_err(host_failed)?);
            return Ok(());
        };

        let interval = autoscaler::scan_interval(cluster).map(milliseconds);
        let scan = interval.map_or(u64::MAX, |interval| self.next_scan.max(self.last_scan.saturating_add(interval)));
        if scan <= present {
            let quiet = fleet.advances.scan(&self.key).await;
            let quiet = quiet.ok_or_else(|| ClusterError::internal("The autoscaler has not started."))?;
            self.last_scan = present;
            self.next_scan = present.saturating_add(milliseconds(quiet));
            *self.counted.stops.entry(SCANS.into()).or_default() += 1;
            return Ok(());
        }

        let repairs = fleet.planned_repairs(cluster).await?;
        let repair = repairs.iter().map(|repair| repair.due).min().unwrap_or(u64::MAX);
        if repair <= present {
            // VMs start only with a running clock.
            self.release().await?;
            self.fleet.repair(cluster, repairs, present).await;
            return Ok(());
        }

        // An operation can add uses while the offset is still zero.
        if !self.has_moved || fleet.clock_offset(&self.uid).is_zero() {
            fleet.provider()?.shift_usage(&self.uid, self.advance.from).await?;
        }
        let reached = host.step(&self.uid, Some(scan.min(repair).min(self.advance.to))).await.map_err(host_failed)?;
        // The step has ended at the scan, or at a timer that may have changed the cluster.
        self.next_scan = reached;
        self.settled = Some(reached);
        self.has_moved = true;
        self.publish_counts().await.map(drop)
    }
}
