//! All controllers on an API server with an in-memory store. A simple simulation binds pods and reports them as
//! running.

mod access;
mod accounts;
mod attachments;
mod autoscaling;
mod cleanup;
mod custom;
mod deletions;
mod gated;
mod isolation;
mod metrics;
mod network;
mod nodes;
mod patch_releases;
mod poll;
mod quota;
mod refusals;
mod roles;
mod services;
mod shutdown;
mod stale_caches;
mod storage;
mod versions;
pub(crate) mod views;
mod workloads;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kelson_kube::{Gateway, User};
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Client, Gvr, PatchKind, Transport, timestamp};
use kelson_wire::model::ModelStore;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::controller::{Controller, queued, start};
use crate::error::Error;
use crate::view::{Phase, Pod};
use crate::{Config, Features};

/// Cluster with all controllers. They stop when this is dropped.
struct Cluster {
    client: Client,
    /// Number of pods ever created.
    pods_made: Arc<AtomicUsize>,
    shutdown: CancellationToken,
    /// Requests that the role of a controller does not allow. Any of them fails the test.
    denials: accounts::Denials,
    tasks: JoinSet<()>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.shutdown.cancel();
        let denials = self.denials.lock();
        assert!(denials.is_empty() || std::thread::panicking(), "{denials:#?}");
    }
}

/// Simulation of scheduler and kubelets. The label `exit` sets the exit code of a pod that finishes at once.
struct Simulation {
    client: Client,
    pods: Arc<Informer<Pod>>,
    queue: WorkQueue,
    nodes: usize,
    next: AtomicUsize,
    bound: AtomicUsize,
}

queued!(Simulation, "stand-in for scheduler and kubelet");

impl Controller for Simulation {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(pod) = self.pods.get(key) else { return Ok(None) };
        let namespace = &pod.metadata.namespace;
        let name = &pod.metadata.name;
        if pod.deleted != 0 && (!pod.node.is_empty() || pod.is_finished()) {
            let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata.uid}});
            match self.client.delete(&Gvr::PODS, namespace, name, &options).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => return Ok(None),
            }
        }
        if pod.node.is_empty() && self.nodes > 0 {
            let number = self.bound.fetch_add(1, Ordering::Relaxed);
            let node = if pod.affinity_node.is_empty() {
                format!("node-{}", number % self.nodes)
            } else {
                pod.affinity_node.to_string()
            };
            let binding = json!({
                "apiVersion": "v1", "kind": "Binding", "metadata": {"name": name},
                "target": {"apiVersion": "v1", "kind": "Node", "name": node},
            });
            self.client.create_sub::<IgnoredAny>(&Gvr::PODS, namespace, name, "binding", &binding).await?;
            return Ok(None);
        }
        if pod.phase != Phase::Pending || pod.node.is_empty() {
            return Ok(None);
        }
        let now = timestamp::now();
        let phase = match pod.labels.get("exit").map(String::as_str) {
            None => "Running",
            Some("0") => "Succeeded",
            Some(_) => "Failed",
        };
        let ready = if phase == "Running" { "True" } else { "False" };
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let ip = format!("10.{}.{}.{}", number / 62_500, number / 250 % 250, number % 250);
        let status = json!({"status": {
            "phase": phase, "startTime": now, "podIP": ip, "podIPs": [{"ip": ip}],
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now}],
        }});
        self.client.patch::<IgnoredAny>(&Gvr::PODS, namespace, name, "status", PatchKind::Merge, &status).await?;
        Ok(None)
    }
}

/// Creates an API server with an empty store.
async fn api_server() -> Client {
    api_server_on(&ModelStore::new()).await
}

async fn api_server_on(store: &ModelStore) -> Client {
    let gateway = Gateway::start(Arc::new(store.clone()), kelson_kube::Config::without_controllers()).await.unwrap();
    let user = User::new("system:kube-controller-manager", &["system:masters", "system:authenticated"]);
    Client::new(gateway.transport(user), "test")
}

impl Cluster {
    async fn start(nodes: usize) -> Cluster {
        Cluster::with(nodes, Config::default()).await
    }

    async fn with(nodes: usize, config: Config) -> Cluster {
        let store = Arc::new(ModelStore::new());
        let gateway = Gateway::start(store, kelson_kube::Config::without_controllers()).await.unwrap();
        Cluster::with_accounts(&gateway, nodes, config, |transport| transport).await
    }

    /// Starts each controller as its own service account, with a transport that `wrap` can change.
    async fn with_accounts(
        gateway: &Gateway,
        nodes: usize,
        config: Config,
        wrap: impl Fn(Arc<dyn Transport>) -> Arc<dyn Transport> + Send + Sync + 'static,
    ) -> Cluster {
        let user = User::new("system:kube-controller-manager", &["system:masters", "system:authenticated"]);
        let client = Client::new(gateway.transport(user), "test");
        let mut cluster = Cluster::without_controllers(client.clone(), nodes).await;
        let connect = accounts::connector(gateway, &cluster.denials, wrap);
        let running = crate::run_in_process(client, connect, config, Features::default(), cluster.shutdown.clone());
        cluster.tasks.spawn(async move { running.await.unwrap() });
        cluster
    }

