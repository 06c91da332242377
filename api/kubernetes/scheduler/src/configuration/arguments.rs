//! Plugin arguments (`pluginConfig`).

use std::sync::Arc;
use std::time::Duration;

use kelson_common::duration::GoDuration;
use kelson_sched::{FitStrategy, Profile, SpreadConstraint, SpreadDefaults};

use crate::configuration::VERSION;
use crate::configuration::fields::Fields;
use crate::{convert, raw};

/// Checks that `apiVersion` and `kind` are those of the arguments of plugin `name`.
pub fn head(name: &str, fields: &mut Fields<'_>) {
    let version = fields.text("apiVersion");
    let kind = fields.text("kind");
    if let Some(version) = version.filter(|version| version != VERSION) {
        fields.invalid("apiVersion", format!("{version:?}"), &format!("must be {VERSION}"));
    }
    if let Some(kind) = kind.filter(|kind| *kind != format!("{name}Args")) {
        fields.invalid("kind", format!("{kind:?}"), &format!("must be {name}Args"));
    }
}

/// Reads the arguments of `VolumeBinding`. Returns the bind timeout.
pub fn bind_within(mut fields: Fields<'_>) -> Option<Duration> {
    head("VolumeBinding", &mut fields);
    let seconds = fields.number_in("bindTimeoutSeconds", 0, i64::MAX);
    let mut shape = Vec::new();
    fields.each("shape", |mut point| shape.push(["utilization", "score"].map(|name| point.number(name).unwrap_or(0))));
    if !shape.is_empty() && shape != [[0, 10], [100, 0]] {
        fields.refuse("shape", "Forbidden: only the default shape is supported; remove it");
    }
    seconds.and_then(|seconds| u64::try_from(seconds).ok()).map(Duration::from_secs)
}

/// Reads the arguments of `DynamicResources`. Returns the binding timeout.
pub fn devices_within(mut fields: Fields<'_>) -> Option<Duration> {
    head("DynamicResources", &mut fields);
    // The search for devices is limited by steps, so this timeout has no effect.
    fields.text("filterTimeout");
    let text = fields.text("bindingTimeout")?;
    let timeout = GoDuration::parse(&text).ok().and_then(GoDuration::non_negative);
    let timeout = timeout.filter(|timeout| *timeout >= Duration::from_secs(1));
    if timeout.is_none() {
        fields.invalid("bindingTimeout", format!("{text:?}"), "must be at least 1 second");
    }
    timeout
}

/// Reads the arguments of any other plugin into a profile.
pub fn read(name: &str, mut fields: Fields<'_>, profile: &mut Profile) {
    head(name, &mut fields);
    match name {
        "InterPodAffinity" => {
            if let Some(weight) = fields.number_in("hardPodAffinityWeight", 0, 100) {
                profile.hard_pod_affinity_weight = weight as i32;
            }
            profile.ignore_preferred_terms_of_existing_pods =
                fields.flag("ignorePreferredTermsOfExistingPods").unwrap_or(false);
        }
        "NodeAffinity" => node_affinity(fields.object("addedAffinity"), profile),
        "NodeResourcesFit" => fit(fields, profile),
        "NodeResourcesBalancedAllocation" => {
            let resources = weighted(&mut fields, "resources");
            if let Some(one) = resources.iter().flatten().find(|(_, weight)| *weight != 1) {
                fields.invalid("resources", one.1, "resource weight must be 1");
            }
            if let Some(resources) = resources {
                profile.balanced_resources = resources.into_iter().map(|(name, _)| name).collect();
            }
        }
        "PodTopologySpread" => spread(fields, profile),
        // All nodes are examined, so the sample sizes have no effect.
        "DefaultPreemption" => {
            fields.number_in("minCandidateNodesPercentage", 0, 100);
            fields.number_in("minCandidateNodesAbsolute", 0, i64::from(i32::MAX));
        }
        _ => {}
    }
}

/// Reads resources with weights from 1 to 100. The default weight is 1.
fn weighted(fields: &mut Fields<'_>, name: &str) -> Option<Vec<(Arc<str>, i64)>> {
    let mut resources: Vec<(Arc<str>, i64)> = Vec::new();
    fields.each(name, |mut one| {
        let resource = one.text("name").unwrap_or_default();
        let weight = one.number_in("weight", 1, 100).unwrap_or(1);
        if resources.iter().any(|(have, _)| **have == *resource) {
            one.refuse("name", &format!("Duplicate value: {resource:?}"));
        }
        resources.push((resource.into(), weight));
    });
    (!resources.is_empty()).then_some(resources)
}

