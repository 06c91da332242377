//! Annotates nodes with the time for which their kubelets may cache Secrets and ConfigMaps. It grows with the cluster.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use parking_lot::Mutex;
use serde_json::json;

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::Node;

/// Number of nodes above which a step is taken, and its time in seconds. A step is left below 90 % of that number.
const STEPS: [(usize, u32); 4] = [(100, 15), (500, 30), (1000, 60), (2000, 300)];

#[derive(Default)]
struct ClusterSize {
    nodes: usize,
    /// Number of [`STEPS`] that were taken.
    steps: usize,
}

impl ClusterSize {
    fn set(&mut self, nodes: usize) {
        let exceeded = STEPS.iter().filter(|(size, _)| nodes > *size).count();
        let kept = STEPS.iter().filter(|(size, _)| nodes >= size / 10 * 9).count();
        *self = ClusterSize { nodes, steps: self.steps.clamp(exceeded, kept) };
    }

    fn ttl(&self) -> u32 {
        STEPS[..self.steps].last().map_or(0, |(_, seconds)| *seconds)
    }
}

/// The controller. Its keys are node names.
pub(super) struct NodeTtl {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    size: Mutex<ClusterSize>,
}

impl NodeTtl {
    pub(super) fn new(context: &Arc<ControllerContext>) -> Arc<NodeTtl> {
        let this = Arc::new(NodeTtl {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            size: Mutex::default(),
        });
        this.on_change(&context.nodes, |this, delta| {
            let mut size = this.size.lock();
            let nodes =
                (size.nodes + usize::from(delta.new.is_some())).saturating_sub(usize::from(delta.old.is_some()));
            size.set(nodes);
            // A new time reaches each node with its next change, which spreads the writes.
            if let Some(node) = delta.new.as_ref().filter(|node| node.ttl != Some(size.ttl())) {
                this.queue.add(node.metadata.name.clone());
            }
        });
        this
    }
}

queued!(NodeTtl, "node TTL");

impl Controller for NodeTtl {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let ttl = self.size.lock().ttl();
        if let Some(node) = self.context.nodes.get(key).filter(|node| node.ttl != Some(ttl)) {
            let patch = json!({"metadata": {"annotations": {(Node::TTL): ttl.to_string()}}});
            self.context.api(&Gvr::NODES).patch(&node.metadata, &patch).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_grows_with_the_cluster_and_shrinks_later() {
        let mut size = ClusterSize::default();
        for (nodes, ttl) in [(100, 0), (101, 15), (90, 15), (89, 0), (2001, 300), (1800, 300), (1799, 60), (0, 0)] {
            size.set(nodes);
            assert_eq!(size.ttl(), ttl, "{nodes} nodes");
        }
    }
}
