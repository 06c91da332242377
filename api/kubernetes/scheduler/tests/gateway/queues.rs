//! Queues, with the rights of the role `system:kube-scheduler` and of their manifests.

use kelson_kube::User;
use kelson_scheduler::{QUEUE_MANIFESTS, Settings, configuration, explain_configured, explain_queue};
use kelson_wire::kube::{Client, Gvr};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{DEADLINE, PACE, Running, World, node_of};

const QUEUES: Gvr =
    Gvr { group: "scheduling.run.ai", version: "v2", resource: "queues", kind: "Queue", namespaced: false };
/// Group, resource and kind of the objects in the manifests.
const INSTALLED: [[&str; 3]; 4] = [
    ["apiextensions.k8s.io", "customresourcedefinitions", "CustomResourceDefinition"],
    ["scheduling.k8s.io", "priorityclasses", "PriorityClass"],
    ["rbac.authorization.k8s.io", "clusterroles", "ClusterRole"],
    ["rbac.authorization.k8s.io", "clusterrolebindings", "ClusterRoleBinding"],
];

fn start(world: &World, settings: &Settings) -> Running {
    let user = User::new("system:kube-scheduler", &["system:authenticated"]);
    let client = Client::new(world.gateway.transport(user), "scheduler");
    let shutdown = CancellationToken::new();
    let metrics = settings.new_metrics();
    let run = kelson_scheduler::run_configured(client, settings.clone(), metrics.clone(), shutdown.clone());
    Running { metrics, shutdown, task: tokio::spawn(run) }
}

async fn eventually(what: &str, is_reached: impl AsyncFn() -> bool) {
    let mut pace = tokio::time::interval(PACE);
    let reached = async {
        while !is_reached().await {
            pace.tick().await;
        }
    };
    tokio::time::timeout(DEADLINE, reached).await.expect(what);
}

#[tokio::test]
async fn queues_that_are_installed_late_lend_and_reclaim_across_a_restart() {
    let profiles = ["a", "b"].map(|name| {
        json!({"schedulerName": name, "plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}},
            "pluginConfig": [{"name": "Queues", "args": {"defaultQueue": name}}]})
    });
    let file =
        json!({"apiVersion": configuration::VERSION, "kind": "KubeSchedulerConfiguration", "profiles": profiles});
    let (file, extensions) = configuration::read_extended(file, |text| Err(text.into())).unwrap();
    let settings = Settings::from_file(&file, extensions);
    let world = World::new().await;
    let client = &world.client;
    let scheduler = start(&world, &settings);
    let spec = |queue: &str| json!({"schedulerName": queue, "terminationGracePeriodSeconds": 0});
    world.node("n", 2000, json!({})).await;
    world.pod("borrower", 2000, spec("a")).await;
    world.until("a report", |pods| pods["borrower"]["status"]["conditions"][0]["reason"] == "WaitingForQueue").await;
    let explained = explain_configured(client, &settings, "default", "borrower").await.unwrap();
    assert_eq!(explained.held.unwrap(), "queue a: the queue does not exist; create it.");

    for text in QUEUE_MANIFESTS.split("---\n") {
        let object: Value = kelson_common::yaml::decode(text.as_bytes()).unwrap();
        let [group, resource, kind] = INSTALLED.into_iter().find(|[.., kind]| object["kind"] == *kind).unwrap();
        let gvr = Gvr { group, version: "v1", resource, kind, namespaced: false };
        let _: Value = client.create(&gvr, "", &object).await.unwrap();
    }
    for name in ["a", "b"] {
        let spec = json!({"resources": {"cpu": {"quota": 1000, "limit": -1}, "memory": {"limit": -1}}});
        let queue =
            json!({"apiVersion": QUEUES.api_version(), "kind": "Queue", "metadata": {"name": name}, "spec": spec});
        eventually("a queue", async || client.create::<Value>(&QUEUES, "", &queue).await.is_ok()).await;
    }
    world.until("borrowing", |pods| node_of(&pods["borrower"]) == "n").await;

    scheduler.kill().await;
    world.pod("owner", 1000, spec("b")).await;
    let scheduler = start(&world, &settings);
    world.until("reclaim", |pods| pods.len() == 1 && node_of(&pods["owner"]) == "n").await;
    eventually("a status", async || explain_queue(client, "b").await.unwrap()[0].resources[1].allocated == "1").await;
    scheduler.stop().await;
}
