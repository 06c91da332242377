//! What a request asks for, in the terms of access rules.

use super::{Attributes, ResourceAttributes, User};
use crate::request::fields::FieldRequirement;
use crate::request::info::RequestInfo;
use crate::request::path::is_dots;

/// The attributes of a request. They do not depend on what is served, so that refusals do not reveal what exists.
pub fn attributes<'a>(user: &'a User, info: &'a RequestInfo<'_>) -> Attributes<'a> {
    let verb = info.verb;
    let resource = info.resource.map(|path| {
        let has_selector = path.verb.is_none() && matches!(verb, "list" | "watch" | "deletecollection");
        let field_selector = if has_selector { info.query.fields().unwrap_or_default() } else { &[] };
        let is_name = |name: &&str| verb != "deletecollection" && !is_dots(name) && !name.contains(['/', '%']);
        ResourceAttributes {
            group: path.group,
            version: path.version,
            resource: path.resource,
            subresource: path.subresource,
            namespace: path.namespace,
            name: selected(field_selector, "metadata.name").filter(is_name).unwrap_or(path.name),
            field_selector,
            label_selector: if has_selector { info.query.get("labelSelector") } else { "" },
        }
    });
    Attributes { user, verb, path: info.path, resource }
}

/// The value that a field selector demands of a field.
pub fn selected<'a>(selector: &'a [FieldRequirement], field: &str) -> Option<&'a str> {
    let found = selector.iter().find(|requirement| requirement.is_equal && requirement.field == field);
    found.map(|requirement| requirement.value.as_str())
}

#[cfg(test)]
mod tests {
    use http::{Method, Uri};

    use super::*;
    use crate::registry::Catalog;
    use crate::request::path::DecodedPath;

    /// The attributes of a request as one line.
    fn line(method: Method, uri: &str) -> String {
        let uri: Uri = uri.parse().unwrap();
        let path = DecodedPath::new(uri.path());
        let info = RequestInfo::new(&Catalog::idle(), &method, &path, uri.query());
        match attributes(&User::anonymous(), &info) {
            Attributes { verb, path, resource: None, .. } => format!("{verb} {path}"),
            Attributes { verb, resource: Some(asked), .. } => {
                let ResourceAttributes { group, resource, subresource, namespace, name, .. } = asked;
                format!("{verb} {group}:{resource}:{subresource} {namespace}/{name}")
            }
        }
    }

    #[test]
    fn requests_are_named_as_in_kube_apiserver() {
        for (method, uri, wanted) in [
            (Method::GET, "/api/v1/pods", "list :pods: /"),
            (Method::GET, "/api/v1/namespaces/a/pods?watch=1", "watch :pods: a/"),
            (Method::GET, "/api/v1/namespaces/a/pods?fieldSelector=metadata.name%3Db", "list :pods: a/b"),
            (Method::GET, "/api/v1/namespaces/a/pods?fieldSelector=metadata.name!%3Db", "list :pods: a/"),
            (Method::GET, "/api/v1/namespaces/a/pods/b?watch=1", "get :pods: a/b"),
            (Method::GET, "/api/v1/namespaces/a/pods/b/log", "get :pods:log a/b"),
            (Method::GET, "/api/v1/namespaces", "list :namespaces: /"),
            (Method::GET, "/api/v1/namespaces/a", "get :namespaces: a/a"),
            (Method::PUT, "/api/v1/namespaces/a/finalize", "update :namespaces:finalize a/a"),
            (Method::POST, "/api/v1/namespaces/a/bindings", "create :bindings: a/"),
            (Method::DELETE, "/apis/apps/v1/namespaces/a/deployments", "deletecollection apps:deployments: a/"),
            (Method::DELETE, "/apis/apps/v1/namespaces/a/deployments/b", "delete apps:deployments: a/b"),
            (Method::GET, "/apis/acme.io/v1/namespaces/a/gadgets/b", "get acme.io:gadgets: a/b"),
            (Method::GET, "/apis/acme.io/v1/watch/namespaces/a/gadgets/b/", "watch acme.io:gadgets: a/b"),
            (Method::GET, "/apis/acme.io/v1/proxy/gadgets/b/c", "proxy acme.io:gadgets: /b"),
            (Method::GET, "/api/v1/gadgets", "list :gadgets: /"),
            (Method::GET, "/apis/apps/v1", "get /apis/apps/v1"),
            (Method::GET, "/apis/acme.io/v1", "get /apis/acme.io/v1"),
            (Method::POST, "/metrics", "post /metrics"),
            (Method::GET, "/", "get /"),
        ] {
            assert_eq!(line(method, uri), wanted, "{uri}");
        }
    }
}
