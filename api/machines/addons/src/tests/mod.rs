//! The add-ons against an API server in this process.

mod pruning;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelson_kube::{Config, Gateway, User};
use kelson_node::discovery::ClusterInfo;
use kelson_node::objects::{DELETED_VOLUMES, VOLUME_DIR, VOLUMES};
use kelson_wire::kube::{Client, Gvr, ListParams, PatchKind, Transport};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::inventory::{GracePeriod, Inventory};
use crate::local_volumes::{CLAIMS, CLASSES};
use crate::manifests;

pub struct Cluster {
    _gateway: Gateway,
    pub admin: Arc<dyn Transport>,
    pub client: Client,
}

impl Cluster {
    pub async fn start() -> Cluster {
        let gateway = Gateway::start(Arc::new(ModelStore::default()), Config::default()).await.unwrap();
        let admin = gateway.transport(User::new("admin", &["system:masters"]));
        let cluster = Cluster { _gateway: gateway, client: Client::new(admin.clone(), "test"), admin };
        for name in ["default", "kube-system"] {
            cluster.until(&Gvr::NAMESPACES, name, |namespace| !namespace.is_null()).await;
        }
        cluster
    }

    /// `null` if the object does not exist.
    pub async fn get(&self, resource: &Gvr, key: &str) -> Value {
        let (namespace, name) = key.split_once('/').unwrap_or(("default", key));
        match self.client.get(resource, namespace, name).await {
            Err(error) if error.is_not_found() => Value::Null,
            object => object.unwrap(),
        }
    }

    pub async fn until(&self, resource: &Gvr, key: &str, holds: impl Fn(&Value) -> bool) -> Value {
        until(async || Some(self.get(resource, key).await).filter(&holds)).await
    }

    pub async fn create(&self, resource: &Gvr, mut object: Value) -> Value {
        (object["apiVersion"], object["kind"]) = (json!(resource.api_version()), json!(resource.kind));
        self.client.create(resource, "default", &object).await.unwrap()
    }

    /// `path` is a name, or `NAME/status`.
    async fn patch(&self, resource: &Gvr, path: &str, patch: Value) {
        let (name, subresource) = path.split_once('/').unwrap_or((path, ""));
        self.client.patch::<Value>(resource, "default", name, subresource, PatchKind::Merge, &patch).await.unwrap();
    }

    pub async fn add_node(&self, name: &str, address: &str) {
        let labels = json!({"kelson.dev/containers": "real", "kubernetes.io/hostname": name});
        let status = json!({
            "addresses": [{"type": "InternalIP", "address": address}],
            "conditions": [{"type": "Ready", "status": "True"}],
        });
        let metadata = json!({"name": name, "labels": labels, "annotations": {VOLUME_DIR: "/volumes"}});
        self.create(&Gvr::NODES, json!({"metadata": metadata, "status": status})).await;
        self.patch(&Gvr::NODES, name, json!({"spec": {"taints": null}})).await;
    }

    async fn sync(&self, server: &str, folder: &Path) -> anyhow::Result<()> {
        let inventory = Inventory::new(self.admin.clone(), server);
        manifests::sync(&inventory, folder, manifests::list(folder)?, &mut GracePeriod::default()).await
    }
}

pub async fn until<T>(look: impl AsyncFn() -> Option<T>) -> T {
    let mut interval = tokio::time::interval(Duration::from_millis(20));
    let found = async {
        loop {
            interval.tick().await;
            if let Some(found) = look().await {
                return found;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), found).await.expect("the state is reached")
}

#[tokio::test]
async fn the_refusal_of_a_secret_names_the_field_and_not_its_value() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    for content in ["{pin: 739184}", "{pin: [a739184]}", "pin=739184"] {
        let secret = format!("{{apiVersion: v1, kind: Secret, metadata: {{name: bank}}, stringData: {content}}}");
        std::fs::write(folder.path().join("bank.yaml"), secret).unwrap();

        let refusal = format!("{:#}", cluster.sync("one", folder.path()).await.unwrap_err());
        assert!(refusal.contains("stringData") && !refusal.contains("739184"), "{refusal}");
    }
}

