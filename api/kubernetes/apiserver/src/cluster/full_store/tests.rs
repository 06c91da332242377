use kelson_tree::{Value, json};
use kelson_wire::space::WritePriority::{Critical, High, Normal};

use super::priority::{of_resource, of_update};

fn key(directory: &str) -> Vec<u8> {
    format!("/registry/{directory}/default/a.b").into_bytes()
}

#[test]
fn updates_that_free_space_or_keep_the_cluster_alive_are_critical() {
    let spec = |spec: Value| json!({"spec": spec});
    let metadata = |metadata: Value| json!({"metadata": metadata});
    let status = json!({"status": {"phase": "Failed"}, "metadata": {"managedFields": [{}]}});
    let empty = || metadata(json!({}));
    for (directory, old, new, expected) in [
        ("pods", empty(), metadata(json!({"deletionTimestamp": "now", "finalizers": ["orphan"]})), Critical),
        (
            "a.io/things",
            metadata(json!({"finalizers": ["a"]})),
            metadata(json!({"labels": {"done": "true"}})),
            Critical,
        ),
        ("pods", metadata(json!({"ownerReferences": [{}]})), empty(), Critical),
        ("namespaces", spec(json!({"finalizers": ["kubernetes"]})), spec(json!({})), Critical),
        ("deployments", spec(json!({"replicas": 5})), spec(json!({"replicas": 4})), Critical),
        ("a.io/things", spec(json!({})), spec(json!({"suspend": true})), Critical),
        ("pods", spec(json!({})), spec(json!({"nodeName": "a"})), Critical),
        ("pods", empty(), status.clone(), Critical),
        ("leases", spec(json!({})), spec(json!({"holderIdentity": "a"})), Critical),
        ("minions", spec(json!({})), spec(json!({"unschedulable": true})), Critical),
        ("a.io/things", empty(), status, High),
        ("pods", empty(), metadata(json!({"labels": {"a": "b"}})), High),
        ("secrets", json!({"data": "old"}), json!({"data": "new"}), High),
        ("secrets", json!({"data": "old"}), json!({"data": "longer"}), Normal),
        ("deployments", spec(json!({"replicas": 5})), spec(json!({"replicas": 50})), Normal),
        ("deployments", spec(json!({"template": "long"})), spec(json!({"template": "a"})), Normal),
    ] {
        assert_eq!(of_update(&key(directory), old.clone(), new.clone()), expected, "{directory}: {old} to {new}");
    }
    assert_eq!(["pods", "events", "leases"].map(|directory| of_resource(&key(directory))), [Normal, Normal, High]);
}

#[test]
fn an_object_cannot_keep_growing_through_critical_updates() {
    for directory in ["pods", "leases", "minions", "configmaps", "a.io/things"] {
        for deletion in [Value::Null, json!("now")] {
            for part in ["metadata", "spec", "status"] {
                for growth in [1, 1_000, 100_000] {
                    let object = |bytes: usize| {
                        let mut object = json!({"metadata": {"deletionTimestamp": deletion}});
                        object[part]["text"] = "x".repeat(bytes).into();
                        object
                    };
                    let priority = of_update(&key(directory), object(33_000), object(33_000 + growth));
                    assert!(priority < Critical, "{part} of {directory} grows by {growth}");
                }
            }
        }
    }
}
