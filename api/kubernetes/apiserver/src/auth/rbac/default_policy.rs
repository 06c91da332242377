//! The roles and bindings that exist from the start, read from `policy.txt` (those of kube-apiserver) and
//! `components.txt` (those of Kelson's own components). `gated.txt` has what a changed feature gate adds or removes.
//!
//! | line | meaning |
//! |---|---|
//! | `ClusterRole NAME`, `Role NAMESPACE/NAME` | a role |
//! | `ClusterRoleBinding NAME KIND ROLE`, `RoleBinding NAMESPACE/NAME KIND ROLE` | a binding |
//! | `gate FEATURE` | the object, or the further rules of an earlier role, exist only with this feature |
//! | `label KEY` | a label with the value `true` |
//! | `aggregate KEY` | the role consists of the rules of all roles with this label |
//! | `allow VERBS GROUPS RESOURCES [NAMES]` | a rule; `core` is the core group |
//! | `path VERBS PATHS` | a rule for paths that are no resource |
//! | `include PREFIX` | the rules of all cluster roles whose names begin so |
//! | `user NAME`, `group NAME`, `account NAMESPACE/NAME` | a subject |

use std::collections::{BTreeMap, HashSet};

use kelson_kinds::features::{FeatureGates, Gate};
use kelson_kinds::versions;

use super::binding::{RoleRef, Subject};
use super::rule::PolicyRule;
use super::tables::GROUP;

/// A role or binding.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DefaultObject {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// Labels of the roles whose rules the role takes over.
    pub aggregate: Vec<String>,
    pub rules: Vec<PolicyRule>,
    /// `None` for a role.
    pub role_ref: Option<RoleRef>,
    pub subjects: Vec<Subject>,
    gate: Option<Gate>,
}

/// [`objects_with`] the default gates.
#[cfg(test)]
pub fn objects(components: bool) -> Vec<DefaultObject> {
    objects_with(components, &FeatureGates::DEFAULT)
}

/// The default roles and bindings, with those of Kelson's components if they are wanted.
pub fn objects_with(components: bool, gates: &FeatureGates) -> Vec<DefaultObject> {
    let read = |text, others: &[DefaultObject]| parse(versions::lines(text, gates.emulated_minor()), others);
    let mut objects = read(include_str!("policy.txt"), &[]);
    for gated in read(include_str!("gated.txt"), &[]) {
        let Some(gate) = gates.changed_gates().find(|gate| gated.gate == Some(*gate)) else { continue };
        match objects.iter().position(|object| object.kind == gated.kind && object.name == gated.name) {
            Some(at) if gates.is_on(gate) => objects[at].rules.extend(gated.rules),
            Some(at) => {
                objects[at].rules.retain(|rule| !gated.rules.contains(rule));
                if objects[at].rules.is_empty() {
                    objects.remove(at);
                }
            }
            None => objects.extend(gates.is_on(gate).then_some(gated)),
        }
    }
    if components {
        let more = read(include_str!("components.txt"), &objects);
        objects.extend(more);
    }
    objects
}

/// Reads a file. An error in it leaves a line out, which a test refuses.
fn parse<'a>(lines: impl Iterator<Item = &'a str>, others: &[DefaultObject]) -> Vec<DefaultObject> {
    let mut objects: Vec<DefaultObject> = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        match (line.strip_prefix("  "), objects.last_mut()) {
            (Some(property), Some(object)) => {
                object.add(property, others);
            }
            _ => objects.extend(head(line)),
        }
    }
    objects
}

fn head(line: &str) -> Option<DefaultObject> {
    let mut words = line.split(' ');
    let kind = words.next()?;
    let name = words.next()?;
    let (namespace, name) = if kind.starts_with("Cluster") { ("", name) } else { name.split_once('/')? };
    let reference = |kind: &str, name: &str| RoleRef { api_group: GROUP.into(), kind: kind.into(), name: name.into() };
    let role_ref = words.next().zip(words.next()).map(|(kind, name)| reference(kind, name));
    let namespace = namespace.into();
    Some(DefaultObject { kind: kind.into(), namespace, name: name.into(), role_ref, ..DefaultObject::default() })
}

