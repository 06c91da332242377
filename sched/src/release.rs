//! What the plugins of kube-scheduler do differently from one release to the next.

/// Behaviour that depends on the release or on a feature gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReleaseRules {
    /// The gate `StorageCapacityScoring`: `VolumeBinding` prefers nodes on which more storage stays free.
    pub scores_storage: bool,
    /// The message of `TaintToleration` has the key and value of the taint.
    pub(crate) names_taints: bool,
    /// Preemption skips nodes whose whole capacity is below the request.
    pub(crate) skips_small_nodes: bool,
    /// `NodeResourcesBalancedAllocation` scores the change of the balance, and not the resulting balance.
    pub(crate) scores_balance_change: bool,
    /// A slice with shared counters concerns all nodes, whichever it selects.
    pub(crate) has_global_counters: bool,
}

impl ReleaseRules {
    /// The rules of Kubernetes 1.`minor`, with all gates off.
    pub fn of(minor: u32) -> ReleaseRules {
        ReleaseRules {
            scores_storage: false,
            names_taints: minor < 34,
            skips_small_nodes: minor >= 34,
            scores_balance_change: minor >= 36,
            has_global_counters: minor < 37,
        }
    }
}

impl Default for ReleaseRules {
    /// The rules of the newest release, with all gates off.
    fn default() -> ReleaseRules {
        ReleaseRules::of(u32::MAX)
    }
}
