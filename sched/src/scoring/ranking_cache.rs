//! The rankings of the classes that were scheduled last.

use std::sync::atomic::Ordering;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::pods::class::PodClass;
use crate::scoring::ranking::NodeRanking;
use crate::state::ClusterState;

/// Maximum number of entries in all rankings, 12 to 24 bytes each. The least recently used rankings are dropped.
pub(crate) const MAX_RANKED_NODES: usize = 4 << 20;
/// Fixed cost of taking over a ranking, in moved nodes.
const TAKEOVER_COST: usize = 16;
/// Total cost of takeovers that a class can spend in a small cluster, in moved nodes.
const MIN_TAKEOVER_BUDGET: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct RankingCache {
    /// By class id.
    rankings: FxHashMap<u64, NodeRanking>,
    /// The class whose ranking others can take over, by `PodClass::ranking_hash`. It may have none.
    lenders: FxHashMap<u64, u64>,
    ranked_nodes: usize,
    /// Size of the largest of the rankings that were added last.
    pub recent_size: usize,
    clock: u64,
}

/// Returns the number of nodes that a takeover may move. Classes that alternate would take over for each pod, so a
/// class gets a ranking of its own when its takeovers have cost about as much as creating one.
fn takeover_budget(state: &ClusterState, class: &PodClass) -> Option<usize> {
    let spent = class.takeover_cost.load(Ordering::Relaxed);
    (2 * state.nodes.len()).max(MIN_TAKEOVER_BUDGET).checked_sub(spent + TAKEOVER_COST)
}

impl RankingCache {
    /// Returns the ranking of a class, which may be behind the journal.
    pub fn get(&self, class: &PodClass) -> Option<&NodeRanking> {
        self.rankings.get(&class.id)
    }

    /// Returns the ranking of a class for the present state.
    pub fn current(&mut self, state: &ClusterState, class: &PodClass) -> &mut NodeRanking {
        if !self.rankings.contains_key(&class.id) {
            self.take_over(state, class);
        }
        let is_updated = self.rankings.get_mut(&class.id).is_some_and(|ranking| {
            let before = ranking.size();
            let is_updated = ranking.update(state, class);
            self.ranked_nodes = self.ranked_nodes + ranking.size() - before;
            is_updated
        });
        if !is_updated {
            self.remove(class);
            self.insert(class, NodeRanking::new(state, class));
        }

        let ranking = self.rankings.get_mut(&class.id).expect("it was updated or inserted");
        self.lenders.entry(class.ranking_hash).or_insert(class.id);
        self.clock += 1;
        ranking.last_used = self.clock;
        ranking
    }

    /// Adds the ranking of a class that has none.
    pub fn insert(&mut self, class: &PodClass, mut ranking: NodeRanking) {
        self.recent_size = ranking.size().max(self.recent_size - self.recent_size / 16);
        self.evict_rankings(ranking.size());
        self.ranked_nodes += ranking.size();
        self.clock += 1;
        ranking.last_used = self.clock;
        self.rankings.insert(class.id, ranking);
    }

    pub fn remove(&mut self, class: &PodClass) -> Option<NodeRanking> {
        self.rankings.remove(&class.id).inspect(|ranking| self.ranked_nodes -= ranking.size())
    }

    /// Records a class. Returns whether a class that could share its ranking was recorded before.
    pub fn note_similar(&mut self, class: &PodClass) -> bool {
        let is_known = self.lenders.contains_key(&class.ranking_hash);
        self.lenders.entry(class.ranking_hash).or_insert(class.id);
        is_known
    }

    pub fn may_take_over(state: &ClusterState, class: &PodClass) -> bool {
        takeover_budget(state, class).is_some()
    }

    /// Moves the ranking of a similar class to a class that has none, if that is cheap.
    pub fn take_over(&mut self, state: &ClusterState, class: &PodClass) {
        let Some(max_nodes) = takeover_budget(state, class) else { return };
        let Some(lender) = self.lenders.get_mut(&class.ranking_hash) else { return };
        let lender = std::mem::replace(lender, class.id);
        let Some(ranking) = self.rankings.get_mut(&lender) else { return };
        let before = ranking.size();
        let Some(moved) = ranking.retarget(state, class, max_nodes) else { return };
        self.ranked_nodes = self.ranked_nodes + ranking.size() - before;
        class.takeover_cost.fetch_add(moved + TAKEOVER_COST, Ordering::Relaxed);
        if let Some(ranking) = self.rankings.remove(&lender) {
            self.rankings.insert(class.id, ranking);
        }
    }

    fn evict_rankings(&mut self, more: usize) {
        if self.ranked_nodes + more <= MAX_RANKED_NODES {
            return;
        }
        // Dropping half of the rankings at once keeps this rare.
        let mut by_age: Vec<(u64, u64)> =
            self.rankings.iter().map(|(class, ranking)| (ranking.last_used, *class)).collect();
        by_age.sort_unstable();
        for (_, class) in by_age {
            if self.ranked_nodes + more <= MAX_RANKED_NODES / 2 {
                break;
            }
            if let Some(ranking) = self.rankings.remove(&class) {
                self.ranked_nodes -= ranking.size();
            }
        }
    }

    /// Drops the rankings of removed classes.
    pub fn retain_classes(&mut self, alive: &FxHashSet<u64>) {
        self.rankings.retain(|class, _| alive.contains(class));
        self.lenders.retain(|_, class| alive.contains(class));
        self.ranked_nodes = self.rankings.values().map(NodeRanking::size).sum();
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Cluster, NodeSpec, PodTemplate};

    #[test]
    fn similar_classes_share_one_ranking_until_they_alternate_for_long() {
        let mut cluster = Cluster::default();
        let mut cache = RankingCache::default();
        cluster.upsert_node(&NodeSpec { name: "node".into(), pods: 1000, ..NodeSpec::default() });
        let template = |at: usize| PodTemplate { namespace: at.to_string().into(), ..PodTemplate::default() };
        let classes: Vec<_> = (0..20).map(|at| cluster.class(&Arc::new(template(at)))).collect();
        for class in classes.iter().flat_map(|class| [class; 2]) {
            assert!(cache.current(&cluster.state, class).best(class, 0).is_some());
        }
        assert_eq!(cache.rankings.len(), 1);
        for class in classes[..2].iter().cycle().take(100) {
            assert!(cache.current(&cluster.state, class).best(class, 0).is_some());
        }
        assert_eq!(cache.rankings.len(), 2);
        assert_eq!(cache.ranked_nodes, cache.rankings.values().map(NodeRanking::size).sum::<usize>());
    }
}
