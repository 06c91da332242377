//! The API calls for the Nodes that clients create for KWOK.

use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, ListParams};
use kelson_wire::url::field_equals;
use serde_json::value::RawValue;

use super::shared::{SimulatorState, contain};
use crate::node::kwok::{FoundLease, KwokLease};
use crate::node::lease::NAMESPACE;
use crate::pod_update::PodUpdate;
use crate::view::Written;

/// Takes or renews a lease. The answer has no resource version if another program has the Node.
pub(super) async fn hold_lease(client: &Client, lease: &KwokLease) -> Result<Written, ApiError> {
    let mut version = lease.version.clone();
    if version.is_empty() {
        match client.get::<FoundLease>(&Gvr::LEASES, NAMESPACE, &lease.node).await {
            Ok(found) if lease.is_foreign(&found) => return Ok(Written::default()),
            Ok(found) => version = found.metadata.resource_version,
            Err(error) if error.is_not_found() && lease.is_initialized => return Ok(Written::default()),
            Err(error) if error.is_not_found() => {
                return client.create_brief(&Gvr::LEASES, NAMESPACE, &lease.object("")).await;
            }
            Err(error) => return Err(error),
        }
    }
    client.update_brief(&Gvr::LEASES, NAMESPACE, &lease.node, &lease.object(&version)).await
}

/// Gives a new agent the pods that the watch had reported before it existed.
pub(super) async fn list_pods(shared: &SimulatorState, node: &str) -> Result<Written, ApiError> {
    let params = ListParams { field_selector: field_equals("spec.nodeName", node), ..ListParams::default() };
    let listed = shared.client.list::<Box<RawValue>>(&Gvr::PODS, "", &params).await?;
    // The watch has logged the pods that cannot be decoded.
    let pods: Vec<PodUpdate> = listed.items.iter().filter_map(|pod| PodUpdate::decode(pod.get()).ok()).collect();

    shared.update_agents(|agents, now| {
        for pod in &pods {
            // A pod that the watch does not have is deleted by now, or its event is still to come.
            let key = pod.meta().key();
            let is_watched = shared.pods.get(&key).is_some_and(|watched| watched.meta().uid == pod.meta().uid);
            if is_watched && !agents.knows_pod(&key) {
                contain(|| agents.pod_received(now, pod));
            }
        }
    });
    Ok(Written::default())
}
