//! What the model asks of extenders, and their answers.

use std::sync::Arc;

use kelson_sched::NodeAdvice;

use crate::view::PodView;

/// The positions of the extenders that manage some pods, ascending.
pub type LaneKey = Vec<usize>;

/// A question about one pod, for all extenders that manage it.
#[derive(Debug)]
pub struct Question {
    pub lane: LaneKey,
    pub pod: Arc<PodView>,
    pub subject: Subject,
}

#[derive(Debug)]
pub enum Subject {
    /// Which of these nodes suit the pod, and how well. A nominated node is offered first, and alone.
    Nodes { nodes: Vec<Arc<str>>, nominated: Option<Arc<str>> },
    /// Which of these preemptions help the pod.
    Victims(Vec<Candidate>),
}

/// A possible preemption.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub node: Arc<str>,
    pub victims: Vec<Arc<PodView>>,
    /// Number of evictions that violate a disruption budget.
    pub violations: usize,
    /// All pods on the node. An extender can choose other victims among them.
    pub residents: Vec<Arc<PodView>>,
}

pub enum Answer {
    Nodes(Verdicts),
    Victims(Vec<Candidate>),
    /// An extender that is not ignorable has failed.
    Failed(String),
}

/// The results of the offered nodes.
#[derive(Default)]
pub struct Verdicts {
    pub advice: Arc<NodeAdvice>,
    /// Number of rejected nodes.
    pub rejected: usize,
    /// Number of those on which the extender expects no help from preemption.
    pub unresolvable: usize,
}
