//! Decides to which nodes a disk is attached, and when a node loses it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::Key;

use super::disks::Users;
use crate::view::{Node, is_true};

/// Time without pods after which a volume is detached from a node that is not ready and may still have it mounted.
const MAX_WAIT_FOR_UNMOUNT: Duration = Duration::from_secs(6 * 60);
/// Taint of nodes that are known to be off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub attach: Vec<Key>,
    /// Nodes that wait because another node has exclusive access.
    pub blocked: Vec<Key>,
}

/// The nodes to which a disk is or may be attached, each with the time since which no pod needs it there.
#[derive(Clone, Debug, Default)]
pub(super) struct Holders(pub BTreeMap<Key, Option<Instant>>);

impl Holders {
    /// Records that a node has the disk. Returns whether no pod has needed it for [`MAX_WAIT_FOR_UNMOUNT`].
    pub(super) fn observe(&mut self, node: &Key, is_needed: bool, now: Instant) -> bool {
        let since = self.0.entry(node.clone()).or_default();
        *since = (!is_needed).then(|| since.unwrap_or(now));
        since.is_some_and(|since| now - since >= MAX_WAIT_FOR_UNMOUNT)
    }
}

/// Compares the nodes that need a disk with those that have it. `foreign` are those to which others have attached it.
pub(super) fn plan(users: &Users, holders: &Holders, foreign: &BTreeSet<Key>) -> Plan {
    let mut plan = Plan::default();
    for (node, users) in users.iter().filter(|(node, _)| !holders.0.contains_key(*node)) {
        let is_taken = holders.0.keys().chain(foreign).chain(&plan.attach).any(|other| other != node);
        if is_taken && !users.disk.is_shared {
            plan.blocked.push(node.clone());
        } else {
            plan.attach.push(node.clone());
        }
    }
    plan
}

/// Whether a node can still use a disk. `is_overdue` is the result of [`Holders::observe`].
pub(super) fn is_mounted(node: &Node, disk: &str, is_overdue: bool) -> bool {
    let is_off = node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE);
    let is_lost = is_overdue && !is_true(&node.conditions, "Ready");
    node.volumes_in_use.iter().any(|name| name == disk) && !is_off && !is_lost
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::disks::NodeUsers;
    use super::*;
    use crate::view::Disk;

    /// Returns the numbers of attached and blocked nodes.
    fn counts(users: &[&str], holders: &[&str], foreign: &[&str], is_shared: bool) -> (usize, usize) {
        let user = || NodeUsers { disk: Disk { is_shared, ..Disk::default() }, pods: Vec::new() };
        let users = users.iter().map(|node| (Key::from(*node), user())).collect();
        let holders = Holders(holders.iter().map(|node| (Key::from(*node), None)).collect());
        let plan = plan(&users, &holders, &foreign.iter().map(|node| Key::from(*node)).collect());
        (plan.attach.len(), plan.blocked.len())
    }

    #[test]
    fn a_volume_with_exclusive_access_is_attached_to_one_node() {
        assert_eq!(counts(&["a"], &[], &[], false), (1, 0));
        assert_eq!(counts(&["b"], &["a"], &[], false), (0, 1));
        assert_eq!(counts(&["b"], &[], &["a"], false), (0, 1));
        assert_eq!(counts(&["a", "b"], &[], &[], false), (1, 1));
    }

    #[test]
    fn shared_volumes_are_attached_to_all_nodes() {
        assert_eq!(counts(&["a", "b", "c"], &["a"], &[], true), (2, 0));
    }

    #[test]
    fn only_a_node_that_is_lost_or_off_loses_a_mounted_volume() {
        let node = |ready: &str, taints: Value| -> Node {
            let status = json!({"conditions": [{"type": "Ready", "status": ready}], "volumesInUse": ["v"]});
            serde_json::from_str(&json!({"spec": {"taints": taints}, "status": status}).to_string()).unwrap()
        };
        assert!(is_mounted(&node("True", json!([])), "v", true));
        assert!(!is_mounted(&node("True", json!([])), "other", false));
        assert!(is_mounted(&node("Unknown", json!([])), "v", false));
        assert!(!is_mounted(&node("Unknown", json!([])), "v", true));
        let off = json!([{"key": OUT_OF_SERVICE, "effect": "NoExecute"}]);
        assert!(!is_mounted(&node("Unknown", off), "v", false));
    }

    #[test]
    fn the_six_minutes_begin_when_the_last_pod_is_gone() {
        let start = Instant::now();
        let mut holders = Holders::default();
        let steps = [(0, true), (60, false), (65, false), (66, false), (67, true), (68, false)];
        let overdue = steps.map(|(minutes, is_needed)| {
            holders.observe(&"a".into(), is_needed, start + Duration::from_secs(minutes * 60))
        });
        assert_eq!(overdue, [false, false, false, true, false, false]);
    }
}
