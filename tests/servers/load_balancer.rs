//! LoadBalancer Services beside other programs on the nodes.

use super::data::shell;
use super::fixture::Fixture;
use super::*;

#[test]
fn a_service_leaves_a_port_to_the_program_that_had_it_first() {
    let mut cluster = Fixture { runtime: Runtime::new().expect("a runtime"), server: Machine::new("first") };
    cluster.server.start(&["--disable=dns,ingress"]);
    let add_node = |number: u8, ports: &str| {
        let metadata = json!({
            "name": format!("node-{number}"),
            "labels": {"kelson.dev/containers": "real"},
            "annotations": {"kelson.dev/listening-ports": ports},
        });
        let status = json!({
            "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}],
            "conditions": [{"type": "Ready", "status": "True"}],
        });
        cluster.create(&Gvr::NODES, json!({"metadata": metadata, "status": status}));
    };
    let addresses_with = |awaited: &str| {
        poll::until(awaited, START, || {
            let status = cluster.get("/api/v1/namespaces/default/services/web")["status"].to_string();
            if status.contains(awaited) { Ok(status) } else { Err(status) }
        })
    };
    add_node(1, "22/TCP,80/TCP");
    add_node(2, "80/UDP,8080/TCP");
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "web"}, "spec": spec}));
    assert!(!addresses_with("192.0.2.2").contains("192.0.2.1"));

    let listen = "kubectl annotate --overwrite node node-2 kelson.dev/listening-ports=80/TCP";
    shell(&cluster.server, listen).expect("a later program");
    add_node(3, "");
    assert!(addresses_with("192.0.2.3").contains("192.0.2.2"));
}
