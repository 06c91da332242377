//! The scheduler with an API server: tests the final state in the API after various failures.

#[path = "gateway/devices.rs"]
mod devices;
#[path = "gateway/extender_server.rs"]
mod extender_server;
#[path = "gateway/extenders.rs"]
mod extenders;
#[path = "gateway/gpu_sharing.rs"]
mod gpu_sharing;
#[path = "gateway/groups.rs"]
mod groups;
#[path = "gateway/queues.rs"]
mod queues;
#[path = "gateway/shadow.rs"]
mod shadow;
#[path = "gateway/workloads.rs"]
mod workloads;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use kelson_kube::{Gateway, User};
use kelson_sched::QueueConfig;
use kelson_scheduler::{Attempt, Config, Metrics};
use kelson_wire::kube::{Body, BoxError, Client, Gvr, ListParams, PatchKind, Transport};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Maximum time to wait for a state.
const DEADLINE: Duration = Duration::from_secs(60);
/// Time between two checks.
const PACE: Duration = Duration::from_millis(10);

/// Transport that loses every nth binding request and every nth answer to one.
struct Lossy {
    inner: Arc<dyn Transport>,
    every: u64,
    sent: AtomicU64,
    lost: Arc<AtomicU64>,
}

#[async_trait::async_trait]
impl Transport for Lossy {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        if !request.uri().path().ends_with("/binding") {
            return self.inner.call(request).await;
        }
        let number = self.sent.fetch_add(1, Ordering::Relaxed);
        match number % self.every {
            0 => {
                self.lost.fetch_add(1, Ordering::Relaxed);
                Err("the request was lost".into())
            }
            1 => {
                self.lost.fetch_add(1, Ordering::Relaxed);
                self.inner.call(request).await?;
                Err("the answer was lost".into())
            }
            _ => self.inner.call(request).await,
        }
    }
}

/// Transport that delays some requests until they are released.
struct Gate {
    inner: Arc<dyn Transport>,
    /// End of the path of delayed requests.
    held: &'static str,
    open: watch::Sender<bool>,
    /// Number of binding requests that have arrived, and that were answered.
    came: watch::Sender<usize>,
    answered: watch::Sender<usize>,
    /// Lose the answer to the first binding, and hide all later changes of pods.
    blind: bool,
    sighted: watch::Sender<bool>,
}

impl Gate {
    fn new(world: &World, held: &'static str, blind: bool) -> Arc<Gate> {
        Arc::new(Gate {
            inner: world.gateway.transport(admin()),
            held,
            open: watch::Sender::new(false),
            came: watch::Sender::new(0),
            answered: watch::Sender::new(0),
            blind,
            sighted: watch::Sender::new(true),
        })
    }

    /// Waits for this number of binding requests.
    async fn bindings(&self, count: usize) {
        let mut came = self.came.subscribe();
        tokio::time::timeout(DEADLINE, came.wait_for(|came| *came >= count)).await.unwrap().unwrap();
    }

    /// Waits for this number of answers.
    async fn answers(&self, count: usize) {
        let mut answered = self.answered.subscribe();
        tokio::time::timeout(DEADLINE, answered.wait_for(|answered| *answered >= count)).await.unwrap().unwrap();
    }
}

#[async_trait::async_trait]
impl Transport for Gate {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let path = request.uri().path().to_string();
        if path.ends_with("/binding") {
            let mut number = 0;
            self.came.send_modify(|came| {
                number = *came;
                *came += 1;
            });
            if self.held == "/binding" {
                self.open.subscribe().wait_for(|open| *open).await?;
            }
            self.answered.subscribe().wait_for(|answered| *answered == number).await?;
            let lost = self.blind && number == 0;
            if lost {
                self.sighted.send_replace(false);
            }
            let answer = self.inner.call(request).await;
            self.answered.send_modify(|answered| *answered += 1);
            return if lost { Err("the answer was lost".into()) } else { answer };
        }
        if path.ends_with(self.held) {
            self.open.subscribe().wait_for(|open| *open).await?;
        }
        let watched = path == "/api/v1/pods" && self.blind;
        let response = self.inner.call(request).await?;
        if !watched {
            return Ok(response);
        }
        let sighted = self.sighted.subscribe();
        Ok(response.map(|body| {
            let next = |(mut body, mut sighted): (Body, watch::Receiver<bool>)| async move {
                let frame = body.frame().await?;
                let _ = sighted.wait_for(|sighted| *sighted).await;
                Some((frame, (body, sighted)))
            };
            StreamBody::new(futures_util::stream::unfold((body, sighted), next)).boxed_unsync()
        }))
    }
}

