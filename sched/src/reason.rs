//! Filters, the reasons for which they reject nodes, and diagnoses. Messages are those of kube-scheduler.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Filter plugin. Filters run in this order, and the first one that rejects a node is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Filter {
    NodeUnschedulable,
    NodeName,
    TaintToleration,
    NodeAffinity,
    NodePorts,
    NodeResourcesFit,
    VolumeRestrictions,
    NodeVolumeLimits,
    VolumeBinding,
    VolumeZone,
    PodTopologySpread,
    InterPodAffinity,
    DynamicResources,
    NodeDeclaredFeatures,
}

impl Filter {
    /// All filters in plugin order.
    pub const ALL: [Filter; 14] = [
        Filter::NodeUnschedulable,
        Filter::NodeName,
        Filter::TaintToleration,
        Filter::NodeAffinity,
        Filter::NodePorts,
        Filter::NodeResourcesFit,
        Filter::VolumeRestrictions,
        Filter::NodeVolumeLimits,
        Filter::VolumeBinding,
        Filter::VolumeZone,
        Filter::PodTopologySpread,
        Filter::InterPodAffinity,
        Filter::DynamicResources,
        Filter::NodeDeclaredFeatures,
    ];

    /// Returns the name of the plugin.
    pub fn name(self) -> &'static str {
        match self {
            Filter::NodeUnschedulable => "NodeUnschedulable",
            Filter::NodeName => "NodeName",
            Filter::TaintToleration => "TaintToleration",
            Filter::NodeAffinity => "NodeAffinity",
            Filter::NodePorts => "NodePorts",
            Filter::NodeResourcesFit => "NodeResourcesFit",
            Filter::VolumeRestrictions => "VolumeRestrictions",
            Filter::NodeVolumeLimits => "NodeVolumeLimits",
            Filter::VolumeBinding => "VolumeBinding",
            Filter::VolumeZone => "VolumeZone",
            Filter::PodTopologySpread => "PodTopologySpread",
            Filter::InterPodAffinity => "InterPodAffinity",
            Filter::DynamicResources => "DynamicResources",
            Filter::NodeDeclaredFeatures => "NodeDeclaredFeatures",
        }
    }
}

/// Reason why a node rejects a pod. Only `NodeResourcesFit` can return several reasons for one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Reason {
    Unschedulable,
    OtherNodeName,
    /// The node has a taint that the pod does not tolerate.
    Untolerated,
    /// The node selector or required affinity does not match.
    Affinity,
    /// Required affinity selects other nodes by name.
    NotNamed,
    Ports,
    TooManyPods,
    Insufficient(Arc<str>),
    /// A topology spread constraint does not allow the node.
    Spread,
    /// The node has no label with the topology key of a spread constraint.
    SpreadLabel,
    PodAffinity,
    PodAntiAffinity,
    /// Anti-affinity of an existing pod.
    ExistingAntiAffinity,
    /// Node affinity that the scheduler profile adds.
    AddedAffinity,
    /// The terms of required affinity contradict each other, so no node is examined.
    Contradiction,
    DiskConflict,
    /// Another pod uses a claim with access mode ReadWriteOncePod.
    ClaimInUse,
    TooManyVolumes,
    /// The node affinity of a volume does not match.
    VolumeAffinity,
    NoVolumeToBind,
    NotEnoughStorage,
    /// A claim is bound to a volume that does not exist.
    NoVolume,
    VolumeZone,
    /// The devices of the node do not satisfy all claims.
    Devices,
    /// An allocated claim is not available on the node.
    ClaimElsewhere,
    /// The node does not declare the required features.
    Features,
    /// Message of a filter without a fixed text.
    Refused(Filter, Arc<str>),
}

