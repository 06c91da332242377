//! Whether some rules allow everything that others allow: users cannot grant more than they have.

use std::collections::BTreeMap;

use super::rule::{ALL, PolicyRule, has, path_matches};

/// Most parts into which the rules of one write are taken apart.
const MAX_PARTS: usize = 100_000;
/// Most comparisons of list entries for one write, a fraction of a second in the worst case.
const MAX_COMPARISONS: usize = 100_000_000;

/// [`missing`] for rules of users. `None` if the rules have too many combinations to be compared.
pub fn missing_bounded(owned: &[&PolicyRule], wanted: &[PolicyRule]) -> Option<Vec<PolicyRule>> {
    let owned_entries: usize = owned.iter().map(|rule| entries(rule)).sum();
    let is_affordable = |count: usize| count.saturating_mul(owned_entries) <= MAX_COMPARISONS;
    if !is_affordable(wanted.iter().map(entries).sum()) {
        return None;
    }
    // Most rules are covered by a single one and need not be taken apart.
    let open: Vec<_> = wanted.iter().filter(|rule| !owned.iter().any(|own| covers(own, rule))).cloned().collect();
    let parts = open.iter().map(count_parts).fold(0, usize::saturating_add);
    (parts <= MAX_PARTS && is_affordable(parts)).then(|| missing(owned, &open))
}

/// The number of entries in the lists of a rule, and one for the rule itself.
fn entries(rule: &PolicyRule) -> usize {
    let lists = [&rule.verbs, &rule.api_groups, &rule.resources, &rule.resource_names, &rule.non_resource_urls];
    1 + lists.into_iter().map(Vec::len).sum::<usize>()
}

/// An upper bound for the steps of [`split`], in which a long entry counts once for each 64 bytes.
fn count_parts(rule: &PolicyRule) -> usize {
    let weight = |list: &[String]| list.iter().map(|entry| 1 + entry.len() / 64).sum::<usize>();
    let lists = [&rule.api_groups, &rule.resources, &rule.resource_names];
    let objects = lists.into_iter().map(|list| weight(list).max(1)).fold(1, usize::saturating_mul);
    objects.saturating_add(weight(&rule.non_resource_urls)).saturating_mul(weight(&rule.verbs))
}

/// The parts of `wanted` that `owned` does not allow, each for one resource or path and one verb.
pub fn missing(owned: &[&PolicyRule], wanted: &[PolicyRule]) -> Vec<PolicyRule> {
    let parts = wanted.iter().flat_map(split);
    parts.filter(|part| !owned.iter().any(|rule| covers(rule, part))).collect()
}

/// Takes a rule apart into rules with one entry in each list.
fn split(rule: &PolicyRule) -> Vec<PolicyRule> {
    let one = |text: &String| vec![text.clone()];
    let names: Vec<Vec<String>> =
        if rule.resource_names.is_empty() { vec![Vec::new()] } else { rule.resource_names.iter().map(one).collect() };
    let mut parts = Vec::new();
    for verb in &rule.verbs {
        for group in &rule.api_groups {
            for resource in &rule.resources {
                parts.extend(names.iter().map(|name| PolicyRule {
                    api_groups: one(group),
                    resources: one(resource),
                    resource_names: name.clone(),
                    verbs: one(verb),
                    ..PolicyRule::default()
                }));
            }
        }
        let of_path = |path| PolicyRule { non_resource_urls: one(path), verbs: one(verb), ..PolicyRule::default() };
        parts.extend(rule.non_resource_urls.iter().map(of_path));
    }
    parts
}

/// Whether a rule allows everything that a part allows.
fn covers(rule: &PolicyRule, part: &PolicyRule) -> bool {
    let all = |owned: &[String], wanted: &[String]| has(owned, ALL) || wanted.iter().all(|one| has(owned, one));
    let resource = |wanted: &String| {
        has(&rule.resources, ALL)
            || has(&rule.resources, wanted)
            || wanted.split_once('/').is_some_and(|(_, sub)| has(&rule.resources, &format!("*/{sub}")))
    };
    let path = |wanted: &String| rule.non_resource_urls.iter().any(|pattern| path_matches(pattern, wanted));
    let names = rule.resource_names.is_empty()
        || (!part.resource_names.is_empty() && part.resource_names.iter().all(|name| has(&rule.resource_names, name)));
    all(&rule.verbs, &part.verbs)
        && all(&rule.api_groups, &part.api_groups)
        && part.resources.iter().all(resource)
        && part.non_resource_urls.iter().all(path)
        && names
}

/// Joins parts that differ only in their verb, for messages.
pub fn join(parts: Vec<PolicyRule>) -> Vec<PolicyRule> {
    let mut joined = Vec::new();
    let mut simple: BTreeMap<(String, String, Option<String>), PolicyRule> = BTreeMap::new();
    for part in parts {
        let (Some(group), Some(resource)) = (part.api_groups.first(), part.resources.first()) else {
            joined.push(part);
            continue;
        };
        let key = (group.clone(), resource.clone(), part.resource_names.first().cloned());
        match simple.get_mut(&key) {
            Some(other) => other.verbs.extend(part.verbs),
            None => drop(simple.insert(key, part)),
        }
    }
    joined.extend(simple.into_values());
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(verbs: &str, groups: &str, resources: &str, names: &str) -> PolicyRule {
        let list = |text: &str| text.split_terminator(',').map(String::from).collect();
        PolicyRule {
            verbs: list(verbs),
            api_groups: if groups == "core" { vec![String::new()] } else { list(groups) },
            resources: list(resources),
            resource_names: list(names),
            ..PolicyRule::default()
        }
    }

    #[test]
    fn rules_cover_their_parts() {
        let owned = [rule("get,list", "core", "pods,*/log", ""), rule("update", "core", "secrets", "a,b")];
        let owned: Vec<&PolicyRule> = owned.iter().collect();
        let lacks = |wanted: PolicyRule| {
            let found = join(missing(&owned, &[wanted]));
            found.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(lacks(rule("get", "core", "pods,pods/log", "x")), "");
        assert_eq!(lacks(rule("update", "core", "secrets", "b")), "");
        assert_eq!(
            lacks(rule("get,create,delete", "core", "pods", "")),
            r#"{APIGroups:[""], Resources:["pods"], Verbs:["create" "delete"]}"#
        );
        assert_eq!(
            lacks(rule("update", "core", "secrets", "")),
            r#"{APIGroups:[""], Resources:["secrets"], Verbs:["update"]}"#
        );
        assert_ne!(lacks(rule("*", "core", "pods", "")), "");
    }

    #[test]
    fn paths_are_covered_by_prefixes() {
        let path = |path: &str| PolicyRule {
            non_resource_urls: vec![path.into()],
            verbs: vec!["get".into()],
            ..PolicyRule::default()
        };
        let owned = path("/api/*");
        assert!(missing(&[&owned], &[path("/api/v1"), path("/api/v1/*")]).is_empty());
        assert_eq!(missing(&[&owned], &[path("*")]), [path("*")]);
    }
}
