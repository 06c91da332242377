//! The invariants of the ingress, against an API server in this process.

use tokio_util::sync::{CancellationToken, DropGuard};

use super::definitions::{BUNDLE_VERSION, DEFINITIONS, MANAGER};
use super::*;
use crate::tests::Cluster;

const CONTROLLER: &str = "kube-system/kelson-ingress";
const GATEWAY_CLASSES: Gvr = Gvr { resource: "gatewayclasses", kind: "GatewayClass", namespaced: false, ..GATEWAYS };
const GRANTS: &str = "referencegrants.gateway.networking.k8s.io";

fn start(cluster: &Cluster, disabled: &str) -> DropGuard {
    let stop = CancellationToken::new();
    let info = ClusterInfo { disabled: vec![disabled.into()], ..ClusterInfo::default() };
    tokio::spawn(crate::run(cluster.admin.clone(), info, stop.clone()));
    stop.drop_guard()
}

async fn add_ingress(cluster: &Cluster, name: &str, class: Option<&str>) {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let spec = json!({"ingressClassName": class, "defaultBackend": backend});
    cluster.create(&INGRESSES, json!({"metadata": {"name": name}, "spec": spec})).await;
}

async fn until_listed(cluster: &Cluster, resource: &str) {
    cluster.until(&Gvr::CONFIG_MAPS, CONTROLLER, |list| list.to_string().contains(resource)).await;
}

fn is_default(class: &Value) -> bool {
    class["metadata"]["annotations"][IS_DEFAULT] == "true"
}

#[tokio::test]
async fn the_class_is_the_default_of_a_new_cluster_until_there_is_another() {
    let cluster = Cluster::start().await;
    let _running = start(&cluster, "a-part-of-a-later-release");
    until_listed(&cluster, "ingressclasses").await;
    assert!(is_default(&cluster.get(&CLASSES, CLASS).await));
    assert!(cluster.get(&DEFINITIONS, GRANTS).await.is_null());

    cluster.create(&CLASSES, ingress_class(json!({"name": "own", "annotations": {IS_DEFAULT: "true"}}))).await;
    cluster.until(&CLASSES, CLASS, |class| !is_default(class)).await;
    assert!(is_default(&cluster.get(&CLASSES, "own").await));
}

#[tokio::test]
async fn an_existing_cluster_keeps_its_ports_until_an_ingress_names_the_class() {
    let cluster = Cluster::start().await;
    cluster.add_node("a", "192.0.2.1").await;
    add_ingress(&cluster, "plain", None).await;
    add_ingress(&cluster, "own", Some("traefik")).await;
    let _running = start(&cluster, "gateway-api");
    until_listed(&cluster, "ingressclasses").await;
    assert!(!is_default(&cluster.get(&CLASSES, CLASS).await));
    assert!(cluster.get(&Gvr::SERVICES, CONTROLLER).await.is_null());

    add_ingress(&cluster, "new", Some(CLASS)).await;
    let controller = cluster.until(&Gvr::DEPLOYMENTS, CONTROLLER, |one| one["spec"]["replicas"] == 1).await;
    assert!(!controller.to_string().contains("KUBERNETESGATEWAY"));
    assert!(cluster.get(&DEFINITIONS, GRANTS).await.is_null());
    cluster.client.delete(&INGRESSES, "default", "new", &json!({})).await.unwrap();
    cluster.add_node("b", "192.0.2.2").await;
    cluster.until(&Gvr::DEPLOYMENTS, CONTROLLER, |one| one["spec"]["replicas"] == 2).await;
}

#[tokio::test]
async fn the_image_and_the_replicas_of_an_administrator_outlive_a_new_ca() {
    let cluster = Cluster::start().await;
    let state = ClusterState { has_node: true, has_two_nodes: true, has_ingress: true, ..ClusterState::default() };
    let spec_with = async |ca: &str| {
        let info = ClusterInfo { ca_bundle: ca.into(), disabled: vec!["gateway-api".into()], ..ClusterInfo::default() };
        let client = Client::new(cluster.admin.clone(), "kelson-addons");
        let inventory = Inventory::new(cluster.admin.clone(), NAME);
        let addon = IngressAddon { client: &client, info: &info, inventory, gateways_served: Notify::new() };
        addon.sync(state).await.unwrap();
        cluster.get(&Gvr::DEPLOYMENTS, CONTROLLER).await["spec"].take()
    };
    let mut edited = spec_with("first").await;
    edited["template"]["spec"]["containers"][0]["image"] = json!("mirror.test/traefik");
    for (part, spec) in [("", edited.clone()), ("scale", json!({"replicas": 1}))] {
        let patch = json!({"spec": spec});
        cluster
            .client
            .patch::<Value>(&Gvr::DEPLOYMENTS, "kube-system", NAME, part, PatchKind::Merge, &patch)
            .await
            .unwrap();
    }

    for ca in ["second", "third"] {
        let spec = spec_with(ca).await;
        assert_ne!(spec["template"]["metadata"], edited["template"]["metadata"]);
        assert_eq!(spec["template"]["spec"], edited["template"]["spec"]);
        assert_eq!(spec["replicas"], 1);
    }
}

