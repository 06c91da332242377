//! Ends the pods of a machine that shuts down, after its kubelet has stopped.
//!
//! The kubelet's own graceful shutdown needs logind, and marks each pod as failed, so that a pod without a controller
//! is lost. This one ends only the containers, in the same order. After the boot they follow their restart policy.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use kelson_objects::core::Pod;
use kelson_wire::kube::{Gvr, Kubeconfig, PatchKind, timestamp};
use kelson_wire::url::field_equals;
use prost::Message;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, timeout, timeout_at};

use super::pre_stop::{self, Container};
use crate::credentials;
use crate::files::NodeLayout;
use crate::runtime::cri::RuntimeEndpoint;
use crate::runtime::external;

/// Longest grace periods of ordinary pods, and of the critical ones after them. The units' `TimeoutStopSec` is longer.
const ORDINARY_PERIOD: Duration = Duration::from_secs(60);
const CRITICAL_PERIOD: Duration = Duration::from_secs(15);
/// Time between SIGTERM and SIGKILL when a hook has used up the grace period, as in the kubelet.
const LEAST_PERIOD: Duration = Duration::from_secs(2);
/// The priority of `system-cluster-critical`.
const CRITICAL_PRIORITY: i64 = 2_000_000_000;
/// Longest wait for the API server, which may have shut down first, and for the runtime.
const API_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// `CONTAINER_RUNNING` of the CRI.
const RUNNING: i32 = 1;

#[derive(Message)]
struct ContainerList {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Container>,
}

#[derive(Message)]
struct StopRequest {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "2")]
    seconds: u64,
}

#[derive(Deserialize)]
struct PodList {
    items: Vec<Pod>,
}

/// Whether systemd stops the whole machine, and not only this service.
pub async fn has_begun() -> bool {
    let mut command = tokio::process::Command::new("systemctl");
    command.arg("is-system-running").kill_on_drop(true);
    matches!(timeout(CALL_TIMEOUT, command.output()).await, Ok(Ok(output)) if output.stdout == b"stopping\n")
}

/// Marks the Node as not ready, so that Services turn to other pods, and ends its pods.
pub async fn stop_node(layout: &NodeLayout, name: &str) {
    tracing::info!("the machine shuts down, and its pods end");
    let announced = timeout(API_TIMEOUT, announce(layout, name)).await.unwrap_or_else(|late| Err(late.into()));
    let pods = announced.inspect_err(|error| tracing::warn!("the cluster does not learn of the shutdown: {error:#}"));
    if let Err(error) = stop_pods(layout, &pods.unwrap_or_default()).await {
        tracing::warn!("the pods end without their hooks: {error:#}");
    }
}

/// Returns the pods of the node.
async fn announce(layout: &NodeLayout, name: &str) -> Result<Vec<Pod>> {
    let client = credentials::client(&Kubeconfig::load(&layout.kubelet_credentials())?)?;
    let condition = json!({
        "type": "Ready",
        "status": "False",
        "reason": "KubeletNotReady",
        "message": "node is shutting down",
        "lastTransitionTime": timestamp::now(),
    });
    let patch = json!({"status": {"conditions": [condition]}});
    client.patch_status(&Gvr::NODES, "", name, PatchKind::Strategic, &patch).await?;
    let selector = field_equals("spec.nodeName", name);
    Ok(client.get_path::<PodList>("/api/v1/pods", &[("fieldSelector", &selector)]).await?.items)
}

/// Ends all running containers. Of a pod that `known` lacks, the sidecars end with the other containers, and it counts
/// as critical if it is in `kube-system`.
///
/// # Errors
/// The runtime does not list its containers.
pub async fn stop_pods(layout: &NodeLayout, known: &[Pod]) -> Result<()> {
    let runtime = external::choose(layout, None)?.unwrap_or_else(|| RuntimeEndpoint { socket: layout.socket() });
    let containers = list(&runtime).await?;
    let pods = plan(&containers, known);
    for is_critical in [false, true] {
        let group = pods.iter().filter(|pod| pod.is_critical == is_critical);
        join_all(group.map(|pod| stop_pod(&runtime, pod)).collect::<Vec<_>>()).await;
    }
    // This ends the last processes, which would keep volumes busy, and frees the addresses.
    let sandboxes = runtime.sandboxes().await?;
    let stops = sandboxes.iter().map(|sandbox| runtime.call::<()>("StopPodSandbox", sandbox, CALL_TIMEOUT));
    join_all(stops.collect::<Vec<_>>()).await;
    Ok(())
}

