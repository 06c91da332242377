//! Control planes of the paid tiers: three members, of which one may fail.

use http::Method;
use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{Api, CHANGE, Region, path_of};
use crate::poll;

/// Longest time without a response after the end of a member, in seconds. It is more than an election takes.
const OUTAGE: u64 = 10;

fn create(region: &Region, tier: &str) {
    let api = region.api();
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    let body = json!({
        "sku": {"name": "Base", "tier": tier},
        "properties": {"kubernetesVersion": "1.34", "agentPoolProfiles": [{"name": "nodepool1", "count": 1}]},
    });
    assert_eq!(api.call(Method::PUT, &path_of("c1"), body).0, 201);
    assert_eq!(api.settled(&path_of("c1"))["properties"]["provisioningState"], "Succeeded");
}

fn set_tier(api: &Api, tier: &str) {
    let (status, answer) = api.call(Method::PUT, &path_of("c1"), json!({"sku": {"name": "Base", "tier": tier}}));
    assert_eq!(status, 200, "{answer}");
    assert_eq!(api.settled(&path_of("c1"))["properties"]["provisioningState"], "Succeeded");
}

fn write(runtime: &Runtime, client: &Client, name: &str) -> Result<(), String> {
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    runtime
        .block_on(client.create::<Value>(&Gvr::CONFIG_MAPS, "default", &map))
        .map(drop)
        .map_err(|error| error.to_string())
}

/// Names of the config maps that the test has written.
fn written(runtime: &Runtime, client: &Client) -> Vec<String> {
    let list = || {
        let maps = runtime.block_on(client.list::<Value>(&Gvr::CONFIG_MAPS, "default", &ListParams::default()));
        maps.map_err(|error| error.to_string())
    };
    // A new connection may reach a member that is ending. Clients repeat reads then, as client-go does.
    let maps = poll::until("the config maps are read", CHANGE, list).items;
    let names = maps.iter().filter_map(|map| map["metadata"]["name"].as_str());
    names.filter(|name| name.starts_with("map-")).map(str::to_owned).collect()
}

#[test]
fn a_paid_control_plane_survives_the_end_of_each_member() {
    let region = Region::start(&[]);
    create(&region, "Standard");
    assert_eq!(region.children("cloud-control-plane").len(), 3);
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let mut expected = Vec::new();
    for victim in region.children("cloud-control-plane") {
        // SAFETY: kill(2) does not access memory. The process is a child of the region that was started here.
        assert_eq!(unsafe { libc::kill(victim, libc::SIGKILL) }, 0);
        let name = format!("map-{victim}");
        poll::until("the others respond", OUTAGE, || write(&runtime, &client, &name).or_else(exists));
        expected.push(name);
        poll::until("it runs again", CHANGE, || {
            let members = region.children("cloud-control-plane");
            let is_back = members.len() == 3 && !members.contains(&victim) && region.ready_members("c1") == 3;
            if is_back { Ok(()) } else { Err(members) }
        });
    }
    expected.sort();
    assert_eq!(written(&runtime, &client), expected);
    // Controllers and scheduler are elected anew.
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "web"}}, "template": {
            "metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "nginx"}]},
        }},
    });
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &deployment)).expect("a deployment");
    poll::until("pods run", CHANGE, || {
        let found = runtime.block_on(client.get::<Value>(&Gvr::DEPLOYMENTS, "default", "web")).unwrap_or_default();
        if found["status"]["availableReplicas"] == 3 { Ok(()) } else { Err(found["status"].clone()) }
    });
}

/// A request whose connection was cut may have been carried out.
fn exists(error: String) -> Result<(), String> {
    if error.contains("already exists") { Ok(()) } else { Err(error) }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_tier_of_a_running_cluster_changes_both_ways_and_keeps_its_data() {
    let region = Region::start(&[]);
    create(&region, "Free");
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let api = region.api();
    let mut expected = Vec::new();
    for (round, (tier, members)) in [("Standard", 3), ("Free", 1), ("Premium", 3)].into_iter().enumerate() {
        let name = format!("map-{round}");
        poll::until("a write", CHANGE, || write(&runtime, &client, &name).or_else(exists));
        expected.push(name);
        set_tier(&api, tier);
        assert_eq!(region.children("cloud-control-plane").len(), members, "{tier}");
        assert_eq!(written(&runtime, &client), expected, "{tier}");
    }
    // An upgrade replaces the members one after the other.
    let mut cluster = api.get(&path_of("c1"));
    cluster["properties"]["kubernetesVersion"] = "1.35.3".into();
    assert_eq!(api.call(Method::PUT, &path_of("c1"), cluster).0, 200);
    let mut failures = 0;
    poll::until("the control plane is upgraded", CHANGE, || {
        failures += usize::from(runtime.block_on(client.get::<Value>(&Gvr::NAMESPACES, "", "default")).is_err());
        let cluster = api.get(&path_of("c1"));
        let state = cluster["properties"]["provisioningState"].clone();
        if state == "Succeeded" { Ok(()) } else { Err(state) }
    });
    assert!(failures <= 3, "{failures} requests failed; each member may cost the one that it was answering");
    let orphans = region.children("cloud-control-plane");
    let region = region.crash();
    poll::until("the data outlive a crash", CHANGE, || {
        let listed = runtime.block_on(client.list::<Value>(&Gvr::CONFIG_MAPS, "default", &ListParams::default()));
        listed.map(drop).map_err(|error| error.to_string())
    });
    // An earlier member that responded would be gone a moment later.
    let runs = |pid: &&i32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| !words.is_empty());
    assert_eq!(orphans.iter().find(runs), None);
    assert_eq!(written(&runtime, &client), expected);
    drop(region);
}
