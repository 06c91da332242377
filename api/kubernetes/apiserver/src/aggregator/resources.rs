//! The resources of another server, in the form of aggregated discovery.
//!
//! They become a part of the document that all clients read, so only known fields of the right types are taken.

use kelson_objects::json_view;
use kelson_tree::Value;
use kelson_wire::kube::meta::null_default;
use serde::Serialize;

#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct DiscoveredResource {
    pub resource: String,
    #[serde(deserialize_with = "null_default")]
    pub response_kind: ResponseKind,
    pub scope: String,
    singular_resource: String,
    verbs: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    short_names: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    categories: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    subresources: Vec<DiscoveredSubresource>,
}

#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
struct DiscoveredSubresource {
    subresource: String,
    #[serde(deserialize_with = "null_default")]
    response_kind: ResponseKind,
    verbs: Vec<String>,
}

#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ResponseKind {
    group: String,
    version: String,
    pub kind: String,
}

/// An entry of an APIResourceList.
#[json_view]
struct ListedResource {
    name: String,
    singular_name: String,
    namespaced: bool,
    group: String,
    version: String,
    kind: String,
    verbs: Vec<String>,
    short_names: Vec<String>,
    categories: Vec<String>,
}

/// The resources of one group version in an APIGroupDiscoveryList. `None` if they are malformed.
pub(super) fn of_aggregated(document: &Value, group: &str, version: &str) -> Option<Vec<DiscoveredResource>> {
    let groups = document["items"].as_array().into_iter().flatten().filter(|one| one["metadata"]["name"] == group);
    let mut versions = groups.filter_map(|group| group["versions"].as_array()).flatten();
    let found = versions.find(|one| one["version"] == version).map_or(&Value::Null, |one| &one["resources"]);
    null_default(found).ok()
}

/// The `resources` of an APIResourceList, with subresources as parts of their resource. `None` if they are malformed.
pub(super) fn of_list(resources: &Value, group: &str, version: &str) -> Option<Vec<DiscoveredResource>> {
    let mut listed: Vec<ListedResource> = null_default(resources).ok()?;
    // A resource comes before its subresources.
    kelson_common::sort::by(&mut listed, |left, right| left.name.split('/').cmp(right.name.split('/')));
    let mut found: Vec<DiscoveredResource> = Vec::new();
    for entry in listed {
        let or = |own: String, usual: &str| if own.is_empty() { usual.to_owned() } else { own };
        let response_kind =
            ResponseKind { group: or(entry.group, group), version: or(entry.version, version), kind: entry.kind };
        let scope = if entry.namespaced { "Namespaced" } else { "Cluster" }.to_owned();
        let Some((resource, subresource)) = entry.name.split_once('/') else {
            let ListedResource { name: resource, singular_name, verbs, short_names, categories, .. } = entry;
            found.push(DiscoveredResource {
                resource,
                response_kind,
                scope,
                singular_resource: singular_name,
                verbs,
                short_names,
                categories,
                subresources: Vec::new(),
            });
            continue;
        };
        // Servers of custom metrics list only subresources.
        if found.last().is_none_or(|last| last.resource != resource) {
            found.push(DiscoveredResource { resource: resource.into(), scope, ..DiscoveredResource::default() });
        }
        let below = DiscoveredSubresource { subresource: subresource.into(), response_kind, verbs: entry.verbs };
        found.last_mut()?.subresources.push(below);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn subresources_belong_to_their_resource() {
        let entry = |name: &str| json!({"name": name, "namespaced": true, "kind": "Flunder", "verbs": ["get"]});
        let listed = json!([entry("flunders/status"), entry("pods/requests"), entry("flunders")]);
        let found = json!(of_list(&listed, "wardle", "v1").unwrap());
        assert_eq!(found[0]["responseKind"], json!({"group": "wardle", "version": "v1", "kind": "Flunder"}));
        assert_eq!(found[0]["subresources"][0]["subresource"], "status");
        assert_eq!((&found[1]["resource"], &found[1]["verbs"]), (&json!("pods"), &json!([])));
        assert_eq!(found[1]["subresources"][0]["subresource"], "requests");
        assert_eq!(found.as_array().unwrap().len(), 2);
    }

    #[test]
    fn values_of_the_wrong_type_do_not_reach_clients() {
        let document = |verbs: Value| {
            let version = json!({"version": "v1", "resources": [{"resource": "flunders", "verbs": verbs}]});
            json!({"items": [{"metadata": {"name": "wardle"}, "versions": [version]}]})
        };
        assert_eq!(of_aggregated(&document(json!(["get"])), "wardle", "v1").unwrap()[0].verbs, ["get"]);
        assert_eq!(of_aggregated(&document(json!(["get"])), "wardle", "v2"), Some(Vec::new()));
        assert_eq!(of_aggregated(&document(json!(7)), "wardle", "v1"), None);
        assert_eq!(of_list(&json!([{"name": "flunders", "verbs": 7}]), "wardle", "v1"), None);
    }
}
