//! Configuration files for encryption and admission, and stores for single resources.

use super::*;
use crate::{ConfigFile, StoreOverride};

fn document(kind: &str, mut fields: Value) -> String {
    (fields["apiVersion"], fields["kind"]) = ("apiserver.config.k8s.io/v1".into(), kind.into());
    fields.to_string()
}

fn encryption(names: &[&str]) -> String {
    let keys: Vec<_> = names.iter().map(|name| json!({"name": name, "secret": name.repeat(32)})).collect();
    let rule = json!({"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]});
    document("EncryptionConfiguration", json!({"resources": [rule]}))
}

#[tokio::test]
async fn an_update_without_a_change_moves_a_secret_to_the_key_of_the_changed_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("encryption.yaml");
    std::fs::write(&path, encryption(&["a"])).unwrap();
    let file = ConfigFile::read(&path, true).ok();
    let cluster =
        Cluster::with(Config { encryption: file, store_prefix: "/own".into(), ..Config::without_controllers() }).await;
    let stored = async || cluster.store.get("/own/secrets/default/s".into()).await.unwrap().object.unwrap().value;
    let secret = cluster.post(SECRETS, json!({"metadata": {"name": "s"}, "stringData": {"k": "v"}})).await.ok();
    assert!(stored().await.starts_with(b"k8s:enc:aesgcm:v1:a:"));
    let touch = async || cluster.merge(&format!("{SECRETS}/s"), json!({})).await.ok();
    assert_eq!(touch().await, secret);
    std::fs::write(&path, encryption(&["b", "a"])).unwrap();
    poll::until(async || touch().await != secret).await;
    assert!(stored().await.starts_with(b"k8s:enc:aesgcm:v1:b:"));
    assert_eq!(cluster.get(SECRETS).await.ok()["items"][0]["data"], secret["data"]);
    assert!(cluster.gateway.replace_encryption(&encryption(&[])).await.is_err());
    assert_eq!(cluster.get("/readyz/kms-providers").await.text, "ok");
    assert_eq!(cluster.get("/livez/kms-providers").await.code, 404);
}

#[tokio::test]
async fn a_secret_whose_key_was_dropped_is_served_from_the_cache_and_not_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("encryption.yaml");
    std::fs::write(&file, encryption(&["a"])).unwrap();
    let config = Config { encryption: ConfigFile::read(&file, true).ok(), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await;
    let path = format!("{SECRETS}/s");
    let selected = format!("{SECRETS}?fieldSelector=metadata.name%3Ds");
    cluster.post(SECRETS, json!({"metadata": {"name": "s"}})).await.ok();
    cluster.get(SECRETS).await.ok();
    std::fs::write(&file, encryption(&["b"])).unwrap();
    poll::until(async || cluster.get(&path).await.code == 500).await;
    cluster.get(&path).await.fails_with(500, "data from the storage is not transformable");
    assert_eq!(cluster.delete(&path, json!({})).await.code, 500);
    assert_eq!(cluster.get(&selected).await.ok()["items"][0]["metadata"]["name"], "s");
    assert_eq!(cluster.watch(&format!("{selected}&watch=1")).await.brief().await, ("ADDED".into(), "s".into()));

    cluster.delete(&path, json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true})).await.ok();
    assert_eq!(cluster.get(SECRETS).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn a_secret_is_not_deleted_as_unreadable_while_its_kms_plugin_is_down() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("encryption.yaml");
    let endpoint = format!("unix://{}/absent.sock", folder.path().display());
    let kms = json!({"apiVersion": "v2", "name": "vault", "endpoint": endpoint, "timeout": "100ms"});
    let rule = json!({"resources": ["secrets"], "providers": [{"kms": kms}]});
    std::fs::write(&file, document("EncryptionConfiguration", json!({"resources": [rule]}))).unwrap();
    let config = Config { encryption: ConfigFile::read(&file, false).ok(), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await;
    let key = "/registry/secrets/default/s";
    cluster.store.put(key.into(), "k8s:enc:kms:v2:vault:sealed".into(), 0, 0).await.unwrap();

    let options = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    cluster.delete(&format!("{SECRETS}/s"), options).await.fails_with(503, "a KMS plugin is not healthy");
    assert!(cluster.store.get(key.into()).await.unwrap().object.is_some());
}

#[tokio::test]
async fn the_cache_of_an_idle_resource_advances_between_compactions() {
    let config = Config { compaction_interval: Duration::from_secs(1), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await;
    let version = |object: Value| object["metadata"]["resourceVersion"].as_str().unwrap().parse::<i64>().unwrap();
    let written = version(cluster.post(MAPS, config_map("m")).await.ok());
    poll::until(async || version(cluster.get(&format!("{PODS}?resourceVersion=0")).await.ok()) >= written).await;
}

#[tokio::test]
async fn events_live_in_their_own_store_with_its_revisions_and_leases() {
    let events = ModelStore::new();
    let own = StoreOverride { group: String::new(), resource: "events".into(), store: Arc::new(events.clone()) };
    let cluster = Cluster::with(Config { store_overrides: vec![own], ..Config::without_controllers() }).await;
    let path = "/api/v1/namespaces/default/events";
    cluster.post(path, json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}})).await.ok();
    let key = "/registry/events/default/e";
    assert!(events.get(key.into()).await.unwrap().object.unwrap().lease != 0 && cluster.stored(key).await.is_none());
    let list = cluster.get("/apis/events.k8s.io/v1/events").await.ok();
    assert_eq!(list["items"][0]["metadata"]["name"], "e");
    assert_eq!(list["metadata"]["resourceVersion"], events.revision().to_string());
    assert_eq!(cluster.get("/readyz/etcd-override-0").await.text, "ok");
}

