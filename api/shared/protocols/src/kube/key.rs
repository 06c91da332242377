//! Names with two parts that a slash separates: keys of objects, and API versions.

use std::fmt;

use crate::url::format_url;

/// Key of an object in a cache or a work queue: `namespace/name`, or `name` for a cluster-scoped object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectKey<'a> {
    /// Empty for a cluster-scoped object.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl<'a> ObjectKey<'a> {
    /// Splits a key at its first slash. The parts are not validated.
    #[inline]
    pub fn parse(key: &'a str) -> ObjectKey<'a> {
        let (namespace, name) = split(key);
        ObjectKey { namespace, name }
    }
}

impl fmt::Display for ObjectKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        join(f, self.namespace, self.name)
    }
}

/// Value of `apiVersion`: `apps/v1`, or `v1` for the core group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupVersion<'a> {
    /// Empty for the core group.
    pub group: &'a str,
    pub version: &'a str,
}

impl<'a> GroupVersion<'a> {
    /// Splits an `apiVersion` at its first slash. The parts are not validated.
    #[inline]
    pub fn parse(api_version: &'a str) -> GroupVersion<'a> {
        let (group, version) = split(api_version);
        GroupVersion { group, version }
    }

    /// The path below which this version is served: `/apis/apps/v1`, or `/api/v1`.
    pub fn path(&self) -> String {
        match self.group {
            "" => format_url!("/api/{}", self.version),
            group => format_url!("/apis/{}/{}", group, self.version),
        }
    }
}

impl fmt::Display for GroupVersion<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        join(f, self.group, self.version)
    }
}

#[inline]
fn split(text: &str) -> (&str, &str) {
    text.split_once('/').unwrap_or(("", text))
}

fn join(f: &mut fmt::Formatter<'_>, scope: &str, name: &str) -> fmt::Result {
    if scope.is_empty() { f.write_str(name) } else { write!(f, "{scope}/{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_part_is_optional() {
        for (text, namespace, name) in [("default/web", "default", "web"), ("node-1", "", "node-1"), ("", "", "")] {
            assert_eq!(ObjectKey::parse(text), ObjectKey { namespace, name });
            assert_eq!(ObjectKey::parse(text).to_string(), text);
        }
        for (text, group, version) in [("apps/v1", "apps", "v1"), ("v1", "", "v1"), ("a/b/c", "a", "b/c")] {
            assert_eq!(GroupVersion::parse(text), GroupVersion { group, version });
            assert_eq!(GroupVersion::parse(text).to_string(), text);
        }
    }
}