#[tokio::test]
async fn manifests_are_applied_updated_and_pruned() {
    let cluster = Cluster::start().await;
    let one = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let one = one.path();
    let other = other.path();
    let write = |folder: &Path, name: &str, value: &str| {
        let text = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}, data: {{key: {value}}}}}");
        std::fs::write(folder.join(format!("{name}.yaml")), text).unwrap();
    };
    let values = async || {
        let mut values = Vec::new();
        for name in ["own", "shared", "kept"] {
            values.push(cluster.get(&Gvr::CONFIG_MAPS, name).await["data"]["key"].clone());
        }
        Value::from(values)
    };
    ["own", "shared", "kept"].iter().for_each(|name| write(one, name, "first"));
    write(other, "shared", "first");
    cluster.sync("one", one).await.unwrap();
    cluster.sync("other", other).await.unwrap();
    assert_eq!(values().await, json!(["first", "first", "first"]));

    let edit = json!({"metadata": {"annotations": {"kelson.dev/prune": "false"}}, "data": {"key": "edited"}});
    cluster.patch(&Gvr::CONFIG_MAPS, "kept", edit).await;
    cluster.client.delete(&Gvr::CONFIG_MAPS, "default", "shared", &json!({})).await.unwrap();
    write(one, "own", "second");
    cluster.sync("one", one).await.unwrap();
    assert_eq!(values().await, json!(["second", "first", "edited"]));

    // Nothing is deleted while a file is broken or refused.
    ["shared.yaml", "kept.yaml"].iter().for_each(|name| std::fs::remove_file(one.join(name)).unwrap());
    for mistake in ["[", "[list]"] {
        write(one, "own", mistake);
        assert!(format!("{:#}", cluster.sync("one", one).await.unwrap_err()).contains("own.yaml"));
        assert_eq!(values().await, json!(["second", "first", "edited"]));
    }
    std::fs::remove_file(one.join("own.yaml")).unwrap();
    cluster.sync("one", one).await.unwrap();
    assert_eq!(values().await, json!([null, "first", "edited"]));
    std::fs::remove_file(other.join("shared.yaml")).unwrap();
    cluster.sync("other", other).await.unwrap();
    assert_eq!(values().await, json!([null, null, "edited"]));
}

#[tokio::test]
async fn workloads_get_dns_a_load_balancer_and_a_volume_until_these_are_switched_off() {
    let cluster = Cluster::start().await;
    cluster.add_node("a", "192.0.2.1").await;
    let stop = CancellationToken::new();
    let info = ClusterInfo {
        cluster_dns: "10.96.0.10".parse().ok(),
        disabled: vec!["ingress".into()],
        ..ClusterInfo::default()
    };
    let running = tokio::spawn(crate::run(cluster.admin.clone(), info, stop.clone()));
    cluster.until(&Gvr::DEPLOYMENTS, "kube-system/coredns", |dns| dns["spec"]["replicas"] == 1).await;
    cluster.add_node("b", "192.0.2.2").await;
    cluster.until(&Gvr::DEPLOYMENTS, "kube-system/coredns", |dns| dns["spec"]["replicas"] == 2).await;

    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    let has_addresses = |service: &Value| service["status"]["loadBalancer"]["ingress"][1]["ip"] == "192.0.2.2";
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    cluster.until(&Gvr::SERVICES, "web", has_addresses).await;
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "next"}, "spec": spec})).await;
    warning(&cluster, "port 80/TCP is in use by the Service default/web").await;
    cluster.client.delete(&Gvr::SERVICES, "default", "web", &json!({})).await.unwrap();
    cluster.until(&Gvr::SERVICES, "next", has_addresses).await;

    volumes_come_and_go(&cluster).await;

    cluster
        .until(&Gvr::CONFIG_MAPS, "kube-system/kelson-addons", |list| list.to_string().contains("deployments"))
        .await;
    stop.cancel();
    running.await.unwrap().unwrap();
    let info = ClusterInfo {
        disabled: vec!["dns".into(), "local-storage".into(), "ingress".into()],
        ..ClusterInfo::default()
    };
    tokio::spawn(crate::run(cluster.admin.clone(), info, CancellationToken::new()));
    cluster.until(&Gvr::DEPLOYMENTS, "kube-system/coredns", Value::is_null).await;
    cluster.until(&CLASSES, "local-path", Value::is_null).await;
}

