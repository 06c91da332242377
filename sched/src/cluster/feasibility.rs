//! Finds the nodes that pass the filters for a pod, without placing it.

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::pipeline::FilterPipeline;
use crate::pods::class::Pod;

impl Cluster {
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
