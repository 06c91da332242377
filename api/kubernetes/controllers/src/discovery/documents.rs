//! Reads the discovery documents below `/api` and `/apis`.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kelson_common::sort;
use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{Client, Gvr};
use kelson_wire::url::format_url;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::de::DeserializeOwned;

use super::resources::{ApiResource, ApiResources};

/// Number of documents that are requested at the same time.
const IN_FLIGHT: usize = 16;
/// Time limit for one document. An aggregated server that does not answer must not hide the other groups.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of different resources in the life of a process, because their names are never freed.
const MAX_RESOURCES: usize = 100_000;
/// Longest name of a group, version, resource or kind, in bytes.
const MAX_NAME: usize = 253;

#[json_view]
struct GroupList {
    groups: Vec<Group>,
}

#[json_view]
struct Group {
    name: String,
    versions: Vec<Version>,
    #[serde(deserialize_with = "null_default")]
    preferred_version: Version,
}

#[json_view]
#[derive(PartialEq)]
struct Version {
    version: String,
}

#[json_view]
struct ResourceList {
    resources: Vec<ResourceEntry>,
}

#[json_view]
struct ResourceEntry {
    name: String,
    kind: String,
    namespaced: bool,
    verbs: Vec<String>,
}

#[json_view]
struct AggregatedGroups {
    items: Vec<AggregatedGroup>,
}

#[json_view]
struct AggregatedGroup {
    metadata: GroupName,
    versions: Vec<AggregatedVersion>,
}

#[json_view]
struct GroupName {
    name: String,
}

#[json_view]
struct AggregatedVersion {
    version: String,
    resources: Vec<AggregatedResource>,
}

#[json_view]
struct AggregatedResource {
    resource: String,
    #[serde(deserialize_with = "null_default")]
    response_kind: ResponseKind,
    scope: String,
    verbs: Vec<String>,
    subresources: Vec<Subresource>,
}

#[json_view]
struct ResponseKind {
    kind: String,
}

#[json_view]
struct Subresource {
    subresource: String,
}

/// Reads all group versions. One that cannot be read is part of the result, with the reason.
///
/// # Errors
/// Returns the reason if the list of groups or the core group cannot be read.
pub(super) async fn read_all(client: &Client) -> Result<ApiResources, String> {
    let core = read::<ResourceList>(client, "/api/v1").await?;
    let mut found = resources("", "v1", core)?;
    let groups = read::<GroupList>(client, "/apis").await?.groups;
    let mut group_versions = Vec::new();
    for Group { name, mut versions, preferred_version } in groups {
        sort::by_key(&mut versions, |version| *version != preferred_version);
        group_versions.extend(versions.into_iter().map(|version| (name.clone(), version.version)));
    }
    let requests = group_versions.into_iter().map(|(group, version)| async move {
        let group_version = format!("{group}/{version}");
        let list = read::<ResourceList>(client, &format_url!("/apis/{}/{}", group, version)).await;
        let listed = list.and_then(|list| resources(&group, &version, list));
        (group_version, listed)
    });
    let requests: Vec<_> = requests.collect();
    let mut failures = BTreeMap::new();
    let mut answers = stream::iter(requests).buffered(IN_FLIGHT);
    while let Some((group_version, listed)) = answers.next().await {
        match listed {
            Ok(listed) => found.extend(listed),
            Err(reason) => drop(failures.insert(group_version, reason)),
        }
    }
    let aggregated = match tokio::time::timeout(TIMEOUT, client.aggregated_discovery()).await {
        Ok(answer) => answer.map_err(|error| error.to_string())?,
        Err(_) => return Err(format!("no answer from /apis within {TIMEOUT:?}")),
    };
    add_resources_of_peers(&mut found, &failures, aggregated)?;
    Ok(ApiResources::new(found, failures))
}

/// Adds what only other API servers of the cluster serve, which the documents of this one lack. Otherwise their objects
/// would outlive their namespaces and owners during an upgrade.
fn add_resources_of_peers(
    found: &mut Vec<ApiResource>,
    failures: &BTreeMap<String, String>,
    aggregated: AggregatedGroups,
) -> Result<(), String> {
    let own: FxHashSet<_> = found.iter().map(|own| (own.gvr.group, own.gvr.version, own.gvr.resource)).collect();
    for AggregatedGroup { metadata: GroupName { name: group }, versions } in aggregated.items {
        for AggregatedVersion { version, resources } in versions {
            if failures.contains_key(&format!("{group}/{version}")) {
                continue;
            }
            for AggregatedResource { resource, response_kind, scope, verbs, subresources } in resources {
                // An entry without a kind has only subresources.
                if response_kind.kind.is_empty() || own.contains(&(&*group, &*version, &*resource)) {
                    continue;
                }
                let has_scale = subresources.iter().any(|below| below.subresource == "scale");
                let entry = ResourceEntry {
                    name: resource,
                    kind: response_kind.kind,
                    namespaced: scope == "Namespaced",
                    verbs,
                };
                found.push(ApiResource { gvr: intern(&group, &version, &entry)?, verbs: entry.verbs, has_scale });
            }
        }
    }
    Ok(())
}

