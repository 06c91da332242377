//! Plugins of a profile: enabled extension points and weights ("Scheduler Configuration", profiles).

use std::collections::BTreeMap;

use kelson_sched::{Filter, FilterSet, ScoreWeights};

use crate::configuration::extensions::{OPTIONAL_PLUGINS, OptionalPlugin, PluginState};
use crate::configuration::fields::Fields;

/// Plugins of kube-scheduler's default profile that this scheduler implements, with their default weights.
const KNOWN: &[(&str, i64)] = &[
    ("SchedulingGates", 0),
    ("PrioritySort", 0),
    ("NodeUnschedulable", 0),
    ("NodeName", 0),
    ("TaintToleration", 3),
    ("NodeAffinity", 2),
    ("NodePorts", 0),
    ("NodeResourcesFit", 1),
    ("VolumeRestrictions", 0),
    ("NodeVolumeLimits", 0),
    ("VolumeBinding", 0),
    ("VolumeZone", 0),
    ("PodTopologySpread", 2),
    ("InterPodAffinity", 2),
    ("DynamicResources", 2),
    ("DefaultPreemption", 0),
    ("NodeResourcesBalancedAllocation", 1),
    ("ImageLocality", 1),
    ("DefaultBinder", 0),
    ("NodeDeclaredFeatures", 0),
];

/// Plugins that cannot score without `preScore`.
const NEED_PRE_SCORE: &[&str] = &["TaintToleration", "PodTopologySpread", "InterPodAffinity"];

/// Extension points of a profile, each with the name of its plugins in error messages.
const POINTS: &[(&str, &str)] = &[
    ("preEnqueue", "PreEnqueuePlugin"),
    ("queueSort", "QueueSortPlugin"),
    ("preFilter", "PreFilterPlugin"),
    ("filter", "FilterPlugin"),
    ("postFilter", "PostFilterPlugin"),
    ("preScore", "PreScorePlugin"),
    ("score", "ScorePlugin"),
    ("reserve", "ReservePlugin"),
    ("permit", "PermitPlugin"),
    ("preBind", "PreBindPlugin"),
    ("bind", "BindPlugin"),
    ("postBind", "PostBindPlugin"),
    ("placementGenerate", "PlacementGeneratePlugin"),
    ("placementScore", "PlacementScorePlugin"),
    ("podGroupPostFilter", "PodGroupPostFilterPlugin"),
    ("multiPoint", "multipoint plugin"),
];

/// Settings of one extension point.
#[derive(Debug, Default)]
struct Set {
    /// Enabled plugins with their weights. 0 if no weight is set.
    enabled: BTreeMap<String, i64>,
    disabled: Vec<String>,
}

impl Set {
    /// Whether a plugin is enabled.
    fn allows(&self, name: &str, default: bool) -> bool {
        let off = self.disabled.iter().any(|one| one == "*" || one == name);
        self.enabled.contains_key(name) || default && !off
    }

    fn weight(&self, name: &str) -> Option<i64> {
        self.enabled.get(name).copied().filter(|weight| *weight != 0)
    }
}

/// Enabled filters and score weights of a profile.
#[derive(Debug, PartialEq, Eq)]
pub struct Plugins {
    pub filters: FilterSet,
    pub weights: ScoreWeights,
    /// Whether `DefaultPreemption` is enabled.
    pub preempts: bool,
    /// In the order of [`OPTIONAL_PLUGINS`].
    pub optional: Vec<PluginState>,
}

/// Whether the default profile has a plugin of this name.
pub fn is_known(name: &str) -> bool {
    KNOWN.iter().any(|(known, _)| *known == name)
}

/// 0 for a plugin whose score has no weight, or that has no score.
fn default_weight(name: &str) -> i64 {
    KNOWN.iter().find(|(known, _)| *known == name).map_or(0, |(_, weight)| *weight)
}

