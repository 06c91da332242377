//! Keeps network clients from running where a NetworkPolicy might drop their packets.
//!
//! A simulated connection has no destination that a policy could be applied to, and its success would be wrong.

use super::{Pod, StepContext};
use crate::node::Node;
use crate::sources::{SourceError, SourceKind};

/// Labels of the nodes of a cluster that enforces policies: in Azure, and elsewhere.
const POLICY_LABELS: [&str; 2] = ["kubernetes.azure.com/network-policy", "kelson.dev/network-policy"];

fn reason(client: &str) -> String {
    format!("simulated nodes cannot apply the cluster's NetworkPolicies to `{client}`; run the pod on a real VM")
}

impl Pod {
    /// The network client of a container, if its node is to enforce policies.
    fn filtered_client(&self, index: usize, node: &Node) -> Option<&'static str> {
        let client = self.plan.containers[index].network_client?;
        POLICY_LABELS.iter().any(|label| node.class.labels.contains_key(*label)).then_some(client)
    }

    /// Whether NetworkPolicies matter to one of its containers.
    pub fn has_filtered_client(&self, node: &Node) -> bool {
        (0..self.containers.len()).any(|index| self.filtered_client(index, node).is_some())
    }

    /// Checks that a container may start. Otherwise the pod is woken when the policies change.
    pub(super) fn check_policies(&self, index: usize, context: &mut StepContext) -> Result<(), SourceError> {
        let Some(client) = self.filtered_client(index, context.node) else { return Ok(()) };
        let error = match context.sources.has_any(SourceKind::Policy) {
            Some(false) => return Ok(()),
            Some(true) => SourceError::Failed(reason(client)),
            None => SourceError::Waiting,
        };
        context.sources.wait(SourceKind::Policy, "", &self.key);
        Err(error)
    }

    /// Stops the network clients that run.
    pub fn stop_clients(&mut self, context: &mut StepContext) {
        for index in 0..self.containers.len() {
            if let Some(client) = self.filtered_client(index, context.node) {
                self.kill(index, context, &reason(client));
            }
        }
    }
}
