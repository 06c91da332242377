//! A fork, a restore and sleep with real processes. `make forks` has the longer scenarios.

use kelson_wire::kube::{ApiError, Gvr, ListParams};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{CHANGE, Region, path_of};
use crate::poll;

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_is_forked_restored_to_a_time_and_woken_by_a_client() {
    let region = Region::start(&[]);
    let runtime = Runtime::new().expect("a runtime");
    let add = |cluster: &str, name: &str| {
        let client = region.client(cluster);
        let object = json!({"metadata": {"name": name, "labels": {"own": ""}}});
        runtime.block_on(client.create::<Value>(&Gvr::CONFIG_MAPS, "default", &object)).expect("a ConfigMap");
    };
    let names = |cluster: &str| -> Vec<Value> {
        let client = region.client(cluster);
        let own = ListParams { label_selector: "own".into(), ..Default::default() };
        // A wake can take longer than the client waits for its TLS handshake.
        let list = || runtime.block_on(client.list::<Value>(&Gvr::CONFIG_MAPS, "default", &own));
        let list = poll::until("a list", CHANGE, list);
        list.items.iter().map(|object| object["metadata"]["name"].clone()).collect()
    };
    region.run(&["create", "c", "--nodes", "1"]);
    let api = region.api();
    let policy = format!("{}/backupPolicies/default", path_of("c"));
    let latest = || api.get(&policy)["properties"]["latestRestoreTime"].as_str().map(String::from).ok_or("none");
    // The first checkpoint is made in the background. The next change is only in its journal.
    poll::until("the first backup", CHANGE, latest);
    add("c", "early");
    let time = latest().expect("a time");
    add("c", "late");
    region.run(&["fork", "c", "copy"]);
    region.run(&["restore", "c", "--time", &time]);
    add("copy", "own");
    assert_eq!(names("c"), ["early"]);
    region.run(&["delete", "c"]);
    let nodes = runtime.block_on(region.client("copy").list::<Value>(&Gvr::NODES, "", &ListParams::default()));
    let node = nodes.expect("the nodes").items[0]["metadata"]["name"].as_str().expect("a name").to_owned();

    // The connections of earlier clients may still be open, and wake it.
    poll::until("the fork has no process", CHANGE, || {
        region.run(&["sleep", "copy"]);
        let processes = [region.children("cloud-control-plane"), region.children("cloud-nodes")].concat();
        if processes.is_empty() { Ok(()) } else { Err(processes) }
    });
    // These requests need the kubelet, which starts after the API server.
    let client = region.client("copy");
    let first_response = async |path: &str| match client.get_path::<Value>(path, &[]).await {
        Err(error) if !matches!(error, ApiError::Status { .. }) => Err(error),
        response => Ok(response.expect(path)),
    };
    let pods = format!("/api/v1/nodes/{node}/proxy/pods");
    let usage = "/apis/metrics.k8s.io/v1beta1/nodes";
    let (pods, usage) = poll::until("a connection", CHANGE, || {
        runtime.block_on(async { tokio::try_join!(first_response(&pods), first_response(usage)) })
    });
    assert_eq!((&pods["kind"], &usage["items"][0]["metadata"]["name"]), (&json!("PodList"), &json!(node)));
    assert_eq!(names("copy"), ["early", "late", "own"]);
}
