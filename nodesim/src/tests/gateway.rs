//! Tests of the simulator on the real API server with an in-memory store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kelson_kube::{Gateway, User};
use kelson_wire::kube::{Body, BoxError, Client, Gvr, ListParams, PatchKind, Transport};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::poll;
use crate::{Config, Handle, NodeClass, Simulator, Timings};

pub(super) struct Cluster {
    gateway: Gateway,
    pub(super) client: Client,
}

impl Cluster {
    pub(super) async fn new() -> Cluster {
        let gateway =
            Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::without_controllers()).await.unwrap();
        let user = User::new("tester", &["system:masters", "system:authenticated"]);
        let client = Client::new(gateway.transport(user), "tester");
        // Each pod mounts it. In a cluster a controller creates it.
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kube-root-ca.crt"}});
        let _: Value = client.create(&Gvr::CONFIG_MAPS, "default", &map).await.unwrap();
        Cluster { gateway, client }
    }

    pub(super) async fn simulate(&self, config: Config) -> (Handle, impl AsyncFnOnce()) {
        let user = User::new("system:nodes", &["system:masters", "system:nodes", "system:authenticated"]);
        let client = Client::new(self.gateway.transport(user), "nodesim");
        let (simulator, handle) = Simulator::new(client, config).await.unwrap();
        let stop = CancellationToken::new();
        let running = tokio::spawn(simulator.run(stop.clone()));
        let end = async move || {
            stop.cancel();
            running.await.unwrap();
        };
        (handle, end)
    }

    pub(super) async fn pod(&self, name: &str, node: &str, mut spec: Value) {
        spec["nodeName"] = json!(node);
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        let _: Value = self.client.create(&Gvr::PODS, "default", &pod).await.unwrap();
    }

    async fn get(&self, name: &str) -> Option<Value> {
        self.client.get(&Gvr::PODS, "default", name).await.ok()
    }

    /// Polls a pod until a condition is true, and returns it.
    pub(super) async fn wait(&self, name: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let what = format!("{name} {what}");
        let look = async || {
            let pod = self.get(name).await.unwrap_or_default();
            if holds(&pod) { Ok(pod) } else { Err(pod["status"].to_string()) }
        };
        poll::until(&what, look).await
    }
}

async fn until(what: &str, handle: &Handle, holds: impl Fn(&crate::Progress) -> bool) {
    let look = async || {
        let progress = handle.progress();
        if holds(&progress) { Ok(()) } else { Err(format!("{progress:?}\n{}", handle.metrics())) }
    };
    poll::until(what, look).await;
}

pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let list = object["status"]["conditions"].as_array();
    let found = list.into_iter().flatten().find(|condition| condition["type"] == kind);
    found.and_then(|condition| condition["status"].as_str()).unwrap_or("")
}

