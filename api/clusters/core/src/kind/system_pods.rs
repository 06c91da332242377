//! Placeholder pods for the components that kind runs in pods and Kelson runs as processes.
//!
//! Test frameworks and scripts wait for these pods by name or label before their first test. Each runs the pause image,
//! which all real nodes have, and requests no resources.

use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::{Gvr, ObjectMeta};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::cluster::kubernetes::{Kubernetes, failed};
use crate::cluster::objects::NAMESPACE;
use crate::error::ClusterResult;
use crate::test_cluster::KindProfile;

pub const CONTROL_PLANE_ROLE: &str = "node-role.kubernetes.io/control-plane";
const COMPONENTS: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
const STORAGE_NAMESPACE: &str = "local-path-storage";
const PAUSE_IMAGE: &str = "kelson.dev/pause:1";
const ANNOTATION: &str = "kelson.dev/placeholder";
const EXPLANATION: &str =
    "Kelson runs this component outside of pods. Changing or deleting this object does not affect it.";

fn metadata(namespace: &str, name: &str, labels: &Value) -> Value {
    json!({"name": name, "namespace": namespace, "labels": labels, "annotations": {ANNOTATION: EXPLANATION}})
}

fn containers(name: &str) -> Value {
    json!([{"name": name, "image": PAUSE_IMAGE}])
}

/// The spec of a pod that belongs to its node, and runs before the node has a pod network.
fn node_agent(container: &str) -> Value {
    json!({
        "containers": containers(container), "hostNetwork": true, "automountServiceAccountToken": false,
        "priorityClassName": "system-node-critical", "tolerations": [{"operator": "Exists"}],
    })
}

fn workload(kind: &str, namespace: &str, name: &str, selector: &Value, labels: &Value, pod: &Value) -> Value {
    let template = json!({"metadata": {"labels": labels, "annotations": {ANNOTATION: EXPLANATION}}, "spec": pod});
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": metadata(namespace, name, labels),
        "spec": {"selector": {"matchLabels": selector}, "template": template},
    })
}

/// The workloads for the volume provisioner, and for the network components that are enabled.
pub(super) fn workloads(kind: &KindProfile) -> Vec<Value> {
    let provisioner = "local-path-provisioner";
    let labels = json!({"app": provisioner});
    let tolerations = json!([{"key": CONTROL_PLANE_ROLE, "effect": "NoSchedule"}]);
    let pod = json!({"containers": containers(provisioner), "tolerations": tolerations});
    let mut objects = vec![
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": STORAGE_NAMESPACE}}),
        workload("Deployment", STORAGE_NAMESPACE, provisioner, &labels, &labels, &pod),
    ];

    if !kind.disable_kube_proxy {
        let labels = json!({"k8s-app": "kube-proxy"});
        objects.push(workload("DaemonSet", NAMESPACE, "kube-proxy", &labels, &labels, &node_agent("kube-proxy")));
    }
    if !kind.disable_default_cni {
        let selector = json!({"app": "kindnet"});
        let labels = json!({"app": "kindnet", "k8s-app": "kindnet", "tier": "node"});
        objects.push(workload("DaemonSet", NAMESPACE, "kindnet", &selector, &labels, &node_agent("kindnet-cni")));
    }
    objects
}

/// The static pods of a control-plane node, each with the name of its component.
pub fn static_pods(node: &str) -> [(&'static str, Value); 4] {
    COMPONENTS.map(|component| {
        let metadata = metadata(NAMESPACE, component, &json!({"component": component, "tier": "control-plane"}));
        let mut spec = node_agent(component);
        spec["nodeName"] = node.into();
        (component, json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
    })
}

/// Creates the missing mirror pods of a simulated control-plane node, which has no kubelet to read static pods.
pub(crate) async fn create_mirror_pods(kubernetes: &Kubernetes, node: &ObjectMeta) -> ClusterResult<()> {
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": &*node.name, "uid": &*node.uid, "controller": true});
    for (component, mut pod) in static_pods(&node.name) {
        let metadata = PartialObjectMetadata::of_mut(&mut pod).metadata_mut();
        metadata.set_name(format!("{component}-{}", node.name));
        metadata.annotations_mut().insert("kubernetes.io/config.mirror", component);
        *metadata.owner_references_mut() = json!([owner]).into();
        match kubernetes.client.create::<IgnoredAny>(&Gvr::PODS, NAMESPACE, &pod).await {
            Err(error) if !error.is_already_exists() => return Err(failed(error)),
            _ => {}
        }
    }
    Ok(())
}
