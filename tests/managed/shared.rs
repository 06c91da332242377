//! A region at an address that other machines reach. Further loopback addresses stand for such addresses.

use std::net::{SocketAddr, TcpStream};

use http::Method;
use kelson_wire::kube::Kubeconfig;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{CHANGE, Region, path_of, start};
use crate::cluster::free_port;
use crate::poll;

fn region_at(folder: TempDir, ip: &str) -> Region {
    let listen = format!("{ip}:{}", free_port());
    Region { program: start(&folder, &listen, &[]), folder, url: format!("https://{listen}") }
}

/// The address in the kubeconfig of a cluster, once it works.
fn reached_at(region: &Region, cluster: &str) -> SocketAddr {
    let api = region.api();
    let path = format!("{}/listClusterUserCredential", path_of(cluster));
    poll::until("the cluster runs", CHANGE, || match api.call(Method::POST, &path, Value::Null) {
        (200, _) => Ok(()),
        (_, error) => Err(error),
    });
    api.runtime.block_on(region.client(cluster).get_path::<Value>("/api/v1/nodes", &[])).expect("the nodes");
    let server = Kubeconfig::load(&region.credentials(cluster)).expect("a kubeconfig").server;
    server.trim_start_matches("https://").parse().expect("an address")
}

#[test]
fn clusters_follow_the_address_of_their_region_and_test_clusters_stay_local() {
    let region = region_at(tempfile::tempdir().expect("a folder"), "127.0.0.2");
    region.run(&["create", "test", "--nodes", "1"]);
    let local = reached_at(&region, "test");
    assert_eq!(local.ip().to_string(), "127.0.0.1");
    assert!(TcpStream::connect(("127.0.0.2", local.port())).is_err());

    let api = region.api();
    api.call(Method::PUT, &path_of("c"), json!({"properties": {"agentPoolProfiles": [{"name": "a"}]}}));
    assert_eq!(api.settled(&path_of("c"))["properties"]["fqdn"], "127.0.0.2");
    assert_eq!(reached_at(&region, "c").ip().to_string(), "127.0.0.2");

    region.program.kill();
    let moved = region_at(region.folder, "127.0.0.3");
    assert_eq!(reached_at(&moved, "c").ip().to_string(), "127.0.0.3");
    assert_eq!(reached_at(&moved, "test"), local);
}