impl Reason {
    /// Returns the filter that gives this reason.
    pub fn filter(&self) -> Filter {
        match self {
            Reason::Unschedulable => Filter::NodeUnschedulable,
            Reason::OtherNodeName => Filter::NodeName,
            Reason::Untolerated => Filter::TaintToleration,
            Reason::Affinity | Reason::NotNamed | Reason::AddedAffinity | Reason::Contradiction => Filter::NodeAffinity,
            Reason::Ports => Filter::NodePorts,
            Reason::TooManyPods | Reason::Insufficient(_) => Filter::NodeResourcesFit,
            Reason::Spread | Reason::SpreadLabel => Filter::PodTopologySpread,
            Reason::PodAffinity | Reason::PodAntiAffinity | Reason::ExistingAntiAffinity => Filter::InterPodAffinity,
            Reason::DiskConflict | Reason::ClaimInUse => Filter::VolumeRestrictions,
            Reason::TooManyVolumes => Filter::NodeVolumeLimits,
            Reason::VolumeAffinity | Reason::NoVolumeToBind | Reason::NotEnoughStorage | Reason::NoVolume => {
                Filter::VolumeBinding
            }
            Reason::VolumeZone => Filter::VolumeZone,
            Reason::Devices | Reason::ClaimElsewhere => Filter::DynamicResources,
            Reason::Features => Filter::NodeDeclaredFeatures,
            Reason::Refused(filter, _) => *filter,
        }
    }

    /// Whether evicting pods may make the node feasible (`Unschedulable` instead of `UnschedulableAndUnresolvable`).
    pub fn is_resolvable(&self) -> bool {
        match self {
            Reason::PodAffinity | Reason::SpreadLabel => false,
            reason => matches!(
                reason.filter(),
                Filter::NodePorts
                    | Filter::NodeResourcesFit
                    | Filter::VolumeRestrictions
                    | Filter::NodeVolumeLimits
                    | Filter::PodTopologySpread
                    | Filter::InterPodAffinity
            ),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: &str = match self {
            Reason::Unschedulable => "node(s) were unschedulable",
            Reason::OtherNodeName => "node(s) didn't match the requested node name",
            Reason::Untolerated => "node(s) had untolerated taint(s)",
            Reason::Affinity => "node(s) didn't match Pod's node affinity/selector",
            Reason::NotNamed => "node(s) didn't satisfy plugin(s) [NodeAffinity]",
            Reason::Ports => "node(s) didn't have free ports for the requested pod ports",
            Reason::TooManyPods => "Too many pods",
            Reason::Insufficient(resource) => return write!(f, "Insufficient {resource}"),
            Reason::Spread => "node(s) didn't match pod topology spread constraints",
            Reason::SpreadLabel => "node(s) didn't match pod topology spread constraints (missing required label)",
            Reason::PodAffinity => "node(s) didn't match pod affinity rules",
            Reason::PodAntiAffinity => "node(s) didn't match pod anti-affinity rules",
            Reason::ExistingAntiAffinity => "node(s) didn't satisfy existing pods anti-affinity rules",
            Reason::AddedAffinity => "node(s) didn't match scheduler-enforced node affinity",
            Reason::Contradiction => "pod affinity terms conflict",
            Reason::DiskConflict => "node(s) had no available disk",
            Reason::ClaimInUse => {
                "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by \
                 another pod"
            }
            Reason::TooManyVolumes => "node(s) exceed max volume count",
            Reason::VolumeAffinity => "node(s) didn't match PersistentVolume's node affinity",
            Reason::NoVolumeToBind => "node(s) didn't find available persistent volumes to bind",
            Reason::NotEnoughStorage => "node(s) did not have enough free storage",
            Reason::NoVolume => "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)",
            Reason::VolumeZone => "node(s) had no available volume zone",
            Reason::Devices => "cannot allocate all claims",
            Reason::ClaimElsewhere => "resourceclaim not available on the node",
            Reason::Features => "node(s) didn't match Pod's required features",
            Reason::Refused(_, text) => text,
        };
        f.write_str(text)
    }
}

/// A set of filters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FilterSet(u16);

impl FilterSet {
    /// All filters. Used for failures that no filter caused.
    pub const ALL: FilterSet = FilterSet(0x3fff);

    /// Bit above those of the filters.
    const NO_STORAGE_SCORE: u16 = 1 << 15;

    /// Lets `VolumeBinding` only filter. Its score is a result of its filter, and has no weight to configure.
    pub fn disable_storage_score(&mut self) {
        self.0 |= FilterSet::NO_STORAGE_SCORE;
    }

    pub(crate) fn has_storage_score(self) -> bool {
        self.0 & FilterSet::NO_STORAGE_SCORE == 0
    }

    /// Adds a filter.
    pub fn insert(&mut self, filter: Filter) {
        self.0 |= 1 << filter as u8;
    }

