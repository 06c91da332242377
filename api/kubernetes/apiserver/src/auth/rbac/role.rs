//! The rules of one role, prepared for fast decisions.

use std::hash::BuildHasher;

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use super::rule::{ALL, PolicyRule};
use crate::auth::{Attributes, ResourceAttributes};

/// Verbs that most rules consist of, as bits.
const VERBS: [&str; 8] = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"];

/// Most table entries of a rule for each entry of its lists. A rule with more combinations is tried as it is.
const MAX_EXPANSION: usize = 8;

/// The bit of a verb, 0 for others.
fn bit(verb: &str) -> u8 {
    VERBS.iter().position(|one| *one == verb).map_or(0, |at| 1 << at)
}

/// The verbs that are allowed on one resource.
struct Grant {
    group: Box<str>,
    resource: Box<str>,
    subresource: Box<str>,
    /// The object; empty for all of them.
    name: Box<str>,
    /// See [`bit`].
    verbs: u8,
}

/// A role. Most requests are decided by one or two looks into a hash table; the rules that do not fit there are tried
/// one by one.
pub struct Role {
    pub rules: Vec<PolicyRule>,
    grants: HashTable<Grant>,
    /// Positions of the rules for resources with wildcards or other verbs.
    others: Vec<u32>,
    /// Positions of the rules for paths that are no resource.
    paths: Vec<u32>,
}

/// What the tables of all roles are asked for: hashes for all objects of the resource and for the one of the request.
/// Computed once for each decision.
#[derive(Clone, Copy, Default)]
pub struct Key {
    all: u64,
    named: u64,
}

impl Key {
    pub fn of(attributes: &Attributes<'_>) -> Key {
        let Some(ResourceAttributes { group, resource, subresource, name, .. }) = attributes.resource else {
            return Key::default();
        };
        let all = hash(group, resource, subresource);
        Key { all, named: with_name(all, name) }
    }
}

fn hash(group: &str, resource: &str, subresource: &str) -> u64 {
    FxBuildHasher.hash_one((group, resource, subresource))
}

fn with_name(hash: u64, name: &str) -> u64 {
    if name.is_empty() { hash } else { FxBuildHasher.hash_one((hash, name)) }
}

impl Role {
    pub fn new(rules: Vec<PolicyRule>) -> Role {
        let mut role = Role { rules: Vec::new(), grants: HashTable::new(), others: Vec::new(), paths: Vec::new() };
        for (at, rule) in rules.iter().enumerate() {
            if !rule.non_resource_urls.is_empty() {
                role.paths.push(at as u32);
            }
            if !rule.resources.is_empty() && !role.index(rule) {
                role.others.push(at as u32);
            }
        }
        role.rules = rules;
        role
    }

    /// Puts a rule into the table; false if it does not fit there.
    fn index(&mut self, rule: &PolicyRule) -> bool {
        let special = |list: &[String]| list.iter().any(|entry| entry.starts_with(ALL));
        let verbs = rule.verbs.iter().fold(0, |verbs, verb| verbs | bit(verb));
        let lengths = [rule.api_groups.len(), rule.resources.len(), rule.resource_names.len().max(1)];
        if lengths.into_iter().fold(1, usize::saturating_mul) > MAX_EXPANSION * lengths.iter().sum::<usize>()
            || rule.resources.iter().any(|resource| resource.ends_with('/'))
            || rule.resource_names.iter().any(String::is_empty)
            || special(&rule.api_groups)
            || special(&rule.resources)
            || rule.verbs.iter().any(|verb| bit(verb) == 0)
        {
            return false;
        }
        for group in &rule.api_groups {
            for resource in &rule.resources {
                let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
                if rule.resource_names.is_empty() {
                    self.grant([group, resource, subresource, ""], verbs);
                }
                for name in &rule.resource_names {
                    self.grant([group, resource, subresource, name], verbs);
                }
            }
        }
        true
    }

    fn grant(&mut self, object: [&str; 4], verbs: u8) {
        let hash =
            |[group, resource, subresource, name]: [&str; 4]| with_name(hash(group, resource, subresource), name);
        let rehash = |grant: &Grant| hash([&grant.group, &grant.resource, &grant.subresource, &grant.name]);
        let entry = self.grants.entry(hash(object), |grant| grant.is(object), rehash);
        let [group, resource, subresource, name] = object.map(Box::from);
        entry.or_insert_with(|| Grant { group, resource, subresource, name, verbs: 0 }).get_mut().verbs |= verbs;
    }

