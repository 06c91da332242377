//! From a path to what it names.

use std::sync::Arc;

use super::path::{DecodedPath, ResourcePath, clean};
use crate::auth::ResourceAttributes;
use crate::registry::{Catalog, Resource, Served, Subresource};

/// What a path names.
pub enum Route {
    /// `/healthz`, `/livez`, `/readyz`, with an optional single check.
    Health,
    Version,
    /// `/metrics`, `/flagz`, `/statusz`, and the paths below `/metrics` and `/debug`.
    Diagnosis,
    /// The paths below `/debug/upgrade`.
    UpgradeCheck,
    /// `/debug/pprof` and `/debug/flags`, which the program provides.
    DebugPage,
    /// `/`, the list of paths.
    Root,
    /// `/openapi/v2`.
    OpenApiV2,
    /// `/openapi/v3` (empty) or `/openapi/v3/<path>`.
    OpenApiV3(String),
    /// `/.well-known/openid-configuration`.
    OpenIdConfiguration,
    /// `/openid/v1/jwks`.
    OpenIdKeys,
    /// `/api`.
    CoreVersions,
    /// `/apis`.
    Groups,
    /// `/apis/<group>`.
    Group(String),
    /// `/api/v1` or `/apis/<group>/<version>`.
    GroupVersion(String, String),
    Resource(Target),
    /// `POST /api/v1/namespaces/<ns>/bindings`: the pod is named in the body.
    Bindings(String),
    Unknown,
}

/// A collection, an object, or a subresource of one.
#[derive(Clone)]
pub struct Target {
    pub served: Arc<Served>,
    /// Empty for cluster-scoped resources and for all namespaces.
    pub namespace: String,
    /// Empty for a collection.
    pub name: String,
    pub subresource: Option<Subresource>,
    /// What follows the subresource `proxy`, decoded and cleaned: empty, or beginning with a slash.
    pub proxy_path: String,
}

impl Target {
    /// The resource in the version in which objects are stored.
    pub fn resource(&self) -> &Arc<Resource> {
        &self.served.storage.resource
    }

    /// The object's store key.
    pub fn key(&self) -> bytes::Bytes {
        self.resource().key(&self.namespace, &self.name).into()
    }

    /// The target in the terms of access rules, in the version of the request.
    pub fn attributes(&self) -> ResourceAttributes<'_> {
        ResourceAttributes {
            group: &self.served.resource.group,
            version: &self.served.resource.version,
            resource: &self.served.resource.plural,
            subresource: self.subresource.map_or("", Subresource::name),
            namespace: &self.namespace,
            name: &self.name,
            ..ResourceAttributes::default()
        }
    }
}

/// What a path that is no resource names.
pub fn of_path(path: &DecodedPath<'_>) -> Route {
    let trimmed = path.text.trim_matches('/');
    if trimmed.is_empty() {
        return Route::Root;
    }
    let segments: Vec<&str> = trimmed.split('/').collect();
    if path.has_escaped_slash || segments.contains(&"") {
        return Route::Unknown;
    }
    match segments.as_slice() {
        ["healthz" | "livez" | "readyz", ..] => Route::Health,
        ["version"] => Route::Version,
        // A rule for `/metrics/*` does not allow `/metrics`.
        ["metrics"] if path.text == "/metrics" => Route::Diagnosis,
        ["metrics", "slis"] | ["flagz" | "statusz"] | ["debug", "api_priority_and_fairness", _] => Route::Diagnosis,
        ["debug", "pprof" | "flags", ..] => Route::DebugPage,
        ["debug", "upgrade", _] => Route::UpgradeCheck,
        ["openapi", "v2"] => Route::OpenApiV2,
        ["openapi", "v3", rest @ ..] => Route::OpenApiV3(rest.join("/")),
        [".well-known", "openid-configuration"] => Route::OpenIdConfiguration,
        ["openid", "v1", "jwks"] => Route::OpenIdKeys,
        ["api"] => Route::CoreVersions,
        ["apis"] => Route::Groups,
        ["apis", group] => Route::Group((*group).to_string()),
        ["api", version] => Route::GroupVersion(String::new(), (*version).to_string()),
        ["apis", group, version] => Route::GroupVersion((*group).to_string(), (*version).to_string()),
        _ => Route::Unknown,
    }
}