fn fit(mut fields: Fields<'_>, profile: &mut Profile) {
    let shared = |names: Vec<String>| -> Vec<Arc<str>> { names.into_iter().map(Into::into).collect() };
    profile.ignored_resources = fields.texts("ignoredResources").map(shared).unwrap_or_default();
    profile.ignored_groups = fields.texts("ignoredResourceGroups").map(shared).unwrap_or_default();
    if let Some(group) = profile.ignored_groups.iter().find(|group| group.contains('/')).cloned() {
        fields.invalid("ignoredResourceGroups", format!("{group:?}"), "resource group name can't contain '/'");
    }
    let mut strategy = fields.object("scoringStrategy");
    let kind = strategy.text("type").unwrap_or_else(|| "LeastAllocated".into());
    if let Some(resources) = weighted(&mut strategy, "resources") {
        profile.fit_resources = resources;
    }
    let mut shape = Vec::new();
    let mut ratio = strategy.object("requestedToCapacityRatio");
    ratio.each("shape", |mut point| {
        let utilization = point.number_in("utilization", 0, 100).unwrap_or(0);
        let score = point.number_in("score", 0, 10).unwrap_or(0);
        if shape.last().is_some_and(|(before, _)| *before >= utilization) {
            point.invalid("utilization", utilization, "utilization values must be sorted in increasing order");
        }
        shape.push((utilization, score));
    });
    drop(ratio);
    profile.fit = match kind.as_str() {
        "LeastAllocated" => FitStrategy::LeastAllocated,
        "MostAllocated" => FitStrategy::MostAllocated,
        "RequestedToCapacityRatio" if shape.is_empty() => {
            strategy.refuse("requestedToCapacityRatio.shape", "Required value: at least one point must be specified");
            FitStrategy::LeastAllocated
        }
        "RequestedToCapacityRatio" => FitStrategy::RequestedToCapacityRatio(shape),
        _ => {
            strategy.unsupported("type", &kind, &["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"]);
            FitStrategy::LeastAllocated
        }
    };
}

/// Reads a field with the type of an API object.
fn part<'t, T: Default + serde::Deserialize<'t>>(fields: &mut Fields<'_>, name: &str, text: &'t str) -> T {
    serde_json::from_str(text).unwrap_or_else(|error| {
        fields.invalid(name, text, &error.to_string());
        T::default()
    })
}

fn node_affinity(mut fields: Fields<'_>, profile: &mut Profile) {
    let required = fields.take("requiredDuringSchedulingIgnoredDuringExecution");
    let preferred = fields.take("preferredDuringSchedulingIgnoredDuringExecution");
    if !required.is_null() {
        // The views borrow from text, so the value is serialized first.
        let text = required.to_string();
        let nodes: raw::NodeSelector<'_> = part(&mut fields, "requiredDuringSchedulingIgnoredDuringExecution", &text);
        profile.added_affinity = Some(nodes.node_selector_terms.iter().map(convert::term).collect());
    }
    if !preferred.is_null() {
        let text = preferred.to_string();
        let all: Vec<raw::Preferred<'_>> = part(&mut fields, "preferredDuringSchedulingIgnoredDuringExecution", &text);
        profile.added_preferences = all.iter().map(|one| (one.weight, convert::term(&one.preference))).collect();
    }
}

fn spread(mut fields: Fields<'_>, profile: &mut Profile) {
    let kind = fields.text("defaultingType").unwrap_or_else(|| "System".into());
    let mut constraints = Vec::new();
    fields.each("defaultConstraints", |mut one| {
        let max_skew = one.number("maxSkew").unwrap_or(0);
        if max_skew < 1 || max_skew > i64::from(i32::MAX) {
            one.invalid("maxSkew", max_skew, "not in valid range (0-infinity)");
        }
        let topology_key = one.text("topologyKey").unwrap_or_default();
        if topology_key.is_empty() {
            one.refuse("topologyKey", "Required value: can not be empty");
        }
        let when = one.text("whenUnsatisfiable").unwrap_or_default();
        if !matches!(when.as_str(), "DoNotSchedule" | "ScheduleAnyway") {
            one.unsupported("whenUnsatisfiable", &when, &["DoNotSchedule", "ScheduleAnyway"]);
        }
        if !one.take("labelSelector").is_null() {
            let why = "Forbidden: constraint must not define a selector, as they deduced for each pod";
            one.refuse("labelSelector", why);
        }
        constraints.push(SpreadConstraint {
            max_skew: max_skew.clamp(1, i64::from(i32::MAX)) as i32,
            topology_key: topology_key.into(),
            hard: when == "DoNotSchedule",
            selector: None,
            min_domains: 1,
            honor_affinity: true,
            honor_taints: false,
        });
    });
    profile.spread_defaults = match kind.as_str() {
        "System" if constraints.is_empty() => SpreadDefaults::System,
        "List" => SpreadDefaults::List(constraints),
        "System" => {
            fields.invalid("defaultingType", "\"System\"", "when .defaultConstraints are not empty");
            SpreadDefaults::System
        }
        _ => {
            fields.unsupported("defaultingType", &kind, &["System", "List"]);
            SpreadDefaults::System
        }
    };
}
