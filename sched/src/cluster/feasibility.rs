//! Finds the nodes that pass the filters for a pod, without placing it.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::advice::NodeAdvice;
use crate::cluster::Cluster;
use crate::nodes::filter::NodeFilter;
use crate::nodes::ledger::NodeId;
use crate::pipeline::FilterPipeline;
use crate::pods::class::{Pod, PodClass};

impl Cluster {
    /// Restricts the placement of a class until [`Cluster::clear_advice`]. Clear it before [`Cluster::preempt`], whose
    /// results are cached.
    pub fn set_advice(&mut self, class: &PodClass, advice: Arc<NodeAdvice>) {
        self.state.advice.insert(class.id, advice);
    }

    /// Removes the advice for all classes.
    pub fn clear_advice(&mut self) {
        self.state.advice.clear();
    }

    /// Lists the nodes that are feasible if `others` take their nodes, which must be present.
    pub fn feasible_beside(&mut self, pod: &Pod, others: &[(Pod, NodeId)]) -> Vec<NodeId> {
        let hidden = others.iter().map(|(other, _)| other.id).filter(|id| self.hide_nomination(*id)).collect();
        others.iter().for_each(|(other, node)| self.state.add_pod(*node, &other.class, true));
        let feasible = self.feasible_nodes(pod, usize::MAX);
        others.iter().for_each(|(other, node)| self.state.hide_pod(*node, &other.class, true));
        self.restore_nominees(hidden);
        feasible
    }

    /// Lists the nodes whose labels and taints suit a pod, and whose capacity suffices if only `others` run.
    pub fn matching_nodes(&self, pod: &Pod, others: &[(Pod, NodeId)]) -> Vec<NodeId> {
        let state = &self.state;
        let mut taken: FxHashMap<(NodeId, u32), i64> = FxHashMap::default();
        for (other, node) in others {
            other
                .class
                .checked_amounts()
                .iter()
                .for_each(|take| *taken.entry((*node, take.column)).or_default() += take.amount);
        }
        let mut filter = NodeFilter::new(state, &pod.class);
        let matches = |node: &NodeId| {
            let room = |column| state.ledger.capacity(column, *node) - taken.get(&(*node, column)).unwrap_or(&0);
            filter.check(state, &pod.class, state.node(*node)).is_ok()
                && pod.class.checked_amounts().iter().all(|take| take.amount <= room(take.column))
        };
        state.ids().filter(matches).collect()
    }

    /// Lists up to `limit` feasible nodes.
    pub fn feasible_nodes(&mut self, pod: &Pod, limit: usize) -> Vec<NodeId> {
        let nodes: Vec<NodeId> = match &pod.class.node_names {
            Some(names) => names.iter().filter_map(|name| self.state.find(name)).collect(),
            None => self.state.ids().collect(),
        };
        self.feasible_among(pod, &nodes, limit)
    }

    /// Whether a pod is nominated to a node that is feasible now.
    pub fn fits_nominated_node(&mut self, pod: &Pod) -> bool {
        self.nominated(pod.id).is_some_and(|node| !self.feasible_among(pod, &[node], 1).is_empty())
    }

    fn feasible_among(&mut self, pod: &Pod, nodes: &[NodeId], limit: usize) -> Vec<NodeId> {
        let class = &pod.class;
        let hidden = self.hide_nominees(pod.priority, Some(pod.id));
        let mut pipeline = None;
        let mut feasible = Vec::new();
        for &node in nodes {
            if !self.state.node(node).present || !self.state.ledger.fits(node, class.checked_amounts()) {
                continue;
            }
            let pipeline = pipeline.get_or_insert_with(|| FilterPipeline::new(&self.state, class));
            if feasible.len() == limit || pipeline.refusal(class).is_some() {
                break;
            }
            if self.rejections(pipeline, class, node).is_empty() {
                feasible.push(node);
            }
        }
        self.restore_nominees(hidden);
        feasible
    }
}
