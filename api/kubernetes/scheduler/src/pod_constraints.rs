//! Conversion of pod affinity and topology spread constraints.

use kelson_objects::{List, core};
use kelson_sched::{LabelSelector, Labels, Operator, PodAffinityTerm, PodTemplate, Requirement, SpreadConstraint};

use crate::convert::{pairs, selector, texts};
use crate::raw;

/// Returns a template with the namespace, the labels and the pod constraints.
pub fn template(meta: &raw::Meta<'_>, spec: &raw::PodSpec<'_>) -> PodTemplate {
    let labels = pairs(&meta.labels);
    let affinity = spec.affinity.as_ref();
    let towards = affinity.map(|affinity| &affinity.pod_affinity);
    let away = affinity.map(|affinity| &affinity.pod_anti_affinity);
    let term = |one: &core::PodAffinityTerm| term(one, &meta.namespace, &labels);
    let required = |rules: Option<&core::PodAffinity>| -> Vec<PodAffinityTerm> {
        let terms = rules.map(core::PodAffinity::required_during_scheduling_ignored_during_execution);
        terms.map(|terms| terms.iter().map(term).collect()).unwrap_or_default()
    };
    let preferred = |rules: Option<&core::PodAffinity>| -> Vec<(i32, PodAffinityTerm)> {
        let weighted = |one: &core::WeightedPodAffinityTerm| (int32(one.weight()), term(one.pod_affinity_term()));
        let terms = rules.map(core::PodAffinity::preferred_during_scheduling_ignored_during_execution);
        terms.map(|terms| terms.iter().map(weighted).collect()).unwrap_or_default()
    };
    PodTemplate {
        namespace: meta.namespace.as_str().into(),
        spread: spec.topology_spread_constraints.iter().map(|one| spread(one, &labels)).collect(),
        affinity: required(towards),
        anti_affinity: required(away),
        preferred_affinity: preferred(towards),
        preferred_anti_affinity: preferred(away),
        labels,
        ..PodTemplate::default()
    }
}

/// Adds the pod's own values of `matchLabelKeys` or `mismatchLabelKeys` to a selector. The API server does this on
/// creation; repeating it has no effect.
fn joined(
    selector: Option<LabelSelector>,
    keys: &List<String>,
    operator: Operator,
    labels: &Labels,
) -> Option<LabelSelector> {
    let mut selector = selector?;
    for key in keys {
        let Some((key, value)) = labels.iter().find(|(have, _)| **have == *key) else { continue };
        let own = Requirement { key: key.clone(), operator, values: vec![value.clone()] };
        if !selector.requirements.contains(&own) {
            selector.requirements.push(own);
        }
    }
    Some(selector)
}

fn term(term: &core::PodAffinityTerm, own_namespace: &str, labels: &Labels) -> PodAffinityTerm {
    let of_pods = joined(selector(term.label_selector()), term.match_label_keys(), Operator::In, labels);
    let mut namespaces = texts(term.namespaces());
    let namespace_selector = selector(term.namespace_selector());
    if namespaces.is_empty() && namespace_selector.is_none() {
        namespaces.push(own_namespace.into());
    }
    namespaces.sort_unstable();
    PodAffinityTerm {
        selector: joined(of_pods, term.mismatch_label_keys(), Operator::NotIn, labels),
        namespaces,
        namespace_selector,
        topology_key: term.topology_key().into(),
    }
}

fn spread(spread: &core::TopologySpreadConstraint, labels: &Labels) -> SpreadConstraint {
    SpreadConstraint {
        max_skew: int32(spread.max_skew()).max(1),
        topology_key: spread.topology_key().into(),
        // The default is `DoNotSchedule`.
        hard: spread.when_unsatisfiable() != "ScheduleAnyway",
        selector: joined(selector(spread.label_selector()), spread.match_label_keys(), Operator::In, labels),
        min_domains: spread.min_domains().map_or(1, int32),
        honor_affinity: spread.node_affinity_policy() != Some("Ignore"),
        honor_taints: spread.node_taints_policy() == Some("Honor"),
    }
}

/// Narrows a field that has 32 bits in the API.
fn int32(number: i64) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_on_other_pods_are_read_in_full() {
        let pod: raw::Pod<'_> = serde_json::from_str(
            r#"{"metadata":{"name":"web-1","namespace":"shop","labels":{"tier":"front","app":"web"}},
              "spec":{
                "topologySpreadConstraints":[
                  {"maxSkew":2,"topologyKey":"zone","whenUnsatisfiable":"DoNotSchedule","minDomains":3,"nodeTaintsPolicy":"Honor",
                   "labelSelector":{"matchLabels":{"app":"web"}},"matchLabelKeys":["tier","absent"]},
                  {"maxSkew":1,"topologyKey":"host","whenUnsatisfiable":"ScheduleAnyway","nodeAffinityPolicy":"Ignore"}],
                "affinity":{
                  "podAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":[
                    {"topologyKey":"zone","labelSelector":{"matchExpressions":[{"key":"app","operator":"Exists"}]}}]},
                  "podAntiAffinity":{
                    "requiredDuringSchedulingIgnoredDuringExecution":[
                      {"topologyKey":"host","namespaces":["b","a"],"labelSelector":{"matchLabels":{"app":"web"}},"mismatchLabelKeys":["tier"]}],
                    "preferredDuringSchedulingIgnoredDuringExecution":[
                      {"weight":7,"podAffinityTerm":{"topologyKey":"host","namespaceSelector":{},"labelSelector":{}}}]}}}}"#,
        )
        .unwrap();
        let template = template(&pod.metadata, &pod.spec);
        assert_eq!(template.labels, [("app".into(), "web".into()), ("tier".into(), "front".into())]);
        let [hard, soft] = template.spread.as_slice() else { panic!("two constraints") };
        assert_eq!(hard.selector, Some(LabelSelector::of_pairs([("app", "web"), ("tier", "front")])));
        assert_eq!(
            (hard.max_skew, hard.min_domains, hard.hard, hard.honor_affinity, hard.honor_taints),
            (2, 3, true, true, true)
        );
        assert_eq!((soft.selector.is_none(), soft.min_domains, soft.hard), (true, 1, false));
        assert_eq!((soft.honor_affinity, soft.honor_taints), (false, false));
        assert_eq!(template.affinity[0].namespaces, ["shop".into()]);
        let anti = &template.anti_affinity[0];
        assert_eq!(anti.namespaces, ["a".into(), "b".into()]);
        assert_eq!(anti.selector.as_ref().unwrap().requirements[1].operator, Operator::NotIn);
        let (weight, preferred) = &template.preferred_anti_affinity[0];
        assert_eq!((*weight, preferred.namespaces.len()), (7, 0));
        assert_eq!(preferred.namespace_selector, Some(LabelSelector::default()));
    }

    #[test]
    fn unknown_operators_select_nothing() {
        let raw: kelson_objects::meta::LabelSelector =
            serde_json::from_str(r#"{"matchExpressions":[{"key":"a","operator":"Like","values":["b"]}]}"#).unwrap();
        assert!(!selector(&raw).unwrap().matches(&[("a".into(), "b".into())]));
    }
}
