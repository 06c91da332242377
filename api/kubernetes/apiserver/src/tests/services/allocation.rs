//! IP families, ranges and the repair of allocations.

use kelson_common::cidr;

use super::*;
use crate::protobuf::RangeAllocation;

const SERVICES: &str = "/api/v1/namespaces/default/services";
const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
const BITMAP: &str = "/registry/ranges/servicenodeports";

fn with_ranges(ranges: &[&str]) -> Config {
    let ranges: Vec<_> = ranges.iter().map(|range| cidr::parse(range).unwrap()).collect();
    Config::without_controllers().with_service_ranges(&ranges)
}

fn service(name: &str, mut spec: Value) -> Value {
    spec.as_object_mut().unwrap().entry("ports").or_insert(json!([{"port": 80}]));
    json!({"metadata": {"name": name}, "spec": spec})
}

async fn addresses(cluster: &Cluster) -> i64 {
    cluster.store.count("/registry/ipaddresses/".into()).await.unwrap().0
}

#[tokio::test]
async fn a_service_gains_and_loses_its_second_family() {
    let cluster = Cluster::with(with_ranges(&["fd00:96::/112", "10.96.0.0/16"])).await;
    assert_eq!(cluster.get(&format!("{SERVICES}/kubernetes")).await.ok()["spec"]["clusterIP"], "fd00:96::1");
    let single = cluster.post(SERVICES, service("a", json!({}))).await.ok();
    assert_eq!(single["spec"]["ipFamilies"], json!(["IPv6"]));
    let change = async |spec: Value| cluster.merge(&format!("{SERVICES}/a"), json!({"spec": spec})).await;
    let dual = change(json!({"ipFamilyPolicy": "RequireDualStack"})).await.ok();
    assert_eq!(dual["spec"]["clusterIPs"][0], single["spec"]["clusterIP"]);
    assert!(dual["spec"]["clusterIPs"][1].as_str().unwrap().starts_with("10.96."));
    assert_eq!(addresses(&cluster).await, 3);
    change(json!({"ipFamilies": ["IPv6"]})).await.fails(
        422,
        "Service \"a\" is invalid: spec.ipFamilyPolicy: Invalid value: \"RequireDualStack\": must be 'SingleStack' to \
         release the secondary IP family",
    );
    assert_eq!(change(json!({"ipFamilyPolicy": "SingleStack"})).await.ok()["spec"], single["spec"]);
    // What a refused change has allocated is free again.
    assert_eq!(change(json!({"ipFamilyPolicy": "PreferDualStack", "sessionAffinity": "x"})).await.code, 422);
    assert_eq!(addresses(&cluster).await, 2);
    let external = change(json!({"type": "ExternalName", "externalName": "a.test"})).await.ok();
    assert!(["clusterIPs", "ipFamilies", "internalTrafficPolicy"].iter().all(|name| external["spec"][name].is_null()));
    assert_eq!(addresses(&cluster).await, 1);
}

#[tokio::test]
async fn addresses_come_from_every_range_of_a_configured_family() {
    let cluster = Cluster::with(with_ranges(&["10.0.0.0/30"])).await;
    let create = async |name: &str, spec: Value| cluster.post(SERVICES, service(name, spec)).await;
    assert_eq!(
        create("a", json!({"ipFamilyPolicy": "PreferDualStack"})).await.ok()["spec"]["clusterIPs"],
        json!(["10.0.0.2"])
    );
    let full = "Internal error occurred: failed to allocate a serviceIP for Service \"b\": range is full";
    create("b", json!({})).await.fails(500, full);
    assert_eq!(create("b", json!({"ipFamilies": ["IPv6"]})).await.code, 422);
    let headless = create("h", json!({"clusterIP": "None"})).await.ok();
    assert_eq!(headless["spec"]["ipFamilies"], json!(["IPv4", "IPv6"]));
    cluster.post(RANGES, json!({"metadata": {"name": "more"}, "spec": {"cidrs": ["10.1.0.0/24"]}})).await.ok();
    assert!(create("b", json!({})).await.ok()["spec"]["clusterIP"].as_str().unwrap().starts_with("10.1.0."));
    cluster.delete(&format!("{SERVICES}/b"), json!({})).await.ok();
    let _dual =
        Gateway::start(Arc::new(cluster.store.clone()), with_ranges(&["10.0.0.0/30", "fd00::/120"])).await.unwrap();
    let default = cluster.get(&format!("{RANGES}/kubernetes")).await.ok();
    assert_eq!(default["spec"]["cidrs"], json!(["10.0.0.0/30", "fd00::/120"]));
}

#[tokio::test]
async fn node_ports_are_shared_with_kube_apiserver_and_earlier_releases() {
    let cluster = Cluster::new().await;
    let stored = RangeAllocation { range: "30000-32767".into(), data: vec![2, 0] };
    cluster.store.put(BITMAP.into(), stored.to_json().into(), 0, 0).await.unwrap();
    let record = json!({"metadata": {"creationTimestamp": kelson_wire::kube::timestamp::now()}});
    cluster.store.put("/registry/servicenodeports/30001".into(), record.to_string().into(), 0, 0).await.unwrap();
    for (port, code) in [(30009, 422), (30001, 422), (30000, 201)] {
        let spec = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]});
        assert_eq!(cluster.post(SERVICES, service("a", spec)).await.code, code, "{port}");
    }
    assert_eq!(cluster.stored(BITMAP).await.unwrap()["data"], "AgM=");
    cluster.delete(&format!("{SERVICES}/a"), json!({})).await.ok();
    assert_eq!(cluster.stored(BITMAP).await.unwrap()["data"], "AgI=");
}

