//! The CSINodes of simulated VMs. They tell the scheduler and the simulated driver which disks a VM size takes.
//!
//! They exist before their Nodes: pending pods would otherwise fill a new node beyond its limit.

use std::collections::HashMap;

use futures_util::future::try_join_all;
use kelson_objects::Object;
use kelson_objects::storage::CSINode;
use kelson_wire::kube::{Gvr, ListParams};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::cluster::kubernetes::{failed, unless_absent};
use crate::cluster::{Cluster, PROVISIONERS};
use crate::error::ArmResult;
use crate::pool::{DISK_ZONE_LABEL, NodeSpec};
use crate::property::value_at;
use crate::region::Region;

/// Annotation with the kinds of disks that the simulated driver attaches to the node.
const DISK_SKUS: &str = "sim.kelson.dev/disk-skus";
/// Objects that are written at a time.
const CONCURRENCY: usize = 16;

fn csi_node(cluster: &Cluster, node: &NodeSpec) -> CSINode {
    let mut skus = vec!["Standard_LRS", "StandardSSD_LRS", "StandardSSD_ZRS"];
    if node.size.premium_storage {
        skus.extend(["Premium_LRS", "Premium_ZRS", "PremiumV2_LRS"]);
        if cluster.pool(&node.pool).is_some_and(|record| value_at(&record.pool.rest, "enableUltraSSD") == true) {
            skus.push("UltraSSD_LRS");
        }
    }
    CSINode::from(json!({
        "apiVersion": Gvr::CSI_NODES.api_version(), "kind": Gvr::CSI_NODES.kind,
        "metadata": {"name": node.name, "annotations": {DISK_SKUS: skus.join(",")}},
        "spec": {"drivers": [{
            "name": PROVISIONERS[0], "nodeID": node.name, "topologyKeys": [DISK_ZONE_LABEL],
            "allocatable": {"count": node.size.data_disks},
        }]},
    }))
}

fn skus(node: &CSINode) -> Option<&str> {
    node.metadata().annotations().get(DISK_SKUS)
}

/// Gives exactly these nodes a CSINode. Those of real kubelets and of users stay as they are.
pub(crate) async fn register_nodes(region: &Region, cluster: &Cluster, nodes: &[NodeSpec]) -> ArmResult<()> {
    if !cluster.has_disk_limits() {
        return Ok(());
    }
    let Some(kubernetes) = region.kubernetes(cluster)? else { return Ok(()) };
    let client = &kubernetes.client;
    let present = client.list::<CSINode>(&Gvr::CSI_NODES, "", &ListParams::default()).await.map_err(failed)?;

    let mut missing: HashMap<&str, CSINode> = nodes.iter().map(|node| (&*node.name, csi_node(cluster, node))).collect();
    for found in &present.items {
        let name = found.metadata().name();
        let is_same = |wanted: &CSINode| skus(wanted) == skus(found) && wanted.spec().json() == found.spec().json();
        if skus(found).is_none() || missing.get(name).is_some_and(is_same) {
            missing.remove(name);
        } else {
            // The drivers of a CSINode cannot be changed.
            unless_absent(client.delete(&Gvr::CSI_NODES, "", name, &json!({})).await)?;
        }
    }

    let missing: Vec<CSINode> = missing.into_values().collect();
    for some in missing.chunks(CONCURRENCY) {
        let creations: Vec<_> =
            some.iter().map(|node| client.create::<IgnoredAny>(&Gvr::CSI_NODES, "", node)).collect();
        try_join_all(creations).await.map_err(failed)?;
    }
    Ok(())
}