    /// Whether the role allows a request; `key` is that of the request.
    pub fn allows(&self, attributes: &Attributes<'_>, key: Key) -> bool {
        let by_rule = |at: &u32| self.rules[*at as usize].allows(attributes);
        match &attributes.resource {
            // A review may name resource and subresource in one, which the table keeps apart.
            Some(resource) if resource.resource.contains('/') => self.rules.iter().any(|rule| rule.allows(attributes)),
            Some(resource) => self.grants(attributes.verb, resource, key) || self.others.iter().any(by_rule),
            None => self.paths.iter().any(by_rule),
        }
    }

    fn grants(&self, verb: &str, resource: &ResourceAttributes<'_>, key: Key) -> bool {
        let ResourceAttributes { group, resource, subresource, name, .. } = *resource;
        let allows = |hash: u64, name: &str| {
            let found = self.grants.find(hash, |grant| grant.is([group, resource, subresource, name]));
            found.is_some_and(|grant| grant.verbs & bit(verb) != 0)
        };
        allows(key.all, "") || !name.is_empty() && allows(key.named, name)
    }
}

impl Grant {
    fn is(&self, [group, resource, subresource, name]: [&str; 4]) -> bool {
        *self.resource == *resource && *self.group == *group && *self.subresource == *subresource && *self.name == *name
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::User;

    #[test]
    fn the_table_grows_with_the_text_of_the_rules_and_not_with_their_combinations() {
        let many: Vec<String> = (0..40).map(|number| format!("n{number}")).collect();
        let api_groups = many.clone();
        let resources = many.clone();
        let verbs = vec!["get".into()];
        let rule = PolicyRule { api_groups, resources, resource_names: many, verbs, ..PolicyRule::default() };
        let role = Role::new(vec![rule]);
        let user = User::anonymous();
        assert!(role.grants.len() < 1_000, "{}", role.grants.len());
        let resource = ResourceAttributes { group: "n1", resource: "n2", name: "n3", ..ResourceAttributes::default() };
        let attributes = Attributes { user: &user, verb: "get", path: "", resource: Some(resource) };
        assert!(role.allows(&attributes, Key::of(&attributes)));
    }

    /// The table must decide as the rules do.
    #[test]
    fn the_table_agrees_with_the_rules() {
        let list = |text: &str| text.split(',').map(|word| word.replace("core", "")).collect::<Vec<_>>();
        let rule = |verbs, groups, resources, names: &str| PolicyRule {
            verbs: list(verbs),
            api_groups: list(groups),
            resources: list(resources),
            resource_names: if names.is_empty() { Vec::new() } else { list(names) },
            ..PolicyRule::default()
        };
        let rules = vec![
            rule("get,list", "core,apps", "pods,deployments/scale", ""),
            rule("update", "core", "pods", "a"),
            rule("*", "batch", "jobs", ""),
            rule("impersonate,get", "core", "users", ""),
            rule("patch", "*", "*/scale", ""),
            rule("delete", "core,batch", "pods,jobs", "a,b"),
            PolicyRule { resource_names: vec![String::new()], ..rule("list", "batch", "jobs", "") },
        ];
        let role = Role::new(rules.clone());
        let user = User::anonymous();
        let mut allowed = 0;
        for verb in ["get", "list", "update", "patch", "impersonate", "delete", ""] {
            for group in ["", "apps", "batch"] {
                for (resource, subresource) in [
                    ("pods", ""),
                    ("pods", "scale"),
                    ("deployments", "scale"),
                    ("deployments/scale", ""),
                    ("deployments", ""),
                    ("jobs", ""),
                    ("users", ""),
                ] {
                    for name in ["", "a"] {
                        let resource =
                            ResourceAttributes { group, resource, subresource, name, ..ResourceAttributes::default() };
                        let attributes = Attributes { user: &user, verb, path: "", resource: Some(resource) };
                        let wanted = rules.iter().any(|rule| rule.allows(&attributes));
                        assert_eq!(role.allows(&attributes, Key::of(&attributes)), wanted, "{attributes:?}");
                        allowed += usize::from(wanted);
                    }
                }
            }
        }
        assert!(allowed > 20);
    }
}
