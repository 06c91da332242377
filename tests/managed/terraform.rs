//! The client library of Terraform's provider for Azure.

use std::collections::BTreeSet;
use std::process::Command;

use kelson_wire::kube::{Gvr, ListParams};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::Region;
use crate::cluster::peer_file;
use crate::program::Program;

/// Longest run of each half on a busy machine, in seconds.
const HALF: u64 = 240;

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn terraforms_client_manages_clusters() {
    let Some(session) = peer_file("session-terraform", "the client library of Terraform's provider") else { return };
    let region = Region::start(&[]);
    let kubeconfig = region.folder.path().join("terraform.kubeconfig");
    let mut command = Command::new(session);
    command.arg(&region.url).arg(region.path("connection.json")).arg(&kubeconfig);
    command.env("SSL_CERT_FILE", region.path("pki/ca.crt"));
    let (mut program, input) = Program::start_with_input("Terraform's client", &mut command);
    program.wait_for("created", HALF);
    let client = crate::scheduler::world::client(&kubeconfig);
    let runtime = Runtime::new().expect("a runtime");
    let service: Value = runtime.block_on(client.get(&Gvr::SERVICES, "default", "kubernetes")).expect("the Service");
    assert_eq!(service["spec"]["clusterIP"], "172.20.0.1");
    let nodes = runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &ListParams::default())).expect("nodes").items;
    let ranges: BTreeSet<&str> = nodes.iter().filter_map(|node| node["spec"]["podCIDR"].as_str()).collect();
    assert_eq!(ranges, BTreeSet::from(["10.244.0.0/24", "10.244.1.0/24", "10.244.2.0/24"]));
    // The client goes on and deletes the cluster.
    drop(input);
    let status = program.ended(HALF);
    assert!(status.success(), "{status}: {}", program.errors());
}
