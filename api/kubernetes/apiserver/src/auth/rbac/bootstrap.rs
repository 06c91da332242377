//! Creates the default roles and bindings, and restores what an administrator took from them. An object whose
//! annotation `rbac.authorization.kubernetes.io/autoupdate` is `false` stays as it is.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_tree::{Map, Value, json};
use kelson_wire::store::Written;

use super::Rbac;
use super::binding::{StoredBinding, Subject};
use super::cover::missing;
use super::default_policy::{DefaultObject, objects_with};
use super::rule::PolicyRule;
use super::tables::GROUP;
use crate::cluster::{ClusterState, system_fields};
use crate::registry::Served;
use crate::status::StatusError;
use crate::{Error, field_manager};

const AUTO_UPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";
/// Marks the default objects.
const BOOTSTRAPPING: (&str, &str) = ("kubernetes.io/bootstrapping", "rbac-defaults");
/// Objects written at a time.
const CONCURRENT_WRITES: usize = 64;

/// Brings the default roles and bindings up to date, and waits until decisions follow them.
///
/// # Errors
/// If the store fails.
pub async fn run(cluster: &ClusterState, rbac: &Rbac) -> Result<(), Error> {
    let catalog = cluster.catalog.load_full();
    let resource = |kind: &str| catalog.find(GROUP, "v1", &format!("{}s", kind.to_lowercase())).cloned();
    let failed = |failure: StatusError| Error::Bootstrap {
        what: "the default roles".into(),
        message: failure.message().to_string(),
    };
    let defaults = objects_with(cluster.config.component_roles, &cluster.config.features);
    let writes = defaults.iter().filter_map(|object| Some((resource(&object.kind)?, object)));
    let writes: Vec<_> =
        writes.map(|(served, object)| async move { reconcile(cluster, &served, object).await }).collect();
    let revisions = stream::iter(writes).buffer_unordered(CONCURRENT_WRITES).try_collect::<Vec<i64>>();
    let newest = revisions.await.map_err(failed)?.into_iter().max().unwrap_or(0);
    for kind in ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"] {
        if let Some(served) = resource(kind) {
            let cache = &served.storage.cache;
            let store = &*cluster.store;
            // Revisions of different stores cannot be compared.
            let has_one_store = cluster.stores.overrides.is_empty();
            let waited =
                if has_one_store { cache.wait_for(store, newest).await } else { cache.wait_current(store).await };
            waited.map_err(failed)?;
        }
    }
    rbac.refresh();
    Ok(())
}

/// Creates or completes one object; returns the revision of the write, 0 if there was nothing to do.
async fn reconcile(cluster: &ClusterState, served: &Served, object: &DefaultObject) -> Result<i64, StatusError> {
    let resource = &served.storage.resource;
    let key = Bytes::from(resource.key(&object.namespace, &object.name));
    let current = served.storage.cache.get(&key);
    let existing: Option<Value> = current.as_ref().and_then(|entry| entry.parse());
    let (value, expected) = match (existing, &current) {
        (Some(mut value), Some(entry)) => {
            if !complete(object, &mut value) {
                return Ok(0);
            }
            if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
                metadata.remove("resourceVersion");
            }
            tracing::info!(kind = object.kind, name = object.name, "a default role or binding is restored");
            (value, entry.revision)
        }
        _ => {
            let mut value = create(object);
            inherit_restriction(served, object, &mut value);
            system_fields::fill(resource, &object.namespace, &mut value)?;
            field_manager::record_bootstrap(resource, &mut value);
            (value, 0)
        }
    };
    match cluster.store.put(key, value.to_string().into(), expected, 0).await? {
        Written::Done { revision } => Ok(revision),
        // Another API server that starts at the same time has written it.
        Written::Conflict { revision, .. } => Ok(revision),
    }
}

/// Discovery that an administrator has closed to anonymous users includes what was once a part of it. So a new
/// binding for that part has the subjects of `system:discovery`, and is updated only if that one is.
fn inherit_restriction(served: &Served, object: &DefaultObject, value: &mut Value) {
    if object.role_ref.is_none() || object.name != "system:public-info-viewer" {
        return;
    }
    let Some(source) = served.storage.object("", "system:discovery") else { return };
    for (pointer, field) in [("", "subjects"), ("/metadata", "labels"), ("/metadata", "annotations")] {
        let Some(Value::Object(target)) = value.pointer_mut(pointer) else { continue };
        target.remove(field);
        target.extend(source.pointer(&format!("{pointer}/{field}")).map(|found| (field, found.clone())));
    }
    complete(object, value);
}

