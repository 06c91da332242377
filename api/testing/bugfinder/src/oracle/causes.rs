//! Folds the findings that follow from another one into it, along the owners of their objects.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::{Finding, FindingKind};
use super::names::ObjectName;
use super::view::{Identity, View};

/// Kinds that summarize objects which they do not own.
const SUMMARIES: [&str; 4] = ["Endpoints", "EndpointSlice", "ResourceQuota", "PodDisruptionBudget"];

/// How a finding relates to those of other objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Influence {
    /// It explains the findings of dependents: the object exists or not, or has another spec.
    Dependents,
    /// It explains only the status of owners.
    Local,
    /// Findings of dependents explain it: a status, or a finalizer that waits for them.
    Derived,
}

pub(super) struct Symptom {
    pub identity: Identity,
    pub influence: Influence,
    pub finding: Finding,
}

impl Symptom {
    /// `predicate` follows the object's name in the message.
    pub fn new(view: &View, identity: &Identity, kind: FindingKind, subject: &str, predicate: &str) -> Symptom {
        let mut finding = Finding::new(kind, subject, &view.checkpoint.step, format!("{} {predicate}", identity.name));
        finding.object = identity.name.to_string();
        Symptom { identity: identity.clone(), influence: Influence::Dependents, finding }
    }
}

/// The parents of each object in any of the runs.
struct Ownership(BTreeMap<ObjectName, BTreeSet<ObjectName>>);

impl Ownership {
    fn new(views: &[&View]) -> Ownership {
        let mut all: BTreeMap<ObjectName, BTreeSet<ObjectName>> = BTreeMap::new();
        for view in views {
            for (identity, group) in &view.groups {
                let parents = all.entry(identity.name.without_group()).or_default();
                let name = identity.name.namespace.clone();
                parents.insert(ObjectName { kind: "Namespace".to_owned(), name, ..ObjectName::default() });
                for parent in group.lifetimes.iter().flat_map(|lifetime| &lifetime.parents) {
                    let parent = view.mask_object(parent);
                    // A reference does not say whether the owner has a namespace.
                    parents.insert(ObjectName { namespace: String::new(), ..parent.clone() });
                    parents.insert(parent);
                }
            }
        }
        Ownership(all)
    }

    fn ancestors(&self, name: &ObjectName) -> BTreeSet<&ObjectName> {
        let mut found = BTreeSet::new();
        let mut pending = Vec::from_iter(self.0.get(name));
        while let Some(parents) = pending.pop() {
            let unseen = parents.iter().filter(|parent| found.insert(*parent));
            pending.extend(unseen.filter_map(|parent| self.0.get(parent)));
        }
        found
    }
}

/// The causes, each with its consequences. At least one symptom remains, even if owners form a cycle.
pub(super) fn fold(symptoms: Vec<Symptom>, views: &[&View]) -> Vec<Symptom> {
    if symptoms.len() < 2 {
        return symptoms;
    }
    let ownership = Ownership::new(views);
    let names = Vec::from_iter(symptoms.iter().map(|symptom| symptom.identity.name.without_group()));
    let ancestors = Vec::from_iter(names.iter().map(|name| ownership.ancestors(name)));

    let explains = |cause: usize, effect: usize| {
        let is_summary = symptoms[effect].finding.kind == FindingKind::DifferentField
            && SUMMARIES.contains(&names[effect].kind.as_str())
            && symptoms[effect].influence != Influence::Dependents;
        (symptoms[cause].influence == Influence::Dependents && ancestors[effect].contains(&names[cause]))
            || (symptoms[effect].influence == Influence::Derived && ancestors[cause].contains(&names[effect]))
            || (is_summary && names[cause].is_core("Pod") && names[cause].namespace == names[effect].namespace)
    };
    let mut roots = Vec::from_iter(0..symptoms.len());
    for effect in 0..symptoms.len() {
        if let Some(cause) = (0..symptoms.len()).find(|cause| roots[*cause] != effect && explains(*cause, effect)) {
            let root = roots[cause];
            roots.iter_mut().filter(|other| **other == effect).for_each(|other| *other = root);
        }
    }

    let mut causes = BTreeMap::from_iter(symptoms.into_iter().enumerate());
    for (effect, root) in roots.into_iter().enumerate().filter(|(effect, root)| effect != root) {
        if let Some((effect, cause)) = causes.remove(&effect).zip(causes.get_mut(&root)) {
            cause.finding.consequences.push(effect.finding.message);
        }
    }
    causes.into_values().collect()
}