struct World {
    gateway: Gateway,
    client: Client,
}

struct Running {
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
    task: JoinHandle<()>,
}

impl Running {
    async fn stop(self) {
        self.shutdown.cancel();
        self.task.await.unwrap();
    }

    /// Stops like a killed process: requests in flight are not awaited.
    async fn kill(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}

impl World {
    async fn new() -> World {
        World::of_version(kelson_kube::FeatureGates::NEWEST_MINOR).await
    }

    async fn of_version(minor: u32) -> World {
        let mut config = kelson_kube::Config::without_controllers();
        config.features = kelson_kube::FeatureGates::new(minor, &[].into()).unwrap();
        // These tests give pods priorities without classes.
        config.disabled_admission_plugins.push("Priority".into());
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
        let client = Client::new(gateway.transport(admin()), "test");
        World { gateway, client }
    }

    fn start(&self) -> Running {
        self.start_on(self.gateway.transport(admin()), 1)
    }

    fn start_on(&self, transport: Arc<dyn Transport>, workers: usize) -> Running {
        let waits = QueueConfig { initial_backoff: 20, max_backoff: 200, ..QueueConfig::default() };
        let config = Config { waits, seed: 7, workers, ..Config::default() };
        let shutdown = CancellationToken::new();
        let client = Client::new(transport, "scheduler");
        let metrics = Metrics::new("default-scheduler");
        let task = tokio::spawn(kelson_scheduler::run(client, config, metrics.clone(), shutdown.clone()));
        Running { metrics, shutdown, task }
    }

    async fn node(&self, name: &str, milli_cpu: u32, spec: Value) {
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "labels": { "host": name } }, "spec": spec,
        });
        let _: Value = self.client.create(&Gvr::NODES, "", &node).await.unwrap();
        let amounts = json!({ "cpu": format!("{milli_cpu}m"), "memory": "16Gi", "pods": "110" });
        let status = json!({ "status": { "capacity": amounts, "allocatable": amounts } });
        let _: Value = self.client.patch(&Gvr::NODES, "", name, "status", PatchKind::Merge, &status).await.unwrap();
    }

    async fn pod(&self, name: &str, milli_cpu: u32, more: Value) {
        let mut spec = json!({ "containers": [{
            "name": "c", "image": "i", "resources": { "requests": { "cpu": format!("{milli_cpu}m"), "memory": "64Mi" } },
        }] });
        if let (Some(spec), Some(more)) = (spec.as_object_mut(), more.as_object()) {
            spec.extend(more.clone());
        }
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec });
        let _: Value = self.client.create(&Gvr::PODS, "default", &pod).await.unwrap();
    }

    async fn pods(&self) -> Vec<Value> {
        self.client.list::<Value>(&Gvr::PODS, "", &ListParams::default()).await.unwrap().items
    }

    /// Returns all pods by name once they satisfy `wanted`.
    async fn until(&self, what: &str, wanted: impl Fn(&BTreeMap<String, Value>) -> bool) -> BTreeMap<String, Value> {
        let mut seen = BTreeMap::new();
        let mut pace = tokio::time::interval(PACE);
        let reached = async {
            loop {
                let named = |pod: Value| (pod["metadata"]["name"].as_str().unwrap_or("").to_string(), pod);
                seen = self.pods().await.into_iter().map(named).collect();
                if wanted(&seen) {
                    return;
                }
                // A list may take longer than the pace. Without a pause it would starve the scheduler on this thread.
                pace.reset();
                pace.tick().await;
            }
        };
        if tokio::time::timeout(DEADLINE, reached).await.is_err() {
            let bound = seen.values().filter(|pod| !node_of(pod).is_empty()).count();
            panic!("{what}: {bound} of {} pods are bound", seen.len());
        }
        seen
    }
}

