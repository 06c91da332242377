//! The requests of the steps `patch`, `delete` and `wait`.

use std::collections::HashMap;

use anyhow::{Context, Result, bail, ensure};
use kelson_objects::documents::ApiGroupList;
use kelson_objects::meta::{Condition, ObjectMeta};
use kelson_objects::{List, Object, json_object};
use kelson_wire::kube::{Client, Gvr};
use kelson_wire::url::format_url;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::step::{Delete, Patch, Wait};

#[derive(Debug, thiserror::Error)]
#[error("the cluster has no kind {0:?}; correct it, or apply its CustomResourceDefinition in `setup`")]
pub(crate) struct UnknownKind(String);

#[json_object]
struct ResourceList {
    resources: List<Resource>,
}

#[json_object]
struct Resource {
    name: String,
    kind: String,
    namespaced: bool,
    short_names: List<String>,
}

#[json_object]
struct AnyObject {
    metadata: ObjectMeta,
    status: AnyStatus,
}

#[json_object]
struct AnyStatus {
    observed_generation: i64,
    conditions: List<Condition>,
}

/// A client for objects that a scenario names as `KIND/NAME`.
pub(crate) struct ObjectClient {
    client: Client,
    /// One entry for each kind and version in the scenario.
    resources: Mutex<HashMap<(String, Option<String>), Gvr>>,
}

impl ObjectClient {
    pub fn new(client: Client) -> ObjectClient {
        ObjectClient { client, resources: Mutex::default() }
    }

    pub async fn patch(&self, namespace: &str, patch: &Patch) -> Result<()> {
        let Patch { object, version, subresource, kind, body } = patch;
        let gvr = self.resource(&object.kind, version.as_deref()).await?;
        self.client.patch::<IgnoredAny>(&gvr, namespace, &object.name, subresource, *kind, body).await?;
        Ok(())
    }

    pub async fn delete(&self, namespace: &str, delete: &Delete) -> Result<()> {
        let gvr = self.resource(&delete.object.kind, None).await?;
        let options = json!({"propagationPolicy": delete.cascade});
        Ok(self.client.delete(&gvr, namespace, &delete.object.name, &options).await?)
    }

    /// Reads the object once. The error says what is still missing.
    pub async fn check(&self, namespace: &str, wait: &Wait) -> Result<()> {
        let gvr = self.resource(&wait.object.kind, None).await?;
        match self.client.get(&gvr, namespace, &wait.object.name).await {
            Err(error) if error.is_not_found() && wait.absent => Ok(()),
            object => check_object(wait, &object?),
        }
    }

    pub async fn resource(&self, kind: &str, version: Option<&str>) -> Result<Gvr> {
        let key = (kind.to_owned(), version.map(String::from));
        if let Some(gvr) = self.resources.lock().get(&key) {
            return Ok(*gvr);
        }
        let gvr = self.discover(kind, version).await?;
        self.resources.lock().insert(key, gvr);
        Ok(gvr)
    }

    /// Finds a kind, plural or short name with an optional group. Discovery lists the preferred versions first.
    async fn discover(&self, kind: &str, wanted_version: Option<&str>) -> Result<Gvr> {
        let (wanted, wanted_group) = kind.split_once('.').unwrap_or((kind, ""));
        let is_wanted = |resource: &&Resource| {
            let mut names = resource.short_names().iter().chain([resource.name(), resource.kind()]);
            !resource.name().contains('/') && names.any(|name| name.eq_ignore_ascii_case(wanted))
        };
        let groups: ApiGroupList = self.client.get_path("/apis", &[]).await?;
        let mut versions = vec![("", "v1")];
        let listed = groups.groups().iter().flat_map(|group| group.versions());
        versions.extend(listed.filter_map(|version| version.group_version().split_once('/')));
        versions.retain(|(group, _)| wanted_group.is_empty() || *group == wanted_group);
        versions.retain(|(_, version)| wanted_version.is_none_or(|wanted| wanted == *version));

        for (group, version) in versions {
            let path = if group.is_empty() { "/api/v1".into() } else { format_url!("/apis/{}/{}", group, version) };
            // An aggregated API may have no server.
            let Ok(list) = self.client.get_path::<ResourceList>(&path, &[]).await else { continue };
            if let Some(found) = list.resources().iter().find(is_wanted) {
                let names = [group, version, found.name(), found.kind()];
                let [group, version, resource, kind] = names.map(|name| &*name.to_owned().leak());
                return Ok(Gvr { group, version, resource, kind, namespaced: found.namespaced() });
            }
        }
        Err(UnknownKind(wanted_version.map_or(kind.into(), |version| format!("{kind} {version}"))).into())
    }
}

pub(super) fn check_object(wait: &Wait, object: &Value) -> Result<()> {
    let name = &wait.object;
    ensure!(!wait.absent, "{name} still exists");
    if let Some(path) = wait.fields.as_ref().and_then(|fields| first_difference(fields, object)) {
        bail!("{name} has another value in {path}");
    }
    let Some(condition) = &wait.condition else { return Ok(()) };

    let (kind, status) = condition.split_once('=').unwrap_or((condition, "True"));
    let object = AnyObject::of(object);
    let found = object.status().conditions().iter().find(|found| found.r#type().eq_ignore_ascii_case(kind));
    let found = found.with_context(|| format!("{name} has no condition {kind}"))?;
    ensure!(found.status().eq_ignore_ascii_case(status), "{name} has {kind}={}", found.status());

    let generations = [found.observed_generation(), object.status().observed_generation()];
    let observed = generations.into_iter().find(|generation| *generation > 0);
    let is_current = observed.is_none_or(|observed| observed >= object.metadata().generation());
    ensure!(is_current, "the condition {kind} of {name} is that of an earlier generation");
    Ok(())
}

/// The path of a field in which `actual` lacks the expected content.
fn first_difference(expected: &Map<String, Value>, actual: &Value) -> Option<String> {
    expected.iter().find_map(|(key, expected)| match expected {
        Value::Object(fields) => first_difference(fields, &actual[key]).map(|path| format!("{key}.{path}")),
        _ => (!contains(&actual[key], expected)).then(|| key.clone()),
    })
}

/// A list must have a match for each expected item. Go omits zero values, so they match an absent field.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (_, Value::Object(fields)) => first_difference(fields, actual).is_none(),
        (Value::Array(actual), Value::Array(items)) if !items.is_empty() => {
            items.iter().all(|item| actual.iter().any(|actual| contains(actual, item)))
        }
        (Value::Null, _) => [Value::Null, json!(0), json!(false), json!(""), json!([])].contains(expected),
        _ => actual == expected,
    }
}
