//! Which repair an unhealthy node gets next, and when. Times are those of the cluster, in milliseconds since 1970.

use std::collections::HashMap;

use parking_lot::Mutex;

/// How long a node is unhealthy before each action.
const PATIENCE: u64 = 5 * 60 * 1000;
/// How often the sequence of actions is tried.
const ROUNDS: usize = 3;

/// The names are part of the reasons of Events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Reboot,
    Reimage,
    Redeploy,
}

/// The actions since a node was last ready.
#[derive(Clone, Copy, Default)]
struct Attempts {
    count: usize,
    last: u64,
}

/// By the uid of the cluster and the name of the node. After a restart of the region, repairs begin anew.
#[derive(Default)]
pub(crate) struct Repairs(Mutex<HashMap<String, HashMap<String, Attempts>>>);

impl Repairs {
    /// The next action for a node that is unhealthy `since` then, and its time. `None` when all have been tried.
    pub fn next(&self, uid: &str, node: &str, since: u64, is_windows: bool) -> Option<(Action, u64)> {
        let attempts = self.0.lock().get(uid).and_then(|nodes| nodes.get(node)).copied().unwrap_or_default();
        let sequence: &[Action] = match is_windows {
            true => &[Action::Reboot, Action::Reimage],
            false => &[Action::Reboot, Action::Reimage, Action::Redeploy],
        };
        let action = *sequence.repeat(ROUNDS).get(attempts.count)?;
        Some((action, since.max(attempts.last).saturating_add(PATIENCE)))
    }

    pub fn record(&self, uid: &str, node: &str, time: u64) {
        let mut clusters = self.0.lock();
        let attempts = clusters.entry(uid.into()).or_default().entry(node.into()).or_default();
        *attempts = Attempts { count: attempts.count + 1, last: time };
    }

    /// Forgets the nodes of a cluster that have recovered or are gone.
    pub fn retain(&self, uid: &str, is_unhealthy: impl Fn(&str) -> bool) {
        if let Some(nodes) = self.0.lock().get_mut(uid) {
            nodes.retain(|node, _| is_unhealthy(node));
        }
    }

    pub fn forget(&self, uid: &str) {
        self.0.lock().remove(uid);
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Reboot, Redeploy, Reimage};
    use super::*;

    #[test]
    fn the_sequence_is_tried_three_times_and_begins_anew_after_a_recovery() {
        let repairs = Repairs::default();
        for (is_windows, sequence) in [(false, vec![Reboot, Reimage, Redeploy]), (true, vec![Reboot, Reimage])] {
            let mut taken = Vec::new();
            while let Some((action, time)) = repairs.next("c", "n", 7, is_windows) {
                taken.push(action);
                assert_eq!(time, 7 + PATIENCE * taken.len() as u64);
                repairs.record("c", "n", time);
            }
            assert_eq!(taken, sequence.repeat(3));
            repairs.retain("c", |_| false);
        }
    }
}
