//! The aggregated discovery of peers, and its union with that of this server.

use std::time::Duration;

use http::{Request, header};
use kelson_objects::json_view;
use kelson_tree::{Value, json};
use kelson_wire::kube::full;
use serde::Serialize;

use super::Peer;
use crate::aggregator::DiscoveredResource;
use crate::outbound::{Outbound, Server};
use crate::request::path::ResourcePath;

/// Asks for the resources that a server has itself.
const WITHOUT_PEERS: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList;profile=nopeer,\
                             application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
/// Maximum duration of a request for discovery. The start of this server waits that long for a silent peer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

#[json_view]
struct GroupList {
    items: Vec<PeerGroup>,
}

#[json_view]
#[derive(Clone, PartialEq)]
pub(super) struct PeerGroup {
    pub metadata: GroupName,
    pub versions: Vec<PeerVersion>,
}

#[json_view]
#[derive(Clone, PartialEq, Serialize)]
pub(super) struct GroupName {
    pub name: String,
}

#[json_view]
#[derive(Clone, PartialEq)]
pub(super) struct PeerVersion {
    pub version: String,
    resources: Vec<DiscoveredResource>,
}

/// All groups of a peer. The error is for the log.
pub(super) async fn fetch(outbound: &Outbound, server: &Server) -> Result<Vec<PeerGroup>, String> {
    let groups_at = async |path: &str| {
        let request = Request::get(path).header(header::ACCEPT, WITHOUT_PEERS);
        let request = request.header("x-remote-user", "system:apiserver").header("x-remote-group", "system:masters");
        let request = request.body(full("")).map_err(|error| error.to_string())?;
        let response = outbound.fetch(server, request, FETCH_TIMEOUT).await.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(format!("{path} has the status {}", response.status()));
        }
        let list: GroupList = serde_json::from_slice(response.body()).map_err(|error| error.to_string())?;
        Ok(list.items)
    };
    let (core, named) = tokio::try_join!(groups_at("/api"), groups_at("/apis"))?;
    Ok([core, named].concat())
}

pub(super) fn has_resource(groups: &[PeerGroup], path: &ResourcePath<'_>) -> bool {
    let versions = groups.iter().filter(|group| group.metadata.name == path.group).flat_map(|group| &group.versions);
    let mut resources = versions.filter(|one| one.version == path.version).flat_map(|one| &one.resources);
    resources.any(|one| one.resource == path.resource)
}

/// Adds to the aggregated discovery of `/apis` what only peers serve. Clients prefer earlier groups and versions, so
/// each one goes behind its predecessor in the peer's list.
pub(crate) fn merge(document: &mut Value, peers: &[Peer]) {
    for peer in peers {
        let mut next_group = 0;
        for group in peer.groups.iter().filter(|group| !group.metadata.name.is_empty()) {
            let new = json!({"metadata": group.metadata, "versions": []});
            let own = entry(&mut document["items"], "/metadata/name", new, &mut next_group);
            let mut next_version = 0;
            for version in &group.versions {
                let new = json!({"version": version.version, "resources": [], "freshness": "Current"});
                let own = entry(&mut own["versions"], "/version", new, &mut next_version);
                let mut next_resource = 0;
                for resource in &version.resources {
                    entry(&mut own["resources"], "/resource", json!(resource), &mut next_resource);
                }
            }
        }
    }
}

/// The element of `list` that equals `new` at `key`. If there is none, `new` is inserted at `next`, which then moves
/// behind the element.
fn entry<'a>(list: &'a mut Value, key: &str, new: Value, next: &mut usize) -> &'a mut Value {
    let mut elements = if let Value::Array(elements) = list.take() { elements } else { Vec::new().into() };
    let found = elements.iter().position(|element| element.pointer(key) == new.pointer(key));
    let position = found.unwrap_or(*next);
    if found.is_none() {
        elements.insert(position, new);
    }
    *next = position + 1;
    *list = elements.into();
    &mut list[position]
}