#[tokio::test]
async fn plugins_follow_the_admission_configuration() {
    let typed = |group: &str, kind: &str, mut fields: Value| {
        (fields["apiVersion"], fields["kind"]) = (group.into(), kind.into());
        fields
    };
    let security = json!({"defaults": {"enforce": "baseline"}, "exemptions": {"namespaces": ["kube-system"]}});
    let critical = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical"]});
    let limited =
        json!({"limitedResources": [{"resource": "pods", "matchContains": ["gpu"], "matchScopes": [critical]}]});
    let rates = json!({"limits": [{"type": "Server", "qps": 1, "burst": 1}]});
    let plugins = [
        ("PodSecurity", typed("pod-security.admission.config.k8s.io/v1", "PodSecurityConfiguration", security)),
        (
            "PodNodeSelector",
            json!({"podNodeSelectorPluginConfig": {"clusterDefaultNodeSelector": "a=1", "default": "a=1"}}),
        ),
        ("ResourceQuota", typed("apiserver.config.k8s.io/v1", "ResourceQuotaConfiguration", limited)),
        ("EventRateLimit", typed("eventratelimit.admission.k8s.io/v1alpha1", "Configuration", rates)),
    ];
    let enabled_admission_plugins = plugins.iter().map(|(name, _)| name.to_string()).collect();
    let plugins = plugins.map(|(name, configuration)| json!({"name": name, "configuration": configuration}));
    let admission = Some(ConfigFile::from_text(document("AdmissionConfiguration", json!({"plugins": plugins}))));
    let cluster = Cluster::with(Config { admission, enabled_admission_plugins, ..Config::without_controllers() }).await;
    let with = |field: &str, value: Value| {
        let mut pod = pod("p");
        pod["spec"][field] = value;
        pod
    };
    let gpu = json!([{"name": "c", "image": "i", "resources": {"limits": {"acme.io/gpu": "1"}}}]);
    for (pod, why) in [
        (with("hostPID", true.into()), "violates PodSecurity \"baseline:latest\""),
        (with("nodeSelector", json!({"b": "2"})), "conflict with its namespace whitelist"),
        (with("containers", gpu), "insufficient quota to consume: "),
        (with("priorityClassName", "system-node-critical".into()), "insufficient quota to match these scopes"),
    ] {
        let refusal = cluster.post(PODS, pod).await.body;
        assert!(refusal["message"].as_str().is_some_and(|message| message.contains(why)), "{refusal}");
    }
    let exempt = cluster.post("/api/v1/namespaces/kube-system/pods", with("hostPID", true.into())).await.ok();
    assert_eq!(exempt["spec"]["nodeSelector"], json!({"a": "1"}));
    let event = json!({"metadata": {"generateName": "e"}, "involvedObject": {"namespace": "default"}});
    poll::until(async || cluster.post("/api/v1/namespaces/default/events", event.clone()).await.code == 429).await;
}
