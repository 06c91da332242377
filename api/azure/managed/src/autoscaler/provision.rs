//! Node autoprovisioning: the size and the number of the nodes that take pending pods at the lowest price.
//!
//! The nodes of each size are a pool of the service, which shrinks like any pool with an autoscaler.

use std::cmp::Reverse;
use std::time::Instant;

use kelson_common::sort;
use kelson_scheduler::simulation::PodId;
use serde_json::json;

use super::observation::Observation;
use super::scale_up::{self, Growth, Quota};
use super::snapshot::Snapshot;
use crate::catalogue::{Catalogue, Os, VmSize};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::PoolOwner;

/// Most pending pods that one scan plans for, apart from one of each kind. The others follow in later scans.
const MAX_PODS: usize = 200;
/// Most nodes of one size.
const MAX_NODES: usize = 1000;

/// Nodes that a cluster is to get.
pub struct Purchase {
    pub size: &'static VmSize,
    pub count: usize,
    /// The pods that they take.
    pub pods: Vec<PodId>,
}

/// `napd4asv5` for `Standard_D4as_v5`.
pub fn pool_name(size: &VmSize) -> String {
    format!("nap{}", size.name.trim_start_matches("Standard_").replace(['_', '-'], "").to_lowercase())
}

/// Adds nodes to the pool of a size, which may be new.
pub fn add_nodes(cluster: &mut Cluster, size: &VmSize, count: usize, catalogue: &Catalogue, now: u64) -> ArmResult<()> {
    let name = pool_name(size);
    let present = cluster.pool(&name).filter(|record| record.owner == PoolOwner::Provisioner);
    let present = present.map(|record| record.pool.count as usize);
    let request = match present {
        Some(present) => json!({"count": present + count}),
        None if cluster.pool(&name).is_some() => {
            return Err(ArmError::conflict("OperationNotAllowed", "A user's pool has this name."));
        }
        None => json!({
            "count": count, "vmSize": size.name, "enableAutoScaling": true, "minCount": 0, "maxCount": MAX_NODES,
            "nodeLabels": {"karpenter.sh/nodepool": "default", "karpenter.sh/capacity-type": "on-demand"},
        }),
    };
    cluster.put_managed_pool(&name, PoolOwner::Provisioner, request, catalogue, now)
}

/// Chooses among the general-purpose amd64 sizes: the one that takes the most pods, and of those the cheapest.
/// `has_failed` says whether a pool is kept from growing. The snapshot is unchanged afterwards.
pub fn choose(
    snapshot: &mut Snapshot,
    observation: &Observation,
    pending: &[PodId],
    quota: Quota<'_>,
    has_failed: impl Fn(&str) -> bool,
) -> Option<Purchase> {
    let Observation { catalogue, cluster, .. } = observation;
    let catalogue: &'static Catalogue = catalogue;
    let location = &cluster.location;
    let sizes = catalogue.sizes_in(location).filter(|size| size.name.starts_with("Standard_D") && size.arch == "amd64");
    let priced = sizes.filter_map(|size| Some((catalogue.price(&size.name, location, Os::Linux)?.on_demand, size)));
    let mut priced: Vec<_> = priced.filter(|(_, size)| !has_failed(&pool_name(size))).collect();
    sort::by_key(&mut priced, |(price, _)| *price);

    // Pods that no size takes must not keep the others out of the plan.
    let groups = snapshot.groups(pending);
    let share = (MAX_PODS / groups.len().max(1)).max(1);
    let pending: Vec<PodId> = groups.into_iter().flat_map(|group| group.into_iter().take(share)).collect();

    let deadline = Instant::now() + scale_up::MAX_ESTIMATION_TIME;
    let mut best: Option<(i128, Purchase)> = None;
    for (price, size) in priced {
        let is_complete =
            |(cost, purchase): &(i128, Purchase)| purchase.pods.len() == pending.len() && *cost <= i128::from(price);
        if best.as_ref().is_some_and(|best| is_complete(best) || Instant::now() > deadline) {
            break;
        }
        let mut grown = cluster.clone();
        if add_nodes(&mut grown, size, 0, catalogue, observation.wall_millis()).is_err() {
            continue;
        }
        let record = grown.pool(&pool_name(size));
        let Some(growth) = record.and_then(|record| Growth::of(observation, &grown, record, quota)) else { continue };

        let checkpoint = snapshot.simulation.checkpoint();
        let estimate = scale_up::estimate(snapshot, &pending, &[&growth], deadline);
        snapshot.simulation.roll_back(checkpoint);

        let count = estimate.nodes();
        let cost = i128::from(price) * count as i128;
        let rank = (Reverse(estimate.pods.len()), cost);
        if count > 0 && best.as_ref().is_none_or(|(cost, best)| rank < (Reverse(best.pods.len()), *cost)) {
            best = Some((cost, Purchase { size, count, pods: estimate.pods }));
        }
    }
    best.map(|(_, purchase)| purchase)
}
