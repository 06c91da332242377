//! Describes an upgrade or a rollback by the versions that the cluster has afterwards.

use anyhow::Result;
use kelson_commands::region::{Clusters, plain_version};
use kelson_managed::pool::REAL_LABEL;
use kelson_objects::core::Node;
use kelson_objects::{List, json_object};
use kelson_wire::kube::{Gvr, ListParams};

#[json_object]
struct VersionedCluster {
    properties: VersionedProperties,
}

#[json_object]
struct VersionedProperties {
    agent_pool_profiles: List<VersionedPool>,
}

#[json_object]
struct VersionedPool {
    orchestrator_version: String,
    node_image_version: String,
    provisioning_state: String,
}

/// Rolls the pools back, and returns the outcome. The region accepts this request for a pool without an upgrade, too.
pub async fn roll_back(clusters: &Clusters<'_>, name: &str) -> Result<String> {
    let before = pool_states(clusters, name).await?;
    clusters.roll_back(name).await?;
    let is_unchanged = pool_states(clusters, name).await? == before;
    Ok(if is_unchanged { "is unchanged: it has no aborted upgrade" } else { "is rolled back" }.into())
}

async fn pool_states(clusters: &Clusters<'_>, name: &str) -> Result<Vec<[String; 3]>> {
    let cluster = VersionedCluster::from(clusters.get(name).await?);
    let state = |pool: &VersionedPool| {
        [pool.orchestrator_version(), pool.node_image_version(), pool.provisioning_state()].map(String::from)
    };
    Ok(cluster.properties().agent_pool_profiles().iter().map(state).collect())
}

/// The outcome of an upgrade. A real node keeps its kubelet unless a folder of programs has the new version.
pub async fn after_upgrade(clusters: &Clusters<'_>, name: &str, version: &str) -> String {
    let nodes = real_nodes(clusters, name).await.unwrap_or_else(|error| {
        eprintln!("warning: cannot check the versions of the kubelets: {error:#}");
        Vec::new()
    });
    let minor = plain_version(version).split('.').nth(1);
    let mut kubelets = nodes.iter().map(|node| node.status().node_info().kubelet_version());
    match kubelets.find(|kubelet| kubelet.split('.').nth(1) != minor) {
        Some(kubelet) => format!("is upgraded to {version}, but real nodes still run kubelet {kubelet}"),
        None => format!("is upgraded to {version}"),
    }
}

async fn real_nodes(clusters: &Clusters<'_>, name: &str) -> Result<Vec<Node>> {
    if clusters.is_remote() {
        return Ok(Vec::new());
    }
    let params = ListParams { label_selector: REAL_LABEL.into(), ..ListParams::default() };
    Ok(clusters.access(name).await?.client().list(&Gvr::NODES, "", &params).await?.items)
}
