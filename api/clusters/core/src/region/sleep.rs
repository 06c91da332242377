//! Idle clusters sleep: they have no process, and the next connection to their port wakes them.
//!
//! The record of a cluster says that it sleeps from before its processes end until after they run again. So a region
//! that restarts at any point only opens its port. Sleep is no operation: state, `eTag` and bill stay as they are.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinSet;

use super::control_plane::host_failed;
use super::{Fleet, PortUse, SleepHost, now};
use crate::cluster::Asleep;
use crate::error::{ClusterError, ClusterResult};
use crate::logs::COMPONENT;
use crate::profile::{Profile, Stored};

/// Time between two looks at all clusters, and the pause after a failure. A waiting client causes a look at once.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time until an idle cluster that could not sleep is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// Clusters that fall asleep or wake at a time. Those with waiting clients come first.
const MAX_TRANSITIONS: usize = 32;
/// A cluster wakes this long before a CronJob is due, in milliseconds.
const WAKE_LEAD: u64 = 5_000;
/// An idle cluster stays awake for a CronJob that is due within this time, in milliseconds.
const MIN_SLEEP: u64 = 20_000;

/// What a cluster needs, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Transition {
    WakeForClient,
    OpenPort,
    WakeForCronJob,
    /// After this idle time.
    Sleep(Duration),
}

fn due(host: &dyn SleepHost, cluster: &dyn Profile) -> Option<Transition> {
    let asleep = cluster.extensions().asleep;
    let timeout = cluster.extensions().idle_timeout.map(Duration::from_millis);
    if (asleep.is_none() && timeout.is_none()) || obstacle(cluster).is_some() {
        return None;
    }
    match (asleep, host.port_use(cluster.uid())) {
        (Some(_), PortUse::Connected) => Some(Transition::WakeForClient),
        (Some(_), PortUse::Closed) => Some(Transition::OpenPort),
        (Some(asleep), PortUse::Idle(_)) => {
            asleep.wake_at.filter(|at| *at <= now()).map(|_| Transition::WakeForCronJob)
        }
        (None, PortUse::Idle(idle)) => timeout.filter(|timeout| *timeout <= idle).map(Transition::Sleep),
        (None, _) => None,
    }
}

/// Why a cluster cannot sleep now.
fn obstacle(cluster: &dyn Profile) -> Option<&'static str> {
    if cluster.is_busy() {
        Some("an operation is in progress")
    } else if cluster.is_stopped() {
        Some("it is stopped")
    } else if cluster.has_real_vms() {
        Some("it has real VMs")
    } else {
        None
    }
}

fn refused(cluster: &dyn Profile, why: &str) -> ClusterError {
    let mut message = format!("{} {} cannot sleep: {why}.", cluster.terms().cluster, cluster.name());
    message[..1].make_ascii_uppercase();
    ClusterError::not_allowed_now(message)
}

impl<C: Stored> Fleet<C> {
    /// Puts clusters to sleep and wakes them for as long as the region runs.
    pub(crate) async fn run_sleep(self: Arc<Fleet<C>>) {
        let Some(host) = self.host.sleep_host() else { return };
        // The transitions end with this set.
        let mut transitions = JoinSet::new();
        let mut changing = HashSet::<String>::new();
        let mut tried = HashMap::<String, Instant>::new();
        let mut last_turn = HashMap::<String, Instant>::new();
        loop {
            last_turn.retain(|key, _| self.clusters.get(key).is_some());
            tried.retain(|_, at| at.elapsed() < RETRY);
            let clusters = self.clusters.list("").into_iter().filter(|(key, _)| !changing.contains(key));
            let mut wanted: Vec<_> = clusters.filter_map(|(key, cluster)| Some((due(host, &*cluster)?, key))).collect();
            wanted.retain(|(transition, key)| !matches!(transition, Transition::Sleep(_)) || !tried.contains_key(key));
            // Clusters that keep failing to wake must not take every turn.
            wanted.sort_by_cached_key(|(transition, key)| (*transition, last_turn.get(key).copied()));
            for (transition, key) in wanted.into_iter().take(MAX_TRANSITIONS.saturating_sub(transitions.len())) {
                if let Transition::Sleep(_) = transition {
                    tried.insert(key.clone(), Instant::now());
                }
                last_turn.insert(key.clone(), Instant::now());
                changing.insert(key.clone());
                transitions.spawn(self.clone().transition(key).boxed());
            }
            tokio::select! {
                () = host.client_waits() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                Some(Ok(key)) = transitions.join_next() => {
                    changing.remove(&key);
                }
            }
            while let Some(Ok(key)) = transitions.try_join_next() {
                changing.remove(&key);
            }
        }
    }

