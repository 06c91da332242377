//! The OpenAPI documents of other servers. Those of version 3 are forwarded; version 2 is one document for everything,
//! so that it needs theirs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode, header};
use kelson_tree::{Map, Value};
use kelson_wire::kube::full;
use kelson_wire::url::format_url;
use sha2::{Digest, Sha256};

use super::AggregatedApi;
use super::api::RemoteDocument;
use crate::cluster::ClusterState;
use crate::openapi::Content;
use crate::outbound::Server;

/// Maximum duration of a request for a document.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Where references to definitions lead.
const DEFINITIONS: &str = "#/definitions/";

/// Requests the document of an API's server. `known`: the one that it had before. `None` if the server has none.
pub(super) async fn fetch(
    cluster: &ClusterState,
    api: &AggregatedApi,
    server: &Server,
    known: Option<Arc<RemoteDocument>>,
) -> Option<Arc<RemoteDocument>> {
    let mut request = Request::get("/openapi/v2")
        .header("accept", "application/json")
        .header("x-remote-user", "system:aggregator")
        .header("x-remote-group", "system:masters");
    if let Some(known) = known.as_ref().filter(|known| !known.etag.is_empty()) {
        request = request.header(header::IF_NONE_MATCH, &known.etag);
    }
    let response = cluster.outbound.fetch(server, request.body(full("")).ok()?, TIMEOUT).await;
    let response = match response {
        Ok(response) if response.status() == StatusCode::NOT_MODIFIED => return known,
        Ok(response) if response.status().is_success() => response,
        Ok(_) => return None,
        Err(error) => {
            tracing::info!(api = api.name, %error, "the OpenAPI document could not be read");
            return known;
        }
    };
    let tag = hex::encode(Sha256::digest(response.body()));
    if let Some(known) = known.filter(|known| known.tag == tag) {
        return Some(known);
    }
    let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or("").to_string();
    let content = Arc::new(select(serde_json::from_slice(response.body()).ok()?, api));
    Some(Arc::new(RemoteDocument { etag, tag, content }))
}

/// The paths of one API, and the definitions that they need.
fn select(mut document: Value, api: &AggregatedApi) -> Content {
    let root = format_url!("/apis/{}/{}", api.group, api.version);
    let is_own = |path: &str| path.strip_prefix(&root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let mut take = |name: &str| match document.get_mut(name).map(Value::take) {
        Some(Value::Object(members)) => members,
        _ => Map::new(),
    };
    let mut paths = take("paths");
    let mut definitions = take("definitions");
    paths.retain(|path, _| is_own(path));
    let mut waiting = BTreeSet::new();
    paths.values().for_each(|path| collect_references(path, &mut waiting));
    let mut schemas = Map::new();
    while let Some(name) = waiting.pop_first() {
        if let Some(schema) = definitions.remove(&name) {
            collect_references(&schema, &mut waiting);
            schemas.insert(name.into(), schema);
        }
    }
    Content { paths, schemas }
}

fn collect_references(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            if let Some(name) = map.get("$ref").and_then(Value::as_str).and_then(|path| path.strip_prefix(DEFINITIONS))
            {
                found.insert(name.to_string());
            }
            map.values().for_each(|value| collect_references(value, found));
        }
        Value::Array(values) => values.iter().for_each(|value| collect_references(value, found)),
        _ => {}
    }
}
