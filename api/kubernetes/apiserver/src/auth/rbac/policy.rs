//! All bindings by their subjects, so that a decision looks only at the roles of the user.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use kelson_generic::config_file::aggregate;
use rustc_hash::{FxHashMap, FxHashSet};

use super::binding::{Binding, MissingRole, Source};
use super::role::{Key, Role};
use super::rule::PolicyRule;
use crate::User;
use crate::auth::Attributes;

/// One subject of a binding.
struct Grant {
    binding: Arc<Binding>,
    /// Position of the subject in the binding.
    subject: u32,
    /// `None` if there is no such role.
    role: Option<Arc<Role>>,
}

/// Grants of one subject that are looked at one after another. More of them are merged.
const FEW: usize = 8;

/// What one subject has.
#[derive(Default)]
struct Grants {
    list: Vec<Grant>,
    /// The rules of all roles as those of one, if there are many; made for the first request.
    merged: OnceLock<Role>,
}

impl Grants {
    fn allows(&self, attributes: &Attributes<'_>, key: Key) -> bool {
        let roles = || self.list.iter().filter_map(|grant| grant.role.as_ref());
        if self.list.len() <= FEW {
            return roles().any(|role| role.allows(attributes, key));
        }
        let merge = || {
            let mut seen = FxHashSet::default();
            let roles = roles().filter(|role| seen.insert(Arc::as_ptr(role)));
            Role::new(roles.flat_map(|role| &role.rules).cloned().collect())
        };
        self.merged.get_or_init(merge).allows(attributes, key)
    }
}

/// The grants in one namespace, or in the whole cluster.
#[derive(Default)]
struct Scope {
    /// Service accounts are users, too.
    users: FxHashMap<Box<str>, Grants>,
    groups: FxHashMap<Box<str>, Grants>,
}

impl Scope {
    fn add(&mut self, binding: &Arc<Binding>, role: Option<&Arc<Role>>) {
        for (position, subject) in binding.subjects.iter().enumerate() {
            let (map, name) = match subject.kind.as_str() {
                "User" => (&mut self.users, subject.name.clone()),
                "Group" => (&mut self.groups, subject.name.clone()),
                "ServiceAccount" => {
                    let namespace = if subject.namespace.is_empty() { &binding.namespace } else { &subject.namespace };
                    if namespace.is_empty() {
                        continue;
                    }
                    (&mut self.users, format!("system:serviceaccount:{namespace}:{}", subject.name))
                }
                _ => continue,
            };
            let grant = Grant { binding: binding.clone(), subject: position as u32, role: role.cloned() };
            map.entry(name.into()).or_default().list.push(grant);
        }
    }

    /// What a user has, by name and by group.
    fn of<'a>(&'a self, user: &'a User) -> impl Iterator<Item = &'a Grants> {
        let by_name = self.users.get(user.name.as_str());
        let by_group = user.groups.iter().filter_map(|group| self.groups.get(group.as_str()));
        by_name.into_iter().chain(by_group)
    }
}

/// All roles and bindings at one moment.
#[derive(Default)]
pub struct Policy {
    cluster: Scope,
    namespaces: FxHashMap<Box<str>, Scope>,
}

