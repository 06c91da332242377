//! The fields of Nodes and Events that a bundle has. Annotations and the labels of users are not among them.

use serde_json::{Map, Value};

const NODE_FIELDS: &[&str] = &[
    "/metadata/name",
    "/metadata/creationTimestamp",
    "/metadata/deletionTimestamp",
    "/spec/podCIDRs",
    "/spec/taints",
    "/spec/unschedulable",
    "/status/addresses",
    "/status/allocatable",
    "/status/capacity",
    "/status/conditions",
    "/status/nodeInfo",
];

const EVENT_FIELDS: &[&str] = &[
    "/count",
    "/eventTime",
    "/firstTimestamp",
    "/involvedObject",
    "/lastTimestamp",
    "/reason",
    "/reportingComponent",
    "/series",
    "/source",
    "/type",
];

/// Reasons whose messages Kubernetes writes itself. Others can have the output of a probe, a hook or an operator.
const REASONS_WITH_MESSAGE: &[&str] = &[
    "BackOff",
    "CIDRNotAvailable",
    "Evicted",
    "EvictionThresholdMet",
    "FailedBinding",
    "FailedCreatePodSandBox",
    "FailedScheduling",
    "FreeDiskSpaceFailed",
    "ImageGCFailed",
    "Killing",
    "LeaderElection",
    "NetworkNotReady",
    "NodeNotReady",
    "NodeReady",
    "Preempted",
    "Pulled",
    "Pulling",
    "Rebooted",
    "RegisteredNode",
    "ScalingReplicaSet",
    "Scheduled",
    "SystemOOM",
    "TaintManagerEviction",
];

pub(super) fn node(node: &Value) -> Value {
    let mut labels = node.pointer("/metadata/labels").and_then(Value::as_object).cloned().unwrap_or_default();
    labels.retain(|key, _| key.starts_with("kubernetes.io/") || key.contains(".kubernetes.io/"));

    let mut selected = select(node, NODE_FIELDS);
    selected.insert("labels".into(), labels.into());
    selected.into()
}

pub(super) fn event(event: &Value) -> Value {
    let reason = event.get("reason").and_then(Value::as_str).unwrap_or_default();
    let mut selected = select(event, EVENT_FIELDS);
    if REASONS_WITH_MESSAGE.contains(&reason) {
        selected.extend(select(event, &["/message"]));
    }
    selected.into()
}

/// Each field that is present, under the last name of its path.
fn select(object: &Value, paths: &[&str]) -> Map<String, Value> {
    let field = |path: &&str| Some((path.rsplit('/').next()?.to_owned(), object.pointer(path)?.clone()));
    paths.iter().filter_map(field).collect()
}