fn admin() -> User {
    User::new("admin", &["system:masters", "system:authenticated"])
}

fn node_of(pod: &Value) -> &str {
    pod["spec"]["nodeName"].as_str().unwrap_or("")
}

/// Returns the message of a `PodScheduled` condition that is `False`.
fn condition_message(pod: &Value) -> &str {
    let conditions = pod["status"]["conditions"].as_array().map_or(&[][..], Vec::as_slice);
    let condition = conditions.iter().find(|one| one["type"] == "PodScheduled" && one["status"] == "False");
    condition.and_then(|one| one["message"].as_str()).unwrap_or("")
}

fn all_bound(pods: &BTreeMap<String, Value>) -> bool {
    pods.values().all(|pod| !node_of(pod).is_empty())
}

/// Returns the requested CPU per node, in thousandths. The pods of these tests use this unit.
fn requested(pods: &BTreeMap<String, Value>) -> HashMap<String, u64> {
    let mut sums = HashMap::new();
    for pod in pods.values() {
        let cpu = pod["spec"]["containers"][0]["resources"]["requests"]["cpu"].as_str().unwrap_or("0m");
        *sums.entry(node_of(pod).to_string()).or_default() += cpu.trim_end_matches('m').parse::<u64>().unwrap();
    }
    sums
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `make test-long` runs it"]
async fn two_thousand_pods_fill_two_hundred_nodes_exactly_through_losses_and_restarts() {
    let world = World::new().await;
    for at in 0..200 {
        world.node(&format!("node-{at}"), 1_000, json!({})).await;
    }
    let lost = Arc::new(AtomicU64::new(0));
    let lossy = |every| -> Arc<dyn Transport> {
        let inner = world.gateway.transport(admin());
        Arc::new(Lossy { inner, every, sent: AtomicU64::new(0), lost: lost.clone() })
    };
    let first = world.start_on(lossy(7), 2);
    // The pods need all of the capacity, so a lost or doubly booked node leaves some pending.
    for at in 0..1_000 {
        world.pod(&format!("pod-{at}"), 100, json!({})).await;
    }
    first.kill().await;
    let before = world.pods().await;
    let second = world.start_on(lossy(11), 2);
    for at in 1_000..2_000 {
        world.pod(&format!("pod-{at}"), 100, json!({})).await;
    }
    let pods = world.until("all bound", |pods| pods.len() == 2_000 && all_bound(pods)).await;
    let errors = second.metrics.attempts(Attempt::Error);
    second.stop().await;
    assert_eq!(errors, 0, "a binding that was lost, or is there already, is asked about, and is not a failure");
    assert_eq!(requested(&pods).values().filter(|sum| **sum == 1_000).count(), 200);
    assert!(lost.load(Ordering::Relaxed) > 100, "the network was not lossy");
    for pod in before.iter().filter(|pod| !node_of(pod).is_empty()) {
        let name = pod["metadata"]["name"].as_str().unwrap();
        assert_eq!(node_of(&pods[name]), node_of(pod), "a bound pod stays where it is");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_wait_for_what_lets_them_through() {
    let world = World::new().await;
    let taint = json!({ "taints": [{ "key": "gpu", "value": "yes", "effect": "NoSchedule" }] });
    world.node("tainted", 1_000, taint).await;
    world.node("cordoned", 1_000, json!({ "unschedulable": true })).await;
    world.node("open", 500, json!({})).await;
    let running = world.start();
    world.pod("first", 500, json!({})).await;
    world.until("the open node", |pods| node_of(&pods["first"]) == "open").await;
    world.pod("second", 500, json!({})).await;
    let why = "0/3 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s), \
               1 node(s) were unschedulable. preemption: 0/3 nodes are available: 1 No preemption victims found for \
               incoming pod, 2 Preemption is not helpful for scheduling.";
    world.until("the reason", |pods| condition_message(&pods["second"]) == why).await;
    let mut pace = tokio::time::interval(PACE);
    let event = async {
        loop {
            let events = world.client.list::<Value>(&Gvr::EVENTS, "default", &ListParams::default()).await.unwrap();
            let about = |event: &&Value| event["involvedObject"]["name"] == "second" && event["message"] == why;
            if let Some(event) = events.items.iter().find(about) {
                return event.clone();
            }
            pace.tick().await;
        }
    };
    let event = tokio::time::timeout(DEADLINE, event).await.expect("an event");
    assert_eq!((&event["reason"], &event["type"]), (&json!("FailedScheduling"), &json!("Warning")));
    // A new toleration makes another pod schedulable at once.
    let tolerations = json!({ "tolerations": [{ "key": "gpu", "operator": "Exists" }] });
    world.pod("tolerant", 500, tolerations).await;
    let pods = world.until("the tainted node", |pods| node_of(&pods["tolerant"]) == "tainted").await;
    assert_eq!(condition_message(&pods["second"]), why);
    let uncordon = json!({ "spec": { "unschedulable": null } });
    let _: Value = world.client.patch(&Gvr::NODES, "", "cordoned", "", PatchKind::Merge, &uncordon).await.unwrap();
    let pods = world.until("the node that was cordoned", |pods| node_of(&pods["second"]) == "cordoned").await;
    assert_eq!(condition_message(&pods["second"]), "", "the condition is true now");
    // Removing a pod makes the waiting pod schedulable.
    world.pod("third", 500, json!({ "nodeSelector": { "host": "open" } })).await;
    world.until("told", |pods| !condition_message(&pods["third"]).is_empty()).await;
    let now = json!({ "gracePeriodSeconds": 0 });
    world.client.delete(&Gvr::PODS, "default", "first", &now).await.unwrap();
    world.until("the freed place", |pods| node_of(&pods["third"]) == "open").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_come_and_go() {
    let world = World::new().await;
    let running = world.start();
    world.pod("early", 100, json!({})).await;
    let none = "no nodes available to schedule pods";
    let pods = world.until("told", |pods| condition_message(&pods["early"]) == none).await;
    assert_eq!(pods["early"]["status"]["conditions"][0]["observedGeneration"], 1);
    world.node("a", 1_000, json!({})).await;
    world.until("the first node", |pods| node_of(&pods["early"]) == "a").await;
    world.client.delete(&Gvr::NODES, "", "a", &json!({})).await.unwrap();
    // Nodes and pods have separate watches. When a pod finds no node, the deletion was observed.
    for at in 0.. {
        let name = format!("probe-{at}");
        world.pod(&name, 1, json!({ "nodeSelector": { "host": "a" } })).await;
        let decided = |pods: &BTreeMap<String, Value>| {
            !node_of(&pods[&name]).is_empty() || condition_message(&pods[&name]) == none
        };
        if condition_message(&world.until("decided", decided).await[&name]) == none {
            break;
        }
    }
    world.node("b", 1_000, json!({})).await;
    for at in 0..9 {
        world.pod(&format!("later-{at}"), 100, json!({})).await;
    }
    let on_b = |pods: &BTreeMap<String, Value>| pods.values().filter(|pod| node_of(pod) == "b").count();
    world.until("the other node", |pods| on_b(pods) == 9).await;
    // The node returns with its old pod, so 900m are free.
    world.node("a", 1_000, json!({})).await;
    world.pod("big", 950, json!({})).await;
    let why = "0/2 nodes are available: 2 Insufficient cpu. preemption: 0/2 nodes are available: 2 No preemption victims \
               found for incoming pod.";
    world.until("told", |pods| condition_message(&pods["big"]) == why).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn priority_decides_about_the_last_place() {
    let world = World::new().await;
    for (name, priority) in [("low", 0), ("high", 100), ("middle", 50)] {
        world.pod(name, 400, json!({ "priority": priority })).await;
    }
    world.node("only", 1_000, json!({})).await;
    let running = world.start();
    let pods = world.until("two bound", |pods| !condition_message(&pods["low"]).is_empty()).await;
    assert!(node_of(&pods["low"]).is_empty());
    world.until("the others", |pods| node_of(&pods["high"]) == "only" && node_of(&pods["middle"]) == "only").await;
    // Pods of other schedulers are ignored.
    world.pod("foreign", 10, json!({ "schedulerName": "other" })).await;
    world.pod("ours", 10, json!({})).await;
    let pods = world.until("ours", |pods| !node_of(&pods["ours"]).is_empty()).await;
    assert!(node_of(&pods["foreign"]).is_empty());
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_pod_of_that_name_is_not_bound_in_its_place() {
    let world = World::new().await;
    world.node("a", 1_000, json!({})).await;
    world.node("b", 1_000, json!({})).await;
    let gate = Gate::new(&world, "/binding", false);
    let running = world.start_on(gate.clone(), 1);
    world.pod("web", 100, json!({ "nodeSelector": { "host": "a" } })).await;
    gate.bindings(1).await;
    // The pod is replaced while its binding request is in flight.
    world.client.delete(&Gvr::PODS, "default", "web", &json!({ "gracePeriodSeconds": 0 })).await.unwrap();
    world.pod("web", 100, json!({ "nodeSelector": { "host": "b" } })).await;
    gate.open.send_replace(true);
    let pods = world.until("the new one is bound", |pods| !node_of(&pods["web"]).is_empty()).await;
    assert_eq!(node_of(&pods["web"]), "b");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_binding_whose_answer_was_lost_is_asked_about() {
    let world = World::new().await;
    world.node("only", 1_000, json!({})).await;
    world.pod("first", 600, json!({ "priority": 1 })).await;
    world.pod("second", 600, json!({})).await;
    // The watch does not show it either.
    let gate = Gate::new(&world, "/none", true);
    let running = world.start_on(gate.clone(), 1);
    gate.answers(2).await;
    // The pod is bound, so its capacity is used. A later pod must be placed with this knowledge.
    world.pod("later", 1, json!({})).await;
    gate.sighted.send_replace(true);
    let pods = world.until("the later one is bound", |pods| !node_of(&pods["later"]).is_empty()).await;
    assert_eq!(running.metrics.attempts(Attempt::Error), 0, "a binding that is there is no failure");
    assert_eq!((node_of(&pods["first"]), node_of(&pods["second"])), ("only", ""));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_placed_before_everything_has_been_read() {
    let world = World::new().await;
    world.node("only", 1_000, json!({})).await;
    let labels = json!({ "metadata": { "labels": { "team": "a" } } });
    let _: Value = world.client.patch(&Gvr::NAMESPACES, "", "default", "", PatchKind::Merge, &labels).await.unwrap();
    let away = json!({ "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [{
        "topologyKey": "host", "labelSelector": {}, "namespaceSelector": { "matchLabels": { "team": "a" } },
    }] } } });
    world.pod("there", 100, json!({ "nodeName": "only" })).await;
    world.pod("shy", 100, away).await;
    // Without the namespace's labels the anti-affinity selects no pods.
    let gate = Gate::new(&world, "/api/v1/namespaces", false);
    let running = world.start_on(gate.clone(), 1);
    let early = tokio::time::timeout(Duration::from_millis(500), gate.bindings(1)).await;
    assert!(early.is_err(), "it was placed by half the truth");
    gate.open.send_replace(true);
    let why = "0/1 nodes are available: 1 node(s) didn't match pod anti-affinity rules.";
    world.until("told", |pods| condition_message(&pods["shy"]).starts_with(why)).await;
    running.stop().await;
}
