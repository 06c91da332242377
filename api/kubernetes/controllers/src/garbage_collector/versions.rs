//! The versions in which owner references can name each kind.
//!
//! kube-controller-manager cannot look up an owner in a version that is not served, and so keeps its dependents.
//! Collecting them would hide such references, and delete objects when Kelson takes over a cluster.

use kelson_wire::kube::{GroupVersion, OwnerReference};
use rustc_hash::FxHashMap;

use crate::discovery::ApiResources;

/// Versions by [`key`]. A kind that has left discovery keeps its last ones, in which its objects were deleted.
#[derive(Default)]
pub(super) struct ServedVersions(FxHashMap<String, Vec<&'static str>>);

/// A reference may have its kind in lower case.
fn key(group: &str, kind: &str) -> String {
    format!("{group}/{}", kind.to_ascii_lowercase())
}

impl ServedVersions {
    /// Applies the result of a discovery. Returns whether the versions of a known kind have changed.
    pub(super) fn follow(&mut self, served: &ApiResources) -> bool {
        let mut found = FxHashMap::<String, Vec<&'static str>>::default();
        for resource in served.in_all_versions() {
            found.entry(key(resource.gvr.group, resource.gvr.kind)).or_default().push(resource.gvr.version);
        }
        let has_changed = found.iter().any(|(kind, versions)| self.0.get(kind).is_some_and(|known| known != versions));
        self.0.extend(found);
        has_changed
    }

    /// Whether a reference names a known kind in a version that it lacks.
    pub(super) fn lacks(&self, owner: &OwnerReference) -> bool {
        let GroupVersion { group, version } = GroupVersion::parse(&owner.api_version);
        self.0.get(&key(group, &owner.kind)).is_some_and(|versions| !versions.contains(&version))
    }
}