/// Reads `plugins`.
pub fn read(mut fields: Fields<'_>) -> Plugins {
    let mut sets: BTreeMap<&str, Set> = BTreeMap::new();
    for (point, kind) in POINTS {
        sets.insert(*point, read_set(fields.object(point), point, kind));
    }
    for (point, needed) in [("queueSort", "PrioritySort"), ("bind", "DefaultBinder")] {
        if !sets[point].allows(needed, sets["multiPoint"].allows(needed, true)) {
            fields.refuse(point, &format!("Forbidden: {needed} cannot be turned off"));
        }
    }
    let weight = |name: &str| -> i64 {
        let everywhere = sets["multiPoint"].allows(name, true);
        let is_prepared = sets["preScore"].allows(name, true) || !NEED_PRE_SCORE.contains(&name);
        let on = sets["score"].allows(name, everywhere) && is_prepared;
        // A plugin that is enabled without a weight has 1, not its default.
        let named = ["score", "multiPoint"].iter().find_map(|point| sets[point].enabled.get(name).copied());
        if on { named.unwrap_or(default_weight(name)).max(1) } else { 0 }
    };
    let weights = ScoreWeights {
        fit: weight("NodeResourcesFit"),
        balanced_allocation: weight("NodeResourcesBalancedAllocation"),
        image_locality: weight("ImageLocality"),
        taint_toleration: weight("TaintToleration"),
        node_affinity: weight("NodeAffinity"),
        topology_spread: weight("PodTopologySpread"),
        pod_affinity: weight("InterPodAffinity"),
        dynamic_resources: weight("DynamicResources"),
    };
    let mut filters = FilterSet::ALL;
    for filter in Filter::ALL {
        let everywhere = sets["multiPoint"].allows(filter.name(), true);
        if !(sets["filter"].allows(filter.name(), everywhere) && sets["preFilter"].allows(filter.name(), true)) {
            filters.remove(filter);
        }
    }
    if weight("VolumeBinding") == 0 {
        filters.disable_storage_score();
    } else if sets["score"].weight("VolumeBinding").is_some_and(|weight| weight != 1) {
        fields.refuse("score", "Forbidden: the weight of VolumeBinding must be 1");
    }
    let everywhere = sets["multiPoint"].allows("DefaultPreemption", true);
    let optional = OPTIONAL_PLUGINS.iter().map(|plugin| state_of(plugin, &sets)).collect();
    Plugins { filters, weights, preempts: sets["postFilter"].allows("DefaultPreemption", everywhere), optional }
}

/// An optional plugin works as a whole: it is enabled if it is enabled at one of its extension points.
fn state_of(plugin: &OptionalPlugin, sets: &BTreeMap<&str, Set>) -> PluginState {
    let own = || plugin.points.iter().filter_map(|point| sets.get(point));
    let is_on = |default: bool| {
        let everywhere = sets["multiPoint"].allows(plugin.name, default);
        own().map(|set| set.allows(plugin.name, everywhere)).max().unwrap_or(everywhere)
    };
    PluginState {
        is_enabled: Some(is_on(true)).filter(|with_default| *with_default == is_on(false)),
        weight: own().chain([&sets["multiPoint"]]).find_map(|set| set.weight(plugin.name)),
    }
}

fn read_set(mut fields: Fields<'_>, point: &str, kind: &str) -> Set {
    let mut set = Set::default();
    let mut unknown = Vec::new();
    fields.each("enabled", |mut plugin| {
        let name = plugin.text("name").unwrap_or_default();
        let weight = plugin.number("weight").unwrap_or(0);
        let optional = OPTIONAL_PLUGINS.iter().find(|optional| optional.name == name);
        if optional.is_none() && !is_known(&name) {
            unknown.push(name);
            return;
        }
        if weight < 0 || weight > i64::from(i32::MAX) {
            plugin.invalid("weight", weight, "must be a positive 32-bit integer");
        }
        let extends = match optional {
            Some(optional) if point == "multiPoint" || optional.points.contains(&point) => true,
            _ if point == "score" => default_weight(&name) > 0 || name == "VolumeBinding",
            _ => is_known(&name),
        };
        if !extends {
            plugin.say(format!("{kind} {name:?} does not extend {kind} plugin"));
        }
        if set.enabled.insert(name.clone(), weight).is_some() {
            plugin.say(format!("plugin {name:?} already registered as {kind:?}"));
        }
    });
    fields.each("disabled", |mut plugin| {
        let name = plugin.text("name").unwrap_or_default();
        plugin.take("weight");
        set.disabled.push(name);
    });
    for name in unknown {
        fields.say(format!("{kind} {name:?} does not exist"));
    }
    set
}
