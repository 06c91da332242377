//! Objects as kube-apiserver stores them. `tests/replacement/` has the same with the real program.

use super::*;
use crate::protobuf;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    collection: String,
    key: String,
    text: Option<String>,
    hex: Option<String>,
    #[serde(default)]
    outdated: bool,
    fields: kelson_tree::Map,
}

#[tokio::test]
async fn each_stored_form_is_listed_watched_changed_and_deleted() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition("a.test", "toys", "Toy", &["v1"])).await.ok();
    let cases: Vec<Case> = kelson_common::yaml::decode(include_bytes!("foreign_objects.yaml")).unwrap();
    for Case { collection, key, text, hex, outdated, fields } in cases {
        let name = key.rsplit('/').next().unwrap();
        let path = format!("{collection}/{name}");
        let selected = format!("{collection}?fieldSelector=metadata.name%3D{name}");
        let mut events = cluster.watch(&format!("{selected}&watch=1")).await;
        let stored = text.map_or_else(|| hex::decode(hex.unwrap().replace(' ', "")).unwrap(), String::into_bytes);
        plant(&cluster.store, &format!("/registry/{key}"), stored).await;

        let read = cluster.get(&path).await.ok();
        for (pointer, value) in &fields {
            assert_eq!(read.pointer(pointer).unwrap_or(&Value::Null), value, "{key}{pointer}");
        }
        assert!(collection.contains(&format!("/{}/", read["apiVersion"].as_str().unwrap())), "{read}");
        assert_eq!(events.next().await.unwrap()["object"], read);
        let is_custom = collection.starts_with("/apis/a.test/");
        let item = if is_custom { read.clone() } else { list_item(&read) };
        assert_eq!(cluster.get(&selected).await.ok()["items"], json!([item]));
        let unchanged = cluster.put(&path, read.clone()).await.ok();
        assert_eq!(unchanged != read, outdated, "{unchanged} {read}");
        if outdated {
            assert_eq!(events.next().await.unwrap()["object"], unchanged);
        }

        let labelled = cluster.merge(&path, json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
        assert_eq!(labelled["spec"], read["spec"]);
        assert_eq!(events.next().await.unwrap()["object"], labelled);
        cluster.delete(&path, json!({})).await.ok();
        assert_eq!(events.brief().await, ("DELETED".into(), name.into()));
    }
}

#[tokio::test]
async fn a_form_that_cannot_be_converted_is_an_error() {
    let cluster = Cluster::new().await;
    let unknown_version = b"{\"kind\":\"Secret\",\"apiVersion\":\"v9\",\"metadata\":{\"name\":\"a\"}}\n".to_vec();
    let cbor = |rest: &[u8]| [b"\xd9\xd9\xf7", rest].concat();
    for stored in [unknown_version, cbor(b""), cbor(b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff"), cbor(&[0x81; 100_000])] {
        plant(&cluster.store, "/registry/secrets/default/a", stored).await;
        cluster.get(SECRETS).await.fails_with(500, "/registry/secrets/default/a");
    }
}

#[tokio::test]
async fn a_start_keeps_the_endpoints_and_node_ports_of_kube_apiserver() {
    let cluster = Cluster::new().await;
    let key = "/registry/services/endpoints/default/kubernetes";
    plant(&cluster.store, key, protobuf::encode(&cluster.stored(key).await.unwrap()).unwrap()).await;
    let first_port = "apiVersion: v1\ndata: AQ==\nkind: RangeAllocation\nmetadata: {}\nrange: 30000-32767\n";
    plant(&cluster.store, "/registry/ranges/servicenodeports", first_port).await;
    let path = "/api/v1/namespaces/default/endpoints/kubernetes";
    let before = cluster.get(path).await.ok();

    let cluster = cluster.restart().await;
    assert_eq!(cluster.get(path).await.ok(), before);
    let spec = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30000}]});
    let created = cluster.post("/api/v1/namespaces/default/services", json!({"metadata": {"name": "a"}, "spec": spec}));
    created.await.fails_with(422, "already allocated");
}

#[tokio::test]
async fn a_kind_that_a_release_has_only_in_beta_is_stored_in_beta() {
    let cluster = Cluster::of_version(36, true).await;
    let rules = "/apis/resource.k8s.io/v1beta2/devicetaintrules";
    let rule = json!({"metadata": {"name": "a"}, "spec": {"taint": {"key": "worn", "effect": "NoSchedule"}}});
    let created = cluster.post(rules, rule).await.ok();

    let stored = cluster.store.get("/registry/devicetaintrules/a".into()).await.unwrap().object.unwrap();
    assert_eq!(protobuf::decode(&stored.value).unwrap()["apiVersion"], "resource.k8s.io/v1beta2");
    assert_eq!(cluster.put(&format!("{rules}/a"), created.clone()).await.ok(), created);
}

#[tokio::test]
async fn only_the_beta_version_of_a_taint_rule_is_updated_unconditionally_and_returned_when_deleted() {
    let cluster = Cluster::of_version(37, true).await;
    let rules = |version: &str| format!("/apis/resource.k8s.io/{version}/devicetaintrules");
    let rule = json!({"metadata": {"name": "a"}, "spec": {"taint": {"key": "worn", "effect": "NoSchedule"}}});
    cluster.post(&rules("v1"), rule.clone()).await.ok();

    cluster.put(&format!("{}/a", rules("v1beta2")), rule.clone()).await.ok();
    cluster.put(&format!("{}/a", rules("v1")), rule.clone()).await.fails_with(422, "must be specified for an update");

    for (version, kind) in [("v1beta2", "DeviceTaintRule"), ("v1", "Status")] {
        assert_eq!(cluster.delete(&format!("{}/a", rules(version)), json!({})).await.ok()["kind"], kind);
        cluster.post(&rules("v1"), rule.clone()).await.ok();
    }
}
