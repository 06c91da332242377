//! What a request asks for. Authorization, audit, admission and the handler all use this one reading of it.

use http::Method;

use super::path::{DecodedPath, ResourcePath, is_dots};
use super::query::Query;
use super::route::{self, Route};
use crate::registry::Catalog;

/// Method, path and query of a request, parsed.
pub struct RequestInfo<'a> {
    /// Without escapes.
    pub path: &'a str,
    /// The verb of access rules; for a path that is no resource, the method in lower case.
    pub verb: &'static str,
    /// `None` for a path that is no resource. The resource need not be served.
    pub resource: Option<ResourcePath<'a>>,
    pub route: Route,
    pub query: Query,
}

/// How long a response goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    /// It ends within the request timeout.
    Document,
    Watch,
    /// A log, a profile, or a connection to another server.
    Stream,
}

impl<'a> RequestInfo<'a> {
    pub fn new(catalog: &Catalog, method: &Method, path: &'a DecodedPath<'_>, query: Option<&str>) -> RequestInfo<'a> {
        let query = Query::parse(query.unwrap_or(""));
        let is_served = |group: &str, version: &str, plural: &str| catalog.find(group, version, plural).is_some();
        let resource = ResourcePath::parse(&path.text, is_served);
        let (verb, route) = match &resource {
            Some(resource) => (
                resource.verb.unwrap_or_else(|| resource_verb(method, resource.name.is_empty(), &query)),
                route::of_resource(catalog, resource, path.has_escaped_slash),
            ),
            None => (path_verb(method), route::of_path(path)),
        };
        RequestInfo { path: &path.text, verb, resource, route, query }
    }

    /// Also for the resources of aggregated APIs, as in kube-apiserver.
    pub fn span(&self) -> Span {
        let subresource = self.resource.map_or("", |path| path.subresource);
        if self.verb == "proxy" || matches!(subresource, "attach" | "exec" | "log" | "portforward" | "proxy") {
            Span::Stream
        } else if self.verb == "watch" {
            Span::Watch
        } else if matches!(self.route, Route::DebugPage) && self.path.starts_with("/debug/pprof/") {
            Span::Stream
        } else {
            Span::Document
        }
    }

    /// The path up to the subresource. The rest is meant for another server and may hold its credentials.
    pub fn own_path(&self) -> &'a str {
        &self.path[..self.path.len() - self.resource.map_or(0, |resource| resource.rest.len())]
    }

    /// Whether a server that cleans paths finds the same resource in this one.
    pub fn is_clean(&self) -> bool {
        self.resource.is_none_or(|resource| !resource.has_gap) && !self.path.split('/').any(is_dots)
    }

    /// Whether the request may contain credentials, which a message about its failure could quote.
    pub fn has_secrets(&self) -> bool {
        self.resource.is_some_and(|path| {
            matches!(path.resource, "secrets" | "tokenreviews") || matches!(path.subresource, "token" | "exec")
        })
    }
}

fn resource_verb(method: &Method, is_collection: bool, query: &Query) -> &'static str {
    match *method {
        Method::GET | Method::HEAD if is_collection && query.flag("watch") => "watch",
        Method::GET | Method::HEAD if is_collection => "list",
        Method::GET | Method::HEAD => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE if is_collection => "deletecollection",
        Method::DELETE => "delete",
        _ => "",
    }
}

fn path_verb(method: &Method) -> &'static str {
    match *method {
        Method::GET => "get",
        Method::HEAD => "head",
        Method::POST => "post",
        Method::PUT => "put",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        Method::OPTIONS => "options",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_another_server_could_shorten_are_not_clean() {
        let is_clean = |rest: &str| {
            let raw = format!("/apis/acme.io/v1/namespaces/a/{rest}");
            RequestInfo::new(&Catalog::default(), &Method::GET, &DecodedPath::new(&raw), None).is_clean()
        };
        assert!(["gadgets/", "gadgets/b/proxy//c", "gadgets/..b"].into_iter().all(is_clean));
        assert!(!["gadgets//b", "/gadgets", "gadgets/b/proxy/%2e%2e/../c", "gadgets/."].into_iter().any(is_clean));
    }
}
