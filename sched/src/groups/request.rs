//! What a group asks for, and the results of an attempt.

use std::sync::Arc;

use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::reason::Diagnosis;

/// The waiting pods of a group, and the rules for their placement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupRequest {
    /// Distinct pods without a node, in the order of their placement.
    pub pods: Vec<Pod>,
    /// Number of `pods` without which none is placed. An attempt that places no pod fails even if this is 0.
    pub needed: usize,
    /// Members that have a node already. The others join their topology domain.
    pub placed: Vec<PodId>,
    /// The group ignores the nominations below this priority, and can preempt the pods below it.
    pub priority: i32,
    /// Node labels whose domains are tried, smallest first.
    pub levels: Vec<Arc<str>>,
    /// Labels of larger domains. They only tell apart domains of one name, such as the first racks of two zones.
    pub outer_levels: Vec<Arc<str>>,
    /// The group must fit into a domain of the last level. Otherwise all nodes are tried after that level.
    pub is_confined: bool,
    /// The only nodes that the group may use.
    pub within: Option<Vec<NodeId>>,
    /// Weight of a domain's score for the number of pods that fit (`PodGroupPodsCount`).
    pub count_weight: i64,
    /// Weight of a domain's score for its allocated share (`NodeResourcesFit`).
    pub allocation_weight: i64,
    /// A group that does not fit into one domain of the first level takes few of them.
    pub is_compact: bool,
    /// Requests for those of the pods whose subgroups have a topology, in the order of their placement.
    pub(super) parts: Vec<GroupRequest>,
}

impl GroupRequest {
    /// Creates a request for any nodes, with the lowest priority of the pods.
    pub fn new(pods: Vec<Pod>, needed: usize) -> GroupRequest {
        GroupRequest {
            priority: pods.iter().map(|pod| pod.priority).min().unwrap_or(0),
            pods,
            needed,
            placed: Vec::new(),
            levels: Vec::new(),
            outer_levels: Vec::new(),
            is_confined: false,
            within: None,
            count_weight: 1,
            allocation_weight: 1,
            is_compact: false,
            parts: Vec::new(),
        }
    }
}

/// The node of each pod of a request. `None` for a pod beyond the needed number that does not fit.
pub type GroupPlacement = Vec<Option<NodeId>>;

/// Why too few pods of a group fit. For a confined group, the numbers are those of the domain with the most room.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GroupFailure {
    /// Number of pods that had found a node when the needed number became unreachable.
    pub fitting: usize,
    /// Number of pods that were not tried by then.
    pub untried: usize,
    /// Number of domains that a confined group could choose from.
    pub domains: Option<usize>,
    /// Pods without a feasible node beside the fitting ones. Only [`crate::Cluster::schedule_group`] lists them.
    pub rejected: Vec<(PodId, Arc<Diagnosis>)>,
}

/// Pods to evict for a group, and its placement after they are gone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupPreemption {
    pub victims: Vec<PodId>,
    pub nodes: GroupPlacement,
}
