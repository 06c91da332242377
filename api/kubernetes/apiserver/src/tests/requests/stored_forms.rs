//! Objects whose form in the store is not the JSON of their stored version.

use super::*;

#[tokio::test]
async fn secrets_and_config_maps_can_be_stored_as_protobuf() {
    let cluster = Cluster::with(Config { data_as_protobuf: true, ..Config::without_controllers() }).await;
    // Both have 3,000 bytes of data, which take 4,000 and 6,000 in JSON.
    for (path, plural, text) in [(SECRETS, "secrets", "QUJD".repeat(1_000)), (MAPS, "configmaps", "\"".repeat(3_000))] {
        let named = format!("{path}/a");
        let key = Bytes::from(format!("/registry/{plural}/default/a"));
        let is_compact = async || {
            let stored = cluster.store.get(key.clone()).await.unwrap().object.unwrap().value;
            stored.starts_with(b"k8s\0") && stored.ends_with(b"\x1a\0\x22\0") && stored.len() < 3_800
        };
        let object = json!({"metadata": {"name": "a", "finalizers": ["a.test/b"]}, "data": {"a": text, "b": ""}});
        let created = cluster.post(path, object).await.ok();
        assert!(is_compact().await, "{plural}");
        assert_eq!(cluster.get(&named).await.ok(), created);
        assert_eq!(cluster.put(&named, created.clone()).await.ok(), created);
        let labelled = cluster.merge(&named, json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
        assert!(is_compact().await, "{plural}");
        assert_eq!(cluster.get(&format!("{path}?labelSelector=a")).await.ok()["items"], json!([list_item(&labelled)]));
        cluster.delete(&named, json!({})).await.ok();
        assert!(is_compact().await, "{plural}");
        assert_eq!(
            cluster.merge(&named, json!({"metadata": {"finalizers": null}})).await.ok()["data"],
            created["data"]
        );
        assert_eq!(cluster.get(&named).await.code, 404);
    }
}

#[tokio::test]
async fn by_default_only_a_large_config_map_is_stored_as_protobuf() {
    let cluster = Cluster::new().await;
    for (name, quotes, start) in [("small", 1, "{"), ("large", 530_000, "k8s\0")] {
        let data = json!({"a": "\"".repeat(quotes)});
        cluster.post(MAPS, json!({"metadata": {"name": name}, "data": data})).await.ok();
        let stored = cluster.store.get(format!("/registry/configmaps/default/{name}").into()).await.unwrap();
        assert!(stored.object.unwrap().value.starts_with(start.as_bytes()), "{name}");
        assert!(cluster.get(&format!("{MAPS}/{name}")).await.ok()["data"] == data, "{name}");
    }
}

#[tokio::test]
async fn an_event_that_is_stored_in_the_other_group_is_converted() {
    let cluster = Cluster::new().await;
    let event = json!({
        "apiVersion": "events.k8s.io/v1", "kind": "Event", "note": "text", "regarding": {"namespace": "default"},
        "metadata": {"name": "a", "namespace": "default", "uid": "1"},
    });
    plant(&cluster.store, "/registry/events/default/a", event.to_string()).await;
    let path = "/api/v1/namespaces/default/events";
    let listed = cluster.get(path).await.ok()["items"][0].take();
    let read = cluster.get(&format!("{path}/a")).await.ok();
    let changed = cluster.merge(&format!("{path}/a"), json!({"count": 2})).await.ok();
    assert_eq!(listed, list_item(&read));
    for core in [read, changed] {
        assert_eq!((&core["apiVersion"], &core["message"]), (&json!("v1"), &json!("text")), "{core}");
    }
}
