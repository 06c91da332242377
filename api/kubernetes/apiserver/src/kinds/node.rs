//! Node: it is large, and most patches change only its taints or its conditions.

use super::hooks::KindHooks;

pub(super) const HOOKS: KindHooks = KindHooks {
    independent_members: &[
        &[("metadata", "labels")],
        &[("status", "addresses")],
        // The capacity is the default of what is allocatable.
        &[("status", "allocatable"), ("status", "capacity")],
        &[("status", "conditions")],
        &[("status", "daemonEndpoints")],
        &[("status", "declaredFeatures")],
        &[("status", "images")],
    ],
    ..KindHooks::NONE
};