#[tokio::test]
async fn a_gateway_starts_the_controller_and_outlives_it() {
    let cluster = Cluster::start().await;
    cluster.add_node("a", "192.0.2.1").await;
    let running = start(&cluster, "dns");
    until_listed(&cluster, "gatewayclasses").await;
    let is_served = async || cluster.client.list::<Value>(&GATEWAYS, "", &Default::default()).await.ok();
    crate::tests::until(is_served).await;
    let spec = json!({"gatewayClassName": CLASS, "listeners": [{"name": "web", "port": 80, "protocol": "HTTP"}]});
    let gateway = cluster.create(&GATEWAYS, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    until_listed(&cluster, "deployments").await;
    assert!(cluster.get(&Gvr::DEPLOYMENTS, CONTROLLER).await.to_string().contains("KUBERNETESGATEWAY"));

    drop(running);
    let _running = start(&cluster, "ingress");
    cluster.until(&Gvr::CONFIG_MAPS, CONTROLLER, |list| list["data"]["objects"] == "{}").await;
    for (resource, key) in [(Gvr::DEPLOYMENTS, CONTROLLER), (Gvr::SERVICES, CONTROLLER), (GATEWAY_CLASSES, CLASS)] {
        assert!(cluster.get(&resource, key).await.is_null(), "{}", resource.kind);
    }
    assert_eq!(cluster.get(&GATEWAYS, "web").await, gateway);
    assert!(definitions::sync(&cluster.client, false).await.unwrap());
}

#[tokio::test]
async fn only_older_definitions_that_no_user_has_written_are_replaced() {
    let cluster = Cluster::start().await;
    let version_after_sync = async || {
        crate::tests::until(async || definitions::sync(&cluster.client, true).await.ok()).await;
        cluster.get(&DEFINITIONS, GRANTS).await["metadata"]["annotations"][BUNDLE_VERSION].clone()
    };
    let own = version_after_sync().await;
    for (manager, version, is_kept) in
        [(MANAGER, "v1.0.0", false), (MANAGER, "v1.100.0", true), ("helm", "v1.0.0", true)]
    {
        let client = cluster.client.clone().with_field_manager(manager);
        let patch = json!({"metadata": {"annotations": {BUNDLE_VERSION: version}}});
        client.patch::<Value>(&DEFINITIONS, "", GRANTS, "", PatchKind::Merge, &patch).await.unwrap();
        assert_eq!(version_after_sync().await, if is_kept { json!(version) } else { own.clone() }, "{manager}");
    }

    let missing = "tlsroutes.gateway.networking.k8s.io";
    cluster.client.delete(&DEFINITIONS, "", missing, &json!({})).await.unwrap();
    cluster.until(&DEFINITIONS, missing, Value::is_null).await;
    assert!(!definitions::sync(&cluster.client, true).await.unwrap());
    assert!(cluster.get(&DEFINITIONS, missing).await.is_null());
}

#[tokio::test]
async fn an_older_definition_gets_the_spec_of_this_release() {
    let cluster = Cluster::start().await;
    let spec_after_sync = async || {
        crate::tests::until(async || definitions::sync(&cluster.client, true).await.ok()).await;
        cluster.get(&DEFINITIONS, GRANTS).await["spec"].take()
    };
    let own = spec_after_sync().await;

    let metadata = json!({"annotations": {BUNDLE_VERSION: "v1.0.0"}});
    let patch = json!({"metadata": metadata, "spec": {"names": {"shortNames": ["earlier"]}}});
    let client = cluster.client.clone().with_field_manager(MANAGER);
    client.patch::<Value>(&DEFINITIONS, "", GRANTS, "", PatchKind::Merge, &patch).await.unwrap();
    assert_eq!(spec_after_sync().await, own);
}
