//! Node health, and the taints that follow from it.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::view::{Condition, Node, Seconds, Taint, condition, is_true, rfc3339, seconds};

pub(super) const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub(super) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
pub(super) const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// Conditions that the kubelet reports. They become `Unknown` if it stops.
const REPORTED: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

/// Conditions that cause a taint: type, status and taint key.
const PRESSURES: [(&str, &str); 4] = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "node.kubernetes.io/network-unavailable"),
];

/// Latest heartbeat of a node. Times are those of this process, so that the clocks of nodes do not matter.
#[derive(Clone, Debug, Default)]
pub(super) struct Heartbeat {
    /// Latest renewal of the node's lease, as written by the node.
    renewed: u64,
    /// Latest heartbeat of the `Ready` condition, as written by the node.
    reported: String,
    /// Time at which one of them changed, in seconds since 1970.
    pub heard: Seconds,
}

impl Heartbeat {
    /// Applies the cached state of a node.
    pub(super) fn observe(&mut self, node: &Node, renewed: u64, now: Seconds) {
        let ready = condition(&node.conditions, "Ready");
        let reported = ready.and_then(|ready| ready.last_heartbeat_time.as_deref()).unwrap_or_default();
        if self.heard == 0 {
            // For a node that has never reported, the time since its creation counts.
            let silent = ready.is_none() && renewed == 0;
            let created = seconds(node.metadata.creation_timestamp.as_deref());
            self.heard = if silent && created > 0 { created } else { now };
        } else if renewed > self.renewed || reported != self.reported {
            self.heard = now;
        }
        self.renewed = self.renewed.max(renewed);
        if self.reported != reported {
            self.reported = reported.to_string();
        }
    }

    /// Whether the heartbeats have stopped.
    pub(super) fn is_lost(&self, node: &Node, config: &Config, now: Seconds) -> bool {
        let reported = condition(&node.conditions, "Ready").is_some();
        let grace = if reported { config.node_monitor_grace_period } else { config.node_startup_grace_period };
        now - self.heard > i64::try_from(grace.as_secs()).unwrap_or(i64::MAX)
    }
}

/// Returns the conditions to write for a node without heartbeats: those that are not `Unknown` yet.
pub(super) fn unknown_conditions(node: &Node, now: Seconds) -> Vec<Condition> {
    let unknown = |kind: &&str| {
        let before = condition(&node.conditions, kind);
        if before.is_some_and(|before| before.status == "Unknown") {
            return None;
        }
        let (reason, message) = match before {
            Some(_) => ("NodeStatusUnknown", "Kubelet stopped posting node status."),
            None => ("NodeStatusNeverUpdated", "Kubelet never posted node status."),
        };
        let heartbeat = before.map_or(&node.metadata.creation_timestamp, |before| &before.last_heartbeat_time);
        let new = Condition::new(kind, "Unknown", reason, message.into(), rfc3339(now));
        Some(Condition { last_heartbeat_time: heartbeat.clone(), ..new })
    };
    REPORTED.iter().filter_map(unknown).collect()
}

/// Returns the status of the `Ready` condition. The default is `Unknown`.
pub(super) fn readiness(node: &Node) -> &str {
    condition(&node.conditions, "Ready").map_or("Unknown", |ready| ready.status.as_str())
}

/// Whether a node has a taint that evicts its pods because it is not ready.
pub(super) fn is_evicted(node: &Node) -> bool {
    node.spec.taints.iter().any(evicts)
}

/// Whether this is such a taint.
pub(super) fn evicts(taint: &Taint) -> bool {
    taint.is(NOT_READY, "NoExecute") || taint.is(UNREACHABLE, "NoExecute")
}

/// Returns the deprecated labels of system and architecture that do not match the current ones, with their values.
pub(super) fn outdated_labels(node: &Node) -> BTreeMap<&'static str, &str> {
    let labels = &node.metadata.labels;
    let outdated = |deprecated: &'static str| {
        let value = labels.get(deprecated.strip_prefix("beta.")?)?;
        (labels.get(deprecated) != Some(value)).then_some((deprecated, value.as_str()))
    };
    ["beta.kubernetes.io/os", "beta.kubernetes.io/arch"].into_iter().filter_map(outdated).collect()
}

/// Whether the pods of a node that is not ready can be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Eviction {
    /// The rate limit allows it.
    Allowed,
    /// The node waits because of the rate limit.
    Waiting,
    /// All zones are unhealthy, so this process is probably disconnected. No pods are evicted.
    Suspended,
}

