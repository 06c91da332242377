//! The resources that an API server serves, from its discovery documents.

use std::sync::Arc;

use kelson_objects::json_view;
use kelson_wire::kube::ApiError;
use kelson_wire::url::format_url;
use serde::Deserialize;

use crate::api::{Api, escape};

const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// Kubernetes' own groups below `k8s.io`. Others there, such as the Gateway API, are custom resources.
const BUILT_IN: &str = "admissionregistration apiextensions apiregistration authentication authorization certificates
    coordination discovery events flowcontrol.apiserver internal.apiserver metrics networking node rbac.authorization
    resource scheduling storage storagemigration";

/// Stands for the core group in addresses, whose name is empty.
const CORE: &str = "core";
/// Stands for "no namespace" in addresses of cluster-scoped objects.
const NO_NAMESPACE: &str = "-";

/// One resource in its preferred version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resource {
    /// Begins the addresses of the cluster's pages.
    pub base: Arc<str>,
    /// API group, empty for the core group.
    pub group: String,
    pub version: String,
    /// Plural, lower case: `deployments`.
    pub plural: String,
    pub kind: String,
    pub namespaced: bool,
    pub short_names: Vec<String>,
    pub verbs: Vec<String>,
}

impl Resource {
    /// API path of the collection; an empty namespace means all of them.
    pub fn collection(&self, namespace: &str) -> String {
        let root = if self.group.is_empty() {
            format_url!("/api/{}", self.version)
        } else {
            format_url!("/apis/{}/{}", self.group, self.version)
        };
        if self.namespaced && !namespace.is_empty() {
            format_url!(root, "/namespaces/{}/{}", namespace, self.plural)
        } else {
            format_url!(root, "/{}", self.plural)
        }
    }

    /// API path of one object.
    pub fn object(&self, namespace: &str, name: &str) -> String {
        format_url!(self.collection(namespace), "/{}", name)
    }

    /// Name in addresses of the portal: `apps/v1/deployments`.
    pub fn id(&self) -> String {
        format!("{}/{}/{}", if self.group.is_empty() { CORE } else { &self.group }, self.version, self.plural)
    }

    /// Address of the list in the portal.
    pub fn list_url(&self) -> String {
        format!("{}/list/{}", self.base, self.id())
    }

    /// Address of an object in the portal.
    pub fn object_url(&self, namespace: &str, name: &str) -> String {
        let namespace = if namespace.is_empty() || !self.namespaced { NO_NAMESPACE } else { namespace };
        format!("{}/object/{}/{}/{}", self.base, self.id(), escape(namespace), escape(name))
    }

    pub fn allows(&self, verb: &str) -> bool {
        self.verbs.iter().any(|known| known == verb)
    }

    /// Whether the resource is not one of Kubernetes' own.
    pub fn is_custom(&self) -> bool {
        let is_built_in = |name: &str| BUILT_IN.split_whitespace().any(|known| known == name);
        self.group.contains('.') && !self.group.strip_suffix(".k8s.io").is_some_and(is_built_in)
    }

    /// Whether this is the resource `plural` of a group.
    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.group == group && self.plural == plural
    }
}

/// The namespace that a segment of an address names.
pub fn namespace_of(segment: &str) -> &str {
    if segment == NO_NAMESPACE { "" } else { segment }
}

/// All resources, the core group first.
#[derive(Debug, Default)]
pub struct Resources(pub Vec<Resource>);

#[derive(Deserialize)]
struct GroupList {
    #[serde(default)]
    items: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    #[serde(default)]
    metadata: Named,
    #[serde(default)]
    versions: Vec<Version>,
}

#[json_view]
struct Named {
    name: String,
}

#[derive(Deserialize)]
struct Version {
    version: String,
    #[serde(default)]
    resources: Vec<Served>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Served {
    resource: String,
    response_kind: Kind,
    scope: String,
    short_names: Vec<String>,
    verbs: Vec<String>,
}

#[json_view]
struct Kind {
    kind: String,
}

impl Resources {
    /// Asks the API server. The addresses of pages begin with `base`.
    ///
    /// # Errors
    /// If one of the two discovery documents cannot be read.
    pub async fn discover(api: &Api, base: &Arc<str>) -> Result<Resources, ApiError> {
        let mut found: Vec<Resource> = Vec::new();
        for path in ["/api", "/apis"] {
            let groups: GroupList = api.get_as(path, DISCOVERY).await?;
            for group in groups.items {
                for version in group.versions {
                    for served in version.resources {
                        // Versions come with the preferred one first.
                        if !found.iter().any(|known| known.is(&group.metadata.name, &served.resource)) {
                            found.push(Resource {
                                base: base.clone(),
                                group: group.metadata.name.clone(),
                                version: version.version.clone(),
                                plural: served.resource,
                                kind: served.response_kind.kind,
                                namespaced: served.scope == "Namespaced",
                                short_names: served.short_names,
                                verbs: served.verbs,
                            });
                        }
                    }
                }
            }
        }
        found.retain(|resource| resource.allows("list"));
        Ok(Resources(found))
    }

    pub fn find(&self, group: &str, plural: &str) -> Option<&Resource> {
        self.0.iter().find(|resource| resource.is(group, plural))
    }

    /// The resource of a kind. `api_version` may be of any version of its group.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&Resource> {
        let group = api_version.split_once('/').map_or("", |(group, _)| group);
        self.0.iter().find(|resource| resource.group == group && resource.kind == kind)
    }

    /// The resource that an address names (`core`, `v1`, `pods`).
    pub fn at(&self, group: &str, version: &str, plural: &str) -> Option<&Resource> {
        let group = if group == CORE { "" } else { group };
        self.find(group, plural).filter(|resource| resource.version == version)
    }

    /// The resource with this [`Resource::id`].
    pub fn by_id(&self, id: &str) -> Option<&Resource> {
        let mut parts = id.splitn(3, '/');
        self.at(parts.next()?, parts.next()?, parts.next()?)
    }

    /// The resource with this plural, singular or short name, as kubectl takes them.
    pub fn named(&self, name: &str) -> Option<&Resource> {
        let name = name.to_lowercase();
        self.0.iter().find(|resource| {
            resource.plural == name || resource.short_names.contains(&name) || resource.kind.to_lowercase() == name
        })
    }
}