/// A containerd that has just started refuses calls until it has found its containers.
async fn list(runtime: &RuntimeEndpoint) -> Result<Vec<Container>> {
    let deadline = Instant::now() + CALL_TIMEOUT;
    loop {
        match runtime.call::<ContainerList>("ListContainers", &(), CALL_TIMEOUT).await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_millis(200)).await,
            listed => return Ok(listed?.items),
        }
    }
}

/// How one pod ends.
#[derive(Default)]
struct PodStop<'a> {
    is_critical: bool,
    period: Duration,
    /// Empty if it is unknown.
    address: &'a str,
    /// Containers by their turn: first the main ones, and then each sidecar in the reverse order of their start.
    turns: BTreeMap<Option<usize>, Vec<&'a Container>>,
}

fn plan<'a>(containers: &'a [Container], known: &'a [Pod]) -> Vec<PodStop<'a>> {
    let mut stops = BTreeMap::<&str, PodStop>::new();
    for container in containers.iter().filter(|container| container.state == RUNNING) {
        let pod = known.iter().find(|pod| pod.metadata().uid() == container.get("pod.uid"));
        let stop = stops.entry(&container.sandbox).or_default();
        stop.address = pod.map_or("", |pod| pod.status().pod_ip());
        stop.is_critical = match pod {
            Some(pod) => pod.spec().priority() >= Some(CRITICAL_PRIORITY),
            None => container.get("pod.namespace") == "kube-system",
        };
        let limit = if stop.is_critical { CRITICAL_PERIOD } else { ORDINARY_PERIOD };
        stop.period = container.get("pod.terminationGracePeriod").parse().map_or(limit, Duration::from_secs).min(limit);

        let early: Vec<&str> = pod.iter().flat_map(|pod| pod.spec().init_containers()).map(|one| one.name()).collect();
        let turn = early.iter().rev().position(|name| *name == container.get("container.name"));
        stop.turns.entry(turn).or_default().push(container);
    }
    stops.into_values().collect()
}

/// All hooks begin at once, as in the kubelet. Only the signal waits for the container's turn.
async fn stop_pod(runtime: &RuntimeEndpoint, pod: &PodStop<'_>) {
    let deadline = Instant::now() + pod.period;
    let ended = &tokio::sync::watch::Sender::new(0);
    let mut stops = Vec::new();
    for turn in pod.turns.values() {
        let before = stops.len();
        for &container in turn {
            stops.push(async move {
                run_hook(runtime, container, pod.address, deadline).await;
                // The sender outlives the wait.
                let _ = ended.subscribe().wait_for(|count| *count >= before).await;
                stop_container(runtime, container, deadline).await;
                ended.send_modify(|count| *count += 1);
            });
        }
    }
    join_all(stops).await;
}

fn name(container: &Container) -> String {
    ["pod.namespace", "pod.name", "container.name"].map(|key| container.get(key)).join("/")
}

async fn run_hook(runtime: &RuntimeEndpoint, container: &Container, address: &str, deadline: Instant) {
    if Instant::now() < deadline {
        let hook = timeout_at(deadline, pre_stop::run(runtime, container, address, ORDINARY_PERIOD)).await;
        if let Err(error) = hook.unwrap_or_else(|late| Err(late.into())) {
            tracing::warn!("the preStop hook of {} has failed: {error:#}", name(container));
        }
    }
}