/// Returns the taints that the node must have. `None` if it has them.
pub(super) fn taints(node: &Node, eviction: Eviction, now: Seconds) -> Option<Vec<Taint>> {
    // The rate limit does not delay the exchange of one evicting taint for the other.
    let eviction = if eviction == Eviction::Waiting && is_evicted(node) { Eviction::Allowed } else { eviction };
    let mut wanted = node.spec.taints.clone();
    let mut set = |key: &str, effect: &str, on: bool| {
        let has = wanted.iter().any(|taint| taint.is(key, effect));
        if on && !has {
            let time_added = Some(rfc3339(now));
            wanted.push(Taint { key: key.into(), effect: effect.into(), time_added, ..Taint::default() });
        } else if !on && has {
            wanted.retain(|taint| !taint.is(key, effect));
        }
    };
    let ready = condition(&node.conditions, "Ready").map(|ready| ready.status.as_str());
    // A node that has not reported yet keeps the taint from its creation.
    if let Some(ready) = ready {
        set(NOT_READY, "NoSchedule", ready == "False");
        set(UNREACHABLE, "NoSchedule", ready == "Unknown");
        // A node that waits for its turn keeps its evicting taints as they are.
        if ready == "True" || eviction != Eviction::Waiting {
            let evicts = ready != "True" && eviction == Eviction::Allowed;
            set(NOT_READY, "NoExecute", evicts && ready == "False");
            set(UNREACHABLE, "NoExecute", evicts && ready != "False");
        }
    }
    for (kind, key) in PRESSURES {
        set(key, "NoSchedule", is_true(&node.conditions, kind));
    }
    set(UNSCHEDULABLE, "NoSchedule", node.spec.unschedulable);
    (wanted != node.spec.taints).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_evicting_taint_follows_the_condition_without_waiting_and_deprecated_labels_follow_the_current_ones() {
        let node: Node = serde_json::from_value(serde_json::json!({
            "metadata": {"labels": {"kubernetes.io/os": "linux", "beta.kubernetes.io/arch": "arm64"}},
            "spec": {"taints": [{"key": UNREACHABLE, "effect": "NoExecute"}]},
            "status": {"conditions": [{"type": "Ready", "status": "False"}]},
        }))
        .unwrap();
        let taints = taints(&node, Eviction::Waiting, 1).unwrap();
        assert!(taints.len() == 2 && taints.iter().all(|taint| taint.key == NOT_READY), "{taints:?}");
        assert_eq!(outdated_labels(&node), [("beta.kubernetes.io/os", "linux")].into());
    }

    fn node(ready: Option<&str>) -> Node {
        let mut node = Node::default();
        node.metadata.creation_timestamp = Some(rfc3339(1000));
        if let Some(status) = ready {
            let ready = Condition { kind: "Ready".into(), status: status.into(), ..Condition::default() };
            node.conditions = vec![ready].into();
        }
        node
    }

    fn keys(taints: &[Taint]) -> Vec<(&str, &str)> {
        taints.iter().map(|taint| (taint.key.as_str(), taint.effect.as_str())).collect()
    }

    #[test]
    fn a_node_is_lost_when_nothing_changes_for_the_grace_period() {
        let config = Config { node_monitor_grace_period: Duration::from_secs(40), ..Config::default() };
        let node = node(Some("True"));
        let mut heartbeat = Heartbeat::default();
        heartbeat.observe(&node, 5, 2000);
        assert!(!heartbeat.is_lost(&node, &config, 2040));
        heartbeat.observe(&node, 6, 2035);
        assert!(!heartbeat.is_lost(&node, &config, 2075));
        heartbeat.observe(&node, 6, 2076);
        assert!(heartbeat.is_lost(&node, &config, 2076));
        let written: Vec<_> = unknown_conditions(&node, 2076).into_iter().map(|c| (c.kind, c.reason)).collect();
        assert_eq!(written[0], ("Ready".into(), "NodeStatusUnknown".into()));
        assert_eq!(written[1], ("MemoryPressure".into(), "NodeStatusNeverUpdated".into()));
        let mut lost = node.clone();
        lost.conditions = unknown_conditions(&node, 2076).into();
        assert!(unknown_conditions(&lost, 2077).is_empty());
    }

    #[test]
    fn a_node_that_never_reported_is_measured_from_its_creation() {
        let config = Config::default();
        let node = node(None);
        let mut heartbeat = Heartbeat::default();
        heartbeat.observe(&node, 0, 1050);
        assert!(!heartbeat.is_lost(&node, &config, 1060));
        assert!(heartbeat.is_lost(&node, &config, 1061));
    }

    #[test]
    fn taints_follow_readiness_and_the_cordon() {
        let mut lost = node(Some("Unknown"));
        let waiting = taints(&lost, Eviction::Waiting, 0).unwrap();
        assert_eq!(keys(&waiting), [(UNREACHABLE, "NoSchedule")]);
        lost.spec.taints = taints(&lost, Eviction::Allowed, 7).unwrap();
        assert_eq!(keys(&lost.spec.taints), [(UNREACHABLE, "NoSchedule"), (UNREACHABLE, "NoExecute")]);
        assert_eq!(lost.spec.taints[1].time_added, Some(rfc3339(7)));
        assert_eq!(taints(&lost, Eviction::Allowed, 9), None, "written once");
        assert_eq!(keys(&taints(&lost, Eviction::Suspended, 9).unwrap()), [(UNREACHABLE, "NoSchedule")]);
        Arc::make_mut(&mut lost.conditions)[0].status = "False".into();
        assert_eq!(
            keys(&taints(&lost, Eviction::Allowed, 9).unwrap()),
            [(NOT_READY, "NoSchedule"), (NOT_READY, "NoExecute")]
        );
        Arc::make_mut(&mut lost.conditions)[0].status = "True".into();
        lost.spec.unschedulable = true;
        assert_eq!(keys(&taints(&lost, Eviction::Waiting, 9).unwrap()), [(UNSCHEDULABLE, "NoSchedule")]);
        let mut other = node(Some("True"));
        other.spec.taints = vec![Taint { key: "mine".into(), effect: "NoSchedule".into(), ..Taint::default() }];
        assert_eq!(taints(&other, Eviction::Allowed, 9), None, "others' taints are left alone");
    }
}
