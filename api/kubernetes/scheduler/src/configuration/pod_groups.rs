//! The plugins for pod groups, and their arguments.

use crate::configuration::extensions::{OptionalPlugin, PluginState};
use crate::pod_groups::levels::MAX_LEVELS;

pub const GANGS: OptionalPlugin = OptionalPlugin {
    name: "GangScheduling",
    points: &["preEnqueue", "permit"],
    read: |mut arguments, state, into| {
        into.groups.has_gangs = state.is_enabled != Some(false);
        into.groups.coscheduling_preemption = arguments.flag("coschedulingPreemption").unwrap_or(false);
        if let Some(seconds) = arguments.number_in("partialGangTimeoutSeconds", 0, i32::MAX.into()) {
            into.groups.partial_timeout = (seconds > 0).then(|| seconds.unsigned_abs().saturating_mul(1000));
        }
    },
};

pub const PLACEMENTS: OptionalPlugin = OptionalPlugin {
    name: "TopologyPlacementGenerator",
    points: &["placementGenerate"],
    read: |_, state, into| into.groups.has_placements = state.is_enabled != Some(false),
};

pub const POD_COUNT: OptionalPlugin = OptionalPlugin {
    name: "PodGroupPodsCount",
    points: &["placementScore"],
    read: |_, state, into| into.groups.count_weight = weight(state),
};

pub const ALLOCATION: OptionalPlugin = OptionalPlugin {
    name: "NodeResourcesFit",
    points: &["placementScore"],
    read: |_, state, into| into.groups.allocation_weight = weight(state),
};

pub const PREEMPTION: OptionalPlugin = OptionalPlugin {
    name: "DefaultPreemption",
    points: &["podGroupPostFilter"],
    read: |_, state, into| into.groups.preempts = state.is_enabled != Some(false),
};

pub const SMALLEST_DOMAIN: OptionalPlugin = OptionalPlugin {
    name: "SmallestTopologyDomain",
    points: &["placementGenerate"],
    read: |mut arguments, state, into| {
        let levels = arguments.texts("levels").unwrap_or_default();
        let is_invalid = |(at, label): (usize, &String)| label.is_empty() || levels[..at].contains(label);
        if levels.len() > MAX_LEVELS || levels.iter().enumerate().any(is_invalid) {
            let why = format!("must be at most {MAX_LEVELS} different node labels");
            arguments.invalid("levels", format!("{levels:?}"), &why);
        }
        into.topology_levels = (state.is_enabled == Some(true)).then(|| levels.into_iter().map(Into::into).collect());
    },
};

fn weight(state: PluginState) -> i64 {
    if state.is_enabled == Some(false) { 0 } else { state.weight.unwrap_or(1) }
}
