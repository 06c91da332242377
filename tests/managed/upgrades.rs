//! Upgrades of clusters under load, interrupted, paused and taken back.

use http::Method;
use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{Api, CHANGE, Region, path_of};
use crate::poll;

fn versions(runtime: &Runtime, client: &Client) -> Vec<String> {
    let nodes = runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &ListParams::default()));
    let nodes = nodes.map(|nodes| nodes.items).unwrap_or_default();
    nodes.iter().filter_map(|node| Some(node["status"]["nodeInfo"]["kubeletVersion"].as_str()?.to_owned())).collect()
}

fn deploy(runtime: &Runtime, client: &Client, replicas: u32) {
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": {
            "metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "nginx"}]},
        }},
    });
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &deployment)).expect("a deployment");
    running(runtime, client, replicas);
}

#[track_caller]
fn running(runtime: &Runtime, client: &Client, replicas: u32) {
    poll::until("all pods run", CHANGE, || {
        let found = runtime.block_on(client.get::<Value>(&Gvr::DEPLOYMENTS, "default", "web"));
        let status = found.map(|found| found["status"].clone()).unwrap_or_default();
        if status["availableReplicas"] == replicas { Ok(()) } else { Err(status) }
    });
}

fn begin_upgrade(api: &Api, version: &str) {
    let mut cluster = api.get(&path_of("c1"));
    cluster["properties"]["kubernetesVersion"] = version.into();
    cluster["properties"]["agentPoolProfiles"][0]["orchestratorVersion"] = version.into();
    let (status, answer) = api.call(Method::PUT, &path_of("c1"), cluster);
    assert_eq!(status, 200, "{answer}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_upgrade_survives_a_crash_and_keeps_the_pods() {
    let region = Region::start(&[]);
    region.run(&["create", "c1", "--node-count", "3", "--kubernetes-version", "1.34"]);
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    deploy(&runtime, &client, 30);
    begin_upgrade(&region.api(), "1.35.0");
    poll::until("the first node is new", CHANGE, || {
        let versions = versions(&runtime, &client);
        if versions.iter().any(|version| version == "v1.35.0") { Ok(()) } else { Err(versions) }
    });
    let region = region.crash();
    let upgraded = region.api().settled(&path_of("c1"));
    assert_eq!(upgraded["properties"]["provisioningState"], "Succeeded");
    assert_eq!(upgraded["properties"]["currentKubernetesVersion"], "1.35.0");
    assert_eq!(upgraded["properties"]["agentPoolProfiles"][0]["currentOrchestratorVersion"], "1.35.0");
    assert_eq!(versions(&runtime, &client), ["v1.35.0"; 3], "the extra node is gone");
    running(&runtime, &client, 30);
    let answer = region.cluster(&["upgrade", "c1", "--kubernetes-version", "1.34"]);
    assert!(String::from_utf8_lossy(&answer.stderr).contains("Available upgrades: [1.35.3 1.36.0 1.36.3]"));
}

#[test]
fn an_upgrade_can_be_paused_taken_back_and_resumed() {
    let region = Region::start(&[]);
    region.run(&["create", "c1", "--node-count", "4", "--kubernetes-version", "1.34.4"]);
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let api = region.api();
    // A soak time leaves room for the pause after the first node.
    let settings = json!({"properties": {"upgradeSettings": {"nodeSoakDurationInMinutes": 1}}});
    let pool = format!("{}/agentPools/nodepool1", path_of("c1"));
    assert_eq!(api.call(Method::PUT, &pool, settings).0, 200);
    api.settled(&path_of("c1"));
    begin_upgrade(&api, "1.35.0");
    poll::until("the extra node is new", CHANGE, || {
        let versions = versions(&runtime, &client);
        if versions.iter().any(|version| version == "v1.35.0") { Ok(()) } else { Err(versions) }
    });
    region.run(&["abort", "c1"]);
    let paused = api.get(&path_of("c1"));
    assert_eq!(paused["properties"]["provisioningState"], "Canceled");
    assert_eq!(paused["properties"]["agentPoolProfiles"][0]["orchestratorVersion"], "1.34.4");
    region.run(&["rollback", "c1"]);
    assert_eq!(versions(&runtime, &client), ["v1.34.4"; 4]);
    let settings = json!({"properties": {"upgradeSettings": {"nodeSoakDurationInMinutes": 0}}});
    assert_eq!(api.call(Method::PUT, &pool, settings).0, 200);
    api.settled(&path_of("c1"));
    region.run(&["upgrade", "c1", "--kubernetes-version", "1.35.0"]);
    assert_eq!(versions(&runtime, &client), ["v1.35.0"; 4]);
}
