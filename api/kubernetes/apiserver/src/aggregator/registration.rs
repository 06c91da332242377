//! APIServices of the group versions that this server has itself.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, BoxError, Transport};
use kelson_wire::url::format_url;

use super::priorities;
use crate::cache::Entry;
use crate::controlplane::default_objects;
use crate::controlplane::progress::Step;
use crate::registry::Catalog;
use crate::server::{ServerState, local};

/// Path of the objects.
pub(super) const PATH: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
/// Label of the objects that this server keeps: `onstart` for built-in resources, `true` for custom ones.
pub(super) const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

/// Sends an object to this server. The response may be a refusal.
pub(super) async fn send(
    client: &Arc<dyn Transport>,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<Response<Body>, BoxError> {
    let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, "application/json");
    client.call(request.body(Bytes::from(body.to_string()))?).await
}

/// The APIServices that should exist, by name.
fn wanted(catalog: &Catalog, has_metrics: bool) -> HashMap<String, Value> {
    let mut wanted = HashMap::new();
    let mut add = |group: &str, version: &str, (group_priority, version_priority): (i64, i64), managed: &str| {
        let name = format!("{version}.{group}");
        let object = json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": {"name": name, "labels": {MANAGED: managed}},
            "spec": {
                "group": group, "version": version,
                "groupPriorityMinimum": group_priority, "versionPriority": version_priority,
            },
        });
        wanted.insert(name, object);
    };
    for entry in catalog.versions() {
        match priorities::builtin(&entry.group, &entry.version).filter(|_| entry.is_builtin()) {
            Some(priorities) => add(&entry.group, &entry.version, priorities, "onstart"),
            None => add(&entry.group, &entry.version, priorities::CUSTOM, "true"),
        }
    }
    if has_metrics {
        add("metrics.k8s.io", "v1beta1", (100, 100), "onstart");
    }
    wanted
}

/// Sends an object to this server, and returns why that failed. Another server on the same store may have been first.
async fn deliver(client: &Arc<dyn Transport>, method: Method, path: &str, body: &Value) -> Option<BoxError> {
    match send(client, method, path, body).await {
        Ok(response) => match response.status() {
            StatusCode::NOT_FOUND | StatusCode::CONFLICT => None,
            status if status.is_success() => None,
            status => Some(format!("{path}: {status}").into()),
        },
        Err(error) => Some(error),
    }
}

/// The APIServices that are deleted if this server does not have their group version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    None,
    /// Not those of built-in versions: another server on the same store may serve them.
    Custom,
    All,
}

/// Creates missing APIServices and deletes those of group versions that are gone.
pub(super) async fn sync(state: &Arc<ServerState>, catalog: &Catalog, known: &[Arc<Entry>], removal: Removal) {
    let cluster = &state.cluster;
    let client = &local::loopback(state);
    let Some(served) = catalog.find("apiregistration.k8s.io", "v1", "apiservices") else { return };
    let mut wanted = wanted(catalog, cluster.config.resource_metrics);
    let mut failed = None;

    // The built-in versions come first and pass no admission, so that the health checks wait for no webhook.
    let is_absent_builtin = |name: &String, object: &mut Value| {
        object["metadata"]["labels"][MANAGED] == "onstart" && known.iter().all(|entry| entry.name() != name.as_str())
    };
    let builtin: Vec<_> = wanted.extract_if(is_absent_builtin).collect();
    for (_, object) in builtin {
        failed = default_objects::create(cluster, served.clone(), object).await.err().map(BoxError::from).or(failed);
    }
    if failed.is_none() {
        state.progress.finish(Step::Registration);
    }

    for entry in known {
        if wanted.remove(entry.name()).is_some() {
            continue;
        }
        let has = |text: &str| memchr::memmem::find(&entry.labels(), text.as_bytes()).is_some();
        if has(MANAGED) && (removal == Removal::All || removal == Removal::Custom && !has("onstart")) {
            failed =
                deliver(client, Method::DELETE, &format_url!(PATH, "/{}", entry.name()), &json!({})).await.or(failed);
        }
    }
    for object in wanted.into_values() {
        failed = deliver(client, Method::POST, PATH, &object).await.or(failed);
    }
    if let Some(error) = failed {
        tracing::warn!(%error, "the APIServices of this server are incomplete");
    }
}
