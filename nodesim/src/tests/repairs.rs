//! An agent repairs what others change in its pods, its Node and its Lease, and leaves them what is theirs.

use kelson_wire::kube::{Gvr, PatchKind};
use serde_json::{Value, json};

use super::gateway::{Cluster, condition, metric, quick};
use super::poll;
use crate::Handle;
use crate::node::lease::NAMESPACE;

const NODE: &str = "node-00000";

impl Cluster {
    async fn ready_pod(&self, name: &str) -> Value {
        self.pod(name, NODE, json!({"containers": [{"name": "c", "image": "nginx"}]})).await;
        self.wait(name, "ready", |pod| condition(pod, "Ready") == "True").await
    }

    async fn change_pod(&self, name: &str, kind: PatchKind, status: &Value) {
        self.client.patch_status(&Gvr::PODS, "default", name, kind, &json!({"status": status})).await.unwrap();
    }

    pub(super) async fn wait_for_node(&self, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let look = async || {
            let node = self.client.get::<Value>(&Gvr::NODES, "", name).await.unwrap_or_default();
            if holds(&node) { Ok(node) } else { Err(node.to_string()) }
        };
        poll::until(name, look).await
    }
}

pub(super) async fn wait_for_renewals(handle: &Handle, count: u64) {
    let renewals = || metric(handle, "nodesim_lease_renewals_total");
    let wanted = renewals() + count;
    poll::until("renewals", async || if renewals() >= wanted { Ok(()) } else { Err(String::new()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pods_of_a_node_that_returns_are_ready_again() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    cluster.ready_pod("web").await;
    wait_for_renewals(&handle, 1).await;

    handle.partition(NODE).unwrap();
    let conditions = json!([{"type": "Ready", "status": "False"}, {"type": "example.com/Own", "status": "True"}]);
    cluster.change_pod("web", PatchKind::Strategic, &json!({"conditions": conditions})).await;
    handle.resume(NODE).unwrap();

    let pod = cluster.wait("web", "ready again", |pod| condition(pod, "Ready") == "True").await;
    assert_eq!(condition(&pod, "example.com/Own"), "True");
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_status_of_a_pod_is_repaired_with_one_write() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    let changes = [
        ("phase", json!({"phase": "Pending"})),
        ("conditions", json!({"conditions": null})),
        ("address", json!({"podIP": "10.9.9.9", "podIPs": [{"ip": "10.9.9.9"}]})),
        ("host", json!({"hostIP": "10.9.9.9", "hostIPs": [{"ip": "10.9.9.9"}]})),
        ("containers", json!({"containerStatuses": [{"name": "c", "restartCount": 7}]})),
    ];
    let mut pods = Vec::new();
    for (name, _) in &changes {
        pods.push(cluster.ready_pod(name).await);
    }
    cluster.ready_pod("other").await;
    let writes = metric(&handle, "nodesim_pod_status_writes_total");

    let foreign = json!({"message": "a", "conditions": [{"type": "DisruptionTarget", "status": "True"}]});
    cluster.change_pod("other", PatchKind::Strategic, &foreign).await;
    for (name, change) in &changes {
        cluster.change_pod(name, PatchKind::Merge, change).await;
    }
    for ((name, _), before) in changes.iter().zip(&pods) {
        let fields = ["phase", "podIPs", "hostIPs", "containerStatuses"];
        let is_repaired = |pod: &Value| {
            fields.iter().all(|field| pod["status"][field] == before["status"][field])
                && ["Ready", "PodScheduled"].iter().all(|kind| condition(pod, kind) == "True")
        };
        cluster.wait(name, "repaired", is_repaired).await;
    }
    wait_for_renewals(&handle, 2).await;
    assert_eq!(metric(&handle, "nodesim_pod_status_writes_total") - writes, changes.len() as u64);
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_phase_that_somebody_else_sets_stays_and_stops_the_containers() {
    let cluster = Cluster::new().await;
    let (_handle, stop) = cluster.simulate(quick(1)).await;
    for (name, phase) in [("failed", "Failed"), ("succeeded", "Succeeded")] {
        cluster.ready_pod(name).await;
        cluster.change_pod(name, PatchKind::Merge, &json!({"phase": phase})).await;
        let has_ended = |pod: &Value| pod["status"]["containerStatuses"][0]["state"]["terminated"].is_object();
        let pod = cluster.wait(name, "stopped", has_ended).await;
        assert_eq!((&pod["status"]["phase"], condition(&pod, "Ready")), (&json!(phase), "False"));
    }
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_node_is_repaired_and_then_left_alone() {
    let changes = [
        ("/metadata/labels/kubernetes.io~1os", json!("plan9")),
        ("/status/capacity/cpu", json!("99")),
        ("/status/allocatable/memory", json!("1Mi")),
        ("/status/allocatable/example.com~1stale", json!("1")),
        ("/status/conditions/1/status", json!("True")),
        ("/status/addresses", json!([{"type": "ExternalIP", "address": "192.0.2.1"}])),
        ("/status/nodeInfo/kubeletVersion", json!("v0")),
    ];
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(changes.len())).await;
    let mut nodes = Vec::new();
    for (index, (path, value)) in changes.iter().enumerate() {
        let name = format!("node-{index:05}");
        let before = cluster.wait_for_node(&name, Value::is_object).await;
        let patch = json!([{"op": "add", "path": path, "value": value}]);
        let changed: Value =
            cluster.client.patch(&Gvr::NODES, "", &name, "status", PatchKind::Json, &patch).await.unwrap();
        assert_eq!(changed.pointer(path), Some(value));
        nodes.push((name, path, before));
    }
    for (name, path, known) in &mut nodes {
        *known = cluster.wait_for_node(name, |node| node.pointer(path) == known.pointer(path)).await;
    }

    wait_for_renewals(&handle, 3 * changes.len() as u64).await;
    for (name, _, repaired) in &nodes {
        assert_eq!(cluster.wait_for_node(name, Value::is_object).await, *repaired);
    }
    stop().await;
}

/// A volume stays attached to a node that lists it, so its next pod could never start on another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_whose_pod_has_ended_during_a_restart_is_released() {
    let cluster = Cluster::new().await;
    let (_handle, stop) = cluster.simulate(quick(1)).await;
    cluster.wait_for_node(NODE, Value::is_object).await;
    stop().await;
    let patch = json!({"status": {"volumesInUse": ["kubernetes.io/csi/example.com^data"]}});
    cluster.client.patch_status(&Gvr::NODES, "", NODE, PatchKind::Merge, &patch).await.unwrap();

    let (_handle, stop) = cluster.simulate(quick(1)).await;
    cluster.wait_for_node(NODE, |node| node.is_object() && node["status"]["volumesInUse"][0].is_null()).await;
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_advertised_resource_becomes_allocatable_and_a_deleted_lease_returns() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    wait_for_renewals(&handle, 1).await;

    let status = json!({"capacity": {"example.com/dongle": "4"}, "conditions": [{"type": "Own", "status": "True"}]});
    cluster.client.patch_status(&Gvr::NODES, "", NODE, PatchKind::Strategic, &json!({"status": status})).await.unwrap();
    cluster.client.delete(&Gvr::LEASES, NAMESPACE, NODE, &json!({})).await.unwrap();

    let lease =
        async || cluster.client.get::<Value>(&Gvr::LEASES, NAMESPACE, NODE).await.map_err(|why| why.to_string());
    poll::until("the lease", lease).await;
    let node = cluster.wait_for_node(NODE, |node| node["status"]["allocatable"]["example.com/dongle"] == "4").await;
    assert_eq!(condition(&node, "Own"), "True");
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_are_admitted_up_to_the_advertised_amount_of_a_resource() {
    let cluster = Cluster::new().await;
    let (_handle, stop) = cluster.simulate(quick(1)).await;
    cluster.wait_for_node(NODE, Value::is_object).await;
    let patch = json!({"status": {"capacity": {"nvidia.com/gpu": "2", "example.com/dongle": "2"}}});
    cluster.client.patch_status(&Gvr::NODES, "", NODE, PatchKind::Strategic, &patch).await.unwrap();
    cluster.wait_for_node(NODE, |node| node["status"]["allocatable"]["nvidia.com/gpu"] == "2").await;

    let start = async |name: &str, resource: &str| {
        let container = json!({"name": "c", "image": "nginx", "resources": {"limits": {resource: "2"}}});
        cluster.pod(name, NODE, json!({"containers": [container]})).await;
        let pod = cluster.wait(name, "decided", |pod| pod["status"]["phase"] != "Pending").await;
        pod["status"]["reason"].as_str().map(String::from)
    };
    for resource in ["nvidia.com/gpu", "example.com/dongle"] {
        let name = |number: u8| format!("{}-{number}", &resource[..4]);
        assert_eq!(start(&name(1), resource).await, None);
        assert_eq!(start(&name(2), resource).await, Some(format!("OutOf{resource}")));
        cluster.client.delete(&Gvr::PODS, "default", &name(1), &json!({})).await.unwrap();
        cluster.wait(&name(1), "gone", Value::is_null).await;
        assert_eq!(start(&name(3), resource).await, None);
    }
    assert_eq!(start("unknown", "example.com/unknown").await, None);
    stop().await;
}