/// Returns the value of a metric.
pub(crate) fn metric(handle: &Handle, name: &str) -> u64 {
    let metrics = handle.metrics();
    let line = metrics.lines().find(|line| line.starts_with(&format!("{name} "))).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

pub(super) fn quick(nodes: usize) -> Config {
    let timings = Timings { pull: (5, 5), lease: 1_000, beat: 20, ..Timings::instant_ish() };
    Config { nodes, timings, ..Config::default() }
}

/// A transport whose first creation of a node panics.
struct PanicsOnce(Arc<dyn Transport>, AtomicBool);

#[async_trait::async_trait]
impl Transport for PanicsOnce {
    async fn call(&self, request: http::Request<bytes::Bytes>) -> Result<http::Response<Body>, BoxError> {
        let creates_node = request.method() == http::Method::POST && request.uri().path() == "/api/v1/nodes";
        assert!(!creates_node || self.1.swap(true, Ordering::Relaxed), "the planned panic");
        self.0.call(request).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_panics_is_counted_and_made_again() {
    let cluster = Cluster::new().await;
    let transport = cluster.gateway.transport(User::new("nodes", &["system:masters"]));
    let client = Client::new(Arc::new(PanicsOnce(transport, AtomicBool::new(false))), "nodesim");
    let (simulator, handle) = Simulator::new(client, quick(1)).await.unwrap();
    let _running = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(simulator.run(CancellationToken::new())));
    until("ready", &handle, |progress| progress.ready == 1).await;
    assert_eq!(metric(&handle, "kelson_panics_total{component=\"nodesim\"}"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_lives_and_ends_on_the_gateway() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(3)).await;
    until("ready", &handle, |progress| progress.ready == 3).await;
    let node: Value = cluster.client.get(&Gvr::NODES, "", "node-00001").await.unwrap();
    assert_eq!(condition(&node, "Ready"), "True");
    assert_eq!(node["status"]["allocatable"]["cpu"], "3860m");
    assert_eq!(
        node["status"]["nodeInfo"]["kubeletVersion"],
        format!("v{}", crate::NodeClass::default().kubelet_version)
    );
    assert_eq!(node["spec"]["podCIDR"], "10.128.1.0/24");
    assert!(node["spec"]["taints"].is_null(), "{}", node["spec"]);

    cluster.pod("web", "node-00001", json!({"containers": [{"name": "c", "image": "nginx:1.27"}]})).await;
    let pod = cluster.wait("web", "ready", |pod| condition(pod, "Ready") == "True").await;
    assert_eq!(pod["status"]["phase"], "Running");
    assert_eq!(pod["status"]["podIP"], "10.128.1.2");
    assert_eq!(pod["status"]["podIPs"], json!([{"ip": "10.128.1.2"}]));
    assert_eq!(pod["status"]["hostIP"], "127.0.0.1");
    assert_eq!(pod["status"]["qosClass"], "BestEffort", "what the server set is kept");
    let container = &pod["status"]["containerStatuses"][0];
    assert_eq!((&container["ready"], &container["image"]), (&json!(true), &json!("docker.io/library/nginx:1.27")));
    assert!(container["containerID"].as_str().unwrap().starts_with("containerd://"));
    assert_eq!(metric(&handle, "nodesim_pod_status_writes_total"), 1);

    // Changes the image, then deletes the pod.
    let patch = json!({"spec": {"containers": [{"name": "c", "image": "nginx:1.28"}]}});
    let _: Value = cluster.client.patch(&Gvr::PODS, "default", "web", "", PatchKind::Strategic, &patch).await.unwrap();
    let restarted =
        |pod: &Value| pod["status"]["containerStatuses"][0]["restartCount"] == 1 && condition(pod, "Ready") == "True";
    cluster.wait("web", "restarted", restarted).await;
    cluster.client.delete(&Gvr::PODS, "default", "web", &json!({})).await.unwrap();
    cluster.wait("web", "gone", Value::is_null).await;

    // A finished pod shows its exit code, and a rejected one the reason.
    let script = json!(["sh", "-c", "echo hello; exit 4"]);
    cluster
        .pod(
            "batch",
            "node-00002",
            json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "busybox", "command": script}]}),
        )
        .await;
    let pod = cluster.wait("batch", "failed", |pod| pod["status"]["phase"] == "Failed").await;
    assert_eq!(pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"], 4);
    let requests = json!({"requests": {"cpu": "64"}});
    cluster
        .pod("huge", "node-00002", json!({"containers": [{"name": "c", "image": "nginx", "resources": requests}]}))
        .await;
    let pod = cluster.wait("huge", "refused", |pod| pod["status"]["phase"] == "Failed").await;
    assert_eq!(pod["status"]["reason"], "OutOfcpu");
    assert_eq!(handle.progress().pods_refused, 1);

    // Another client deletes a Node whose VM still exists.
    cluster.client.delete(&Gvr::NODES, "", "node-00000", &json!({})).await.unwrap();
    until("registered again", &handle, |progress| progress.ready == 3).await;
    let follows = async || {
        let lease: Value = cluster.client.get(&Gvr::LEASES, "kube-node-lease", "node-00000").await.unwrap_or_default();
        let node: Value = cluster.client.get(&Gvr::NODES, "", "node-00000").await.unwrap_or_default();
        let is_owner = lease["metadata"]["ownerReferences"][0]["uid"] == node["metadata"]["uid"];
        if !node.is_null() && is_owner { Ok(()) } else { Err(lease.to_string()) }
    };
    poll::until("the lease follows its node", follows).await;
    poll::until("the event of the start", async || {
        let events = cluster.client.list::<Value>(&Gvr::EVENTS, "default", &ListParams::default()).await.unwrap().items;
        let is_start = |event: &Value| event["reason"] == "Started" && event["source"]["host"] == "node-00001";
        if events.iter().any(is_start) { Ok(()) } else { Err(format!("{events:?}")) }
    })
    .await;
    assert_eq!(metric(&handle, "nodesim_api_refused_total"), 0);
    stop().await;
}

/// Returns the CPU time of this process in seconds.
pub(crate) fn cpu() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or("").split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(11) + ticks(12)) / 100.0
}

