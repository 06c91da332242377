//! Results of filters and scores that run outside of the core, such as those of extenders.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::reason::{Filter, Reason};

/// Bound of a node's outside score, so that sums cannot overflow.
const MAX_SCORE: i64 = 1 << 48;

/// What an outside party says of nodes for one pod class. A node that it does not accept is not feasible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeAdvice {
    /// The weighted score, or the reason of a rejection. By name, because nodes come and go while the party is asked.
    nodes: FxHashMap<Arc<str>, Result<i64, Arc<str>>>,
}

impl NodeAdvice {
    /// Accepts a node with the score 0.
    pub fn accept(&mut self, node: Arc<str>) {
        self.nodes.insert(node, Ok(0));
    }

    /// Rejects a node. Diagnoses show the reason.
    pub fn reject(&mut self, node: Arc<str>, reason: Arc<str>) {
        self.nodes.insert(node, Err(reason));
    }

    /// Adds to the score of a node, if it is accepted.
    pub fn add_score(&mut self, node: &str, weighted: i64) {
        if let Some(Ok(score)) = self.nodes.get_mut(node) {
            *score = score.saturating_add(weighted).clamp(-MAX_SCORE, MAX_SCORE);
        }
    }

    /// Whether a node is accepted or rejected.
    pub fn covers(&self, node: &str) -> bool {
        self.nodes.contains_key(node)
    }

    /// Lists the accepted nodes, in no particular order.
    pub fn accepted(&self) -> impl Iterator<Item = &Arc<str>> {
        self.nodes.iter().filter(|(_, verdict)| verdict.is_ok()).map(|(node, _)| node)
    }

    /// Returns the score of an accepted node.
    pub(crate) fn score(&self, node: &str) -> Option<i64> {
        self.nodes.get(node)?.as_ref().ok().copied()
    }

    /// Returns why a node is not accepted. The reason belongs to `NodeName`, which no eviction changes either.
    pub(crate) fn rejection(&self, node: &str) -> Option<Reason> {
        let text = match self.nodes.get(node) {
            Some(verdict) => verdict.clone().err()?,
            None => "node(s) were not offered to extenders".into(),
        };
        Some(Reason::Refused(Filter::NodeName, text))
    }
}
