//! Plugins about nodes: TaintNodesByCondition, PodTopologyLabels, NodeDeclaredFeatureValidator and PodResizeValidator.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use kelson_kinds::validate::read::list;
use kelson_objects::tree::Object;
use kelson_objects::tree::core::{Binding, Node, Pod, ResourceRequirements};
use kelson_objects::tree::meta::ObjectMeta;
use kelson_tree::{Value, json};
use kelson_wire::kube::quota::{ResourceList, pod_requests};

use super::Attributes;
use super::amounts::{counted, resource_list};
use crate::cluster::ClusterState;
use crate::json_scan;
use crate::registry::Subresource;
use crate::request::ApiRequest;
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
    let Some(entry) = cluster.core.nodes.storage.entry("", node) else { return Vec::new() };
    let labels = &entry.labels();
    let value = |name: &'static str| {
        let range = json_scan::member(labels, 0, name)?;
        Some((name, serde_json::from_slice(&labels[range]).ok()?))
    };
    TOPOLOGY.into_iter().filter_map(value).collect()
}

/// Gives a pod that has a node the node's zone and region.
pub fn label_pod(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let pod = Pod::of_mut(pod);
    let node = pod.spec().node_name();
    if !node.is_empty() {
        let labels = topology_labels(attributes.request.cluster, node);
        add_labels(pod.metadata_mut(), labels);
    }
    Ok(())
}

/// Gives a binding to a node the node's zone and region, which it passes on to the pod.
pub fn label_binding(attributes: &Attributes<'_>, binding: &mut Value) -> ApiResult<()> {
    let binding = Binding::of_mut(binding);
    if matches!(binding.target().kind(), "" | "Node") {
        let labels = topology_labels(attributes.request.cluster, binding.target().name());
        add_labels(binding.metadata_mut(), labels);
    }
    Ok(())
}

fn add_labels(metadata: &mut ObjectMeta, labels: Vec<(&'static str, String)>) {
    for (name, value) in labels {
        metadata.labels_mut().insert(name, value);
    }
}

/// The node of a pod, as the cache has it.
fn node(attributes: &Attributes<'_>, pod: &Value, name: &str) -> ApiResult<Node> {
    let entry = attributes.request.cluster.core.nodes.storage.entry("", name);
    let entry = entry.ok_or_else(|| attributes.forbidden(pod, format!("node {name:?} not found")))?;
    Ok(serde_json::from_slice(&entry.object_bytes()).unwrap_or_default())
}

/// Remembers for a resize whether an init container has an empty list or map in its resources, before decoding drops
/// it. kube-apiserver takes that for a change of the container's size.
pub fn note_empty_resources(request: &ApiRequest<'_>, pod: &Value) {
    if request.target.subresource == Some(Subresource::Resize) {
        let has_empty = list(&pod["spec"], "initContainers").iter().any(|container| {
            let resources = &container["resources"];
            let is_empty = |name: &str| resources[name] == json!({});
            container["restartPolicy"] != "Always"
                && (is_empty("requests") || is_empty("limits") || resources["claims"] == json!([]))
        });
        request.notes.has_empty_init_resources.store(has_empty, Ordering::Relaxed);
    }
}

/// Refuses a resize that the pod's node does not declare to support.
///
/// # Errors
/// 403 with the missing features.
pub fn check_features(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let new = Pod::of(pod);
    let name = new.spec().node_name();
    let Some(old) = attributes.old.filter(|_| !name.is_empty()).map(Pod::of) else { return Ok(()) };
    let size = |of: &ResourceRequirements| [of.requests(), of.limits()].map(|list| resource_list(Some(list.json())));
    let init_sizes = |pod: &Pod| -> Vec<_> {
        let containers = pod.spec().init_containers().iter();
        containers.filter(|one| one.restart_policy() != Some("Always")).map(|one| size(one.resources())).collect()
    };
    // kube-apiserver looks only at an update that changes the spec.
    let has_empty =
        attributes.request.notes.has_empty_init_resources.load(Ordering::Relaxed) && new.spec() != old.spec();
    let features = [
        ("InPlacePodLevelResourcesVerticalScaling", size(new.spec().resources()) != size(old.spec().resources())),
        ("InPlacePodVerticalScalingInitContainers", has_empty || init_sizes(new) != init_sizes(old)),
    ];
    let mut needed: Vec<&str> =
        features.into_iter().filter_map(|(name, is_needed)| is_needed.then_some(name)).collect();
    if needed.is_empty() {
        return Ok(());
    }
    let node = node(attributes, pod, name)?;
    needed.retain(|feature| !node.status().declared_features().contains(feature));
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
    let spec = Pod::of(pod).spec();
    let name = spec.node_name();
    if name.is_empty() || attributes.old.is_some_and(|old| Pod::of(old).spec() == spec) {
        return Ok(());
    }
    let node = node(attributes, pod, name)?;
    let system = node.metadata().labels().get("kubernetes.io/os").unwrap_or("linux");
    if system != "linux" {
        let why = format!("pod resize is only supported on linux nodes, node {name:?} is {system:?}");
        return Err(attributes.forbidden(pod, why).with_cause("UnsupportedPlatform", "", ""));
    }
    // Only the new size counts, not what the containers have at the moment.
    let wanted = pod_requests(&counted(&json!({"spec": spec})));
    let allocatable = resource_list(Some(node.status().allocatable().json()));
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