async fn stop_container(runtime: &RuntimeEndpoint, container: &Container, deadline: Instant) {
    let left = deadline.saturating_duration_since(Instant::now()).max(LEAST_PERIOD);
    let request = StopRequest { id: container.id.clone(), seconds: left.as_secs_f64().round() as u64 };
    if let Err(error) = runtime.call::<()>("StopContainer", &request, left + CALL_TIMEOUT).await {
        tracing::warn!("{} does not end: {error}", name(container));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelson_wire::grpc::{Handler, frame, serve_connection};
    use parking_lot::Mutex;

    use super::*;
    use crate::runtime::cri::SandboxId;

    fn container(pod: &str, name: &str, period: &str) -> Container {
        let labels = [
            ("pod.uid", pod),
            ("pod.namespace", "kube-system"),
            ("container.name", name),
            ("pod.terminationGracePeriod", period),
        ];
        let labels = labels.map(|(key, value)| (format!("io.kubernetes.{key}"), value.into())).into();
        Container { id: name.into(), sandbox: pod.into(), state: RUNNING, labels, ..Container::default() }
    }

    #[test]
    fn sidecars_and_critical_pods_end_last_within_the_limits() {
        let spec = json!({"priority": 0, "initContainers": [{"name": "first"}, {"name": "second"}]});
        let known = [Pod::from(json!({"metadata": {"uid": "a"}, "spec": spec}))];
        let mut containers = Vec::from(["first", "main", "second"].map(|name| container("a", name, "3600")));
        containers.extend([container("b", "dns", "5"), Container { state: 2, ..container("c", "ended", "5") }]);

        let stops = plan(&containers, &known);
        let periods = Vec::from_iter(stops.iter().map(|stop| (stop.is_critical, stop.period.as_secs())));
        assert_eq!(periods, [(false, 60), (true, 5)]);
        assert_eq!(Vec::from_iter(stops[0].turns.values().map(|turn| &turn[0].id)), ["main", "second", "first"]);
    }

    /// The methods that [`stop_pods`] calls for these containers, each with the container's ID.
    async fn calls(items: Vec<Container>, known: &[Pod]) -> Vec<(String, String)> {
        let folder = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: folder.path().into() };
        std::fs::create_dir(folder.path().join("run")).unwrap();
        let listener = tokio::net::UnixListener::bind(layout.socket()).unwrap();
        let list = frame(&ContainerList { items });
        let calls = Arc::new(Mutex::new(Vec::new()));
        let recorded = calls.clone();
        let handler: Arc<Handler> = Arc::new(move |path: &str, request: &[u8]| {
            let method = path.rsplit('/').next().unwrap();
            recorded.lock().push((method.to_owned(), SandboxId::decode(request).unwrap().id));
            Ok(Some(if method == "ListContainers" { list.clone() } else { frame(&()) }))
        });
        let runtime = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_connection(stream, handler.clone()));
            }
        });

        stop_pods(&layout, known).await.unwrap();
        runtime.abort();
        calls.lock().clone()
    }

    #[tokio::test]
    async fn with_any_hooks_a_container_ends_after_its_own_and_in_its_turn() {
        let sidecars = json!({"initContainers": [{"name": "first"}, {"name": "second"}]});
        let known = [("a", json!({"priority": CRITICAL_PRIORITY})), ("b", sidecars)];
        let known = known.map(|(uid, spec)| Pod::from(json!({"metadata": {"uid": uid}, "spec": spec})));
        let order = [("b", "main"), ("b", "second"), ("b", "first"), ("a", "dns")];
        for hooks in 0..1_usize << order.len() {
            let has_hook = |turn: &usize| hooks & (1 << *turn) != 0;
            let mut containers = Vec::from(order.map(|(pod, name)| container(pod, name, "60")));
            for turn in (0..order.len()).filter(has_hook) {
                let hook = json!({"exec": {"command": ["true"]}}).to_string();
                containers[turn].annotations.insert("io.kubernetes.container.preStopHandler".into(), hook);
            }
            containers.rotate_left(hooks % order.len());

            let calls = calls(containers, &known).await;
            let stopped = calls.iter().filter(|(method, _)| method == "StopContainer").map(|(_, id)| id.as_str());
            assert_eq!(Vec::from_iter(stopped), order.map(|(_, name)| name), "hooks {hooks:b}");
            for turn in (0..order.len()).filter(has_hook) {
                let methods = calls.iter().filter(|(_, id)| id == order[turn].1).map(|(method, _)| method.as_str());
                assert_eq!(Vec::from_iter(methods), ["ExecSync", "StopContainer"], "hooks {hooks:b}");
            }
        }
    }
}
