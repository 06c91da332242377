//! Node ports, and the endpoints of the `kubernetes` Service.

mod allocation;

use std::net::SocketAddr;

use super::*;

#[tokio::test]
async fn a_node_port_belongs_to_one_service() {
    let cluster = Cluster::new().await;
    let services = "/api/v1/namespaces/default/services";
    let service = |name: &str, mut spec: Value, ports: Value| {
        spec["ports"] = ports;
        json!({"metadata": {"name": name}, "spec": spec})
    };
    let claims = async || cluster.store.count("/registry/servicenodeports/".into()).await.unwrap().0;
    let asked = json!([{"port": 80, "nodePort": 30080}]);
    cluster.post(services, service("a", json!({"type": "NodePort"}), asked.clone())).await.ok();
    let unallocated = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false});
    let udp = json!([{"port": 80, "nodePort": 30080, "protocol": "UDP"}]);
    for (spec, ports) in [(unallocated.clone(), &asked), (json!({"type": "NodePort"}), &udp)] {
        let refused = cluster.post(services, service("b", spec, ports.clone())).await;
        let taken = "Service \"b\" is invalid: spec.ports[0].nodePort: Invalid value: 30080: provided port is already allocated";
        refused.fails(422, taken);
    }
    let other = json!([{"port": 80, "nodePort": 30081}, {"port": 81, "name": "none"}]);
    let mut other = service("b", unallocated, other);
    other["spec"]["ports"][0]["name"] = json!("p");
    let made = cluster.post(services, other).await.ok();
    assert_eq!(made["spec"]["ports"][1]["nodePort"], Value::Null);
    assert_eq!(claims().await, 2);
    // One number serves all protocols of a port.
    let dns = json!([{"name": "t", "port": 53}, {"name": "u", "port": 53, "protocol": "UDP"}]);
    let dns = cluster.post(services, service("dns", json!({"type": "NodePort"}), dns)).await.ok();
    assert_eq!(dns["spec"]["ports"][0]["nodePort"], dns["spec"]["ports"][1]["nodePort"]);
    let local = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"});
    let local = cluster.post(services, service("local", local, json!([{"port": 80}]))).await.ok();
    assert!(local["spec"]["healthCheckNodePort"].as_i64().unwrap() >= 30000);
    assert_eq!(claims().await, 5);
    for name in ["b", "dns", "local"] {
        cluster.delete(&format!("{services}/{name}"), json!({})).await.ok();
    }
    assert_eq!(claims().await, 1);
}

#[tokio::test]
async fn node_ports_of_earlier_versions_stay_claimed() {
    let store = ModelStore::new();
    let put = async |key: &str, value: Value| {
        store.put(key.to_string().into(), value.to_string().into(), 0, 0).await.unwrap();
    };
    // Earlier versions claimed by protocol, and let another Service take or free the claim.
    for (name, port) in [("claimed", 30080), ("unclaimed", 30081)] {
        let ports = json!([{"port": 80, "nodePort": port, "protocol": "TCP"}]);
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"},
            "spec": {"type": "NodePort", "clusterIP": "None", "ports": ports}});
        put(&format!("/registry/services/specs/default/{name}"), service).await;
    }
    put("/registry/servicenodeports/tcp-30080", json!({"metadata": {"name": "tcp-30080"}})).await;
    let gateway = Gateway::start(Arc::new(store.clone()), Config::without_controllers()).await.unwrap();
    let cluster = Cluster { store, gateway };
    let services = "/api/v1/namespaces/default/services";
    for port in [30080, 30081] {
        let service = json!({"metadata": {"name": "late"}, "spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]}});
        assert_eq!(cluster.post(services, service).await.code, 422, "{port}");
    }
    cluster.delete(&format!("{services}/claimed"), json!({})).await.ok();
    assert_eq!(cluster.store.count("/registry/servicenodeports/".into()).await.unwrap().0, 1);
}

#[tokio::test]
async fn the_kubernetes_service_leads_to_every_live_api_server() {
    let config = |port: u16| Config {
        advertise: SocketAddr::from(([10, 0, 0, 1], port)),
        keep_interval: Duration::from_millis(10),
        ..Config::without_controllers()
    };
    let cluster = Cluster::with(config(6443)).await;
    let second = Gateway::start(Arc::new(cluster.store.clone()), config(7443)).await.unwrap();
    let ports = async || -> Vec<Value> {
        let endpoints = cluster.get("/api/v1/namespaces/default/endpoints/kubernetes").await.ok();
        let subsets = endpoints["subsets"].as_array().cloned().unwrap_or_default();
        subsets.iter().map(|subset| subset["ports"][0]["port"].clone()).collect()
    };
    let slices = async || {
        let path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
        cluster.get(path).await.ok()["items"].as_array().unwrap().len()
    };
    let until = async |wanted: &[u16], dead: &'static str| {
        let reached = async {
            while ports().await != wanted || slices().await != wanted.len() {
                if let Some(object) = cluster.store.get(dead.into()).await.unwrap().object {
                    cluster.store.expire_lease(object.lease);
                }
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, reached).await.expect("the endpoints in time");
    };
    until(&[6443, 7443], "none").await;
    drop(second);
    // It cannot renew its lease any more.
    until(&[6443], "/registry/masterleases/10.0.0.1:7443").await;
}

#[tokio::test]
async fn the_mode_of_an_address_gets_its_default_by_the_type_in_the_request() {
    let cluster = Cluster::new().await;
    let services = "/api/v1/namespaces/default/services";
    let path = format!("{services}/a/status");
    let mut service = json!({"metadata": {"name": "a"}, "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    cluster.post(services, service.clone()).await.ok();
    let status = |address: &str| json!({"loadBalancer": {"ingress": [{"ip": address}]}});

    let without_spec = json!({"metadata": {"name": "a"}, "status": status("192.0.2.1")});
    cluster.put(&path, without_spec).await.fails_with(422, "status.loadBalancer.ingress[0].ipMode: Required value");

    service["status"] = status("192.0.2.1");
    let replaced = cluster.put(&path, service).await.ok();
    let patched = cluster.merge(&path, json!({"status": status("192.0.2.2")})).await.ok();
    for written in [replaced, patched] {
        assert_eq!(written["status"]["loadBalancer"]["ingress"][0]["ipMode"], "VIP");
    }
}