impl DefaultObject {
    /// Adds what a property line says; `None` if it is malformed.
    fn add(&mut self, line: &str, others: &[DefaultObject]) -> Option<()> {
        let list = |text: &str| -> Vec<String> {
            text.split(',').map(|word| if word == "core" { String::new() } else { word.into() }).collect()
        };
        let (word, rest) = line.split_once(' ')?;
        let values: Vec<&str> = rest.split(' ').collect();
        let subject = |kind: &str, group: &str, namespace: &str, name: &str| Subject {
            kind: kind.into(),
            api_group: group.into(),
            namespace: namespace.into(),
            name: name.into(),
        };
        match (word, values.as_slice()) {
            ("gate", [name]) => self.gate = Some(Gate::named(name)?),
            ("label", [key]) => drop(self.labels.insert((*key).into(), "true".into())),
            ("aggregate", [key]) => self.aggregate.push((*key).into()),
            ("allow", [verbs, groups, resources, names @ ..]) => self.rules.push(PolicyRule {
                verbs: list(verbs),
                api_groups: list(groups),
                resources: list(resources),
                resource_names: names.first().map(|names| list(names)).unwrap_or_default(),
                ..PolicyRule::default()
            }),
            ("path", [verbs, paths]) => self.rules.push(PolicyRule {
                verbs: list(verbs),
                non_resource_urls: list(paths),
                ..PolicyRule::default()
            }),
            ("include", [prefix]) => {
                let roles = others.iter().filter(|role| role.kind == "ClusterRole" && role.name.starts_with(prefix));
                let mut seen = HashSet::new();
                self.rules.extend(roles.flat_map(|role| &role.rules).filter(|rule| seen.insert(*rule)).cloned());
            }
            ("user", [name]) => self.subjects.push(subject("User", GROUP, "", name)),
            ("group", [name]) => self.subjects.push(subject("Group", GROUP, "", name)),
            ("account", [name]) => {
                let (namespace, name) = name.split_once('/')?;
                self.subjects.push(subject("ServiceAccount", "", namespace, name));
            }
            _ => return None,
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_read() {
        let others = objects(false);
        for text in [include_str!("policy.txt"), include_str!("components.txt"), include_str!("gated.txt")] {
            let lines = versions::RELEASES.iter().flat_map(|(minor, _)| versions::lines(text, *minor));
            for line in lines.filter(|line| !line.is_empty()) {
                let read = match line.strip_prefix("  ") {
                    Some(property) => DefaultObject::default().add(property, &others).is_some(),
                    None => head(line).is_some(),
                };
                assert!(read, "{line}");
            }
        }
    }

    #[test]
    fn a_changed_gate_adds_or_removes_its_rules() {
        for (minor, is_on) in [(36, false), (36, true), (37, false), (37, true)] {
            let gates = FeatureGates::new(minor, &[].into()).unwrap().with_gate(Gate::PodCertificateRequest, is_on);
            let text = format!("{:?}", objects_with(false, &gates));
            assert_eq!(text.matches("\"podcertificaterequests\"").count(), if is_on { 2 } else { 0 });
            assert_eq!(text.contains("podcertificaterequestcleaner"), is_on);
        }
    }

    #[test]
    fn bindings_name_roles_that_exist() {
        let objects = objects(true);
        let exists = |kind: &str, namespace: &str, name: &str| {
            objects.iter().any(|role| role.kind == kind && role.namespace == namespace && role.name == name)
        };
        for binding in objects.iter().filter(|object| object.role_ref.is_some()) {
            let role = binding.role_ref.as_ref().unwrap();
            let namespace = if role.kind == "Role" { &*binding.namespace } else { "" };
            assert!(exists(&role.kind, namespace, &role.name), "{}", binding.name);
        }
        // Counted in kube-apiserver 1.37.
        assert_eq!(objects.iter().filter(|object| object.name.starts_with("system:controller:")).count(), 90);
        let controllers = objects.iter().find(|object| object.name == "kelson:controllers").unwrap();
        assert!(controllers.rules.len() > 100);
    }
}
