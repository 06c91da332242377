//! The settings of a profile for pod groups.

/// Settings of the plugins that kube-scheduler has for groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `GangScheduling`: `minCount` applies.
    pub has_gangs: bool,
    /// `TopologyPlacementGenerator`: `schedulingConstraints` apply.
    pub has_placements: bool,
    /// `DefaultPreemption` at `podGroupPostFilter`.
    pub preempts: bool,
    /// Weight of `PodGroupPodsCount`.
    pub count_weight: i64,
    /// Weight of `NodeResourcesFit` at `placementScore`.
    pub allocation_weight: i64,
    /// Milliseconds after which a gang that runs in part is evicted. `None` keeps it.
    pub partial_timeout: Option<u64>,
    /// Groups of the coscheduling plugin preempt, and their gangs are evicted whole.
    pub coscheduling_preemption: bool,
}

impl Default for GroupSettings {
    fn default() -> GroupSettings {
        GroupSettings {
            has_gangs: true,
            has_placements: true,
            preempts: true,
            count_weight: 1,
            allocation_weight: 1,
            partial_timeout: None,
            coscheduling_preemption: false,
        }
    }
}