#[tokio::test]
async fn a_load_balancer_waits_for_the_host_port_of_another_pod() {
    let cluster = Cluster::start().await;
    cluster.add_node("a", "192.0.2.1").await;
    cluster.create(&Gvr::SERVICE_ACCOUNTS, json!({"metadata": {"name": "web"}})).await;
    let container = json!({"name": "web", "image": "web", "ports": [{"containerPort": 8080, "hostPort": 80}]});
    let spec = json!({"nodeName": "a", "serviceAccountName": "web", "containers": [container]});
    cluster.create(&Gvr::PODS, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "shop"}, "ports": [{"port": 80}]});
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "shop"}, "spec": spec})).await;
    let info = ClusterInfo { disabled: vec!["dns".into(), "ingress".into()], ..ClusterInfo::default() };
    tokio::spawn(crate::run(cluster.admin.clone(), info, CancellationToken::new()));
    warning(&cluster, "on the node a has 80/TCP").await;

    cluster.patch(&Gvr::PODS, "web", json!({"metadata": {"labels": {"app": "shop"}}})).await;
    cluster
        .until(&Gvr::SERVICES, "shop", |shop| shop["status"]["loadBalancer"]["ingress"][0]["ip"] == "192.0.2.1")
        .await;
}

async fn warning(cluster: &Cluster, text: &str) {
    until(async || {
        let events = cluster.client.list::<Value>(&Gvr::EVENTS, "default", &ListParams::default()).await.unwrap();
        events.items.iter().any(|event| event["message"].as_str().is_some_and(|all| all.contains(text))).then_some(())
    })
    .await;
}

/// The test acts as scheduler, binder and node.
async fn volumes_come_and_go(cluster: &Cluster) {
    let claim = async |name: &str, node: &str, mode: &str| {
        let annotations = json!({
            "volume.kubernetes.io/storage-provisioner": "kelson.dev/local-path",
            "volume.kubernetes.io/selected-node": node,
        });
        let resources = json!({"requests": {"storage": "1Gi"}});
        let spec = json!({"storageClassName": "local-path", "accessModes": [mode], "resources": resources});
        let claim =
            cluster.create(&CLAIMS, json!({"metadata": {"name": name, "annotations": annotations}, "spec": spec}));
        format!("pvc-{}", claim.await["metadata"]["uid"].as_str().unwrap())
    };
    let name = claim("data", "b", "ReadWriteOnce").await;
    let volume = cluster.until(&VOLUMES, &name, |volume| !volume.is_null()).await;
    assert_eq!(volume["spec"]["local"]["path"], format!("/volumes/{name}"));
    assert_eq!(
        volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0]["values"][0],
        "b"
    );
    claim("lost", "absent", "ReadWriteOnce").await;
    let is_unselected =
        |claim: &Value| claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"].is_null();
    cluster.until(&CLAIMS, "lost", is_unselected).await;

    cluster.client.delete(&CLAIMS, "default", "data", &json!({})).await.unwrap();
    cluster.patch(&VOLUMES, &format!("{name}/status"), json!({"status": {"phase": "Released"}})).await;
    claim("shared", "a", "ReadWriteMany").await;
    warning(cluster, "local volumes do not support access from several nodes").await;
    assert!(cluster.get(&VOLUMES, &name).await["metadata"]["deletionTimestamp"].is_null(), "the node has the data");
    cluster
        .patch(&Gvr::NODES, "b", json!({"metadata": {"annotations": {DELETED_VOLUMES: volume["metadata"]["uid"]}}}))
        .await;
    cluster
        .until(&VOLUMES, &name, |volume| !volume["metadata"]["finalizers"].to_string().contains("provisioner"))
        .await;
}
