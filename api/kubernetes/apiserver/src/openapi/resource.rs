//! What the documents need to know of a resource.

use kelson_kinds::schema::{self, Type};

/// A path below an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subresource {
    /// Its path segment: `status`.
    pub name: &'static str,
    /// Group, version and kind of what is exchanged; those of the resource itself if `None`.
    pub kind: Option<(&'static str, &'static str, &'static str)>,
    /// What can be done: `get`, `create`, `update`, `patch`.
    pub verbs: &'static [&'static str],
}

/// A resource that is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// API group; empty for the core group.
    pub group: &'a str,
    /// API version.
    pub version: &'a str,
    /// Kind of its objects.
    pub kind: &'a str,
    /// Its path segment.
    pub plural: &'a str,
    /// Whether its objects live in namespaces.
    pub namespaced: bool,
    /// What is below its objects.
    pub subresources: Vec<Subresource>,
}

impl Resource<'_> {
    pub(super) fn ty(&self) -> Option<&'static Type> {
        schema::kind(self.group, self.version, self.kind)
    }

    pub(super) fn list(&self) -> Option<&'static Type> {
        schema::kind(self.group, self.version, &format!("{}List", self.kind))
    }
}
