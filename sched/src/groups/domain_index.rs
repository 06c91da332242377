//! The nodes of each topology domain, cached until the labels of a node may have changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::nodes::ledger::NodeId;
use crate::state::ClusterState;

/// Number of cached levels, of 4 bytes per node each. All are dropped beyond it.
const MAX_LEVELS: usize = 32;

/// The sorted nodes of each domain, in the order of the domains' names.
pub(super) type Domains = Arc<[Vec<NodeId>]>;

#[derive(Debug, Default)]
pub(super) struct DomainIndex {
    by_labels: FxHashMap<Vec<Arc<str>>, Domains>,
    /// Position in the journal up to which the cache is valid.
    position: u64,
}

impl DomainIndex {
    /// Returns the sets of nodes that have equal values for all of these labels.
    pub fn domains(&mut self, state: &ClusterState, labels: Vec<Arc<str>>) -> Domains {
        let is_relabelled = |at| state.journal.read(at).is_none_or(|change| change.filters_affected);
        if self.by_labels.len() > MAX_LEVELS || (self.position..state.journal.end()).any(is_relabelled) {
            self.by_labels.clear();
        }
        self.position = state.journal.end();
        self.by_labels.entry(labels).or_insert_with_key(|labels| partition(state, labels)).clone()
    }
}

fn partition(state: &ClusterState, labels: &[Arc<str>]) -> Domains {
    let keys: Vec<_> = labels.iter().rev().map(|label| state.labels.find(label)).collect();
    let mut domains: BTreeMap<Vec<&str>, Vec<NodeId>> = BTreeMap::new();
    for node in state.ids() {
        let values = keys.iter().map(|key| Some(state.labels.text(state.label(node, (*key)?)?)));
        if let Some(name) = values.collect() {
            domains.entry(name).or_default().push(node);
        }
    }
    domains.into_values().collect()
}