#[tokio::test]
async fn missing_allocations_come_back_and_leaked_ones_go() {
    let cluster = Cluster::new().await;
    let spec = json!({"type": "NodePort", "clusterIP": "10.96.0.9", "ports": [{"port": 80, "nodePort": 30000}]});
    cluster.post(SERVICES, service("a", spec)).await.ok();
    let own = "/registry/ipaddresses/10.96.0.9";
    let leaked = "/registry/ipaddresses/10.96.0.8";
    let mut record = cluster.stored(own).await.unwrap();
    (record["metadata"]["name"], record["metadata"]["creationTimestamp"]) =
        (json!("10.96.0.8"), json!("2020-01-01T00:00:00Z"));
    cluster.store.put(leaked.into(), record.to_string().into(), 0, 0).await.unwrap();
    let revision = cluster.store.get(BITMAP.into()).await.unwrap().object.unwrap().mod_revision;
    let wrong = RangeAllocation { range: "30000-32767".into(), data: vec![2] };
    cluster.store.put(BITMAP.into(), wrong.to_json().into(), revision, 0).await.unwrap();
    cluster.delete("/apis/networking.k8s.io/v1/ipaddresses/10.96.0.9", json!({})).await.ok();
    // A port counts as leaked after twice the time that a request may take.
    let keep_interval = Duration::from_millis(50);
    let request_timeout = Duration::from_millis(100);
    let config = Config { keep_interval, request_timeout, ..Config::without_controllers() };
    let _repairing = Gateway::start(Arc::new(cluster.store.clone()), config).await.unwrap();
    poll::until(async || cluster.stored(own).await.is_some() && cluster.stored(leaked).await.is_none()).await;
    poll::until(async || cluster.stored(BITMAP).await.unwrap()["data"] == "AQ==").await;
}

fn with_node_port(name: &str, kind: &str, port: u16) -> Value {
    let mut spec = json!({"type": kind, "ports": [{"port": 80, "nodePort": port}]});
    if kind == "ExternalName" {
        spec["externalName"] = "example.com".into();
    }
    service(name, spec)
}

#[tokio::test]
async fn a_service_with_an_overlong_name_stores_nothing() {
    let cluster = Cluster::new().await;
    cluster.post(SERVICES, with_node_port("a", "NodePort", 30081)).await.ok();
    let written = async || cluster.store.get(BITMAP.into()).await.unwrap().object.unwrap().mod_revision;
    let before = written().await;
    assert_eq!(cluster.post(SERVICES, with_node_port(&"a".repeat(1000), "NodePort", 30080)).await.code, 422);
    assert_eq!(written().await, before);
}

#[tokio::test]
async fn a_port_in_use_is_not_given_out_through_an_external_name_or_a_lost_bit() {
    let cluster = Cluster::new().await;
    cluster.post(SERVICES, with_node_port("a", "NodePort", 30080)).await.ok();
    cluster.post(SERVICES, with_node_port("b", "ExternalName", 30080)).await.ok();
    let changed = cluster.merge(&format!("{SERVICES}/b"), json!({"spec": {"type": "NodePort"}})).await;
    let refusal = |name: &str| {
        format!(
            "Service {name:?} is invalid: spec.ports[0].nodePort: Invalid value: 30080: provided port is already allocated"
        )
    };
    changed.fails(422, &refusal("b"));
    cluster.delete(&format!("{SERVICES}/b"), json!({})).await.ok();
    let bitmap = cluster.store.get(BITMAP.into()).await.unwrap().object.unwrap();
    cluster.store.delete(bitmap.key, bitmap.mod_revision).await.unwrap();
    cluster.post(SERVICES, with_node_port("c", "NodePort", 30080)).await.fails(422, &refusal("c"));
}

#[tokio::test]
async fn a_first_family_is_added_only_to_the_range_of_an_earlier_release() {
    let v4 = "10.96.0.0/16";
    let v6 = "fd00::/108";
    let key = "/registry/servicecidrs/kubernetes";
    for (is_earlier, configured, expected) in
        [(false, [v4, v6], json!([v4, v6])), (false, [v6, v4], json!([v4])), (true, [v6, v4], json!([v4, v6]))]
    {
        let first = Cluster::with(with_ranges(&[v4])).await;
        if is_earlier {
            let mut range = first.stored(key).await.unwrap();
            range["metadata"].as_object_mut().unwrap().remove("managedFields").unwrap();
            let revision = first.store.get(key.into()).await.unwrap().object.unwrap().mod_revision;
            first.store.put(key.into(), range.to_string().into(), revision, 0).await.unwrap();
        }
        let store = first.store.clone();
        drop(first);
        // The range is brought up to date before the start returns.
        let gateway = Gateway::start(Arc::new(store.clone()), with_ranges(&configured)).await.unwrap();
        let range = Cluster { store, gateway }.stored(key).await.unwrap();
        assert_eq!(range["spec"]["cidrs"], expected, "{is_earlier} {configured:?}");
    }
}
