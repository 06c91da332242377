//! Rate limits for evictions by zone. They are lower, or 0, in zones with many unhealthy nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rustc_hash::FxHashSet;

use crate::config::Config;

/// State of a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Normal,
    /// The share of nodes that are not ready reaches the threshold, and there are more than two of them.
    Partial,
    /// No node is ready.
    Full,
}

/// Returns the state of a zone with this many ready and not ready nodes.
pub(super) fn state(ready: usize, not_ready: usize, threshold: f64) -> State {
    #[expect(clippy::cast_precision_loss, reason = "node counts are far below 2^52")]
    let share = not_ready as f64 / (ready + not_ready).max(1) as f64;
    match (ready, not_ready) {
        (0, 1..) => State::Full,
        (_, 3..) if share >= threshold => State::Partial,
        _ => State::Normal,
    }
}

/// Unhealthy nodes that wait for eviction, by zone. Each node is contained once.
#[derive(Default)]
pub(super) struct EvictionQueue {
    zones: BTreeMap<String, ZoneQueue>,
    /// Whether all zones are unhealthy.
    pub suspended: bool,
}

#[derive(Default)]
struct ZoneQueue {
    /// The waiting nodes in their order, and those that have left since the last [`ZoneQueue::close_gaps`].
    line: VecDeque<Arc<str>>,
    waiting: FxHashSet<Arc<str>>,
    tokens: f64,
    at: f64,
    rate: f64,
}

impl EvictionQueue {
    /// Sets the rate of each zone from its numbers of ready and other nodes. `now` is in seconds.
    pub(super) fn assess(&mut self, counts: &BTreeMap<String, (usize, usize)>, config: &Config, now: f64) {
        let state_of = |(ready, not_ready): &(usize, usize)| state(*ready, *not_ready, config.unhealthy_zone_threshold);
        // All nodes of a zone can be excluded from the count.
        let counted = || counts.values().filter(|count| **count != (0, 0));
        self.suspended = counted().next().is_some() && counted().all(|count| state_of(count) == State::Full);
        self.zones.retain(|zone, _| counts.contains_key(zone));
        for (zone, count) in counts {
            let rate = match state_of(count) {
                _ if self.suspended => 0.0,
                State::Normal | State::Full => config.node_eviction_rate,
                State::Partial if count.0 + count.1 > config.large_cluster_size => config.secondary_node_eviction_rate,
                State::Partial => 0.0,
            };
            // A zone starts with one token, so that the first unhealthy node does not wait.
            let turn = self.zones.entry(zone.clone()).or_insert(ZoneQueue {
                tokens: 1.0,
                at: now,
                rate,
                ..ZoneQueue::default()
            });
            turn.refill(now);
            turn.rate = rate;
        }
    }

    /// Adds a node to the queue of its zone.
    pub(super) fn wait(&mut self, zone: &str, node: &Arc<str>) {
        let Some(turn) = self.zones.get_mut(zone) else { return };
        turn.close_gaps();
        if turn.waiting.insert(node.clone()) {
            turn.line.push_back(node.clone());
        }
    }

    /// Removes a node from the queue.
    pub(super) fn leave(&mut self, zone: &str, node: &str) {
        if let Some(turn) = self.zones.get_mut(zone) {
            turn.waiting.remove(node);
        }
    }

    /// Whether a node waits for nothing but its turn.
    pub(super) fn is_moving(&self) -> bool {
        self.zones.values().any(|turn| turn.rate > 0.0 && !turn.waiting.is_empty())
    }

    /// Returns the nodes whose pods can be evicted now.
    pub(super) fn take(&mut self, now: f64) -> Vec<Arc<str>> {
        let mut taken = Vec::new();
        for turn in self.zones.values_mut() {
            turn.refill(now);
            turn.close_gaps();
            while turn.rate > 0.0 && turn.tokens >= 1.0 {
                let Some(node) = turn.line.pop_front() else { break };
                turn.waiting.remove(&node);
                turn.tokens -= 1.0;
                taken.push(node);
            }
        }
        taken
    }
}

impl ZoneQueue {
    /// Removes the nodes that have left from the line. One pass serves all of them, since a whole zone can recover.
    fn close_gaps(&mut self) {
        if self.line.len() > self.waiting.len() {
            self.line.retain(|node| self.waiting.contains(node));
        }
    }

    fn refill(&mut self, now: f64) {
        // At most one token is saved, or one second's worth at high rates.
        self.tokens = (self.tokens + (now - self.at).max(0.0) * self.rate).min(self.rate.max(1.0));
        self.at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_judged_as_documented() {
        assert_eq!(state(10, 0, 0.55), State::Normal);
        assert_eq!(state(0, 0, 0.55), State::Normal);
        assert_eq!(state(1, 2, 0.55), State::Normal, "two are never a disruption");
        assert_eq!(state(2, 3, 0.55), State::Partial);
        assert_eq!(state(0, 1, 0.55), State::Full);
    }

    #[test]
    fn turns_come_at_the_rate_of_the_zone() {
        let config = Config::default();
        let mut eviction_queue = EvictionQueue::default();
        eviction_queue.assess(&[("a".to_string(), (10, 3))].into(), &config, 0.0);
        for node in ["n1", "n2", "n2", "n3"] {
            eviction_queue.wait("a", &node.into());
        }
        assert_eq!(eviction_queue.take(0.0), ["n1".into()]);
        assert!(eviction_queue.take(9.0).is_empty());
        eviction_queue.leave("a", "n2");
        assert_eq!(eviction_queue.take(10.1), ["n3".into()]);
        assert!(eviction_queue.take(1000.0).is_empty());
    }

    #[test]
    fn no_pod_is_evicted_when_all_zones_are_lost() {
        let config = Config::default();
        let mut eviction_queue = EvictionQueue::default();
        eviction_queue.assess(&[("a".to_string(), (0, 3)), ("b".to_string(), (0, 1))].into(), &config, 0.0);
        eviction_queue.wait("a", &"n1".into());
        assert!(eviction_queue.suspended && eviction_queue.take(100.0).is_empty());
        eviction_queue.assess(&[("a".to_string(), (0, 3)), ("b".to_string(), (1, 0))].into(), &config, 100.0);
        assert!(!eviction_queue.suspended);
        assert_eq!(eviction_queue.take(110.1).len(), 1);
        // In a small zone with mostly unhealthy nodes, evictions stop.
        eviction_queue.assess(&[("a".to_string(), (2, 30)), ("b".to_string(), (1, 0))].into(), &config, 200.0);
        eviction_queue.wait("a", &"n2".into());
        eviction_queue.take(300.0);
        eviction_queue.wait("a", &"n3".into());
        assert!(eviction_queue.take(10_000.0).is_empty());
    }
}
