//! Kubernetes versions that clusters can run, and the steps between them.

use std::fmt;

use crate::error::{ClusterError, ClusterResult};

/// A release: major, minor and patch number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u32, pub u32, pub u32);

/// All versions on offer, oldest first.
pub const VERSIONS: &[Version] = &[
    Version(1, 34, 1),
    Version(1, 34, 4),
    Version(1, 35, 0),
    Version(1, 35, 3),
    Version(1, 36, 0),
    Version(1, 36, 3),
    Version(1, 37, 0),
    Version(1, 37, 3),
];

/// The minor version that only test clusters can run, with the patch that it stands for.
const OLDEST_FOR_TESTS: Version = Version(1, 33, 0);

/// Minor version of clusters that name none.
pub const DEFAULT_MINOR: u32 = 35;

/// Minor versions that a node may be older than its control plane.
pub const MAX_SKEW: u32 = 3;

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}.{}", self.0, self.1, self.2)
    }
}

impl Version {
    /// A full version, `1.34.4`.
    pub fn parse(text: &str) -> Option<Version> {
        let mut parts = text.split('.').map(|part| part.parse().ok());
        let version = Version(parts.next()??, parts.next()??, parts.next()??);
        parts.next().is_none().then_some(version)
    }

    /// The newest patch of the default minor version.
    pub fn default_version() -> Version {
        newest(DEFAULT_MINOR).unwrap_or(VERSIONS[0])
    }

    /// The version that a request means: `1.35.0`, `1.35` (its newest patch), or nothing (the default).
    ///
    /// # Errors
    /// `K8sVersionNotSupported` with what is on offer.
    pub fn resolve(text: &str) -> ClusterResult<Version> {
        if text.is_empty() {
            return Ok(Version::default_version());
        }
        let full = Version::parse(text).filter(|version| VERSIONS.contains(version));
        let minor = || text.strip_prefix("1.").and_then(|minor| minor.parse().ok()).and_then(newest);
        full.or_else(minor).ok_or_else(|| {
            let offered: Vec<String> = VERSIONS.iter().map(Version::to_string).collect();
            let message = format!("Version {text} is not supported in this region. Supported: {}.", offered.join(", "));
            ClusterError::bad("K8sVersionNotSupported", message)
        })
    }

    /// [`Version::resolve`] for a test cluster: any patch of a minor version that the API server can emulate.
    ///
    /// # Errors
    /// `K8sVersionNotSupported` with the range of these versions.
    pub fn resolve_for_tests(text: &str) -> ClusterResult<Version> {
        let oldest = OLDEST_FOR_TESTS.1;
        let newest = VERSIONS[VERSIONS.len() - 1].1;
        let is_emulated = |version: &Version| version.0 == 1 && (oldest..=newest).contains(&version.1);
        let named = Version::parse(text).filter(is_emulated).unwrap_or(OLDEST_FOR_TESTS);

        Version::resolve(text).ok().or(named.satisfies(text).then_some(named)).ok_or_else(|| {
            let message =
                format!("Version {text} is not supported. Choose 1.{oldest} to 1.{newest}, with any patch version.");
            ClusterError::bad("K8sVersionNotSupported", message)
        })
    }

    /// Whether a request for `text` is met by this version already: `1.34` by each of its patches.
    pub fn satisfies(self, text: &str) -> bool {
        text.is_empty() || text == self.to_string() || text == format!("{}.{}", self.0, self.1)
    }

    /// Versions that a control plane can go to from here: later patches, and the next minor version.
    pub fn upgrades(self) -> impl Iterator<Item = Version> {
        VERSIONS.iter().copied().filter(move |next| self.can_upgrade_to(*next))
    }

    pub fn can_upgrade_to(self, next: Version) -> bool {
        next > self && next.1 <= self.1 + 1
    }

    /// Whether an upgrade of a control plane to `next` is allowed.
    ///
    /// # Errors
    /// `OperationNotAllowed` with the upgrades that are.
    pub fn check_upgrade(self, next: Version) -> ClusterResult<()> {
        if next == self || self.upgrades().any(|version| version == next) {
            return Ok(());
        }
        let available: Vec<String> = self.upgrades().map(|version| version.to_string()).collect();
        let message = format!(
            "Upgrading Kubernetes version {self} to {next} is not allowed. Available upgrades: [{}].",
            available.join(" ")
        );
        Err(ClusterError::not_allowed(message))
    }
}

fn newest(minor: u32) -> Option<Version> {
    VERSIONS.iter().copied().filter(|version| version.1 == minor).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_cluster_runs_any_patch_of_the_emulated_versions() {
        for (asked, found) in [("1.33", "1.33.0"), ("1.33.12", "1.33.12"), ("1.36.1", "1.36.1"), ("1.34", "1.34.4")] {
            assert_eq!(Version::resolve_for_tests(asked).unwrap().to_string(), found);
        }
        for unknown in ["1.32.9", "1.38.0", "2.34.0", "1.34.07", "1.34.x", "latest"] {
            assert!(Version::resolve_for_tests(unknown).unwrap_err().message.contains("1.33 to 1.37"), "{unknown}");
        }
    }

    #[test]
    fn one_minor_at_a_time_and_never_down() {
        let at = |text| Version::resolve(text).unwrap();
        assert_eq!(at("1.35"), Version(1, 35, 3));
        assert_eq!(at("").1, DEFAULT_MINOR);
        assert!(at("1.34.1").check_upgrade(at("1.35")).is_ok());
        assert!(at("1.34.1").check_upgrade(at("1.34.4")).is_ok());
        let skipped = at("1.34.4").check_upgrade(at("1.36")).unwrap_err();
        assert!(skipped.message.contains("[1.35.0 1.35.3]"), "{skipped}");
        assert!(at("1.35.3").check_upgrade(at("1.35.0")).is_err());
        for unknown in ["1.33", "1.34.9", "2.0.0", "latest", "1.34.4.1"] {
            assert_eq!(Version::resolve(unknown).unwrap_err().code, "K8sVersionNotSupported", "{unknown}");
        }
        assert!(at("1.34.1").satisfies("1.34") && !at("1.34.1").satisfies("1.34.4"));
    }
}
