//! A host without processes. All its clusters share one stand-in for an API server.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Kubeconfig, Transport, full};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::cluster::AuthorizedRanges;
use crate::cluster::kubernetes::Kubernetes;
use crate::logs::collector::Content;
use crate::pool::{NodeSpec, RealVmPlan};
use crate::region::{ControlPlane, Host, HostError};

/// Further resources whose stored objects can be listed.
const LISTED: [&str; 4] = ["csinodes", "persistentvolumes", "poddisruptionbudgets", "storageclasses"];

#[derive(Default)]
pub struct State {
    /// Each is a Ready node at once.
    pub nodes: Vec<NodeSpec>,
    /// Its VMs, too.
    pub real: Option<RealVmPlan>,
    /// `None`: the host cannot run any.
    pub max_real_vms: Option<usize>,
    pub is_real_by_default: bool,
    /// Beginning of the names of nodes with a pod that a disruption budget keeps.
    pub guarded: Option<&'static str>,
    pub refused_evictions: usize,
    /// Whether each Node that was patched is cordoned, by its path.
    pub cordons: BTreeMap<String, bool>,
    pub port_use: Option<crate::region::PortUse>,
    /// Offsets of the clocks by uid, and the time between two timers of a cluster, in milliseconds.
    pub offsets: BTreeMap<String, u64>,
    pub timer_interval: Option<u64>,
    /// By path.
    pub objects: BTreeMap<String, Value>,
    pub control_plane: Option<ControlPlane>,
    pub ranges: AuthorizedRanges,
    /// The only private address that its machine is connected to.
    pub connected: Option<Ipv4Addr>,
    /// Has a folder for each cluster, and one for the workspaces. Without it no logs are kept.
    pub folder: Option<PathBuf>,
    /// What the region has logged for all clusters.
    pub lines: Vec<String>,
}

#[derive(Default)]
pub struct FakeHost(pub Arc<Mutex<State>>);

struct FakeServer(Arc<Mutex<State>>);

#[async_trait::async_trait]
impl Transport for FakeServer {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let mut state = self.0.lock();
        let path = request.uri().path();
        let last = path.rsplit('/').next().unwrap_or_default();
        let query = request.uri().query().unwrap_or_default();
        let body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        let list = |items: Vec<Value>| (200, json!({"metadata": {}, "items": items}));
        let failure = |code: u16, reason: &str| {
            (code, json!({"kind": "Status", "code": code, "reason": reason, "message": reason}))
        };
        let stored = |resource: &str| -> Vec<Value> {
            let all = state.objects.iter().filter(|(path, _)| path.rsplit('/').nth(1) == Some(resource));
            all.map(|(_, object)| object.clone()).collect()
        };
        let (status, answer) = match (request.method().as_str(), path) {
            ("GET", "/api/v1/nodes") => {
                let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
                let real = state.real.iter().flat_map(|plan| &plan.vms).map(|vm| &vm.node.name);
                let names = state.nodes.iter().map(|node| &node.name).chain(real);
                let node = |name: &String| {
                    let stored = state.objects.get(&format!("{path}/{name}")).cloned();
                    stored.unwrap_or_else(|| json!({"metadata": {"name": name}, "status": ready}))
                };
                list(names.map(node).collect())
            }
            ("GET", "/api/v1/pods") if !query.contains("nodeName") => list(stored("pods")),
            ("GET", "/api/v1/pods") => {
                let pod = json!({"metadata": {"name": "kept", "namespace": "default"}});
                list(state.guarded.filter(|name| query.contains(name)).map(|_| pod).into_iter().collect())
            }
            ("GET", "/api/v1/services") => {
                list(stored("services").into_iter().filter(|one| one["spec"]["type"] == "LoadBalancer").collect())
            }
            ("GET", "/apis/networking.k8s.io/v1/ingresses") => list(stored("ingresses")),
            ("GET", _) if LISTED.contains(&last) => list(stored(last)),
            ("PATCH", _) if path.contains("/configmaps/") && !state.objects.contains_key(path) => {
                failure(404, "NotFound")
            }
            ("PATCH", _) if path.ends_with("/status") => {
                if let Some(object) = state.objects.get_mut(path.trim_end_matches("/status")) {
                    object["status"] = body["status"].clone();
                }
                (200, json!({}))
            }
            ("PATCH", _) if body["spec"]["unschedulable"].is_boolean() => {
                state.cordons.insert(path.into(), body["spec"]["unschedulable"] == true);
                (200, json!({}))
            }
            ("DELETE", _) => (200, state.objects.remove(path).unwrap_or_else(|| json!({}))),
            ("POST", _) if path.ends_with("/eviction") => {
                state.refused_evictions += 1;
                failure(429, "TooManyRequests")
            }
            ("POST", _) => {
                state.objects.insert(format!("{path}/{}", body["metadata"]["name"].as_str().unwrap_or_default()), body);
                (201, json!({}))
            }
            ("GET", _) => state.objects.get(path).map_or(failure(404, "NotFound"), |found| (200, found.clone())),
            _ => (200, json!({})),
        };
        Ok(http::Response::builder().status(status).body(full(answer.to_string()))?)
    }
}

