//! The version of Kubernetes and the feature gates that the controllers follow.

use kelson_wire::kube::Gvr;

use crate::config::Config;

/// Minor version of Kubernetes that is implemented.
const NEWEST_MINOR: u32 = 37;
/// Resources with the minor version of Kubernetes in which they became stable, and their API version before it.
const PROMOTIONS: [(Gvr, u32, &str); 4] = [
    (Gvr::TRUST_BUNDLES, 37, "v1beta1"),
    (Gvr::POD_CERTIFICATE_REQUESTS, 37, "v1beta1"),
    (Gvr::STORAGE_MIGRATIONS, 37, "v1beta1"),
    (Gvr::DEVICE_TAINT_RULES, 37, "v1beta2"),
];

/// A version of Kubernetes with the values of its gates. The default is the newest version with its default gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Features {
    /// Decides only what Kubernetes has changed without a gate.
    pub(crate) minor: u32,
    pub(crate) trust_bundles: bool,
    pub(crate) terminating_replicas: bool,
    pub(crate) device_taints: bool,
    pub(crate) device_taint_rules: bool,
    pub(crate) dynamic_resources: bool,
    pub(crate) extended_resources: bool,
    pub(crate) pod_groups: bool,
    group_claims: bool,
    pub(crate) autoscaler_generation: bool,
    pub(crate) scale_to_zero: bool,
    pub(crate) job_managed_by: bool,
    pub(crate) job_replacement_policy: bool,
    pub(crate) max_unavailable: bool,
    pub(crate) suspension_clears_start: bool,
    pub(crate) reads_live_leases: bool,
    pub(crate) unused_claims: bool,
    pub(crate) pod_certificates: bool,
    pub(crate) pod_deletion_cost: bool,
    pub(crate) separate_taint_eviction: bool,
    pub(crate) storage_migrator: bool,
    pub(crate) attributes_classes: bool,
}

impl Features {
    /// The features of Kubernetes 1.`minor`. `is_on` is called with the name of each gate that has an effect.
    pub fn new(minor: u32, mut is_on: impl FnMut(&str) -> bool) -> Features {
        Features {
            minor,
            trust_bundles: is_on("ClusterTrustBundle"),
            terminating_replicas: is_on("DeploymentReplicaSetTerminatingReplicas"),
            device_taints: is_on("DRADeviceTaints"),
            device_taint_rules: is_on("DRADeviceTaintRules"),
            dynamic_resources: is_on("DynamicResourceAllocation"),
            extended_resources: is_on("DRAExtendedResource"),
            pod_groups: is_on("GenericWorkload"),
            group_claims: is_on("DRAWorkloadResourceClaims"),
            autoscaler_generation: is_on("HPAGeneration"),
            scale_to_zero: is_on("HPAScaleToZero"),
            job_managed_by: is_on("JobManagedBy"),
            job_replacement_policy: is_on("JobPodReplacementPolicy"),
            max_unavailable: is_on("MaxUnavailableStatefulSet"),
            suspension_clears_start: is_on("MutableSchedulingDirectivesForSuspendedJobs"),
            reads_live_leases: is_on("NodeControllerLeaseCircuitBreaker"),
            unused_claims: is_on("PersistentVolumeClaimUnusedSinceTime"),
            pod_certificates: is_on("PodCertificateRequest"),
            pod_deletion_cost: is_on("PodDeletionCost"),
            separate_taint_eviction: is_on("SeparateTaintEvictionController"),
            storage_migrator: is_on("StorageVersionMigrator"),
            attributes_classes: is_on("VolumeAttributesClass"),
        }
    }

    /// Turns off the settings whose gates are off.
    pub(crate) fn restrict(self, config: &mut Config) {
        config.cluster_trust_bundle &= self.trust_bundles;
        config.job_managed_by &= self.job_managed_by;
        config.job_pod_replacement_policy &= self.job_replacement_policy;
        config.pod_certificate_request &= self.pod_certificates;
        config.pod_deletion_cost &= self.pod_deletion_cost;
        config.storage_version_migrator &= self.storage_migrator;
    }

    /// Returns a resource in the API version that this version of Kubernetes has.
    pub(crate) fn served(self, stable: Gvr) -> Gvr {
        let beta = PROMOTIONS.iter().find(|(gvr, since, _)| *gvr == stable && self.minor < *since);
        beta.map_or(stable, |&(_, _, version)| Gvr { version, ..stable })
    }

    /// Whether PodGroups have ResourceClaims. The alpha API before 1.37 is not implemented.
    pub(crate) fn has_group_claims(self) -> bool {
        self.group_claims && self.minor >= 37
    }

    /// Whether the current revision of a StatefulSet with `OnDelete` advances when all pods are updated.
    pub(crate) fn completes_on_delete(self) -> bool {
        self.minor >= 37
    }

    /// Whether the API server deletes the Endpoints object of a deleted Service.
    pub(crate) fn server_deletes_endpoints(self) -> bool {
        self.minor < 37
    }

    /// Whether a volume that is attached to another node is reported as an error, and not as a wait.
    pub(crate) fn reports_multi_attach(self) -> bool {
        self.minor < 35
    }
}

impl Default for Features {
    fn default() -> Features {
        Features::new(NEWEST_MINOR, |gate| !matches!(gate, "DRAWorkloadResourceClaims" | "GenericWorkload"))
    }
}
