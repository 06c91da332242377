//! The result of one discovery.

use std::collections::BTreeMap;

use kelson_wire::kube::{GroupVersion, Gvr};
use rustc_hash::FxHashSet;

use crate::error::Error;

/// A served resource.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ApiResource {
    pub gvr: &'static Gvr,
    pub verbs: Vec<String>,
    /// Whether it has the subresource `scale`.
    pub has_scale: bool,
}

impl ApiResource {
    /// Whether the resource supports all of these verbs.
    pub(crate) fn can(&self, verbs: &[&str]) -> bool {
        verbs.iter().all(|verb| self.verbs.iter().any(|has| has == verb))
    }
}

/// Whether the kind in a reference is that of a resource. Kubernetes also knows each kind in lower case.
pub(crate) fn names_kind(kind: &str, gvr: &Gvr) -> bool {
    kind == gvr.kind || kind.bytes().eq(gvr.kind.bytes().map(|letter| letter.to_ascii_lowercase()))
}

/// The served resources.
#[derive(Debug, PartialEq)]
pub(crate) struct ApiResources {
    preferred: Vec<ApiResource>,
    /// The same resources in their other versions.
    others: Vec<ApiResource>,
    failures: BTreeMap<String, String>,
}

impl ApiResources {
    /// `found` has the versions of each group in the order of preference. A resource need not be in the first one.
    pub(super) fn new(found: Vec<ApiResource>, failures: BTreeMap<String, String>) -> ApiResources {
        let mut seen = FxHashSet::default();
        let (preferred, others) =
            found.into_iter().partition(|resource| seen.insert((resource.gvr.group, resource.gvr.resource)));
        ApiResources { preferred, others, failures }
    }

    /// Returns all resources, each in its preferred version.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &ApiResource> {
        self.preferred.iter()
    }

    /// Returns all resources in all of their versions.
    pub(crate) fn in_all_versions(&self) -> impl Iterator<Item = &ApiResource> {
        self.preferred.iter().chain(&self.others)
    }

    /// Returns the group versions that could not be read, each with the reason. Their resources are missing.
    pub(crate) fn failures(&self) -> &BTreeMap<String, String> {
        &self.failures
    }

    /// Whether resources of this group may be missing.
    pub(crate) fn has_failed(&self, group: &str) -> bool {
        self.failures.keys().any(|group_version| GroupVersion::parse(group_version).group == group)
    }

    /// Returns the resource of a kind. It is in the preferred version if that of `api_version` is not served.
    ///
    /// # Errors
    /// Returns an error if there is none.
    pub(crate) fn find(&self, api_version: &str, kind: &str) -> Result<&ApiResource, Error> {
        let GroupVersion { group, version } = GroupVersion::parse(api_version);
        let is_kind = |resource: &&ApiResource| resource.gvr.group == group && names_kind(kind, resource.gvr);
        let preferred = self.iter().filter(is_kind).min_by_key(|resource| resource.gvr.kind != kind);
        let found = preferred.map(|preferred| {
            let wanted = (group, version, preferred.gvr.kind);
            let is_wanted = |other: &&ApiResource| (other.gvr.group, other.gvr.version, other.gvr.kind) == wanted;
            self.others.iter().find(is_wanted).unwrap_or(preferred)
        });
        found.ok_or_else(|| no_match(api_version, kind))
    }
}

/// Returns the error for a kind that is not served in a version.
pub(crate) fn no_match(api_version: &str, kind: &str) -> Error {
    Error::Invalid(format!("no matches for kind {kind:?} in version {api_version:?}"))
}
