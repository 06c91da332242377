//! The subgroups of KAI's PodGroup, and the labels that give a pod its role in a gang.

use std::sync::Arc;

use kelson_objects::json_view;
use kelson_sched::{Gang, Labels, Role, SubgroupSpec};
use rustc_hash::FxHashMap;

use crate::pod_groups::levels::TopologyConstraint;

const SUBGROUP: &str = "kai.scheduler/subgroup-name";
/// The subgroup of a pod without the label, and the only one of a PodGroup without subgroups.
const DEFAULT_SUBGROUP: &str = "default";
const TASK_PRIORITY: &str = "kai.scheduler/task-priority";
/// Labels of the pods without which the others of their job cannot work.
const MASTERS: [(&str, &str); 4] = [
    ("training.kubeflow.org/job-role", "master"),
    ("training.kubeflow.org/job-role", "launcher"),
    ("ray.io/node-type", "head"),
    ("ray.io/group", "headgroup"),
];

#[json_view]
pub struct RawSubgroup {
    name: String,
    parent: Option<String>,
    min_member: Option<i64>,
    min_sub_group: Option<i64>,
    topology_constraint: Option<TopologyConstraint>,
}

/// Valid subgroups.
#[derive(Debug, PartialEq, Eq)]
pub struct Subgroups {
    /// The tree without topologies, whose levels depend on other objects.
    pub gang: Arc<Gang>,
    pub min_children: Option<usize>,
    pub specs: Vec<(SubgroupSpec, Option<TopologyConstraint>)>,
}

/// Converts a minimum. The schema forbids negative ones.
pub fn count(minimum: i64) -> usize {
    usize::try_from(minimum).unwrap_or(0)
}

impl Subgroups {
    /// Validates `spec.minSubGroup` and `spec.subGroups`. `None` if there are no subgroups.
    ///
    /// # Errors
    /// Returns what the owner has to change.
    pub fn read(min_sub_group: Option<i64>, given: Vec<RawSubgroup>) -> Result<Option<Subgroups>, String> {
        let mut children: FxHashMap<Option<&str>, usize> = FxHashMap::default();
        given.iter().for_each(|subgroup| *children.entry(subgroup.parent.as_deref()).or_default() += 1);
        let children_of = |parent: Option<&str>| children.get(&parent).copied().unwrap_or(0);

        let specs: Vec<_> = given.iter().map(|subgroup| (subgroup.spec(), subgroup.constraint())).collect();
        let min_children = min_sub_group.map(count);
        let gang = Gang::new(min_children, specs.iter().map(|(spec, _)| spec.clone()).collect());
        let gang = gang.map_err(|error| error.to_string())?;
        check_min_children(min_children, children_of(None))?;
        for subgroup in &given {
            let name = &subgroup.name;
            subgroup.check(children_of(Some(name))).map_err(|why| format!("subgroup {name:?}: {why}"))?;
        }
        Ok((!given.is_empty()).then(|| Subgroups { gang: Arc::new(gang), min_children, specs }))
    }
}

fn check_min_children(minimum: Option<usize>, children: usize) -> Result<(), String> {
    match minimum.filter(|minimum| *minimum > children) {
        Some(minimum) => Err(format!("minSubGroup is {minimum}, but {children} subgroups are below it: lower it")),
        None => Ok(()),
    }
}

impl RawSubgroup {
    fn spec(&self) -> SubgroupSpec {
        let mut spec = SubgroupSpec::default();
        spec.name = self.name.as_str().into();
        spec.parent = self.parent.as_deref().map(Into::into);
        spec.min_pods = self.min_member.map_or(0, count);
        spec.min_children = self.min_sub_group.map(count);
        spec
    }

    fn constraint(&self) -> Option<TopologyConstraint> {
        self.topology_constraint.clone().filter(TopologyConstraint::is_set)
    }

    /// As in KAI, `minMember` has no effect on a subgroup with children.
    fn check(&self, children: usize) -> Result<(), String> {
        match (self.min_member, self.min_sub_group) {
            (Some(_), Some(_)) => Err("minMember and minSubGroup exclude each other: remove one".into()),
            (None, _) if children == 0 => Err("it has no subgroups below it: set minMember".into()),
            (_, minimum) => check_min_children(minimum.map(count), children),
        }
    }
}

fn label<'a>(labels: &'a Labels, key: &str) -> Option<&'a str> {
    labels.iter().find(|(have, _)| **have == *key).map(|(_, value)| &**value)
}

/// Returns the name of a pod's subgroup.
pub fn subgroup_name(labels: &Labels) -> &str {
    label(labels, SUBGROUP).filter(|name| !name.is_empty()).unwrap_or(DEFAULT_SUBGROUP)
}

/// Says why a pod cannot be a member of a PodGroup of KAI with these subgroups.
pub fn misfit(labels: &Labels, gang: Option<&Gang>) -> Option<String> {
    let name = subgroup_name(labels);
    let exists = gang.map_or(name == DEFAULT_SUBGROUP, |gang| gang.leaf(name).is_some());
    (!exists).then(|| format!("the PodGroup has no subgroup {name:?} with pods: add it, or set the label {SUBGROUP}"))
}

/// Returns the role of a pod. A task priority that is no number is below all numbers, and above none.
pub fn role(labels: &Labels, created: u64, gang: Option<&Gang>) -> Role {
    let mut role = Role::default();
    if let Some(leaf) = gang.and_then(|gang| gang.leaf(subgroup_name(labels))) {
        role.subgroup = leaf;
    }
    role.is_master = MASTERS.iter().any(|(key, value)| label(labels, key) == Some(value));
    role.priority = label(labels, TASK_PRIORITY).map(|text| text.parse().unwrap_or(i64::MIN));
    role.created = created;
    role
}
