//! Objects of the API server's own that every cluster has: flow schemas with their priority levels, and the range of
//! Service addresses.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kelson_kinds::validate::read::list;
use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;

use crate::cluster::{ClusterState, system_fields};
use crate::kinds::service::cluster_ips::DEFAULT_RANGE;
use crate::object::metadata_text;
use crate::registry::{Served, strategy};
use crate::status::StatusError;
use crate::{Error, field_manager};

/// Upstream's mandatory and suggested configuration of API priority and fairness.
const FLOW_CONTROL: &str = include_str!("flow_control.json");
pub(super) const FLOW_CONTROL_GROUP: &str = "flowcontrol.apiserver.k8s.io";
/// A level with long queues for Kelson's own components, which send many requests at once and have no rate limit.
const COMPONENT_FLOW_CONTROL: &str = include_str!("component_flow_control.json");

/// The default FlowSchemas and PriorityLevelConfigurations.
pub(super) fn flow_control(has_components: bool) -> Vec<Value> {
    let files = [FLOW_CONTROL].into_iter().chain(has_components.then_some(COMPONENT_FLOW_CONTROL));
    files.flat_map(|file| serde_json::from_str::<Vec<Value>>(file).unwrap_or_default()).collect()
}

/// Creates what is absent. What is there stays as it is.
///
/// # Errors
/// If the store fails.
pub async fn run(cluster: &ClusterState) -> Result<(), Error> {
    let catalog = cluster.catalog.load_full();
    let mut missing = Vec::new();
    let mut want = |group: &str, plural: &str, object: Value| {
        if let Some(served) = catalog.find(group, "v1", plural)
            && served.storage.entry("", metadata_text(&object, "name")).is_none()
        {
            missing.push((served.clone(), object));
        }
    };
    for object in flow_control(cluster.config.component_roles) {
        let is_schema = object["kind"] == "FlowSchema";
        want(FLOW_CONTROL_GROUP, if is_schema { "flowschemas" } else { "prioritylevelconfigurations" }, object);
    }
    want("networking.k8s.io", "servicecidrs", service_range(cluster));
    let writes = missing.into_iter().map(|(served, object)| create(cluster, served, object));
    try_join_all(writes).await?;
    extend_service_range(cluster).await
}

/// Stores a default object, unless its name is taken. It passes no admission: the health checks wait for these
/// objects, and the pods of a webhook may wait for a healthy server.
pub(crate) async fn create(cluster: &ClusterState, served: Arc<Served>, mut object: Value) -> Result<(), Error> {
    let resource = &served.storage.resource;
    let key = Bytes::from(resource.key("", metadata_text(&object, "name")));
    strategy::normalize(resource, &mut object).map_err(failed)?;
    system_fields::fill(resource, "", &mut object).map_err(failed)?;
    strategy::complete(resource, &mut object);
    field_manager::record_bootstrap(resource, &mut object);
    if let Some(condition) = condition(&object) {
        object["status"] = json!({"conditions": [condition]});
    }
    // Another API server may be first.
    cluster.store.put(key, object.to_bytes().into(), 0, 0).await?;
    Ok(())
}

fn configured_ranges(cluster: &ClusterState) -> Vec<Value> {
    cluster.config.service_ranges().iter().map(|range| range.to_string().into()).collect()
}

fn service_range(cluster: &ClusterState) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": {"name": DEFAULT_RANGE},
        "spec": {"cidrs": configured_ranges(cluster)},
    })
}

/// Adds a second family to the stored default range. No other change of the configuration reaches it.
async fn extend_service_range(cluster: &ClusterState) -> Result<(), Error> {
    let resource = &cluster.core.service_cidrs.resource;
    let Ok(current) = cluster.load(resource, "", DEFAULT_RANGE).await else { return Ok(()) };
    let stored = list(&current.value["spec"], "cidrs");
    let wanted = configured_ranges(cluster);
    // Releases without field managers stored the IPv4 range even if it was the second one.
    let is_unordered = current.value["metadata"]["managedFields"].is_null();
    if stored.len() == 1 && wanted.len() == 2 && (wanted[0] == stored[0] || is_unordered && wanted[1] == stored[0]) {
        // The first entry cannot change.
        let both: Vec<_> = stored.iter().chain(wanted.iter().filter(|range| **range != stored[0])).collect();
        let changed = cluster.change(resource, "", DEFAULT_RANGE, &|range| range["spec"]["cidrs"] = json!(both)).await;
        return changed.map_err(failed);
    }
    if stored != wanted {
        tracing::warn!(
            "the ServiceCIDR kubernetes differs from --service-cluster-ip-range, and holds until it is deleted"
        );
    }
    Ok(())
}

fn failed(failure: StatusError) -> Error {
    Error::Bootstrap { what: "the default objects".into(), message: failure.message().to_string() }
}

/// The condition that upstream's controllers set.
fn condition(object: &Value) -> Option<Value> {
    let level = object["spec"]["priorityLevelConfiguration"]["name"].as_str().unwrap_or_default();
    let mut condition = match object["kind"].as_str()? {
        "FlowSchema" => dangling_condition(level, true),
        "ServiceCIDR" => {
            json!({"type": "Ready", "status": "True", "reason": "", "message": "Kubernetes default Service CIDR is ready"})
        }
        _ => return None,
    };
    condition["lastTransitionTime"] = timestamp::now().into();
    Some(condition)
}

/// The condition of a FlowSchema that names this level, without its time.
pub(super) fn dangling_condition(level: &str, exists: bool) -> Value {
    let (status, reason, ending) =
        if exists { ("False", "Found", "and it exists") } else { ("True", "NotFound", "but there is no such object") };
    let message = format!("This FlowSchema references the PriorityLevelConfiguration object named {level:?} {ending}");
    json!({"type": "Dangling", "status": status, "reason": reason, "message": message})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_is_complete() {
        let objects: Vec<Value> = flow_control(true);
        assert_eq!(objects.len(), flow_control(false).len() + 2);
        for schema in objects.iter().filter(|object| object["kind"] == "FlowSchema") {
            let level = &schema["spec"]["priorityLevelConfiguration"]["name"];
            let is_level = |object: &&Value| object["kind"] == "PriorityLevelConfiguration";
            assert!(objects.iter().filter(is_level).any(|object| object["metadata"]["name"] == *level), "{level}");
        }
    }
}
