//! An API server with plain Node objects. No kubelet runs, and only the scheduler binds pods.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use kelson_wire::kube::{ApiError, Client, Gvr, Https, Kubeconfig, PatchKind};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::cluster::{KELSON, START};
use crate::program::Program;
use crate::server::{Kind, Server};

/// Most concurrent requests during the setup.
const IN_FLIGHT: usize = 32;

/// `kelson store`, and `kelson apiserver` on it.
pub struct World {
    pub server: Server,
    _api: Program,
    pub runtime: Runtime,
    pub client: Client,
}

impl World {
    pub fn start() -> World {
        World::with_flags(&[])
    }

    /// Starts the API server with further flags.
    pub fn with_flags(flags: &[&str]) -> World {
        let server = Server::start(&Kind::Kelson);
        let mut command = Command::new(KELSON);
        command.args(["apiserver", "--etcd-servers", &server.url(), "--api-listen", "127.0.0.1:0"]).args(flags);
        // There are no controllers.
        command.args(["--disable-admission-plugins", "ServiceAccount,TaintNodesByCondition", "--cert-dir"]);
        let mut api = Program::start("kelson apiserver", command.arg(server.path("pki")));
        api.wait_until_ready(START);
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let client = client(&server.path("pki/admin.kubeconfig"));
        World { server, _api: api, runtime, client }
    }

    /// Starts a scheduler with a lease of 1 s. A standby takes over quickly, but on a busy machine the leader may lose
    /// the lease.
    pub fn scheduler(&self) -> Program {
        let lease = [
            "--leader-elect-lease-duration=1s",
            "--leader-elect-renew-deadline=700ms",
            "--leader-elect-retry-period=200ms",
        ];
        scheduler(&self.server.path("pki/scheduler.kubeconfig"), &lease)
    }
}

/// Starts `kelson scheduler` with these flags beside its API server.
pub fn scheduler(kubeconfig: &Path, flags: &[&str]) -> Program {
    let mut command = Command::new(KELSON);
    command.args(["scheduler", "--kubeconfig"]).arg(kubeconfig).args(flags);
    Program::start("kelson scheduler", &mut command)
}

pub fn client(kubeconfig: &Path) -> Client {
    let config = Kubeconfig::load(kubeconfig).expect("a kubeconfig");
    Client::new(Arc::new(Https::new(&config).expect("a transport")), "scheduler-test")
}

/// A pod that requests 100m CPU, with additional `metadata` and `spec`.
pub fn pod(name: &str, metadata: Value, spec: Value) -> Value {
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"containers": [{
            "name": "c", "image": "nginx", "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        }]},
    });
    for (field, more) in [("metadata", metadata), ("spec", spec)] {
        if let (Some(map), Value::Object(more)) = (pod[field].as_object_mut(), more) {
            map.extend(more);
        }
    }
    pod
}

/// Creates ready nodes `node-0`, `node-1` and so on, each with `cpu` CPUs and room for 110 pods.
pub async fn create_nodes(client: &Client, count: usize, cpu: &str) {
    each(count, |number| {
        let client = client.clone();
        let name = format!("node-{number}");
        let allocatable = json!({"cpu": cpu, "memory": "32Gi", "pods": "110"});
        let node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
            "status": {"capacity": allocatable, "allocatable": allocatable,
                "conditions": [{"type": "Ready", "status": "True"}]},
        });
        async move {
            client.create::<IgnoredAny>(&Gvr::NODES, "", &node).await?;
            // Admission adds a not-ready taint to new nodes.
            let ready = json!({"spec": {"taints": null}});
            client.patch::<IgnoredAny>(&Gvr::NODES, "", &name, "", PatchKind::Merge, &ready).await.map(|_| ())
        }
    })
    .await;
}

/// Calls `make` for 0, 1 and so on with a bounded number of calls in flight. All calls must succeed.
pub async fn each<F>(count: usize, mut make: impl FnMut(usize) -> F)
where
    F: Future<Output = Result<(), ApiError>> + Send + 'static,
{
    let mut running = tokio::task::JoinSet::<Result<(), ApiError>>::new();
    for number in 0..count {
        if running.len() >= IN_FLIGHT {
            running.join_next().await.expect("one runs").expect("no panic").expect("the API takes it");
        }
        running.spawn(make(number));
    }
    while let Some(done) = running.join_next().await {
        done.expect("no panic").expect("the API takes it");
    }
}
