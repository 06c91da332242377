//! Feature gates: which features of Kubernetes are on.
//!
//! Several API servers can run in one process, so gates are no global state. A server runs each request in
//! [`FeatureGates::scope`], and rules ask [`enabled`].

mod fields;
mod gates;
mod paths;
mod released;
mod stage;
mod table;

pub use fields::drop_disabled_fields;
pub use gates::{FeatureGates, GateError, enabled};
pub use released::Feature;
pub use table::Gate;

/// Gates that rules or handlers ask for.
const ASKED: &[Gate] = &[
    Gate::APIResponseCompression,
    Gate::APIServerIdentity,
    Gate::AggregatedDiscoveryRemoveBetaType,
    Gate::AllowParsingUserUIDFromCertAuth,
    Gate::AllowUnsafeMalformedObjectDeletion,
    Gate::ClearingNominatedNodeNameAfterBinding,
    Gate::ClusterTrustBundle,
    Gate::ClusterTrustBundleProjection,
    Gate::ComponentFlagz,
    Gate::ComponentStatusz,
    Gate::ConstrainedImpersonation,
    Gate::CoordinatedLeaderElection,
    Gate::DynamicResourceAllocation,
    Gate::DRAFractionalCapacityRange,
    Gate::DRAResourceClaimGranularStatusAuthorization,
    Gate::ExcludeAdmissionWebhookVirtualResources,
    Gate::HPAGeneration,
    Gate::HPAScaleToZero,
    Gate::InPlacePodVerticalScalingInitContainers,
    Gate::KMSv1,
    Gate::KubeletServiceAccountTokenForCredentialProviders,
    Gate::ManifestBasedAdmissionControlConfig,
    Gate::MatchLabelKeysInPodTopologySpreadSelectorMerge,
    Gate::MaxUnavailableStatefulSet,
    Gate::MutablePodResourcesForSuspendedJobs,
    Gate::MutableSchedulingDirectivesForSuspendedJobs,
    Gate::MutatingAdmissionPolicy,
    Gate::OpenAPIEnums,
    Gate::PodCertificateRequest,
    Gate::PodLevelResourcesFixDefaulting,
    Gate::PodLevelResourcesFixKubeletQOSClass,
    Gate::PodTopologyLabelsAdmission,
    Gate::PreferSameTrafficDistribution,
    Gate::RelaxedServiceNameValidation,
    Gate::RemoteRequestHeaderUID,
    Gate::RestartAllContainersOnContainerExits,
    Gate::SELinuxMount,
    Gate::ServiceAccountNodeAudienceRestriction,
    Gate::ServiceCIDRStatusFieldWiping,
    Gate::StorageVersionHash,
    Gate::StorageVersionMigrator,
    Gate::StrictIPCIDRValidation,
    Gate::TokenRequestServiceAccountUIDValidation,
    Gate::UnknownVersionInteroperabilityProxy,
    Gate::WatchList,
];

impl Gate {
    /// Whether the API server behaves differently when this gate has another value than its default.
    pub fn takes_effect(self) -> bool {
        ASKED.contains(&self) || fields::has_fields(self)
    }
}
