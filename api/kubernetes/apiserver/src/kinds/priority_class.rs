//! PriorityClass: those of the system stay.

use super::hooks::KindHooks;

/// The priorities of pods without which a cluster, or one of its nodes, does not work: name, value and description.
pub(crate) const SYSTEM_CLASSES: [(&str, i64, &str); 2] = [
    ("system-cluster-critical", 2_000_000_000, "Pods that the cluster needs, on any of its nodes."),
    ("system-node-critical", 2_000_001_000, "Pods that a node needs and that cannot run on another one."),
];

pub(super) const HOOKS: KindHooks = KindHooks { forbids_deletion, ..KindHooks::NONE };

fn forbids_deletion(name: &str) -> Option<&'static str> {
    let is_system = SYSTEM_CLASSES.iter().any(|(system, ..)| *system == name);
    is_system.then_some("this is a system priority class and cannot be deleted")
}
