//! The kubelet that serves logs, streams and the proxy of a node.

use kelson_kinds::validate::read::text;

use crate::cluster::ClusterState;
use crate::object::metadata_text;
use crate::outbound::{Server, kubelet_address};
use crate::status::{ApiResult, StatusError};

/// The kubelet of a node.
///
/// # Errors
/// The node does not exist or has no address, or this API server has no credentials for kubelets.
pub(crate) async fn kubelet_of(cluster: &ClusterState, node: &str) -> ApiResult<Server> {
    let Some(client) = cluster.credentials.kubelet_client() else {
        return Err(StatusError::internal("this server has no credentials for kubelets"));
    };
    cluster.wait_for_kubelets().await;
    let node = cluster.load(&cluster.core.nodes.resource, "", node).await?.value;
    let name = metadata_text(&node, "name");
    let (host, port) = kubelet_address(&node, &cluster.config.kubelet_address_types).ok_or_else(|| {
        let known = node["status"]["addresses"].as_array().into_iter().flatten();
        let known: Vec<_> = known.map(|one| format!("{{{} {}}}", text(one, "type"), text(one, "address"))).collect();
        let known = known.join(" ");
        StatusError::internal(format!("no preferred addresses found; known addresses: [{known}] (node {name})"))
    })?;
    Ok(client.server(name, host, port))
}
