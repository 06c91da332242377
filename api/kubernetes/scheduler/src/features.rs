//! The version of Kubernetes and the feature gates that the scheduler follows.

use kelson_sched::{Filter, Profile, ReleaseRules};
use kelson_wire::kube::Gvr;

/// Minor version of Kubernetes that is implemented.
const NEWEST_MINOR: u32 = 37;
const OFF_BY_DEFAULT: [&str; 5] = [
    "DRAFractionalCapacityRange",
    "DRAWorkloadResourceClaims",
    "GenericWorkload",
    "PodGroupPreemptionPolicy",
    "TopologyAwareWorkloadScheduling",
];

/// A version of Kubernetes with the values of its gates. The default is the newest version with its default gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Features {
    /// Decides only what Kubernetes has changed without a gate.
    minor: u32,
    pub(crate) dynamic_resources: bool,
    pub(crate) device_taints: bool,
    pub(crate) device_taint_rules: bool,
    pub(crate) extended_resources: bool,
    pub(crate) fractional_ranges: bool,
    pub(crate) declared_features: bool,
    pub(crate) announces_node: bool,
    pub(crate) shortens_backoff: bool,
    pub(crate) storage_scoring: bool,
    pub(crate) volume_limit_scaling: bool,
    generic_workload: bool,
    pub(crate) group_claims: bool,
    pub(crate) group_topology: bool,
    pub(crate) group_preemption_policy: bool,
}

impl Features {
    /// The features of Kubernetes 1.`minor`. `is_on` is called with the name of each gate that has an effect.
    pub fn new(minor: u32, mut is_on: impl FnMut(&str) -> bool) -> Features {
        Features {
            minor,
            dynamic_resources: is_on("DynamicResourceAllocation"),
            device_taints: is_on("DRADeviceTaints"),
            device_taint_rules: is_on("DRADeviceTaintRules"),
            extended_resources: is_on("DRAExtendedResource"),
            fractional_ranges: is_on("DRAFractionalCapacityRange"),
            declared_features: is_on("NodeDeclaredFeatures"),
            announces_node: is_on("NominatedNodeNameForExpectation"),
            shortens_backoff: is_on("SchedulerPopFromBackoffQ"),
            storage_scoring: is_on("StorageCapacityScoring"),
            volume_limit_scaling: is_on("VolumeLimitScaling"),
            generic_workload: is_on("GenericWorkload"),
            group_claims: is_on("DRAWorkloadResourceClaims"),
            group_topology: is_on("TopologyAwareWorkloadScheduling"),
            group_preemption_policy: is_on("PodGroupPreemptionPolicy"),
        }
    }

    pub(crate) fn core_rules(self) -> ReleaseRules {
        let mut rules = ReleaseRules::of(self.minor);
        rules.scores_storage = self.storage_scoring;
        rules
    }

    /// Removes the plugins from a profile that this version lacks, or whose gate is off.
    pub(crate) fn restrict(self, profile: &mut Profile) {
        if !self.dynamic_resources {
            profile.filters.remove(Filter::DynamicResources);
        }
        if !self.dynamic_resources || self.minor < 35 {
            profile.weights.dynamic_resources = 0;
        }
        if !self.declared_features {
            profile.filters.remove(Filter::NodeDeclaredFeatures);
        }
    }

    /// Whether `spec.schedulingGroup` applies. The alpha APIs before 1.37 are not implemented.
    pub(crate) fn has_workloads(self) -> bool {
        self.generic_workload && self.minor >= 37
    }

    /// Returns these features with all gates of pod groups.
    pub(crate) fn with_workloads(self) -> Features {
        Features { generic_workload: true, group_topology: true, group_preemption_policy: true, ..self }
    }

    /// The API of DeviceTaintRules, if they apply.
    pub(crate) fn taint_rules(self) -> Option<Gvr> {
        let version = if self.minor < 37 { "v1beta2" } else { "v1" };
        self.device_taint_rules.then_some(Gvr { version, ..Gvr::DEVICE_TAINT_RULES })
    }

    /// Whether the message of an unschedulable pod also says that no claim was deallocated.
    pub(crate) fn reports_kept_claims(self) -> bool {
        self.minor < 37
    }

    /// Whether that message has the node and the number of victims of a preemption.
    pub(crate) fn reports_victims(self) -> bool {
        self.minor >= 37
    }
}

impl Default for Features {
    fn default() -> Features {
        Features::new(NEWEST_MINOR, |gate| !OFF_BY_DEFAULT.contains(&gate))
    }
}
