//! What happens to objects between a request and the store: defaults, pruning, versions and ratcheting.

use super::*;

const KEY: &str = "/registry/example.com/crontabs/default/a";

/// Changes the schema of `spec` in the stored version.
async fn change_schema(cluster: &Cluster, change: impl FnOnce(&mut Value)) {
    let mut definition = cluster.get(DEFINITION).await.ok();
    change(&mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]);
    cluster.put(DEFINITION, definition).await.ok();
}

#[tokio::test]
async fn stored_objects_are_read_with_the_current_schema() {
    let cluster = Cluster::new().await;
    let one = format!("{TABS}/a");
    cluster.post(DEFINITIONS, definition()).await.ok();
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *", "port": 1.0, "replicas": 2}))).await.ok();
    change_schema(&cluster, |properties| {
        properties["mode"] = json!({"type": "string", "default": "safe"});
        properties.as_object_mut().unwrap().remove("port");
    })
    .await;
    let want = json!({"cronSpec": "* * * * *", "replicas": 2, "mode": "safe"});
    let object = cluster.get(&one).await.ok();
    assert_eq!(object["spec"], want);
    assert_eq!(cluster.get(TABS).await.ok()["items"][0]["spec"], want);
    let mut events = cluster.watch(&format!("{TABS}?watch=1")).await;
    assert_eq!(events.next().await.unwrap()["object"]["spec"], want);
    assert_eq!(cluster.stored(KEY).await.unwrap()["spec"], json!({"cronSpec": "* * * * *", "port": 1, "replicas": 2}));
    // An update without a change stores what was read, and is no new generation.
    assert_eq!(cluster.put(&one, object).await.ok()["metadata"]["generation"], 1);
    assert_eq!(cluster.stored(KEY).await.unwrap()["spec"], want);
}

#[tokio::test]
async fn an_update_may_keep_a_value_that_the_schema_no_longer_allows() {
    let cluster = Cluster::new().await;
    let one = format!("{TABS}/a");
    cluster.post(DEFINITIONS, definition()).await.ok();
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *", "replicas": 9}))).await.ok();
    change_schema(&cluster, |properties| properties["replicas"]["maximum"] = json!(5)).await;
    cluster.merge(&one, json!({"spec": {"port": 1}})).await.ok();
    cluster.merge(&format!("{one}/status"), json!({"status": {"replicas": 1}})).await.ok();
    assert_eq!(cluster.merge(&one, json!({"spec": {"replicas": 8}})).await.code, 422);
}

#[tokio::test]
async fn a_rule_that_an_unchanged_value_breaks_is_a_warning() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *", "replicas": 9}))).await.ok();
    let rules = json!([{"rule": "self < 5", "message": "too many"}]);
    change_schema(&cluster, |properties| properties["replicas"]["x-kubernetes-validations"] = rules).await;
    let patched = cluster.merge(&format!("{TABS}/a"), json!({"spec": {"port": 1}})).await;
    assert_eq!(patched.headers["warning"], "299 - \"spec.replicas: Invalid value: 9: too many\"");
    patched.ok();
}

#[tokio::test]
async fn an_object_needs_its_kind_and_its_namespace() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let mut object = tab("a", json!({"cronSpec": "* * * * *"}));
    assert_eq!(cluster.post("/apis/example.com/v1/crontabs", object.clone()).await.code, 404);
    object["kind"] = json!("Other");
    let message = "Other.example.com \"a\" is invalid: kind: Invalid value: \"Other\": must be CronTab";
    cluster.post(TABS, object).await.fails(422, message);
    assert_eq!(cluster.post(TABS, json!({"metadata": {"name": "a"}})).await.code, 400);
}

#[tokio::test]
async fn the_requested_version_validates_and_the_stored_one_prunes() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let mut beta = tab("a", json!({"replicas": 99, "other": 1}));
    beta["apiVersion"] = json!("example.com/v1beta1");
    let created = cluster.post(&TABS.replace("v1", "v1beta1"), beta).await.ok();
    assert_eq!((&created["apiVersion"], &created["spec"]), (&json!("example.com/v1beta1"), &json!({"replicas": 99})));
    assert_eq!(cluster.stored(KEY).await.unwrap()["apiVersion"], "example.com/v1");

    let mut definition = cluster.get(DEFINITION).await.ok();
    definition["spec"]["versions"][0]["storage"] = json!(false);
    definition["spec"]["versions"][1]["storage"] = json!(true);
    assert_eq!(cluster.put(DEFINITION, definition).await.ok()["status"]["storedVersions"], json!(["v1", "v1beta1"]));
    let one = format!("{}/a", TABS.replace("v1", "v1beta1"));
    assert_eq!(cluster.get(&one).await.ok()["apiVersion"], "example.com/v1beta1");
    // A migration writes each object without a change.
    assert_eq!(cluster.merge(&one, json!({})).await.ok()["metadata"]["generation"], 1);
    assert_eq!(cluster.stored(KEY).await.unwrap()["apiVersion"], "example.com/v1beta1");
}

#[tokio::test]
async fn an_update_that_removes_an_object_is_answered_without_the_storage_version() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let one = format!("{}/a", TABS.replace("v1", "v1beta1"));
    let mut kept = tab("a", json!({"cronSpec": "* * * * *"}));
    kept["metadata"]["finalizers"] = json!(["example.com/keep"]);
    cluster.post(TABS, kept).await.ok();
    cluster.delete(&one, json!({})).await.ok();
    let patch = json!({"metadata": {"finalizers": null}, "spec": {"replicas": null, "other": 1}});
    assert_eq!(cluster.merge(&one, patch).await.ok()["spec"], json!({"cronSpec": "* * * * *", "other": 1}));
    assert_eq!(cluster.stored(KEY).await, None);
}

#[tokio::test]
async fn malformed_metadata_in_the_store_is_dropped() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let mut stored = tab("a", json!({"cronSpec": "* * * * *"}));
    stored["metadata"] = json!({"name": "a", "namespace": "default", "labels": 1, "other": 1});
    cluster.store.put(KEY.into(), stored.to_string().into(), 0, 0).await.unwrap();
    let mut metadata = cluster.get(&format!("{TABS}/a")).await.ok()["metadata"].take();
    metadata["resourceVersion"].take();
    assert_eq!(metadata, json!({"name": "a", "namespace": "default", "generation": 1, "resourceVersion": null}));
}

#[tokio::test]
async fn a_forbidden_null_is_dropped_from_an_object_and_refused_in_a_configuration() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let object = tab("a", json!({"cronSpec": "* * * * *", "extra": null}));
    assert_eq!(cluster.post(TABS, object.clone()).await.ok()["spec"].get("extra"), None);
    let path = format!("{TABS}/a?fieldManager=m");
    let applied = cluster.send(Method::PATCH, &path, "application/apply-patch+yaml", object.to_string()).await;
    let message = "CronTab.example.com \"a\" is invalid: spec.extra: Invalid value: \"null\": spec.extra in body must be \
                   of type object: \"null\"";
    applied.fails(422, message);
}