/// What the path of a resource names.
pub fn of_resource(catalog: &Catalog, path: &ResourcePath<'_>, has_escaped_slash: bool) -> Route {
    let ResourcePath { group, version, resource: plural, name, subresource, .. } = *path;
    let namespace = if path.is_in_namespace { path.namespace } else { "" };
    // The path behind a proxy may be anything. Elsewhere, a name with an escaped slash must not reach a subresource.
    let is_proxy = subresource == "proxy";
    let has_more = has_escaped_slash || !path.rest.trim_matches('/').is_empty();
    let has_other_verb = path.verb.is_some_and(|verb| verb != "watch" || !subresource.is_empty());
    if path.has_gap || has_other_verb || (has_more && !is_proxy) {
        return Route::Unknown;
    }
    if (group, version, plural, name, path.verb) == ("", "v1", "bindings", "", None) && !namespace.is_empty() {
        return Route::Bindings(namespace.to_string());
    }
    let Some(served) = catalog.find(group, version, plural) else { return Route::Unknown };
    let resource = &served.resource;
    if resource.unstored && !resource.allows("get") && !name.is_empty() {
        return Route::Unknown;
    }
    let misplaced = if resource.namespaced { namespace.is_empty() && !name.is_empty() } else { !namespace.is_empty() };
    if misplaced {
        return Route::Unknown;
    }
    let subresource = match subresource {
        "" => None,
        name => match resource.subresource(name) {
            Some(found) => Some(found),
            None => return Route::Unknown,
        },
    };
    Route::Resource(Target {
        served: served.clone(),
        namespace: namespace.to_string(),
        name: name.to_string(),
        subresource,
        proxy_path: if is_proxy { clean(path.rest) } else { String::new() },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::info::RequestInfo;

    fn route(catalog: &Catalog, path: &str) -> Route {
        RequestInfo::new(catalog, &http::Method::GET, &DecodedPath::new(path), None).route
    }

    fn target(path: &str) -> (String, String, String, Option<Subresource>) {
        match route(&Catalog::idle(), path) {
            Route::Resource(target) => {
                (target.resource().plural.clone(), target.namespace, target.name, target.subresource)
            }
            _ => panic!("{path} names no object"),
        }
    }

    #[test]
    fn paths_name_objects() {
        let named =
            |plural: &str, namespace: &str, name: &str, sub| (plural.into(), namespace.into(), name.into(), sub);
        assert_eq!(target("/api/v1/pods"), named("pods", "", "", None));
        assert_eq!(target("/api/v1/namespaces/a/pods/b/log"), named("pods", "a", "b", Some(Subresource::Log)));
        assert_eq!(target("/api/v1/namespaces/a"), named("namespaces", "", "a", None));
        assert_eq!(target("/api/v1/namespaces/a/finalize"), named("namespaces", "", "a", Some(Subresource::Finalize)));
        assert_eq!(target("/apis/apps/v1/namespaces/a/deployments/b/scale").3, Some(Subresource::Scale));
        for path in ["", "/", "/a/b", "//a%2Fb/"] {
            let proxy = target(&format!("/api/v1/namespaces/a/pods/http:b:80/proxy{path}"));
            assert_eq!(proxy, named("pods", "a", "http:b:80", Some(Subresource::Proxy)), "{path}");
        }
        assert_eq!(target("/api/v1/nodes/n/proxy/pods").3, Some(Subresource::Proxy));
        assert!(matches!(route(&Catalog::idle(), "/api/v1/namespaces/a/bindings"), Route::Bindings(_)));
        for unknown in [
            "/api/v1/namespaces/a/nodes",
            "/api/v1/pods/x",
            "/api/v1/namespaces/a/pods/b%2Fc",
            "/api/v1/namespaces/a/pods/b%2Flog",
            "/api/v1/namespaces//pods",
            "/apis//v1/pods",
            "/api/v1/watch/namespaces/a/pods/b/exec",
            "/api/v1/proxy/nodes/n",
            "/metrics/",
            "/api/v1/namespaces/a/pods/b/nothing",
            "/apis/apps/v1/pods",
            "/apis/apps/v1beta1/deployments",
            "/x",
        ] {
            assert!(matches!(route(&Catalog::idle(), unknown), Route::Unknown), "{unknown}");
        }
    }
}