pub(crate) fn size(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// `NODESIM_NODES` and `NODESIM_PODS` set the size. The test then prints the cost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_nodes_and_pods_come_up_and_survive_a_restart() {
    let nodes = size("NODESIM_NODES", 200);
    let pods = size("NODESIM_PODS", 1_000);
    let cluster = Cluster::new().await;
    let begun = Instant::now();
    let spent = cpu();
    // On a busy machine the start of pods can take seconds.
    let timings = Timings { report: 60_000, ..Timings::instant_ish() };
    let config = Config { nodes, timings, ..Config::default() };
    let (handle, stop) = cluster.simulate(config.clone()).await;
    until("ready", &handle, |progress| progress.ready == nodes).await;
    eprintln!("{nodes} nodes ready after {:?}, {:.2} CPU-s", begun.elapsed(), cpu() - spent);
    if nodes > 200 {
        let renewals = metric(&handle, "nodesim_lease_renewals_total");
        let begun = Instant::now();
        let spent = cpu();
        poll::idle(Duration::from_secs(20)).await;
        let renewals = (metric(&handle, "nodesim_lease_renewals_total") - renewals) as f64;
        let elapsed = begun.elapsed().as_secs_f64();
        eprintln!("idle: {:.0} renewals/s, {:.3} of a core", renewals / elapsed, (cpu() - spent) / elapsed);
    }
    let begun = Instant::now();
    let spent = cpu();
    for batch in (0..pods).collect::<Vec<_>>().chunks(100) {
        let creates = batch.iter().map(|index| {
            let node = format!("node-{:05}", index % nodes);
            let cluster = &cluster;
            async move {
                cluster
                    .pod(&format!("p{index}"), &node, json!({"containers": [{"name": "c", "image": "nginx"}]}))
                    .await;
            }
        });
        futures_util::future::join_all(creates).await;
    }
    eprintln!("{pods} pods created after {:?}, {:.2} CPU-s", begun.elapsed(), cpu() - spent);
    until("running", &handle, |progress| progress.pods_running == pods).await;
    let params = ListParams::default();
    let are_ready = async || {
        let list = cluster.client.list::<Value>(&Gvr::PODS, "", &params).await.unwrap().items;
        let ready = list.iter().filter(|pod| condition(pod, "Ready") == "True").count();
        if ready == pods { Ok(()) } else { Err(format!("{ready} pods are ready")) }
    };
    poll::until("all pods ready", are_ready).await;
    eprintln!("{pods} pods ready after {:?}, {:.2} CPU-s", begun.elapsed(), cpu() - spent);
    let writes = metric(&handle, "nodesim_pod_status_writes_total");
    assert_eq!(
        (writes, handle.progress().pods_refused),
        (pods as u64, 0),
        "one write for each pod\n{}",
        handle.metrics()
    );
    stop().await;

    let begun = Instant::now();
    let (handle, stop) = cluster.simulate(config).await;
    until("taken over", &handle, |progress| progress.pods_running == pods && progress.ready == nodes).await;
    eprintln!("taken over after {:?}", begun.elapsed());
    assert_eq!(metric(&handle, "nodesim_pod_status_writes_total"), 0, "what runs is left alone");
    stop().await;
}

