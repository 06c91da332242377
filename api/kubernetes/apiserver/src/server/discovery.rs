//! What is served, for clients to find out: groups, versions, resources, and their schemas.

use std::sync::{Arc, Weak};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use kelson_kinds::features::{self, Feature};
use kelson_kinds::resources::{self, BuiltinResource};
use kelson_kinds::versions;
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, full};
use parking_lot::{Mutex, MutexGuard};
use rustc_hash::FxHashMap;
use sha2::{Digest, Sha256};

use super::presentation::KeptGzip;
use crate::Config;
use crate::aggregator::{self, AggregatedApi, ServedGroup, ServedVersion};
use crate::peers::{self, Peer};
use crate::registry::{Catalog, GroupVersion, ObjectType, Resource, Served};
use crate::request::negotiation::{self, Offer};
use crate::request::route::Route;
use crate::status::{ApiResult, StatusError, response_with};

/// The documents that were asked for since the last change of what is served. There are at most a few for each group
/// and version, since an error is not kept.
#[derive(Default)]
pub struct DiscoveryCache(Mutex<Documents>);

#[derive(Default)]
struct Documents {
    /// What the documents describe. Each is replaced, and never changed.
    catalog: Weak<Catalog>,
    apis: Arc<Vec<Arc<AggregatedApi>>>,
    peers: Arc<Vec<Peer>>,
    /// By path, by the version of aggregated discovery, and by whether the resources of peers are included.
    by_path: FxHashMap<(String, Option<&'static str>, bool), Arc<Document>>,
}

/// What serves resources at present.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub catalog: &'a Arc<Catalog>,
    pub apis: &'a Arc<Vec<Arc<AggregatedApi>>>,
    pub peers: &'a Arc<Vec<Peer>>,
}

struct Document {
    text: Bytes,
    etag: Option<HeaderValue>,
    gzip: KeptGzip,
}

impl DiscoveryCache {
    /// Answers a path that is about the API itself. `internal` clients are never proxied to peers.
    ///
    /// # Errors
    /// 404 for a group or version that is not served.
    pub fn answer(
        &self,
        config: &Config,
        sources: Sources<'_>,
        route: Route,
        headers: &HeaderMap,
        internal: bool,
    ) -> ApiResult<Response<Body>> {
        let aggregated = aggregated(headers).filter(|_| matches!(route, Route::CoreVersions | Route::Groups));
        if aggregated.is_none() && !matches!(route, Route::Root) {
            negotiation::accept(headers, Offer::PLAIN)?;
        }
        let can_merge = matches!((&route, aggregated), (Route::Groups, Some("v2"))) && !sources.peers.is_empty();
        let has_peers = can_merge && !internal && !excludes_peers(headers);
        let key = (path_of(&route).ok_or_else(StatusError::no_such_path)?, aggregated, has_peers);

        let known = self.documents_of(sources).by_path.get(&key).cloned();
        let document = match known {
            Some(document) => document,
            None => {
                let mut text = text_of(config, sources.catalog, sources.apis, route, aggregated)?;
                if has_peers {
                    let mut merged = serde_json::from_str(&text).map_err(StatusError::internal)?;
                    peers::merge(&mut merged, sources.peers);
                    text = merged.to_string();
                }
                let etag = aggregated.and_then(|_| etag_of(&text));
                let document = Arc::new(Document { text: text.into(), etag, gzip: KeptGzip::default() });
                self.documents_of(sources).by_path.insert(key, document.clone());
                document
            }
        };
        Ok(document.response(aggregated, headers))
    }