/// A listed group version that is not found is a failure, too: its server may be in a rollout.
async fn read<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, String> {
    match tokio::time::timeout(TIMEOUT, client.get_path(path, &[])).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer from {path} within {TIMEOUT:?}")),
    }
}

/// Returns the resources of one group version, without subresources.
fn resources(group: &str, version: &str, list: ResourceList) -> Result<Vec<ApiResource>, String> {
    let (subresources, entries): (Vec<_>, Vec<_>) =
        list.resources.into_iter().partition(|entry| entry.name.contains('/'));
    let resource = |entry: ResourceEntry| {
        let has_scale = subresources.iter().any(|below| below.name.strip_suffix("/scale") == Some(&entry.name));
        Ok(ApiResource { gvr: intern(group, version, &entry)?, verbs: entry.verbs, has_scale })
    };
    entries.into_iter().filter(|entry| !entry.name.is_empty()).map(resource).collect()
}

/// Returns the resource with static lifetime. Each different one is allocated once.
fn intern(group: &str, version: &str, entry: &ResourceEntry) -> Result<&'static Gvr, String> {
    static KNOWN: LazyLock<Mutex<FxHashMap<String, &'static Gvr>>> = LazyLock::new(Mutex::default);
    let ResourceEntry { name, kind, namespaced, .. } = entry;
    if [group, version, name, kind].iter().any(|part| part.len() > MAX_NAME) {
        return Err(format!("a resource has a name of more than {MAX_NAME} bytes"));
    }
    let key = format!("{group}/{version}/{name}/{namespaced}/{kind}");
    let mut known = KNOWN.lock();
    if let Some(gvr) = known.get(&key) {
        return Ok(gvr);
    }
    if known.len() >= MAX_RESOURCES {
        return Err(format!("the controllers have seen {MAX_RESOURCES} different resources; restart them"));
    }
    let keep = |text: &str| -> &'static str { Box::leak(text.into()) };
    let group = keep(group);
    let version = keep(version);
    let resource = keep(name);
    let kind = keep(kind);
    let gvr: &'static Gvr = Box::leak(Box::new(Gvr { group, version, resource, kind, namespaced: *namespaced }));
    known.insert(key, gvr);
    Ok(gvr)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use http::{Request, Response, header};
    use kelson_wire::kube::{Body, BoxError, Transport, full};
    use serde_json::json;

    use super::*;

    /// Serves Jobs, and has a peer that also serves CronJobs.
    struct ServerWithPeer;

    #[async_trait::async_trait]
    impl Transport for ServerWithPeer {
        async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
            let is_aggregated = request.headers()[header::ACCEPT].to_str().unwrap().contains("APIGroupDiscoveryList");
            let entry = |resource: &str, kind: &str| json!({"resource": resource, "responseKind": {"kind": kind}, "scope": "Namespaced", "verbs": ["list"]});
            let resources = [entry("cronjobs", "CronJob"), entry("jobs", "Job"), entry("only-subresources", "")];
            let document = match request.uri().path() {
                "/apis" if is_aggregated => json!({"items": [
                    {"metadata": {"name": "batch"}, "versions": [{"version": "v1", "resources": resources}]},
                ]}),
                "/apis" => json!({"groups": [{"name": "batch", "versions": [{"version": "v1"}]}]}),
                "/apis/batch/v1" => json!({"resources": [{"name": "jobs", "kind": "Job", "namespaced": true}]}),
                _ => json!({}),
            };
            Ok(Response::new(full(document.to_string())))
        }
    }

    #[tokio::test]
    async fn resources_that_only_a_peer_serves_are_found() {
        let found = read_all(&Client::new(Arc::new(ServerWithPeer), "test")).await.unwrap();
        let names: Vec<_> = found.in_all_versions().map(|resource| resource.gvr.resource).collect();
        assert_eq!(names, ["jobs", "cronjobs"]);
        let cron_jobs = found.find("batch/v1", "CronJob").unwrap();
        assert!(cron_jobs.gvr.namespaced && cron_jobs.can(&["list"]));
    }
}
