//! Everything that one scan reads of a cluster.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kelson_scheduler::simulation::Simulation;
use kelson_wire::kube::{Client, Gvr, ObjectMeta};
use serde::Deserialize;

use super::expander::Priorities;
use super::objects::{self, Budget, DaemonSet, Node, Pod};
use super::profile::{AutoscalerProfile, Expander};
use crate::cluster::kubernetes::failed;
use crate::error::ClusterResult;
use crate::pool::{NodePhase, NodeVm};
use crate::profile::Profile;

/// The controllers that are known to replace an evicted pod.
pub const CONTROLLERS: [Gvr; 4] = [Gvr::REPLICATION_CONTROLLERS, Gvr::REPLICA_SETS, Gvr::STATEFUL_SETS, Gvr::JOBS];

#[derive(Deserialize)]
struct Named {
    metadata: ObjectMeta,
}

pub struct Observation {
    pub cluster: Box<dyn Profile>,
    pub profile: AutoscalerProfile,
    /// The VMs that run.
    pub vms: Vec<NodeVm>,
    /// By name, without those of deallocated VMs.
    pub nodes: BTreeMap<Arc<str>, Node>,
    pub deallocated: BTreeMap<Arc<str>, Node>,
    /// The pods that have not ended.
    pub pods: Vec<Arc<Pod>>,
    /// The time for delays of the autoscaler.
    pub instant: Instant,
    /// The time for ages of objects.
    pub wall: SystemTime,
    /// How far both are ahead of the machine's clocks.
    offset: Duration,
    pub daemon_sets: Vec<DaemonSet>,
    pub budgets: Vec<Budget>,
    /// Kind and `namespace/name` of the DaemonSets and of the objects of [`CONTROLLERS`].
    pub controllers: HashSet<(String, String)>,
    pub priorities: Priorities,
    /// Namespaces, volumes and devices. A snapshot takes it over.
    pub simulation: Simulation,
}

impl Observation {
    /// Reads nodes and pods. Nodes come first: a pod that is bound in between is then on a known or an upcoming node.
    pub async fn read(cluster: &dyn Profile, mut vms: Vec<NodeVm>, client: &Client) -> ClusterResult<Observation> {
        let nodes = objects::list_nodes(client).await?;
        let (deallocated, nodes): (BTreeMap<_, _>, _) = nodes.into_iter().partition(|(_, node)| node.is_deallocated());
        vms.retain(|vm| vm.phase == NodePhase::Running && !deallocated.contains_key(vm.name.as_str()));
        let pods = objects::list(client, &Gvr::PODS, "", Pod::decode).await?;
        Ok(Observation {
            cluster: cluster.copy(),
            profile: AutoscalerProfile::of_cluster(cluster),
            vms,
            nodes,
            deallocated,
            pods: pods.into_iter().filter(|pod| !pod.is_over()).map(Arc::new).collect(),
            instant: Instant::now(),
            wall: SystemTime::now(),
            offset: Duration::ZERO,
            daemon_sets: Vec::new(),
            budgets: Vec::new(),
            controllers: HashSet::new(),
            priorities: Priorities::default(),
            simulation: Simulation::default(),
        })
    }

    /// Gives it the time of a cluster whose clock is ahead.
    pub fn shift(&mut self, offset: Duration) {
        self.instant += offset;
        self.wall += offset;
        self.offset += offset;
    }

    /// Whether no pod waits and no pool can shrink. The decision then needs no further objects.
    pub fn is_idle(&self) -> bool {
        !self.pods.iter().any(|pod| pod.is_unschedulable())
            && self.cluster.live_pools().all(|record| self.surplus(&record.pool.name) == 0)
    }

    /// Reads the other objects that decisions depend on.
    pub async fn read_workloads(&mut self, client: &Client) -> ClusterResult<()> {
        self.simulation = Simulation::load(client).await.map_err(failed)?;
        self.budgets = objects::list(client, &Gvr::DISRUPTION_BUDGETS, "", |text| serde_json::from_str(text)).await?;
        self.daemon_sets = objects::list(client, &Gvr::DAEMON_SETS, "", DaemonSet::decode).await?;

        self.controllers = self.daemon_sets.iter().map(|set| ("DaemonSet".into(), set.metadata.key())).collect();
        for gvr in &CONTROLLERS {
            let named = objects::list::<Named>(client, gvr, "", |text| serde_json::from_str(text)).await?;
            self.controllers.extend(named.iter().map(|one| (gvr.kind.into(), one.metadata.key())));
        }

        if self.profile.expander == Expander::Priority {
            self.priorities = Priorities::read(client).await?;
        }
        Ok(())
    }

    /// Number of nodes that the autoscaler may take from a pool.
    pub fn surplus(&self, pool: &str) -> usize {
        let Some(record) = self.cluster.pool(pool).filter(|record| record.pool.enable_auto_scaling) else { return 0 };
        record.pool.wanted_nodes().saturating_sub(record.pool.min_count.unwrap_or(0) as usize)
    }

    /// The machine's clock, which the records of VMs have, in milliseconds since 1970.
    pub fn wall_millis(&self) -> u64 {
        u64::try_from(self.wall.duration_since(UNIX_EPOCH + self.offset).unwrap_or_default().as_millis())
            .unwrap_or(u64::MAX)
    }
}