    /// Locks the documents, and forgets them if they describe something else.
    fn documents_of(&self, Sources { catalog, apis, peers }: Sources<'_>) -> MutexGuard<'_, Documents> {
        let mut documents = self.0.lock();
        let is_current = documents.catalog.as_ptr() == Arc::as_ptr(catalog)
            && Arc::ptr_eq(&documents.apis, apis)
            && Arc::ptr_eq(&documents.peers, peers);
        if !is_current {
            let catalog = Arc::downgrade(catalog);
            *documents = Documents { catalog, apis: apis.clone(), peers: peers.clone(), by_path: FxHashMap::default() };
        }
        documents
    }
}

impl Document {
    /// `aggregated`: the version of aggregated discovery, of which a client that has this text gets 304.
    fn response(&self, aggregated: Option<&str>, request: &HeaderMap) -> Response<Body> {
        let media_type = match aggregated {
            None => "application/json",
            Some("v2") => "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
            Some(_) => "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList",
        };
        let is_known = self.etag.is_some() && request.get(header::IF_NONE_MATCH) == self.etag.as_ref();
        let mut response = match is_known {
            true => response_with(StatusCode::NOT_MODIFIED, media_type, full("")),
            false => response_with(StatusCode::OK, media_type, full(self.text.clone())),
        };

        response.extensions_mut().insert(self.gzip.clone());
        if let Some(etag) = &self.etag {
            let headers = response.headers_mut();
            headers.insert(header::ETAG, etag.clone());
            headers.insert(header::VARY, HeaderValue::from_static("Accept"));
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("public"));
        }
        response
    }
}

fn etag_of(text: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(format!("\"{}\"", hex::encode_upper(Sha256::digest(text)))).ok()
}

/// One spelling of each path of discovery.
fn path_of(route: &Route) -> Option<String> {
    match route {
        Route::Root => Some("/".into()),
        Route::CoreVersions => Some("/api".into()),
        Route::Groups => Some("/apis".into()),
        Route::Group(group) => Some(format!("/apis/{group}")),
        Route::GroupVersion(group, version) => Some(format!("/apis/{group}/{version}")),
        _ => None,
    }
}

fn text_of(
    config: &Config,
    catalog: &Catalog,
    apis: &[Arc<AggregatedApi>],
    route: Route,
    aggregated: Option<&str>,
) -> ApiResult<String> {
    let document = match (route, aggregated) {
        (Route::CoreVersions, Some(version)) => return Ok(aggregate(&[core(catalog)], version)),
        (Route::CoreVersions, None) => json!({
            "kind": "APIVersions",
            "versions": ["v1"],
            "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": config.advertise.to_string()}],
        }),
        (Route::Groups, Some(version)) => return Ok(aggregate(&aggregator::groups(catalog, apis), version)),
        (Route::Groups, None) => {
            let groups: Vec<_> = aggregator::groups(catalog, apis).iter().map(group_entry).collect();
            json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})
        }
        (Route::Group(name), _) => {
            let group = aggregator::groups(catalog, apis).into_iter().find(|group| group.name == name);
            let mut body = group_entry(&group.ok_or_else(StatusError::no_such_path)?);
            body["kind"] = json!("APIGroup");
            body["apiVersion"] = json!("v1");
            body
        }
        (Route::GroupVersion(group, version), _) => {
            let found = catalog.group(&group).find(|entry| entry.version == version);
            resource_list(found.ok_or_else(StatusError::no_such_path)?)
        }
        (Route::Root, _) => json!({"paths": paths(&aggregator::groups(catalog, apis))}),
        _ => return Err(StatusError::no_such_path()),
    };
    Ok(document.to_string())
}

fn resource_list(entry: &GroupVersion) -> Value {
    let GroupVersion { group, version, .. } = entry;
    let group_version = if group.is_empty() { version.clone() } else { format!("{group}/{version}") };
    let mut resources: Vec<Value> = entry.visible().flat_map(|served| entries_with_hash(served)).collect();
    if group.is_empty() {
        resources.push(json!({
            "name": "bindings", "singularName": "binding", "namespaced": true, "kind": "Binding", "verbs": ["create"],
        }));
    }
    // A custom resource has its status before its scale.
    if entry.is_builtin() {
        kelson_common::sort::by_key(&mut resources, |resource| resource["name"].as_str().map(String::from));
    }
    json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group_version, "resources": resources})
}

fn core(catalog: &Catalog) -> ServedGroup<'_> {
    ServedGroup { name: "", versions: catalog.group("").map(ServedVersion::Own).collect() }
}

fn group_entry(ServedGroup { name, versions }: &ServedGroup<'_>) -> Value {
    let entry = |version: &str| json!({"groupVersion": format!("{name}/{version}"), "version": version});
    let versions: Vec<_> = versions.iter().map(|version| entry(version.name())).collect();
    json!({"name": name, "preferredVersion": versions.first(), "versions": versions})
}

