//! A cluster from its creation to its end, with the region's own commands.

use kelson_wire::kube::{Gvr, ListParams};
use serde_json::Value;

use super::{CHANGE, Region, path_of};
use crate::poll;

fn nodes(region: &Region, cluster: &str) -> Vec<Value> {
    let client = region.client(cluster);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let nodes =
        runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &ListParams::default())).expect("a list of nodes");
    nodes.items
}

#[test]
fn a_cluster_lives_through_every_command_and_a_crash() {
    let region = Region::start(&[]);
    region.run(&["create", "c1", "--node-count", "2"]);
    let created = nodes(&region, "c1");
    assert_eq!(created.len(), 2);
    let labels = &created[0]["metadata"]["labels"];
    assert_eq!((&labels["kubernetes.azure.com/mode"], &labels["agentpool"]), (&"system".into(), &"nodepool1".into()));
    region.run(&["scale", "c1", "--node-count", "4"]);
    assert_eq!(nodes(&region, "c1").len(), 4);
    assert!(region.run(&["list"]).lines().any(|line| line.contains("c1") && line.contains("Succeeded")));

    let region = region.crash();
    let scratch = region.folder.path().join("scratch.kubeconfig").display().to_string();
    poll::until("the cluster runs again", CHANGE, || {
        let output = region.cluster(&["credentials", "c1", "--kubeconfig", &scratch]);
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() { Ok(()) } else { Err(text) }
    });
    assert_eq!(nodes(&region, "c1").len(), 4, "nodes and data outlive the crash");

    region.run(&["stop", "c1"]);
    assert!(
        !region.cluster(&["scale", "c1", "--node-count", "1"]).status.success(),
        "a stopped cluster stays as it is"
    );
    region.run(&["start", "c1"]);
    assert_eq!(nodes(&region, "c1").len(), 4);
    // A meter is listed from its first full second on.
    poll::until("all meters are listed", CHANGE, || {
        let cost = region.run(&["cost"]);
        let is_complete = ["Standard_D4ds_v5", "control-plane-free", "total"].iter().all(|meter| cost.contains(meter));
        if is_complete { Ok(()) } else { Err(cost) }
    });
    region.run(&["delete", "c1"]);
    assert_eq!(region.api().get(&path_of("c1"))["error"]["code"], "ResourceNotFound");
    assert_eq!(std::fs::read_dir(region.path("clusters")).expect("the folder").count(), 0, "nothing is left");
}

#[test]
fn clusters_share_nothing() {
    let region = Region::start(&[]);
    region.run(&["create", "one", "--node-count", "1"]);
    region.run(&["create", "two", "--node-count", "1"]);
    let read = |cluster: &str| std::fs::read_to_string(region.credentials(cluster)).expect("a kubeconfig");
    let field = |config: &str, name: &str| {
        config.lines().find_map(|line| Some(line.trim().strip_prefix(name)?.trim().to_owned())).expect("the field")
    };
    let one = read("one");
    let two = read("two");
    for name in ["certificate-authority-data:", "server:", "client-key-data:"] {
        assert_ne!(field(&one, name), field(&two, name), "{name}");
    }
    let names = |cluster: &str| -> Vec<String> {
        nodes(&region, cluster).iter().map(|node| node["metadata"]["name"].to_string()).collect()
    };
    assert_ne!(names("one"), names("two"));
}
