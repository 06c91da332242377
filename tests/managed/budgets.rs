//! Upgrades of loaded clusters: disruption budgets hold throughout, and a killed process only delays them.
//!
//! `KELSON_TEST_NODES=300` upgrades a cluster of 300 nodes and 5,000 pods and prints how long it takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use http::Method;
use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{Region, path_of};
use crate::poll;

const BUDGETS: Gvr = Gvr {
    group: "policy",
    version: "v1",
    resource: "poddisruptionbudgets",
    kind: "PodDisruptionBudget",
    namespaced: true,
};
/// Pods of each deployment, and how many of them may be missing.
const REPLICAS: u64 = 20;
const MAY_MISS: u64 = 2;
/// Pause of the observer between two looks.
const LOOK: Duration = Duration::from_millis(200);

/// A cluster of this size with deployments that have budgets.
struct Load {
    nodes: u64,
    deployments: u64,
    /// Longest time of each step, in seconds.
    patience: u64,
}

impl Load {
    fn create(&self, region: &Region) {
        let api = region.api();
        api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
        let pool = json!({
            "name": "nodepool1", "mode": "System", "count": self.nodes, "upgradeSettings": {"maxSurge": "33%"},
        });
        let body = json!({"properties": {"kubernetesVersion": "1.34", "agentPoolProfiles": [pool]}});
        assert_eq!(api.call(Method::PUT, &path_of("c1"), body).0, 201);
        assert_eq!(self.settled(region)["provisioningState"], "Succeeded");
    }

    /// The cluster's properties after its operation.
    #[track_caller]
    fn settled(&self, region: &Region) -> Value {
        let api = region.api();
        poll::until("the cluster settles", self.patience, || {
            let properties = api.get(&path_of("c1"))["properties"].clone();
            match properties["provisioningState"].as_str() {
                Some("Succeeded" | "Failed" | "Canceled") => Ok(properties),
                _ => Err(properties["provisioningState"].clone()),
            }
        })
    }

    fn deploy(&self, runtime: &Runtime, client: &Client) {
        for number in 0..self.deployments {
            let name = format!("app-{number}");
            let labels = json!({ "app": name });
            let deployment = json!({
                "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
                "spec": {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": {
                    "metadata": {"labels": labels},
                    "spec": {"containers": [
                        {"name": "c", "image": "nginx", "resources": {"requests": {"cpu": "100m"}}},
                    ]},
                }},
            });
            let budget = json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name},
                "spec": {"minAvailable": REPLICAS - MAY_MISS, "selector": {"matchLabels": labels}},
            });
            runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &deployment)).expect("a deployment");
            runtime.block_on(client.create::<Value>(&BUDGETS, "default", &budget)).expect("a budget");
        }
        self.all_run(runtime, client);
    }

    #[track_caller]
    fn all_run(&self, runtime: &Runtime, client: &Client) {
        poll::until("all pods run", self.patience, || {
            let available = available(runtime, client).ok_or("no response")?;
            let missing = available.iter().filter(|(_, available)| *available < REPLICAS).count();
            let is_complete = missing == 0 && available.len() as u64 == self.deployments;
            if is_complete { Ok(()) } else { Err("some deployments lack pods") }
        });
    }

    /// Upgrades the cluster while `disturb` is free to kill what it wants.
    fn upgrade(
        &self,
        region: Region,
        version: &str,
        disturb: impl FnOnce(Region, &dyn Fn() -> usize) -> Region,
    ) -> Region {
        let runtime = Runtime::new().expect("a runtime");
        let client = region.client("c1");
        let observer = Observer::start(client.clone());
        let api = region.api();
        let mut cluster = api.get(&path_of("c1"));
        cluster["properties"]["kubernetesVersion"] = version.into();
        cluster["properties"]["agentPoolProfiles"][0]["orchestratorVersion"] = version.into();
        let begun = Instant::now();
        let (status, answer) = api.call(Method::PUT, &path_of("c1"), cluster);
        assert_eq!(status, 200, "{answer}");
        let kubelet = format!("v{version}");
        let upgraded = || {
            let nodes = runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &ListParams::default()));
            let nodes = nodes.map(|nodes| nodes.items).unwrap_or_default();
            nodes.iter().filter(|node| node["status"]["nodeInfo"]["kubeletVersion"] == kubelet.as_str()).count()
        };
        let region = disturb(region, &upgraded);
        let properties = self.settled(&region);
        let took = begun.elapsed();
        assert_eq!(properties["provisioningState"], "Succeeded", "{}", region.program.output());
        assert_eq!(upgraded() as u64, self.nodes, "all nodes are new, and the extra ones gone");
        self.all_run(&runtime, &client);
        let (looks, lowest) = observer.stop();
        assert!(looks > 0, "the cluster was observed");
        assert!(lowest >= REPLICAS - MAY_MISS, "{lowest} of {REPLICAS} pods were left of a deployment");
        eprintln!("{} nodes, {} pods: {version} after {} s", self.nodes, self.deployments * REPLICAS, took.as_secs());
        region
    }
}

/// Available pods of each deployment; `None` if the API server does not respond.
fn available(runtime: &Runtime, client: &Client) -> Option<Vec<(String, u64)>> {
    let listed = runtime.block_on(client.list::<Value>(&Gvr::DEPLOYMENTS, "default", &ListParams::default()));
    let count = |deployment: &Value| deployment["status"]["availableReplicas"].as_u64().unwrap_or(0);
    let name = |deployment: &Value| deployment["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    Some(listed.ok()?.items.iter().map(|deployment| (name(deployment), count(deployment))).collect())
}

/// Looks at all deployments until it is stopped.
struct Observer {
    stop: Arc<AtomicBool>,
    /// Number of looks, and the fewest available pods that a deployment had.
    thread: JoinHandle<(usize, u64)>,
}

impl Observer {
    fn start(client: Client) -> Observer {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let runtime = Runtime::new().expect("a runtime");
            let mut looks = 0;
            let mut lowest = u64::MAX;
            while !stopped.load(Ordering::Relaxed) {
                if let Some(available) = available(&runtime, &client) {
                    looks += 1;
                    lowest = available.iter().map(|(_, available)| *available).fold(lowest, u64::min);
                }
                runtime.block_on(poll::pause(LOOK));
            }
            (looks, lowest)
        });
        Observer { stop, thread }
    }

    fn stop(self) -> (usize, u64) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().expect("the observer")
    }
}

/// Kills the region once a third of the nodes is new, and the control plane once two thirds are.
fn kill_both(region: Region, upgraded: &dyn Fn() -> usize, nodes: u64, patience: u64) -> Region {
    let wait = |share: u64| {
        poll::until("nodes are upgraded", patience, || {
            let count = upgraded() as u64;
            if count * 3 >= nodes * share { Ok(()) } else { Err(count) }
        });
    };
    wait(1);
    let region = region.crash();
    wait(2);
    region.kill_child("cloud-control-plane");
    region
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn budgets_hold_while_a_cluster_is_upgraded_and_its_processes_are_killed() {
    let nodes = std::env::var("KELSON_TEST_NODES").ok().and_then(|nodes| nodes.parse().ok()).unwrap_or(9);
    let load = Load { nodes, deployments: nodes * 5 / 6, patience: super::CHANGE + nodes * 5 };
    let region = Region::start(&[]);
    load.create(&region);
    load.deploy(&Runtime::new().expect("a runtime"), &region.client("c1"));
    let region = load.upgrade(region, "1.35.3", |region, _| region);
    load.upgrade(region, "1.36.3", |region, upgraded| kill_both(region, upgraded, load.nodes, load.patience));
}