/// [`resource_entries`] with a hash of the version in which objects are stored. Clients notice by it when that changes.
fn entries_with_hash(served: &Served) -> Vec<Value> {
    let mut entries = resource_entries(&served.resource);
    let Resource { group, kind, .. } = &*served.storage.resource;
    let stored = served.storage_version();
    let hash = Sha256::digest(format!("{group}/{}/{kind}", stored.rsplit('/').next().unwrap_or_default()));
    if !served.resource.unstored && features::enabled(Feature::StorageVersionHash) {
        // A built-in kind has the hash of its release, which may store it in another version than Kelson does.
        let is_own =
            |one: &&BuiltinResource| served.resource.codec.is_none() && served.resource.is(one.ty.group(), one.plural);
        let upstream =
            resources::builtin().iter().filter(is_own).find_map(|one| one.storage_version_hash(versions::current()));
        entries[0]["storageVersionHash"] = upstream.map_or_else(|| STANDARD.encode(&hash[..8]), String::from).into();
    }
    entries
}

/// Entries of an `APIResourceList` for a resource and its subresources.
fn resource_entries(resource: &Resource) -> Vec<Value> {
    let mut entry = json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": resource.verbs,
    });
    add_names(resource, &mut entry);
    let mut entries = vec![entry];
    for sub in &resource.subresources {
        let mut entry = json!({
            "name": format!("{}/{}", resource.plural, sub.name()),
            "singularName": "",
            "namespaced": resource.namespaced,
            "kind": sub.kind(&resource.kind).map_or(&*resource.kind, |(_, _, kind)| kind),
            "verbs": sub.verbs(),
        });
        if let Some((group, version, _)) = sub.kind(&resource.kind).filter(|(group, _, _)| !group.is_empty()) {
            entry["group"] = json!(group);
            entry["version"] = json!(version);
        }
        entries.push(entry);
    }
    entries
}

fn add_names(resource: &Resource, entry: &mut Value) {
    for (field, names) in [("shortNames", &resource.short_names), ("categories", &resource.categories)] {
        if !names.is_empty() {
            entry[field] = json!(names);
        }
    }
}

/// The version of aggregated discovery that the client prefers, if it knows any.
fn aggregated(headers: &HeaderMap) -> Option<&'static str> {
    let accept = headers.get(header::ACCEPT)?.to_str().ok()?;
    accept.split(',').find_map(|range| {
        let range: String = range.chars().filter(|letter| !letter.is_whitespace()).collect();
        let has = |part: &str| range.split(';').any(|one| one == part);
        if !has("application/json") || !has("g=apidiscovery.k8s.io") || !has("as=APIGroupDiscoveryList") {
            return None;
        }
        let is_served =
            |version: &&str| *version == "v2" || !features::enabled(Feature::AggregatedDiscoveryRemoveBetaType);
        ["v2", "v2beta1"].into_iter().filter(is_served).find(|version| has(&format!("v={version}")))
    })
}

/// Whether the client prefers the resources that this server has itself.
fn excludes_peers(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let preferred = accept.split(',').find(|range| range.contains("as=APIGroupDiscoveryList")).unwrap_or_default();
    preferred.split(';').any(|parameter| parameter.trim() == "profile=nopeer")
}

/// The text of aggregated discovery.
fn aggregate(groups: &[ServedGroup<'_>], version: &str) -> String {
    let text = |version: &ServedVersion<'_>| match version {
        ServedVersion::Own(entry) => discovered_version(entry),
        ServedVersion::Aggregated(api) => match &api.resources {
            Some(resources) => json!({"version": api.version, "resources": **resources, "freshness": "Current"}),
            None => json!({"version": api.version, "freshness": "Stale"}),
        }
        .to_string(),
    };
    let item = |ServedGroup { name, versions }: &ServedGroup<'_>| {
        let metadata = if name.is_empty() { json!({}) } else { json!({"name": name}) };
        let versions: Vec<String> = versions.iter().map(text).collect();
        format!("{{\"metadata\":{metadata},\"versions\":[{}]}}", versions.join(","))
    };
    let items: Vec<String> = groups.iter().map(item).collect();
    let head = format!("\"kind\":\"APIGroupDiscoveryList\",\"apiVersion\":\"apidiscovery.k8s.io/{version}\"");
    format!("{{{head},\"metadata\":{{}},\"items\":[{}]}}", items.join(","))
}