    /// Takes a filter out.
    pub fn remove(&mut self, filter: Filter) {
        self.0 &= !(1 << filter as u8);
    }

    /// Whether the filter is in the set.
    pub fn contains(self, filter: Filter) -> bool {
        self.0 & (1 << filter as u8) != 0
    }
}

/// Number of nodes by the reason that rejects them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// Number of present nodes.
    pub nodes: usize,
    /// Number of nodes by reason.
    pub reasons: BTreeMap<Reason, usize>,
    /// Reason that rejected the pod before any node was examined.
    pub refusal: Option<Reason>,
    /// Result of a preemption attempt that failed.
    pub preemption: Option<PreemptionFailure>,
}

impl Diagnosis {
    /// Returns the filters that rejected nodes. They determine which events can help.
    pub fn filters(&self) -> FilterSet {
        if self.nodes == 0 {
            return FilterSet::ALL;
        }
        let mut filters = FilterSet::default();
        self.refusal.iter().chain(self.reasons.keys()).for_each(|reason| filters.insert(reason.filter()));
        filters
    }
}

/// The counts are sorted as text, as in kube-scheduler.
fn write_counts<R: fmt::Display>(f: &mut fmt::Formatter<'_>, reasons: &BTreeMap<R, usize>) -> fmt::Result {
    if reasons.is_empty() {
        return Ok(());
    }
    let mut parts: Vec<String> = reasons.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    parts.sort_unstable();
    write!(f, " {}.", parts.join(", "))
}

/// Reason why preemption is not possible. Messages are those of the plugin `DefaultPreemption`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreemptionFailure {
    /// The pod must not preempt others now.
    Ineligible(&'static str),
    /// Evictions help on no node.
    Hindered {
        /// Number of present nodes.
        nodes: usize,
        /// Number of nodes by obstacle.
        hindrances: BTreeMap<PreemptionObstacle, usize>,
    },
}

impl PreemptionFailure {
    /// The pod has `preemptionPolicy: Never`.
    pub const NEVER: PreemptionFailure = PreemptionFailure::Ineligible("not eligible due to preemptionPolicy=Never.");
}

/// Reason why preemption does not help on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreemptionObstacle {
    /// The node is rejected for a reason that evictions do not change.
    Unhelpful,
    /// The node has no pods of lower priority.
    NoVictims,
    /// The pod does not fit even without the pods of lower priority.
    Still(Reason),
}

impl fmt::Display for PreemptionObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PreemptionObstacle::Unhelpful => f.write_str("Preemption is not helpful for scheduling"),
            PreemptionObstacle::NoVictims => f.write_str("No preemption victims found for incoming pod"),
            PreemptionObstacle::Still(reason) => reason.fmt(f),
        }
    }
}

impl fmt::Display for PreemptionFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PreemptionFailure::Ineligible(why) => write!(f, "preemption: {why}"),
            PreemptionFailure::Hindered { nodes, hindrances } => {
                write!(f, "preemption: 0/{nodes} nodes are available:")?;
                write_counts(f, hindrances)
            }
        }
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nodes == 0 {
            return f.write_str("no nodes available to schedule pods");
        }
        write!(f, "0/{} nodes are available:", self.nodes)?;
        match &self.refusal {
            Some(refusal) => write!(f, " {refusal}.")?,
            None => write_counts(f, &self.reasons)?,
        }
        self.preemption.iter().try_for_each(|outlook| write!(f, " {outlook}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_read_as_kube_scheduler_writes_them() {
        let mut diagnosis = Diagnosis { nodes: 15, ..Diagnosis::default() };
        diagnosis.reasons.insert(Reason::Insufficient("cpu".into()), 2);
        diagnosis.reasons.insert(Reason::Untolerated, 3);
        diagnosis.reasons.insert(Reason::Unschedulable, 10);
        assert_eq!(
            diagnosis.to_string(),
            "0/15 nodes are available: 10 node(s) were unschedulable, 2 Insufficient cpu, \
             3 node(s) had untolerated taint(s)."
        );
        assert!(diagnosis.filters().contains(Filter::NodeResourcesFit));
        assert!(!diagnosis.filters().contains(Filter::NodePorts));
        assert_eq!(Diagnosis::default().to_string(), "no nodes available to schedule pods");
    }
}
