//! Authorization: whether a user may do what a request asks for.

pub use kelson_generic::ResourceAttributes;

use futures_util::future::BoxFuture;

use super::User;

/// What a request asks for, in the terms of access rules.
#[derive(Clone, Copy, Debug)]
pub struct Attributes<'a> {
    pub user: &'a User,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`, or a verb that is no request,
    /// such as `impersonate`; for paths that are no resource, the HTTP method in lower case.
    pub verb: &'a str,
    /// The path, which rules for paths that are no resource match.
    pub path: &'a str,
    /// `None` for a path that is no resource, such as `/metrics`.
    pub resource: Option<ResourceAttributes<'a>>,
}

impl Attributes<'_> {
    /// The namespace, empty for cluster-scoped resources and for all namespaces.
    pub fn namespace(&self) -> &str {
        self.resource.as_ref().map_or("", |resource| resource.namespace)
    }
}

/// The decision of an authorizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow,
    /// Not allowed; the text, which may be empty, is the reason for the message of the 403.
    Deny(String),
}

/// Decides on every request before it is handled.
pub trait Authorizer: Send + Sync {
    fn authorize(&self, attributes: &Attributes<'_>) -> Decision;

    /// The same for a caller that can wait, so that a webhook blocks no thread.
    fn decide<'a>(&'a self, attributes: &'a Attributes<'a>) -> BoxFuture<'a, Decision> {
        Box::pin(std::future::ready(self.authorize(attributes)))
    }

    /// Why a request is allowed, for reviews and the audit log.
    fn reason(&self, _: &Attributes<'_>) -> String {
        String::new()
    }
}

/// Allows everything.
pub struct AlwaysAllow;

impl Authorizer for AlwaysAllow {
    fn authorize(&self, _: &Attributes<'_>) -> Decision {
        Decision::Allow
    }
}

/// Allows nothing.
pub struct AlwaysDeny;

impl Authorizer for AlwaysDeny {
    fn authorize(&self, _: &Attributes<'_>) -> Decision {
        Decision::Deny("Everything is forbidden.".into())
    }
}