fn waiting(pod: &Value) -> &str {
    pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"].as_str().unwrap_or("")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_wait_for_their_config_maps_and_secrets() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    until("ready", &handle, |progress| progress.ready == 1).await;
    let container = json!({"name": "c", "image": "nginx", "envFrom": [{"configMapRef": {"name": "settings"}}]});
    cluster.pod("env", "node-00000", json!({"containers": [container]})).await;
    let volume = json!({"name": "keys", "secret": {"secretName": "keys"}});
    let container = json!({"name": "c", "image": "nginx", "volumeMounts": [{"name": "keys", "mountPath": "/keys"}]});
    cluster.pod("volume", "node-00000", json!({"containers": [container], "volumes": [volume]})).await;
    let pod = cluster.wait("env", "waiting", |pod| waiting(pod) == "CreateContainerConfigError").await;
    let message = &pod["status"]["containerStatuses"][0]["state"]["waiting"]["message"];
    assert_eq!(message, "configmap \"settings\" not found");
    let pod = cluster.wait("volume", "waiting", |pod| waiting(pod) == "ContainerCreating").await;
    assert_eq!((&pod["status"]["podIP"], condition(&pod, "PodReadyToStartContainers")), (&Value::Null, "False"));
    let object = |kind: &str, name: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
    let _: Value = cluster.client.create(&Gvr::CONFIG_MAPS, "default", &object("ConfigMap", "settings")).await.unwrap();
    let _: Value = cluster.client.create(&Gvr::SECRETS, "default", &object("Secret", "keys")).await.unwrap();
    cluster.wait("env", "ready", |pod| condition(pod, "Ready") == "True").await;
    cluster.wait("volume", "ready", |pod| condition(pod, "Ready") == "True").await;
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_script_keeps_the_variables_of_its_config_map_through_a_restart() {
    let cluster = Cluster::new().await;
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "mode"}, "data": {"MODE": "on"}});
    let _: Value = cluster.client.create(&Gvr::CONFIG_MAPS, "default", &map).await.unwrap();
    let (handle, stop) = cluster.simulate(quick(1)).await;
    until("ready", &handle, |progress| progress.ready == 1).await;
    let container = json!({
        "name": "c", "image": "busybox", "envFrom": [{"configMapRef": {"name": "mode"}}],
        "command": ["sh", "-c", r#"test "$MODE" = on || exit 3; sleep 3; exit 4"#],
    });
    cluster.pod("script", "node-00000", json!({"restartPolicy": "Never", "containers": [container]})).await;
    cluster.wait("script", "started", |pod| pod["status"]["phase"] != "Pending").await;
    stop().await;

    let (_handle, stop) = cluster.simulate(quick(1)).await;
    let pod = cluster.wait("script", "ended", |pod| pod["status"]["phase"] == "Failed").await;
    assert_eq!(pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"], 4);
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn network_clients_do_not_run_on_a_node_that_is_to_enforce_policies() {
    let cluster = Cluster::new().await;
    let size = quick(1).checked_sizes().unwrap()[0];
    let (handle, stop) = cluster.simulate(quick(0)).await;
    let labels = [("kubernetes.azure.com/network-policy".into(), "azure".into())].into();
    handle.create_node("filtered", size, Arc::new(NodeClass { labels, ..NodeClass::default() }), "").unwrap();
    until("ready", &handle, |progress| progress.ready == 1).await;
    let command = ["sh", "-c", "while true; do wget web; sleep 1; done"];
    let client = json!({"containers": [{"name": "c", "image": "busybox", "command": command}]});
    cluster.pod("client", "filtered", client).await;
    cluster.wait("client", "ready", |pod| condition(pod, "Ready") == "True").await;
    let gvr = Gvr { group: "networking.k8s.io", resource: "networkpolicies", kind: "NetworkPolicy", ..Gvr::PODS };
    let policy = json!({"apiVersion": gvr.api_version(), "kind": gvr.kind, "metadata": {"name": "deny"}, "spec": {}});
    let _: Value = cluster.client.create(&gvr, "default", &policy).await.unwrap();
    let pod = cluster.wait("client", "stopped", |pod| waiting(pod) == "CreateContainerConfigError").await;
    assert!(pod["status"]["containerStatuses"][0]["state"].to_string().contains("NetworkPolicies to `wget`"));
    cluster.pod("server", "filtered", json!({"containers": [{"name": "c", "image": "nginx"}]})).await;
    cluster.wait("server", "ready", |pod| condition(pod, "Ready") == "True").await;
    cluster.client.delete(&gvr, "default", "deny", &json!({})).await.unwrap();
    cluster.wait("client", "ready again", |pod| condition(pod, "Ready") == "True").await;
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_above_the_memory_of_their_node_are_evicted() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    until("ready", &handle, |progress| progress.ready == 1).await;
    let pod = |name: &str, memory: &str| {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "annotations": {"sim.kelson.dev/memory": memory}},
            "spec": {"nodeName": "node-00000", "containers": [{"name": "c", "image": "nginx"}]},
        })
    };
    for (name, memory) in [("small", "100Mi"), ("large", "1Ti")] {
        let _: Value = cluster.client.create(&Gvr::PODS, "default", &pod(name, memory)).await.unwrap();
    }
    let evicted = cluster.wait("large", "evicted", |pod| pod["status"]["reason"] == "Evicted").await;
    assert_eq!((&evicted["status"]["phase"], condition(&evicted, "DisruptionTarget")), (&json!("Failed"), "True"));
    poll::until("memory pressure", async || {
        let node: Value = cluster.client.get(&Gvr::NODES, "", "node-00000").await.unwrap();
        if condition(&node, "MemoryPressure") == "True" {
            Ok(())
        } else {
            Err(node["status"]["conditions"].to_string())
        }
    })
    .await;
    cluster.wait("small", "running", |pod| pod["status"]["phase"] == "Running").await;
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_reports_nothing_until_it_recovers() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    until("ready", &handle, |progress| progress.ready == 1).await;
    let chaos = async |failure: Value| {
        let patch = json!({"metadata": {"annotations": {"sim.kelson.dev/chaos": failure}}});
        let _: Value = cluster.client.patch(&Gvr::NODES, "", "node-00000", "", PatchKind::Merge, &patch).await.unwrap();
    };
    chaos(json!("lost")).await;
    poll::until("loss", async || {
        let up = handle.shared.core.lock().agents.vms()[0].up;
        if up { Err("up".to_string()) } else { Ok(()) }
    })
    .await;
    cluster.pod("web", "node-00000", json!({"containers": [{"name": "c", "image": "nginx"}]})).await;
    assert_eq!(cluster.get("web").await.unwrap()["status"]["phase"], "Pending");
    chaos(Value::Null).await;
    cluster.wait("web", "running", |pod| pod["status"]["phase"] == "Running").await;
    stop().await;
}