    /// Starts the controllers on an API server that may contain objects.
    async fn on(client: Client, nodes: usize, config: Config) -> Cluster {
        Cluster::with_features(client, nodes, config, Features::default()).await
    }

    async fn with_features(client: Client, nodes: usize, config: Config, features: Features) -> Cluster {
        let mut cluster = Cluster::without_controllers(client.clone(), nodes).await;
        let running = crate::run_with(client, config, features, cluster.shutdown.clone());
        cluster.tasks.spawn(async move { running.await.unwrap() });
        cluster
    }

    async fn without_controllers(client: Client, nodes: usize) -> Cluster {
        let shutdown = CancellationToken::new();
        let mut tasks = JoinSet::new();
        for number in 0..nodes {
            let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {
                "name": format!("node-{number}"), "labels": {"topology.kubernetes.io/zone": "z1"},
            }});
            client.create::<IgnoredAny>(&Gvr::NODES, "", &node).await.unwrap();
            report(&client, &format!("node-{number}"), "True").await;
        }
        let pods = Informer::<Pod>::new(Gvr::PODS);
        let pods_made = Arc::new(AtomicUsize::new(0));
        let next = AtomicUsize::new(0);
        let stand = Arc::new(Simulation {
            client: client.clone(),
            pods: pods.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            nodes,
            next,
            bound: AtomicUsize::new(0),
        });
        let seen = stand.clone();
        let made = pods_made.clone();
        pods.on_change(move |delta| {
            if delta.old.is_none() {
                made.fetch_add(1, Ordering::Relaxed);
            }
            if let Some(pod) = &delta.new {
                seen.queue.add(pod.metadata.key().into());
            }
        });
        start(stand.clone(), 16, &mut tasks, &shutdown);
        tasks.spawn(pods.run(client.clone()));
        Cluster { client, pods_made, shutdown, denials: Arc::default(), tasks }
    }

    async fn create(&self, gvr: &Gvr, object: Value) -> Value {
        create(&self.client, gvr, object).await
    }

    async fn get(&self, gvr: &Gvr, name: &str) -> Value {
        match self.client.get(gvr, "default", name).await {
            Err(error) if error.is_not_found() => Value::Null,
            found => found.unwrap(),
        }
    }

    async fn patch(&self, gvr: &Gvr, name: &str, patch: Value) -> Value {
        self.client.patch(gvr, "default", name, "", PatchKind::Merge, &patch).await.unwrap()
    }

    async fn delete(&self, gvr: &Gvr, name: &str, options: Value) {
        self.client.delete(gvr, "default", name, &options).await.unwrap();
    }

    async fn list(&self, gvr: &Gvr) -> Vec<Value> {
        let params = kelson_wire::kube::ListParams::default();
        self.client.list::<Value>(gvr, "default", &params).await.unwrap().items
    }

    /// Waits until an object satisfies a condition.
    async fn until(&self, gvr: &Gvr, name: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        poll::until(&format!("{} {name}", gvr.kind), async || {
            let found = self.get(gvr, name).await;
            if wanted(&found) { Ok(found) } else { Err(found) }
        })
        .await
    }

    /// Waits until a list satisfies a condition.
    async fn until_list(&self, gvr: &Gvr, wanted: impl Fn(&[Value]) -> bool) -> Vec<Value> {
        poll::until(gvr.resource, async || {
            let found = self.list(gvr).await;
            if wanted(&found) { Ok(found) } else { Err((found.len(), found.into_iter().next())) }
        })
        .await
    }
}

/// Creates an object, by default in the namespace `default`.
async fn create(client: &Client, gvr: &Gvr, mut object: Value) -> Value {
    object["apiVersion"] = json!(gvr.api_version());
    object["kind"] = json!(gvr.kind);
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default").to_string();
    client.create(gvr, &namespace, &object).await.unwrap()
}

/// Reports a node as ready or not ready.
async fn report(client: &Client, node: &str, ready: &str) {
    let now = timestamp::now();
    let status = json!({"status": {"conditions": [{
        "type": "Ready", "status": ready, "reason": "KubeletReady", "message": "",
        "lastHeartbeatTime": now, "lastTransitionTime": now,
    }]}});
    client.patch::<IgnoredAny>(&Gvr::NODES, "", node, "status", PatchKind::Strategic, &status).await.unwrap();
}

/// Returns a pod template with one container.
fn template(image: &str) -> Value {
    json!({
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "c", "image": image, "ports": [{"name": "http", "containerPort": 8080}]}]},
    })
}

fn deployment(replicas: usize) -> Value {
    json!({"metadata": {"name": "web", "labels": {"app": "web"}}, "spec": {
        "replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template("v1"),
    }})
}

/// Returns the status of a condition.
fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let conditions = object["status"]["conditions"].as_array();
    let found = conditions.into_iter().flatten().find(|condition| condition["type"] == kind);
    found.and_then(|condition| condition["status"].as_str()).unwrap_or("")
}

fn is_rolled_out(object: &Value, replicas: usize) -> bool {
    let status = &object["status"];
    ["replicas", "updatedReplicas", "availableReplicas"].iter().all(|field| status[field] == replicas)
        && status["observedGeneration"] == object["metadata"]["generation"]
}
