//! Nodes that clients create for KWOK.

use kelson_wire::kube::{Gvr, PatchKind};
use serde_json::{Value, json};

use super::gateway::{Cluster, condition, quick};
use super::poll;
use super::repairs::wait_for_renewals;
use crate::node::lease::NAMESPACE;
use crate::{Handle, Provider};

impl Cluster {
    /// Creates a Node with the annotation.
    async fn kwok_node(&self, name: &str, mut node: Value) {
        node["metadata"] = json!({"name": name, "annotations": {"kwok.x-k8s.io/node": "fake"}});
        self.client.create::<Value>(&Gvr::NODES, "", &node).await.unwrap();
    }

    async fn ready_node(&self, name: &str) -> Value {
        self.wait_for_node(name, |node| condition(node, "Ready") == "True").await
    }

    async fn lease(&self, name: &str) -> Value {
        self.client.get(&Gvr::LEASES, NAMESPACE, name).await.unwrap_or_default()
    }

    async fn running(&self, name: &str) -> Value {
        self.wait(name, "ready", |pod| condition(pod, "Ready") == "True").await
    }
}

async fn wait_for_agents(handle: &Handle, count: usize) {
    let look = async || if handle.progress().nodes == count { Ok(()) } else { Err(format!("{:?}", handle.progress())) };
    poll::until("the number of agents", look).await;
}

fn fake_pod() -> Value {
    json!({"containers": [{"name": "c", "image": "fake-image"}]})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_what_it_was_created_with_renews_a_lease_and_stays_deleted() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    let status = json!({
        "capacity": {"cpu": "1"}, "allocatable": {"cpu": "32", "pods": "110", "nvidia.com/gpu": "8"},
        "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}], "nodeInfo": {"kubeletVersion": "fake"},
    });
    cluster.kwok_node("given", json!({"status": status})).await;
    cluster.kwok_node("empty", json!({})).await;
    cluster.client.create::<Value>(&Gvr::NODES, "", &json!({"metadata": {"name": "plain"}})).await.unwrap();

    let given = cluster.ready_node("given").await;
    for path in ["/capacity", "/allocatable", "/nodeInfo/kubeletVersion"] {
        assert_eq!(given["status"].pointer(path), status.pointer(path));
    }
    assert!(given["status"]["addresses"].as_array().unwrap().contains(&status["addresses"][0]), "{given}");
    assert_eq!((&given["status"]["phase"], &given["metadata"]["labels"]), (&json!("Running"), &Value::Null));
    let empty = cluster.ready_node("empty").await;
    assert_eq!(empty["status"]["allocatable"], json!({"cpu": "1k", "memory": "1Ti", "pods": "1M"}));
    assert_eq!(handle.list().await.len(), 1, "they are no VMs");

    let first = cluster.lease("given").await;
    assert_eq!(first["metadata"]["ownerReferences"][0]["uid"], given["metadata"]["uid"]);
    let is_renewed = async || if cluster.lease("given").await == first { Err(String::new()) } else { Ok(()) };
    poll::until("a renewal", is_renewed).await;

    let change =
        json!({"status": {"allocatable": {"cpu": "64"}, "conditions": [{"type": "Ready", "status": "False"}]}});
    cluster.client.patch_status(&Gvr::NODES, "", "given", PatchKind::Strategic, &change).await.unwrap();
    assert_eq!(cluster.ready_node("given").await["status"]["allocatable"]["cpu"], "64");

    cluster.client.delete(&Gvr::NODES, "", "given", &json!({})).await.unwrap();
    wait_for_agents(&handle, 2).await;
    wait_for_renewals(&handle, 1).await;
    assert!(cluster.client.get::<Value>(&Gvr::NODES, "", "given").await.unwrap_err().is_not_found());
    assert_eq!(condition(&cluster.wait_for_node("plain", Value::is_object).await, "Ready"), "");

    // The lease of the deleted Node is still there.
    cluster.kwok_node("given", json!({})).await;
    cluster.ready_node("given").await;
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_run_whatever_their_spec_says_and_outlast_a_restart() {
    let cluster = Cluster::new().await;
    let (_, stop) = cluster.simulate(quick(0)).await;
    let container = json!({
        "name": "c", "image": "no-such-image", "command": ["false"], "resources": {"requests": {"cpu": "5k"}},
        "envFrom": [{"secretRef": {"name": "missing"}}], "readinessProbe": {"exec": {"command": ["false"]}},
    });
    let init = json!({"name": "init", "image": "busybox", "command": ["sleep", "3600"]});
    cluster.pod("early", "fake", json!({"initContainers": [init], "containers": [container]})).await;
    cluster.kwok_node("fake", json!({"spec": {"podCIDR": "10.9.0.0/30"}})).await;
    let early = cluster.running("early").await;
    assert_eq!(early["status"]["podIP"], "10.9.0.2");
    cluster.pod("late", "fake", fake_pod()).await;
    assert!(cluster.running("late").await["status"]["podIP"].is_string(), "the network of the node is used up");

    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "job", "uid": "1"});
    let spec = json!({"nodeName": "fake", "restartPolicy": "Never", "containers": [init]});
    let job = json!({"metadata": {"name": "job", "ownerReferences": [owner]}, "spec": spec});
    cluster.client.create::<Value>(&Gvr::PODS, "default", &job).await.unwrap();
    cluster.wait("job", "succeeded", |pod| pod["status"]["phase"] == "Succeeded").await;
    stop().await;

    let (_, stop) = cluster.simulate(quick(0)).await;
    cluster.client.delete(&Gvr::PODS, "default", "late", &json!({})).await.unwrap();
    cluster.wait("late", "gone", Value::is_null).await;
    assert_eq!(cluster.running("early").await["status"], early["status"]);
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_a_kwok_controller_has_taken_is_left_to_it() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    let foreign = json!({"holderIdentity": "host_1", "leaseDurationSeconds": 1});
    let lease = json!({"metadata": {"name": "first"}, "spec": foreign});
    let first: Value = cluster.client.create(&Gvr::LEASES, NAMESPACE, &lease).await.unwrap();
    cluster.kwok_node("first", json!({})).await;
    let status =
        json!({"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kernelVersion": "kwok-0.8.0"}});
    cluster.kwok_node("without-lease", json!({"status": status})).await;
    cluster.kwok_node("later", json!({"status": {"nodeInfo": status["nodeInfo"]}})).await;
    cluster.ready_node("later").await;

    // A kwok controller takes over a lease without a duration.
    assert!(cluster.lease("later").await["spec"]["leaseDurationSeconds"].is_null());
    let patch = json!({"spec": foreign});
    let later: Value =
        cluster.client.patch(&Gvr::LEASES, NAMESPACE, "later", "", PatchKind::Merge, &patch).await.unwrap();
    wait_for_agents(&handle, 1).await;
    cluster.pod("pod", "later", fake_pod()).await;

    wait_for_renewals(&handle, 3).await;
    assert_eq!([cluster.lease("first").await, cluster.lease("later").await], [first, later]);
    assert!(cluster.lease("without-lease").await.is_null());
    assert_eq!(condition(&cluster.wait_for_node("first", Value::is_object).await, "Ready"), "");
    assert_eq!(cluster.wait("pod", "there", Value::is_object).await["status"]["phase"], "Pending");
    stop().await;
}
