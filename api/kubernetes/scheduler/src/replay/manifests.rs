//! The API objects that stand for the nodes and jobs of a trace.

use kelson_objects::core::Pod;
use serde_json::{Value, json};

use crate::replay::trace::{TraceNode, TracePod, WHOLE};

pub(super) const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
pub(super) const REGION: &str = "topology.kubernetes.io/region";
pub(super) const GPU_RESOURCE: &str = "nvidia.com/gpu";
const MODEL_LABEL: &str = "nvidia.com/gpu.product";
const QUEUE_LABEL: &str = "kai.scheduler/queue";
/// Name of the driver and of the class of shared GPUs.
const DRIVER: &str = "gpu.replay.example";
const NAMESPACE: &str = "replay";
/// Traces do not state this limit. It is high enough not to matter.
const PODS_PER_NODE: &str = "1001";

/// With `is_shared` the GPUs are in a [`slice`] instead.
pub(super) fn node(node: &TraceNode, is_shared: bool) -> Value {
    let gpus = if is_shared { 0 } else { node.gpus };
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": node.name, "labels": {
            "kubernetes.io/hostname": node.name, MODEL_LABEL: node.model,
            INSTANCE_TYPE: node.instance_type, REGION: node.region,
        }},
        "status": {"allocatable": {
            "cpu": format!("{}m", node.milli_cpu), "memory": node.memory.to_string(),
            "pods": PODS_PER_NODE, GPU_RESOURCE: gpus.to_string(),
        }},
    })
}

pub(super) fn slice(node: &TraceNode) -> Value {
    let capacity = json!({"share": {"value": WHOLE.to_string()}});
    let device = |at| json!({"name": format!("gpu-{at}"), "allowMultipleAllocations": true, "capacity": capacity});
    json!({
        "apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": {"name": node.name},
        "spec": {
            "driver": DRIVER, "nodeName": node.name, "devices": (0..node.gpus).map(device).collect::<Value>(),
            "pool": {"name": node.name, "generation": 1, "resourceSliceCount": 1},
        },
    })
}

pub(super) fn device_class() -> Value {
    json!({"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass", "metadata": {"name": DRIVER}})
}

/// A queue without guarantee and limit, with the weight 1.
pub(super) fn queue(name: &str) -> Value {
    let share = json!({"quota": 0, "limit": -1, "overQuotaWeight": 1});
    json!({
        "apiVersion": "scheduling.run.ai/v2", "kind": "Queue", "metadata": {"name": name},
        "spec": {"resources": {"gpu": share, "cpu": share, "memory": share}},
    })
}

pub(super) fn pod_group(name: &str, pods: usize, pod: &TracePod) -> Value {
    json!({
        "apiVersion": "scheduling.run.ai/v2alpha2", "kind": "PodGroup",
        "metadata": {"name": name, "namespace": NAMESPACE, "uid": name},
        "spec": {"minMember": pods, "queue": pod.queue},
    })
}

/// Returns a pod, and its claim if GPUs are shared.
pub(super) fn pod(name: &str, group: Option<&str>, wanted: &TracePod, is_shared: bool) -> (Pod, Option<Value>) {
    // An evicted job is submitted again, as by a controller.
    let submitter = json!({"apiVersion": "replay.example/v1", "kind": "Trace", "name": "trace", "controller": true});
    let metadata = json!({"name": name, "namespace": NAMESPACE, "uid": name, "ownerReferences": [submitter]});
    let gpus = if is_shared { 0 } else { wanted.gpus };
    let mut pod = Pod::from(json!({"metadata": metadata, "spec": {
        "priority": wanted.priority, "activeDeadlineSeconds": wanted.time_limit,
        "containers": [{"name": "main", "resources": {"requests": {
            "cpu": format!("{}m", wanted.milli_cpu), "memory": wanted.memory.to_string(),
            GPU_RESOURCE: gpus.to_string(),
        }}}],
    }}));
    if !wanted.queue.is_empty() {
        pod.metadata_mut().labels_mut().insert(QUEUE_LABEL, wanted.queue.as_str());
    }
    if let Some(group) = group {
        pod.metadata_mut().annotations_mut().insert("pod-group-name", group);
    }

    let models: Vec<&str> = wanted.models.split('|').map(str::trim).filter(|model| !model.is_empty()).collect();
    if !models.is_empty() && wanted.gpus > 0 {
        let term = json!({"matchExpressions": [{"key": MODEL_LABEL, "operator": "In", "values": models}]});
        let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}});
        *pod.spec_mut().affinity_mut().node_affinity_mut() = required.into();
    }
    if gpus == wanted.gpus {
        return (pod, None);
    }

    *pod.spec_mut().resource_claims_mut() = json!([{"name": "gpu", "resourceClaimTemplateName": "gpu"}]).into();
    *pod.status_mut().resource_claim_statuses_mut() = json!([{"name": "gpu", "resourceClaimName": name}]).into();
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": name, "controller": true});
    let metadata = json!({"name": name, "namespace": NAMESPACE, "uid": name, "ownerReferences": [owner]});
    let claim = json!({"metadata": metadata, "spec": {"devices": {"requests": [{"name": "gpu", "exactly": {
        "deviceClassName": DRIVER, "count": wanted.gpus, "capacity": {"requests": {"share": wanted.share.to_string()}},
    }}]}}});
    (pod, Some(claim))
}
