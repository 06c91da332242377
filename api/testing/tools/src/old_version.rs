//! Projects often pin a version of Kubernetes that is older than any that Kelson serves.

use kelson_kube::{FeatureGates, KubernetesVersion};
use kelson_programs::envtest::version::Version;

/// The oldest served version, if `requested` is older than that.
pub(crate) fn substitute(requested: Version) -> Option<Version> {
    let (major, minor, patch) = KubernetesVersion::of_minor(FeatureGates::OLDEST_MINOR)?.numbers();
    (requested.major == major && requested.minor < minor).then_some(Version { major, minor, patch })
}

pub(crate) fn warning(requested: Version, substitute: Version) -> String {
    format!("Kelson serves Kubernetes {}, so it runs {substitute} instead of {requested}", Version::served_range())
}