fn create(object: &DefaultObject) -> Value {
    let mut labels: Map = object.labels.iter().map(|(key, value)| (key.clone(), json!(value))).collect();
    labels.insert(BOOTSTRAPPING.0.into(), BOOTSTRAPPING.1.into());
    let mut value = json!({
        "apiVersion": format!("{GROUP}/v1"),
        "kind": object.kind,
        "metadata": {"name": object.name, "labels": labels, "annotations": {AUTO_UPDATE: "true"}},
    });
    match &object.role_ref {
        Some(role) => {
            value["roleRef"] = json!(role);
            if !object.subjects.is_empty() {
                value["subjects"] = json!(object.subjects);
            }
        }
        None => {
            value["rules"] = if object.rules.is_empty() { Value::Null } else { json!(object.rules) };
            if !object.aggregate.is_empty() {
                value["aggregationRule"] = json!({"clusterRoleSelectors": selectors(object)});
            }
        }
    }
    value
}

fn selectors(object: &DefaultObject) -> Vec<Value> {
    object.aggregate.iter().map(|key| json!({"matchLabels": {key: "true"}})).collect()
}

/// Adds to an object what a default one has; false if nothing was missing.
fn complete(object: &DefaultObject, value: &mut Value) -> bool {
    if value["metadata"]["annotations"][AUTO_UPDATE] == "false" {
        return false;
    }
    let before = value.clone();
    let labels = object.labels.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain([BOOTSTRAPPING]);
    add_absent(value, "labels", labels);
    add_absent(value, "annotations", [(AUTO_UPDATE, "true")].into_iter());
    match &object.role_ref {
        Some(role) => {
            let stored: StoredBinding = kelson_tree::from_value(value.clone()).unwrap_or_default();
            if stored.role_ref != *role {
                value["roleRef"] = json!(role);
            }
            let absent = object.subjects.iter().filter(|subject| !stored.subjects.contains(subject));
            append(value, "subjects", absent.collect::<Vec<&Subject>>());
        }
        None if object.aggregate.is_empty() => {
            let rules: Vec<PolicyRule> = kelson_tree::from_value(value["rules"].clone()).unwrap_or_default();
            append(value, "rules", missing(&rules.iter().collect::<Vec<_>>(), &object.rules));
        }
        None => {
            let wanted = selectors(object);
            let known = value.pointer("/aggregationRule/clusterRoleSelectors").and_then(Value::as_array);
            let mut all = known.cloned().unwrap_or_default();
            all.extend(wanted.into_iter().filter(|selector| !known.is_some_and(|known| known.contains(selector))));
            value["aggregationRule"] = json!({"clusterRoleSelectors": all});
        }
    }
    *value != before
}

/// Adds the entries of a map in the metadata that are not there.
fn add_absent<'a>(value: &mut Value, map: &str, entries: impl Iterator<Item = (&'a str, &'a str)>) {
    let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let map = metadata.entry(map).or_insert_with(|| json!({}));
    if let Some(map) = map.as_object_mut() {
        for (key, text) in entries {
            map.entry(key).or_insert_with(|| text.into());
        }
    }
}

/// Appends to a list, which may be absent or null.
fn append<T: serde::Serialize>(value: &mut Value, list: &str, entries: Vec<T>) {
    if entries.is_empty() {
        return;
    }
    let Some(object) = value.as_object_mut() else { return };
    let list = object.entry(list).or_insert_with(|| json!([]));
    if list.is_null() {
        *list = json!([]);
    }
    if let Some(list) = list.as_array_mut() {
        list.extend(entries.iter().map(|entry| json!(entry)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_taken_away_comes_back() {
        let defaults = super::super::default_policy::objects(false);
        for object in &defaults {
            let whole = create(object);
            assert!(!complete(object, &mut whole.clone()), "{}", object.name);
        }
        let find =
            |kind: &str, name: &str| defaults.iter().find(|object| object.kind == kind && object.name == name).unwrap();
        let discovery = find("ClusterRole", "system:discovery");
        let mut role = create(discovery);
        role["rules"][0]["nonResourceURLs"] = json!(["/own"]);
        role["metadata"]["labels"] = json!({"own": "1"});
        let mut protected = role.clone();
        assert!(complete(discovery, &mut role));
        assert_eq!(role["rules"][0]["nonResourceURLs"], json!(["/own"]));
        assert_eq!(role["rules"].as_array().unwrap().len(), 12);
        assert_eq!(role["metadata"]["labels"], json!({"own": "1", BOOTSTRAPPING.0: BOOTSTRAPPING.1}));
        protected["metadata"]["annotations"][AUTO_UPDATE] = json!("false");
        assert!(!complete(discovery, &mut protected));

        let basic = find("ClusterRoleBinding", "system:basic-user");
        let mut binding = create(basic);
        binding["subjects"] = json!([{"kind": "User", "name": "own"}]);
        assert!(complete(basic, &mut binding));
        assert_eq!(binding["subjects"].as_array().unwrap().len(), 2);
    }
}
