//! Feature gates: which features of Kubernetes are on.
//!
//! Several API servers can run in one process, so gates are no global state. A server runs each request in
//! [`FeatureGates::scope`], and rules ask [`enabled`].

mod fields;
mod gates;
mod stage;
mod table;

pub use fields::drop_disabled_fields;
pub use gates::{FeatureGates, GateError, enabled};
pub use table::Feature;

/// Gates that rules or handlers ask for.
const ASKED: &[Feature] = &[
    Feature::APIResponseCompression,
    Feature::APIServerIdentity,
    Feature::AggregatedDiscoveryRemoveBetaType,
    Feature::AllowParsingUserUIDFromCertAuth,
    Feature::ClearingNominatedNodeNameAfterBinding,
    Feature::ClusterTrustBundle,
    Feature::ClusterTrustBundleProjection,
    Feature::ComponentFlagz,
    Feature::ComponentStatusz,
    Feature::ConstrainedImpersonation,
    Feature::CoordinatedLeaderElection,
    Feature::DynamicResourceAllocation,
    Feature::InPlacePodVerticalScalingInitContainers,
    Feature::KMSv1,
    Feature::KubeletServiceAccountTokenForCredentialProviders,
    Feature::MaxUnavailableStatefulSet,
    Feature::MutablePodResourcesForSuspendedJobs,
    Feature::MutableSchedulingDirectivesForSuspendedJobs,
    Feature::MutatingAdmissionPolicy,
    Feature::OpenAPIEnums,
    Feature::PodCertificateRequest,
    Feature::PodTopologyLabelsAdmission,
    Feature::PreferSameTrafficDistribution,
    Feature::RelaxedServiceNameValidation,
    Feature::RemoteRequestHeaderUID,
    Feature::ServiceAccountNodeAudienceRestriction,
    Feature::StorageVersionHash,
    Feature::StorageVersionMigrator,
    Feature::StrictIPCIDRValidation,
    Feature::WatchList,
];

impl Feature {
    /// Whether the API server behaves differently when this gate has another value than its default.
    pub fn takes_effect(self) -> bool {
        ASKED.contains(&self) || fields::has_fields(self)
    }
}