#[async_trait::async_trait]
impl Host for FakeHost {
    fn free_port(&self) -> Result<u16, HostError> {
        Ok(1)
    }

    async fn start(&self, control_plane: &ControlPlane) -> Result<Kubeconfig, HostError> {
        self.0.lock().control_plane = Some(control_plane.clone());
        Ok(Kubeconfig::default())
    }

    fn credentials(&self, _: &str) -> Option<Kubeconfig> {
        Some(Kubeconfig::default())
    }

    fn connect(&self, _: &Kubeconfig) -> Result<Kubernetes, HostError> {
        Ok(Kubernetes::with_transport(Arc::new(FakeServer(self.0.clone()))))
    }

    fn set_authorized_ranges(&self, _: &str, ranges: AuthorizedRanges) -> Result<(), HostError> {
        self.0.lock().ranges = ranges;
        Ok(())
    }

    fn is_connected_to(&self, address: Ipv4Addr) -> bool {
        self.0.lock().connected == Some(address)
    }

    fn backup_host(&self) -> Option<&dyn crate::region::BackupHost> {
        Some(self)
    }

    fn sleep_host(&self) -> Option<&dyn crate::region::SleepHost> {
        Some(self)
    }

    fn clock_host(&self) -> Option<&dyn crate::region::ClockHost> {
        Some(self)
    }

    fn asks_for_reviews(&self) -> bool {
        true
    }

    fn region_authority(&self) -> Result<String, HostError> {
        Ok("authority".into())
    }

    fn log_folder(&self, uid: &str) -> Option<PathBuf> {
        Some(self.0.lock().folder.as_ref()?.join(uid))
    }

    fn log_files(&self, uid: &str) -> Vec<(PathBuf, Content)> {
        self.log_folder(uid).map(|folder| (folder.join("audit.log"), Content::Audit)).into_iter().collect()
    }

    fn workspaces_folder(&self) -> Option<PathBuf> {
        self.log_folder("workspaces")
    }

    fn log(&self, _: &str, _: &str, line: &str) {
        self.0.lock().lines.push(line.into());
    }

    async fn kubectl(&self, _: &str, arguments: &[String]) -> Result<(i32, String), HostError> {
        Ok((0, arguments.join(" ")))
    }

    fn has_real_vms_by_default(&self) -> bool {
        self.0.lock().is_real_by_default
    }

    fn check_real_vms(&self, count: usize) -> Result<(), HostError> {
        if self.0.lock().max_real_vms >= Some(count) { Ok(()) } else { Err(HostError("no room".into())) }
    }

    async fn set_real_vms(&self, _: &str, plan: Option<RealVmPlan>) -> Result<(), HostError> {
        self.0.lock().real = plan;
        Ok(())
    }

    async fn set_nodes(&self, _: &str, nodes: Vec<NodeSpec>) -> Result<(), HostError> {
        // Other operations run meanwhile, as they do while a process takes the list.
        tokio::task::yield_now().await;
        self.0.lock().nodes = nodes;
        Ok(())
    }

    async fn stop(&self, _: &str) {}

    async fn delete(&self, uid: &str) -> Result<(), HostError> {
        self.0.lock().offsets.remove(uid);
        let _ = self.log_folder(uid).map(std::fs::remove_dir_all);
        Ok(())
    }
}
