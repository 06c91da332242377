//! A sleeping cluster has no pod. The routers hold its clients, and the region asks them which clusters have any.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;
use kelson_clusters::region::{ControlPlane, HostError, PortUse, SleepHost, async_trait};

use super::{KubernetesHost, failed};
use crate::router::route::{Power, RecentUse};
use crate::rpc::{self, StatusClient};

/// Time between two questions to the routers, and the longest wait for an answer.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time in which the routers learn of a changed route.
const PROPAGATION: Duration = Duration::from_millis(500);

/// The connections to the routers, and the clusters that had clients at the last question.
#[derive(Default)]
pub struct Routers {
    clients: HashMap<IpAddr, Arc<StatusClient>>,
    in_use: HashSet<String>,
}

async fn ask(router: Arc<StatusClient>) -> Result<Vec<RecentUse>> {
    Ok(serde_json::from_slice(&rpc::get(&*router, "/", POLL_TIMEOUT).await?)?)
}

impl KubernetesHost {
    pub(super) async fn follow_routers(&self) {
        loop {
            self.ask_routers().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether all of them have answered.
    async fn ask_routers(&self) -> bool {
        let mut routers = self.routers.lock().await;
        let addresses = self.environment.directory.routers();
        routers.clients.retain(|address, _| addresses.contains(address));
        for address in addresses {
            routers.clients.entry(address).or_insert_with(|| Arc::new(StatusClient::new(address)));
        }
        let answers = join_all(routers.clients.clone().into_values().map(ask)).await;

        let mut in_use = HashSet::new();
        for RecentUse { uid, idle } in answers.iter().flatten().flatten() {
            let Ok(cluster) = self.existing(uid) else { continue };
            let mut state = cluster.state.lock();
            state.last_use = state.last_use.max(Instant::now().checked_sub(idle.unwrap_or_default()));
            if idle.is_none() {
                in_use.insert(uid.clone());
                state.has_client = true;
                if state.power == Power::Asleep {
                    self.waiting.notify_one();
                }
            }
        }
        for cluster in routers.in_use.difference(&in_use).flat_map(|uid| self.existing(uid)) {
            cluster.state.lock().has_client = false;
        }
        routers.in_use = in_use;
        answers.iter().all(Result::is_ok)
    }

    async fn fall_asleep(&self, uid: &str, min_idle: Option<Duration>) -> Result<bool> {
        let cluster = self.existing(uid)?;
        let _changing = cluster.changing.lock().await;
        if let Some(min_idle) = min_idle {
            // New clients wait from here on, so none is cut off after the last look.
            let replicas = cluster.spec().membership.replicas();
            cluster.scale(replicas, Power::Asleep).await?;
            tokio::time::sleep(PROPAGATION).await;
            if !(self.ask_routers().await && matches!(self.port_use(uid), PortUse::Idle(idle) if idle >= min_idle)) {
                return cluster.scale(replicas, Power::Running).await.map(|()| false);
            }
        }
        cluster.end_pods(Power::Asleep).await?;
        // The connections that have just ended must not wake it.
        self.ask_routers().await;
        Ok(true)
    }
}

#[async_trait]
impl SleepHost for KubernetesHost {
    async fn sleep(&self, control_plane: &ControlPlane, min_idle: Option<Duration>) -> Result<bool, HostError> {
        let cluster = self.cluster(&control_plane.uid);
        let was_started = cluster.is_started();
        let slept = self.fall_asleep(&control_plane.uid, min_idle).await;
        if slept.is_err() && was_started {
            // The region records it as awake, so it has to run again.
            cluster.state.lock().interrupted = Some(control_plane.clone());
        }
        slept.map_err(failed)
    }

    fn port_use(&self, uid: &str) -> PortUse {
        let cluster = self.cluster(uid);
        let state = cluster.state.lock();
        match (state.has_client, state.power) {
            (true, _) => PortUse::Connected,
            (false, Power::Stopped) => PortUse::Closed,
            (false, _) => PortUse::Idle(state.last_use.map(|last| last.elapsed()).unwrap_or_default()),
        }
    }

    async fn client_waits(&self) {
        self.waiting.notified().await;
    }
}