/// The only resource of the core group without objects of its own.
const BINDINGS: &str = r#"{"resource":"bindings","responseKind":{"group":"","version":"","kind":"Binding"},"scope":"Namespaced","singularResource":"binding","verbs":["create"]}"#;

/// One version of a group in aggregated discovery. The text of a resource is made once.
fn discovered_version(entry: &GroupVersion) -> String {
    let text = |resource: &Resource| discovered(resource).to_string();
    let resources = entry.visible().map(|served| &*served.resource);
    let mut resources: Vec<(&str, &str)> = resources
        .map(|resource| (resource.plural.as_str(), resource.discovered.get_or_init(|| text(resource)).as_str()))
        .collect();
    if entry.group.is_empty() {
        resources.push(("bindings", BINDINGS));
    }
    resources.sort_unstable();
    let resources: Vec<&str> = resources.into_iter().map(|(_, text)| text).collect();
    let version = Value::from(entry.version.as_str());
    format!("{{\"version\":{version},\"resources\":[{}],\"freshness\":\"Current\"}}", resources.join(","))
}

/// One resource of aggregated discovery.
fn discovered(resource: &Resource) -> Value {
    let kind = |group: &str, version: &str, kind: &str| json!({"group": group, "version": version, "kind": kind});
    // As upstream: only custom resources name their own group and version.
    let own = match resource.object {
        ObjectType::BuiltIn(_) => kind("", "", &resource.kind),
        ObjectType::Custom(_) => kind(&resource.group, &resource.version, &resource.kind),
    };
    let mut entry = json!({
        "resource": resource.plural,
        "responseKind": own,
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": resource.singular,
        "verbs": resource.verbs,
    });
    add_names(resource, &mut entry);
    if !resource.subresources.is_empty() {
        let subresources = resource.subresources.iter().map(|sub| {
            let response = sub
                .kind(&resource.kind)
                .map_or_else(|| own.clone(), |(group, version, name)| kind(group, version, name));
            json!({"subresource": sub.name(), "responseKind": response, "verbs": sub.verbs()})
        });
        entry["subresources"] = subresources.collect();
    }
    entry
}

fn paths(groups: &[ServedGroup<'_>]) -> Vec<String> {
    let mut paths: Vec<String> = [
        "/api",
        "/api/v1",
        "/apis",
        "/healthz",
        "/livez",
        "/metrics",
        "/openapi/v2",
        "/openapi/v3",
        "/readyz",
        "/version",
    ]
    .map(String::from)
    .to_vec();
    for ServedGroup { name, versions } in groups {
        paths.push(format!("/apis/{name}"));
        paths.extend(versions.iter().map(|version| format!("/apis/{name}/{}", version.name())));
    }
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;

    #[test]
    fn subresources_name_their_own_kind() {
        let pods = resource_entries(&registry::find("", "pods"));
        let eviction = pods.iter().find(|entry| entry["name"] == "pods/eviction").unwrap();
        assert_eq!((&eviction["group"], &eviction["kind"]), (&json!("policy"), &json!("Eviction")));
        assert_eq!(pods[0]["categories"], json!(["all"]));
        let deployments = discovered(&registry::find("apps", "deployments"));
        assert_eq!(deployments["subresources"][0]["responseKind"]["group"], "autoscaling");
    }

    #[test]
    fn aggregation_follows_accept() {
        let of = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, HeaderValue::from_str(text).unwrap());
            aggregated(&headers)
        };
        let v2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        let beta = "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";
        assert_eq!(of(&format!("{v2},{beta},application/json")), Some("v2"));
        assert_eq!(of(&format!("{beta},application/json")), None);
        let older = crate::FeatureGates::DEFAULT.with(Feature::AggregatedDiscoveryRemoveBetaType, false);
        assert_eq!(older.sync_scope(|| of(beta)), Some("v2beta1"));
        assert_eq!(of("application/json"), None);
    }
}
