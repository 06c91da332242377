//! The Kubernetes version of a cluster, which its store records so that a newer program does not change it.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use kelson_kinds::features::FeatureGates;
use kelson_kinds::versions::RELEASES;
use kelson_wire::space::WritePriority;
use kelson_wire::store::{Store, StoreError, Written};

const RECORD: Bytes = Bytes::from_static(b"/kelson/kubernetes-version");
/// Every cluster has this key from its first start on.
const FIRST_OBJECT: Bytes = Bytes::from_static(b"/registry/namespaces/default");

/// A release of Kubernetes that can be served. All patches of a minor version behave alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KubernetesVersion {
    pub minor: u32,
    pub patch: u32,
}

/// Why a cluster cannot have a version.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VersionError {
    #[error("Kubernetes {0} is not supported: choose 1.{oldest} to 1.{newest}, with any patch version",
        oldest = FeatureGates::OLDEST_MINOR, newest = FeatureGates::NEWEST_MINOR)]
    Unsupported(String),
    #[error("the cluster has Kubernetes {0}, which this program lacks: use the release of Kelson that ran it before")]
    UnsupportedRecord(String),
    #[error("the cluster has Kubernetes {0} and cannot go back: omit --kubernetes-version, or use another data dir")]
    Downgrade(KubernetesVersion),
    #[error("the cluster has Kubernetes {0} and cannot skip a minor version: use --kubernetes-version 1.{next} first",
        next = .0.minor + 1)]
    Skip(KubernetesVersion),
    #[error("the cluster's Kubernetes version cannot be read or recorded: {0}")]
    Store(#[from] StoreError),
}

impl KubernetesVersion {
    /// The version of new clusters.
    pub const NEWEST: KubernetesVersion = {
        let (minor, patch) = RELEASES[RELEASES.len() - 1];
        KubernetesVersion { minor, patch }
    };
    /// The version of the releases of Kelson that recorded none.
    pub const UNRECORDED: KubernetesVersion = KubernetesVersion { minor: 36, patch: 3 };

    /// The release that defines the behaviour of 1.`minor`.
    pub fn of_minor(minor: u32) -> Option<KubernetesVersion> {
        RELEASES.iter().find(|release| release.0 == minor).map(|&(minor, patch)| KubernetesVersion { minor, patch })
    }

    /// The form of [`Config::version`](crate::Config::version).
    pub const fn numbers(self) -> (u32, u32, u32) {
        (1, self.minor, self.patch)
    }

    /// The version of the cluster in `store`, after a move to `wanted`. Call it before the API server starts. Only a
    /// change writes, so a full store does not prevent a start.
    ///
    /// # Errors
    /// If `wanted` has neither the cluster's minor version nor the next one. The store is unchanged then.
    pub async fn of_cluster(store: &dyn Store, wanted: Option<Self>) -> Result<Self, VersionError> {
        loop {
            // In this order, because another server may write the record and then its first objects.
            let has_objects = store.get(FIRST_OBJECT).await?.object.is_some();
            let record = store.get(RECORD).await?.object;
            let present = match record.as_ref().map(|record| String::from_utf8_lossy(&record.value)) {
                Some(text) => Some(text.parse().map_err(|_| VersionError::UnsupportedRecord(text.into()))?),
                None => has_objects.then_some(Self::UNRECORDED),
            };

            let chosen = wanted.or(present).unwrap_or(Self::NEWEST);
            match present {
                Some(present) if chosen == present => return Ok(chosen),
                Some(present) if chosen.minor < present.minor => return Err(VersionError::Downgrade(present)),
                Some(present) if chosen.minor > present.minor + 1 => return Err(VersionError::Skip(present)),
                _ => {}
            }

            let revision = record.map_or(0, |record| record.mod_revision);
            if let Written::Done { .. } =
                WritePriority::Critical.scope(store.put(RECORD, chosen.to_string().into(), revision, 0)).await?
            {
                return Ok(chosen);
            }
        }
    }
}

impl FromStr for KubernetesVersion {
    type Err = VersionError;

    /// Reads `1.35` or `1.35.2`, with or without a leading `v`.
    fn from_str(text: &str) -> Result<Self, VersionError> {
        let number = |part: &str| part.parse().ok().filter(|number: &u32| number.to_string() == part);
        let numbers: Option<Vec<u32>> = text.strip_prefix('v').unwrap_or(text).split('.').map(number).collect();
        let version = match numbers.as_deref() {
            Some(&[1, minor]) => Self::of_minor(minor),
            Some(&[1, minor, patch]) => Self::of_minor(minor).map(|_| KubernetesVersion { minor, patch }),
            _ => None,
        };
        version.ok_or_else(|| VersionError::Unsupported(text.into()))
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1.{}.{}", self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::model::ModelStore;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn any_patch_and_a_leading_v_are_read() {
        assert_eq!(KubernetesVersion::NEWEST.minor, FeatureGates::NEWEST_MINOR);
        for (text, version) in [("1.36", "1.36.3"), ("v1.33.99", "1.33.99"), ("v1.37", "1.37.3")] {
            assert_eq!(text.parse::<KubernetesVersion>().unwrap().to_string(), version);
        }
        for text in ["", "1", "1.32", "1.99.0", "2.36", "vv1.36", "1.36.", "1.36.+1", "1.36.1.1", "latest"] {
            assert!(text.parse::<KubernetesVersion>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_version_changes_only_on_request_and_by_one_minor_upwards(
            is_of_earlier_release: bool,
            starts in prop::collection::vec(prop::option::of((33..=37_u32, 2..4_u32)), 1..8),
        ) {
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
                let store = ModelStore::new();
                let mut present = is_of_earlier_release.then_some(KubernetesVersion::UNRECORDED);
                for start in starts {
                    if present.is_some() {
                        store.put(FIRST_OBJECT, "{}".into(), 0, 0).await.unwrap();
                    }
                    let wanted = start.map(|(minor, patch)| KubernetesVersion { minor, patch });
                    let revision = store.revision();
                    let found = KubernetesVersion::of_cluster(&store, wanted).await.ok();

                    let step = wanted.zip(present).map_or(0, |(to, from)| to.minor.wrapping_sub(from.minor));
                    assert_eq!(found, (step <= 1).then(|| wanted.or(present).unwrap_or(KubernetesVersion::NEWEST)));
                    assert_eq!(store.revision() == revision, found.or(present) == present);
                    present = found.or(present);
                }
            });
        }
    }
}
