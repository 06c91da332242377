//! Node autoprovisioning: the size and the number of the nodes that take pending pods at the lowest price.
//!
//! The nodes of each size are a pool of the service, which shrinks like any pool with an autoscaler.

use std::collections::HashSet;

use serde_json::json;

use super::plan::{self, Candidate};
use super::pod::Pod;
use crate::catalogue::{Catalogue, Os, VmSize};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::PoolOwner;

/// Most pending pods that one scan plans for. The others follow in later scans.
const MAX_PODS: usize = 200;
/// Most nodes of one size.
const MAX_NODES: usize = 1000;

/// Nodes that a cluster is to get.
pub struct Purchase<'a> {
    pub size: &'static VmSize,
    pub count: usize,
    /// The pods that they take.
    pub pods: Vec<&'a Pod>,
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
/// `node` returns a node of a size, if the cluster can have that many more of them.
pub fn choose<'a>(
    catalogue: &'static Catalogue,
    location: &str,
    pending: &[&'a Pod],
    node: impl Fn(&VmSize, usize) -> Option<Candidate<'a>>,
) -> Option<Purchase<'a>> {
    let sizes = catalogue.sizes_in(location).filter(|size| size.name.starts_with("Standard_D") && size.arch == "amd64");
    let priced = sizes.filter_map(|size| Some((catalogue.price(&size.name, location, Os::Linux)?.on_demand, size)));
    let mut priced: Vec<_> = priced.collect();
    priced.sort_by_key(|(price, _)| *price);
    let mut tried = HashSet::new();
    let options = priced.into_iter().filter_map(|(price, size)| {
        let template = node(size, 1)?;
        let pods: Vec<&Pod> = pending.iter().take(MAX_PODS).copied().filter(|pod| template.takes(pod)).collect();
        // A dearer size of the same shape is only of use to pods that select it.
        if pods.is_empty() || !tried.insert((size.vcpus, size.memory_mib, pods.len())) {
            return None;
        }
        let mut nodes = Vec::new();
        for pod in &pods {
            if !plan::place(&[*pod], &mut nodes).is_empty() {
                nodes.push(Candidate { pods: vec![*pod], ..template.clone() });
            }
        }
        // The quota may allow only some of them.
        let count = (1..=nodes.len()).rev().find(|count| node(size, *count).is_some())?;
        let pods: Vec<&Pod> = nodes.into_iter().take(count).flat_map(|node| node.pods).collect();
        Some((i128::from(price) * count as i128, Purchase { size, count, pods }))
    });
    options.min_by_key(|(cost, purchase)| (std::cmp::Reverse(purchase.pods.len()), *cost)).map(|(_, best)| best)
}
