//! The interface through which the portal asks why a pod is not scheduled.

use std::sync::Arc;

use kelson_wire::kube::Transport;

/// Nodes that refuse a pod for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// 0 for a reason that concerns no node, such as that of the pod's queue or group.
    pub nodes: usize,
    pub text: String,
    /// One of the nodes.
    pub example: String,
}

/// Knows why a pod is not placed: the scheduler's own filters, run on the present state of the cluster.
#[async_trait::async_trait]
pub trait Explain: Send + Sync {
    /// The reasons with the most nodes first, as far as `user` may read the cluster.
    ///
    /// # Errors
    /// With the reason, in words for the user.
    async fn explain(&self, user: &Arc<dyn Transport>, namespace: &str, pod: &str) -> Result<Vec<Reason>, String>;
}
