//! Requests are parsed once, refused before their body is read, and survive panics.

mod admitted;
mod audit;
mod bodies;
mod configured;
mod decoding;
mod delivery;
mod event_expiry;
mod external;
mod fairness;
mod faults;
mod foreign_objects;
mod forms;
mod forward_proxy;
mod health;
mod nulls;
mod observed;
mod parsing;
mod peers;
mod proxy;
mod start;
mod static_manifests;
mod stored_forms;
mod strictness;
mod undecodable;

use super::*;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

/// A user with one rule in the namespace `default`.
async fn user_with(cluster: &Cluster, name: &str, rule: Value) -> User {
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    cluster.post(&format!("{rbac}/roles"), json!({"metadata": {"name": name}, "rules": [rule]})).await.ok();
    let binding = json!({
        "metadata": {"name": name}, "roleRef": {"kind": "Role", "name": name},
        "subjects": [{"kind": "User", "name": name}],
    });
    cluster.post(&format!("{rbac}/rolebindings"), binding).await.ok();
    User::new(name, &["system:authenticated"])
}

/// Writes a value past the gateway.
async fn plant(store: &ModelStore, key: &str, value: impl Into<Bytes>) {
    let key = Bytes::from(key.to_string());
    let expected = store.get(key.clone()).await.unwrap().object.map_or(0, |object| object.mod_revision);
    store.put(key, value.into(), expected, 0).await.unwrap();
}

/// Deletes a key past the gateway.
async fn remove(store: &ModelStore, key: &str) {
    let object = store.get(Bytes::from(key.to_string())).await.unwrap().object.unwrap();
    store.delete(object.key, object.mod_revision).await.unwrap();
}

/// A definition whose objects have any content. The first version is the stored one.
fn definition(group: &str, plural: &str, kind: &str, versions: &[&str]) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version =
        |name: &&str| json!({"name": name, "served": true, "storage": *name == versions[0], "schema": schema});
    json!({
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
            "versions": versions.iter().map(version).collect::<Vec<_>>(),
        },
    })
}