    /// Does what is still due when no other transition runs. Returns the key.
    async fn transition(self: Arc<Fleet<C>>, key: String) -> String {
        let changed = async {
            let host = self.sleep_host()?;
            let (cluster, _turn) = self.sleep_turn(&key).await?;
            match due(host, &cluster) {
                Some(Transition::WakeForClient | Transition::WakeForCronJob) => self.wake_in_turn(&cluster).await,
                Some(Transition::OpenPort) => self.end_processes(&cluster, None).await.map(drop),
                Some(Transition::Sleep(idle)) => self.sleep_in_turn(&cluster, Some(idle)).await,
                None => Ok(()),
            }
        };
        match changed.await {
            Ok(()) => {}
            Err(error) if error.status < 500 => tracing::debug!(%error, "cluster {key} stays as it is"),
            Err(error) => {
                tracing::warn!(%error, "cluster {key} does not fall asleep or wake");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        key
    }

    /// The host's sleep.
    ///
    /// # Errors
    /// If it has none.
    pub fn sleep_host(&self) -> ClusterResult<&dyn SleepHost> {
        self.host.sleep_host().ok_or_else(|| ClusterError::not_allowed("No cluster of this region sleeps."))
    }

    /// Waits for the end of a cluster's transition, and keeps others from beginning. Returns its record then.
    async fn sleep_turn(&self, key: &str) -> ClusterResult<(C, OwnedMutexGuard<()>)> {
        let lock = {
            let mut locks = self.sleep_locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            locks.entry(key.into()).or_default().clone()
        };
        let turn = lock.lock_owned().await;
        Ok((self.cluster(key)?, turn))
    }

    /// Puts a cluster to sleep now, and closes its connections.
    ///
    /// # Errors
    /// `OperationNotAllowed` with the reason.
    pub async fn sleep(&self, key: &str) -> ClusterResult<()> {
        let (cluster, _turn) = self.sleep_turn(key).await?;
        if cluster.extensions().asleep.is_some() { Ok(()) } else { self.sleep_in_turn(&cluster, None).await }
    }

    /// Returns when a cluster does not sleep.
    ///
    /// # Errors
    /// If its processes do not start: it sleeps on.
    pub async fn wake(&self, key: &str) -> ClusterResult<()> {
        if self.clusters.get(key).is_none_or(|cluster| cluster.extensions().asleep.is_none()) {
            return Ok(());
        }
        let (cluster, _turn) = self.sleep_turn(key).await?;
        // An operation that has begun starts or ends the processes itself.
        let is_asleep = cluster.extensions().asleep.is_some() && !cluster.is_stopped() && !cluster.is_deleting();
        if is_asleep { self.wake_in_turn(&cluster).await } else { Ok(()) }
    }

    /// The first step of an operation, which has the processes from then on.
    pub(super) async fn end_sleep(&self, key: &str) -> ClusterResult<()> {
        match self.sleep_turn(key).await {
            Ok((cluster, _turn)) if cluster.extensions().asleep.is_some() => self.record_awake(key).await,
            _ => Ok(()),
        }
    }

    /// With `min_idle`, a client and the work of Jobs keep the cluster awake.
    async fn sleep_in_turn(&self, cluster: &C, min_idle: Option<Duration>) -> ClusterResult<()> {
        self.sleep_host()?;
        let check = |cluster: &C| obstacle(cluster).map_or(Ok(()), |why| Err(refused(cluster, why)));
        check(cluster)?;
        if self.advances.is_in_progress(cluster.uid()) {
            return Err(refused(cluster, "its clock is advancing"));
        }
        let key = cluster.key();
        let since = now();
        let kubernetes = self.kubernetes(cluster)?.ok_or_else(|| refused(cluster, "it is not running yet"))?;
        let offset = u64::try_from(kubernetes.offset.as_millis()).unwrap_or(0);
        let next_run = kubernetes.next_cron_run(i64::try_from((since + offset) / 1000).unwrap_or(0)).await?;
        let next_run =
            next_run.map(|seconds| u64::try_from(seconds).unwrap_or(0).saturating_mul(1000).saturating_sub(offset));
        if min_idle.is_some()
            && (next_run.is_some_and(|at| at < since + MIN_SLEEP) || kubernetes.has_active_job().await?)
        {
            return Err(refused(cluster, "a Job runs or is due"));
        }
        let asleep = Asleep { since, wake_at: next_run.map(|at| at.saturating_sub(WAKE_LEAD)) };
        let recorded = self.clusters.change(&key, |record| {
            record.as_ref().map_or(Ok(()), check)?;
            record.iter_mut().for_each(|cluster| cluster.extensions_mut().asleep = Some(asleep));
            Ok(())
        });
        recorded.await?;
        match self.end_processes(cluster, min_idle).await {
            Ok(true) => {
                self.host.log(cluster.uid(), COMPONENT, "the cluster sleeps");
                Ok(())
            }
            kept => self.record_awake(&key).await.and(kept.map(drop)),
        }
    }

    async fn end_processes(&self, cluster: &C, min_idle: Option<Duration>) -> ClusterResult<bool> {
        self.sleep_host()?.sleep(&self.prepare_host(cluster)?, min_idle).await.map_err(host_failed)
    }

    async fn wake_in_turn(&self, cluster: &C) -> ClusterResult<()> {
        let key = cluster.key();
        if let Err(error) = self.resume(&key).await {
            self.end_processes(cluster, None).await?;
            return Err(error);
        }
        self.host.log(cluster.uid(), COMPONENT, "the cluster is awake");
        self.record_awake(&key).await
    }

    async fn record_awake(&self, key: &str) -> ClusterResult<()> {
        self.change_cluster(key, |cluster| cluster.extensions_mut().asleep = None).await
    }

    /// Starts the processes of a cluster as its record describes them.
    pub(super) async fn resume(&self, key: &str) -> ClusterResult<()> {
        let kubernetes = self.control_plane(key).await?;
        self.send_vms(key).await?;
        // The region may have another address by now.
        if let Err(error) = self.provider()?.install_webhook(&self.cluster(key)?, &kubernetes).await {
            tracing::warn!(%error, "cluster {key} keeps its earlier webhooks");
        }
        Ok(())
    }
}