impl Policy {
    /// `role` finds the role of a binding.
    pub fn new<'a>(
        bindings: impl Iterator<Item = &'a Arc<Binding>>,
        role: impl Fn(&Binding) -> Option<&'a Arc<Role>>,
    ) -> Policy {
        let mut policy = Policy::default();
        for binding in bindings {
            let scope = match binding.namespace.as_str() {
                "" => &mut policy.cluster,
                namespace => match policy.namespaces.get_mut(namespace) {
                    Some(scope) => scope,
                    None => policy.namespaces.entry(namespace.into()).or_default(),
                },
            };
            scope.add(binding, role(binding));
        }
        policy
    }

    fn subjects<'a>(&'a self, user: &'a User, namespace: &str) -> impl Iterator<Item = &'a Grants> {
        let local = if namespace.is_empty() { None } else { self.namespaces.get(namespace) };
        self.cluster.of(user).chain(local.into_iter().flat_map(move |scope| scope.of(user)))
    }

    fn grants<'a>(&'a self, user: &'a User, namespace: &str) -> impl Iterator<Item = &'a Grant> {
        self.subjects(user, namespace).flat_map(|grants| &grants.list)
    }

    /// Whether a rule allows the request.
    pub fn allows(&self, attributes: &Attributes<'_>) -> bool {
        let key = Key::of(attributes);
        self.subjects(attributes.user, attributes.namespace()).any(|grants| grants.allows(attributes, key))
    }

    /// The binding that allows the request, in words.
    pub fn reason(&self, attributes: &Attributes<'_>) -> Option<String> {
        let key = Key::of(attributes);
        let mut grants = self.grants(attributes.user, attributes.namespace());
        let grant = grants.find(|grant| grant.role.as_ref().is_some_and(|role| role.allows(attributes, key)))?;
        let subject = &grant.binding.subjects[grant.subject as usize];
        Some(format!("RBAC: allowed by {}", Source { binding: &grant.binding, subject }))
    }

    /// The roles that the user's bindings name and that do not exist, in words; empty if there are none.
    pub fn problems(&self, user: &User, namespace: &str) -> String {
        let missing = self.grants(user, namespace).filter(|grant| grant.role.is_none());
        let missing: BTreeSet<String> = missing.map(|grant| MissingRole(&grant.binding.role_ref).to_string()).collect();
        let missing: Vec<String> = missing.into_iter().collect();
        if missing.is_empty() { String::new() } else { aggregate(&missing) }
    }

    /// Every rule that applies to a user in a namespace. A binding counts once, however many of its subjects match.
    pub fn rules<'a>(&'a self, user: &'a User, namespace: &str) -> Vec<&'a PolicyRule> {
        let mut seen = BTreeSet::new();
        let grants = self.grants(user, namespace).filter(|grant| seen.insert(Arc::as_ptr(&grant.binding)));
        grants.filter_map(|grant| grant.role.as_ref()).flat_map(|role| &role.rules).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::super::binding::{RoleRef, Subject};
    use super::*;
    use crate::auth::ResourceAttributes;

    /// Roles and bindings of the large policy, each.
    const SIZE: usize = 1_000;

    /// A role and a binding for each number. `subject` gives the user of a binding and its namespace.
    fn policy(size: usize, subject: impl Fn(usize) -> (String, String)) -> Policy {
        let list = |entries: &[&str]| entries.iter().map(|entry| (*entry).to_string()).collect::<Vec<_>>();
        let role = |number: usize| {
            let rule = |resource: &str, names: Vec<String>| PolicyRule {
                verbs: list(&["get", "list", "patch"]),
                api_groups: list(&["", "apps"]),
                resources: vec![format!("{resource}{number}"), format!("{resource}{number}/status")],
                resource_names: names,
                ..PolicyRule::default()
            };
            Arc::new(Role::new(vec![rule("things", Vec::new()), rule("secrets", list(&["a", "b"]))]))
        };
        let roles: Vec<Arc<Role>> = (0..size).map(role).collect();
        let binding = |number: usize| {
            let (user, namespace) = subject(number);
            let subjects = vec![Subject { kind: "User".into(), name: user, ..Subject::default() }];
            let role_ref = RoleRef { name: number.to_string(), ..RoleRef::default() };
            Arc::new(Binding { name: number.to_string(), namespace, role_ref, subjects })
        };
        let bindings: Vec<Arc<Binding>> = (0..size).map(binding).collect();
        Policy::new(bindings.iter(), |binding| roles.get(binding.name.parse::<usize>().ok()?))
    }

    fn allows(policy: &Policy, user: &User, resource: &str, name: &str) -> bool {
        let resource = ResourceAttributes {
            resource,
            subresource: "status",
            namespace: "n",
            name,
            ..ResourceAttributes::default()
        };
        policy.allows(&Attributes { user, verb: "patch", path: "", resource: Some(resource) })
    }

    /// The shortest of several measurements of one decision.
    fn time(policy: &Policy, user: &User) -> Duration {
        const CALLS: u32 = 1_000;
        let round = |_| {
            let begun = Instant::now();
            for _ in 0..CALLS {
                assert!(allows(policy, user, "secrets7", "b") && !allows(policy, user, "secrets7", "c"));
            }
            begun.elapsed() / (2 * CALLS)
        };
        (0..20).map(round).min().unwrap()
    }

    #[test]
    fn a_user_with_many_roles_has_the_rules_of_all() {
        let user = User::new("ada", &["system:authenticated"]);
        let many = policy(SIZE, |_| ("ada".into(), "n".into()));
        let last = format!("things{}", SIZE - 1);
        assert!(allows(&many, &user, "things0", "x") && allows(&many, &user, &last, "x"));
        assert!(!allows(&many, &user, &format!("things{SIZE}"), "x"));
        assert!(!allows(&many, &User::new("bob", &[]), "things0", "x"));
    }

    /// `cargo test --release --lib decisions_take -- --nocapture` prints the times.
    #[test]
    fn decisions_take_no_longer_with_many_roles() {
        let user = User::new("user7", &["system:authenticated"]);
        let few = time(&policy(FEW, |number| (format!("user{number}"), "n".into())), &user);
        let own = |number| if number % 2 == 0 { "n".to_string() } else { String::new() };
        for (what, many) in [
            ("one role of 1,000 for the user", policy(SIZE, |number| (format!("user{number}"), own(number)))),
            ("1,000 roles for the user", policy(SIZE, |number| ("user7".into(), own(number)))),
        ] {
            let many = time(&many, &user);
            println!("{what}: {many:?} for a decision; with {FEW} roles: {few:?}");
            assert!(many < few * 10, "{what}: {many:?}, with {FEW} roles {few:?}");
        }
    }
}
