//! Clients get the nulls that kube-apiserver writes, on every path.

use super::super::webhooks::{Hook, patch};
use super::*;

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const EVENTS: &str = "/api/v1/namespaces/default/events";

#[track_caller]
fn assert_null(object: &Value, pointer: &str) {
    assert_eq!(object.pointer(pointer), Some(&Value::Null), "{pointer} in {object}");
}

#[tokio::test]
async fn each_way_of_reading_has_the_nulls_and_the_store_has_none() {
    let cluster = Cluster::new().await;
    let role = format!("{ROLES}/a");
    assert_null(&cluster.post(&format!("{ROLES}?dryRun=All"), named("a")).await.ok(), "/rules");
    let created = cluster.post(ROLES, named("a")).await.ok();
    assert_null(&created, "/rules");
    assert_eq!(cluster.stored("/registry/roles/default/a").await.unwrap().get("rules"), None);

    assert_eq!(cluster.get(&role).await.ok(), created);
    // The second list uses what the first has found.
    for _ in 0..2 {
        assert_eq!(cluster.get(ROLES).await.ok()["items"], json!([list_item(&created)]));
    }
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    assert_null(&cluster.get_as(&format!("{ROLES}?includeObject=Object"), table).await.ok(), "/rows/0/object/rules");
    let yaml = cluster.get_as(&role, "application/yaml").await.text;
    assert!(String::from_utf8_lossy(&yaml).contains("rules: null"));

    let mut watch = cluster.watch(&format!("{ROLES}?watch=1")).await;
    assert_eq!(watch.next().await.unwrap()["object"], created);
    assert_eq!(cluster.put(&role, created.clone()).await.ok(), created, "writing them back changes nothing");
    let changed = cluster.merge(&role, json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    assert_null(&changed, "/rules");
    assert_eq!(watch.next().await.unwrap()["object"], changed);
    cluster.delete(&role, json!({})).await.ok();
    assert_null(&watch.next().await.unwrap(), "/object/rules");
}

#[tokio::test]
async fn an_event_has_the_unset_times_of_the_requested_version() {
    let cluster = Cluster::new().await;
    let about = json!({"kind": "Pod", "namespace": "default", "name": "a"});
    let event = cluster.post(EVENTS, json!({"metadata": {"name": "a"}, "involvedObject": about})).await.ok();
    for time in ["/eventTime", "/firstTimestamp", "/lastTimestamp"] {
        assert_null(&event, time);
    }

    let list = cluster.get("/apis/events.k8s.io/v1/namespaces/default/events").await.ok();
    assert_null(&list, "/items/0/deprecatedFirstTimestamp");
    assert_eq!(list.pointer("/items/0/firstTimestamp"), None);
}

#[tokio::test]
async fn a_condition_has_its_unset_times_after_each_kind_of_write() {
    let cluster = Cluster::new().await;
    let mut written = cluster.post(PODS, pod("a")).await.ok();
    let status = format!("{PODS}/a/status");
    written["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]);
    assert_null(&cluster.put(&status, written).await.ok(), "/status/conditions/0/lastProbeTime");

    let change = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let patched = cluster.merge(&status, change).await.ok();
    assert_null(&patched, "/status/conditions/0/lastTransitionTime");
    assert_eq!(cluster.get(&format!("{PODS}/a")).await.ok(), patched);
}

#[tokio::test]
async fn templates_have_no_time_of_creation_from_1_34_on() {
    let templates = "/api/v1/namespaces/default/podtemplates";
    for (minor, expected) in [(33, Some(&Value::Null)), (34, None)] {
        let cluster = Cluster::of_version(minor, false).await;
        let template = json!({"metadata": {"name": "a"}, "template": {"spec": pod("a")["spec"]}});
        cluster.post(templates, template).await.ok();

        let event = cluster.watch(&format!("{templates}?watch=1")).await.next().await.unwrap();
        assert_eq!(event.pointer("/object/template/metadata/creationTimestamp"), expected);
    }
}

#[tokio::test]
async fn only_an_empty_list_of_metadata_has_null_as_its_items() {
    let cluster = Cluster::new().await;
    let metadata = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
    assert_null(&cluster.get_as(ROLES, metadata).await.ok(), "/items");
    assert_eq!(cluster.get(ROLES).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn a_webhook_sees_the_nulls_and_can_replace_one() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|request| {
        let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
        let value = if request["name"] == "filled" { rules } else { Value::Null };
        patch(&json!([{"op": "replace", "path": "/rules", "value": value}]))
    });
    let hook = hook.await;
    hook.register(&cluster, "mutating", &["roles"], json!({})).await;

    assert_eq!(cluster.post(ROLES, named("filled")).await.ok()["rules"][0]["verbs"], json!(["get"]));
    assert_null(&hook.take_last(), "/object/rules");
    cluster.post(ROLES, named("empty")).await.ok();
    assert_eq!(cluster.stored("/registry/roles/default/empty").await.unwrap().get("rules"), None);
}
