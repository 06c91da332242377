//! Plugins about nodes: TaintNodesByCondition, PodTopologyLabels, NodeDeclaredFeatureValidator and PodResizeValidator.

use std::fmt::Write;

use kelson_objects::Object;
use kelson_objects::core::Node;
use kelson_wire::kube::quota::{ResourceList, pod_requests, resource_list};
use serde_json::{Map, Value, json};

use super::Attributes;
use crate::cluster::ClusterState;
use crate::json_scan;
use crate::object::metadata_mut;
use crate::status::ApiResult;

const NOT_READY: &str = "node.kubernetes.io/not-ready";
/// Labels of a node that its pods get, in the order of names.
const TOPOLOGY: [&str; 2] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"];

/// Taints a new node until its controller finds that it is ready.
pub fn taint(_: &Attributes<'_>, node: &mut Value) -> ApiResult<()> {
    let taints = Node::of_mut(node).spec_mut().taints_mut();
    if !taints.iter().any(|taint| taint.key() == NOT_READY && taint.effect() == "NoSchedule") {
        taints.push(json!({"key": NOT_READY, "effect": "NoSchedule"}));
    }
    Ok(())
}

/// Zone and region of a node, as labels for its pods.
pub fn topology_labels(cluster: &ClusterState, node: &str) -> Vec<(&'static str, String)> {
    let nodes = &cluster.core.nodes.storage;
    let Some(entry) = nodes.cache.get(nodes.resource.key("", node).as_bytes()) else { return Vec::new() };
    let labels = &entry.labels();
    let value = |name: &'static str| {
        let range = json_scan::member(labels, 0, name)?;
        Some((name, serde_json::from_slice(&labels[range]).ok()?))
    };
    TOPOLOGY.into_iter().filter_map(value).collect()
}

/// Gives a pod that has a node the node's zone and region.
pub fn label_pod(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    match pod["spec"]["nodeName"].as_str().filter(|node| !node.is_empty()) {
        Some(node) => {
            let labels = topology_labels(attributes.request.cluster, node);
            add_labels(pod, labels)
        }
        None => Ok(()),
    }
}

/// Gives a binding to a node the node's zone and region, which it passes on to the pod.
pub fn label_binding(attributes: &Attributes<'_>, binding: &mut Value) -> ApiResult<()> {
    let target = &binding["target"];
    if !matches!(target["kind"].as_str(), None | Some("" | "Node")) {
        return Ok(());
    }
    let labels = topology_labels(attributes.request.cluster, target["name"].as_str().unwrap_or_default());
    add_labels(binding, labels)
}

fn add_labels(object: &mut Value, labels: Vec<(&'static str, String)>) -> ApiResult<()> {
    if labels.is_empty() {
        return Ok(());
    }
    let present = metadata_mut(object)?.entry("labels").or_insert_with(|| json!({}));
    if !present.is_object() {
        *present = Value::Object(Map::new());
    }
    if let Some(present) = present.as_object_mut() {
        present.extend(labels.into_iter().map(|(name, value)| (name.to_string(), value.into())));
    }
    Ok(())
}

/// The node of a pod, as the cache has it.
fn node(attributes: &Attributes<'_>, pod: &Value, name: &str) -> ApiResult<Value> {
    let nodes = &attributes.request.cluster.core.nodes.storage;
    let entry = nodes.cache.get(nodes.resource.key("", name).as_bytes());
    let entry = entry.ok_or_else(|| attributes.forbidden(pod, format!("node {name:?} not found")))?;
    Ok(serde_json::from_slice(&entry.object_bytes()).unwrap_or_default())
}

/// Refuses a resize that the pod's node does not declare to support. Kubelets declare features since version 1.36.
///
/// # Errors
/// 403 with the missing features.
pub fn check_features(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let is_checked = !name.is_empty() && attributes.request.cluster.config.version.1 >= 36;
    let Some(old) = attributes.old.filter(|_| is_checked) else { return Ok(()) };
    let size = |owner: &Value| ["requests", "limits"].map(|field| resource_list(owner["resources"].get(field)));
    let init_sizes = |pod: &Value| -> Vec<_> {
        let containers = pod["spec"]["initContainers"].as_array().into_iter().flatten();
        containers.filter(|container| container["restartPolicy"] != "Always").map(size).collect()
    };
    let features = [
        ("InPlacePodLevelResourcesVerticalScaling", size(&pod["spec"]) != size(&old["spec"])),
        ("InPlacePodVerticalScalingInitContainers", init_sizes(pod) != init_sizes(old)),
    ];
    let mut needed: Vec<&str> =
        features.into_iter().filter_map(|(name, is_needed)| is_needed.then_some(name)).collect();
    if needed.is_empty() {
        return Ok(());
    }
    let node = node(attributes, pod, name)?;
    let declared = node["status"]["declaredFeatures"].as_array().map(Vec::as_slice).unwrap_or_default();
    needed.retain(|feature| declared.iter().all(|declared| declared != feature));
    if needed.is_empty() {
        return Ok(());
    }
    let why = format!("pod update requires features {} which are not available on node {name:?}", needed.join(", "));
    Err(attributes.forbidden(pod, why))
}

/// Refuses a new size that does not fit on the pod's node.
///
/// # Errors
/// 403 with the reason.
pub fn check_resize(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    if name.is_empty() || attributes.old.and_then(|old| old.get("spec")) == pod.get("spec") {
        return Ok(());
    }
    let node = node(attributes, pod, name)?;
    let system = node.pointer("/metadata/labels/kubernetes.io~1os").and_then(Value::as_str).unwrap_or("linux");
    if system != "linux" {
        let why = format!("pod resize is only supported on linux nodes, node {name:?} is {system:?}");
        return Err(attributes.forbidden(pod, why).with_cause("UnsupportedPlatform", "", ""));
    }
    // Only the new size counts, not what the containers have at the moment.
    let wanted = pod_requests(&json!({"spec": pod["spec"]}));
    let allocatable = resource_list(node["status"].get("allocatable"));
    let mut why = String::new();
    for (name, in_millis) in [("cpu", true), ("memory", false)] {
        let size = |list: &ResourceList| {
            list.get(name).map_or(0, |amount| if in_millis { amount.millis() } else { amount.units() })
        };
        let wanted = size(&wanted);
        let allocatable = size(&allocatable);
        if wanted > allocatable {
            let separator = if why.is_empty() { "" } else { "; " };
            let _ = write!(why, "{separator}{name}, requested: {wanted}, allocatable: {allocatable}");
        }
    }
    if why.is_empty() {
        return Ok(());
    }
    let why = format!("node didn't have enough allocatable resources: {why}");
    Err(attributes.forbidden(pod, why).with_cause("NodeCapacity", "", ""))
}
