//! Findings about work that does not end. They need no clean run.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{Influence, Symptom};
use super::finding::{Finding, FindingKind};
use super::observation::{ObjectChange, StepEnd};
use super::secrets::Secrets;
use super::view::{Identity, View};

/// Fewest changes of an object in the second half of a step that count as endless. A step that failed for another
/// reason needs more, because an operator may record each of its retries.
const MIN_CHANGES_IF_BUSY: usize = 3;
const MIN_CHANGES_IF_FAILED: usize = 50;

/// Finalizers of Kubernetes that wait for the deletion of dependents.
const WAITING_FINALIZERS: [&str; 2] = ["foregroundDeletion", "kubernetes"];

pub(super) fn endless_writes(view: &View, secrets: &Secrets) -> Vec<Symptom> {
    let mut by_object: BTreeMap<Identity, Vec<&ObjectChange>> = BTreeMap::new();
    let mut by_kind: BTreeMap<Identity, Vec<&ObjectChange>> = BTreeMap::new();
    for change in &view.checkpoint.late_changes {
        let mut identity = view.identity(&view.run.lifetimes[change.lifetime]);
        by_object.entry(identity.clone()).or_default().push(change);
        "*".clone_into(&mut identity.name.name);
        by_kind.entry(identity).or_default().push(change);
    }

    // An operator that chooses a new name each time repeats no change of one object.
    let repeated = |groups: BTreeMap<Identity, Vec<&ObjectChange>>| {
        let found = groups.iter().filter_map(|(identity, changes)| repeated_changes(view, identity, changes, secrets));
        Vec::from_iter(found)
    };
    let symptoms = repeated(by_object);
    if symptoms.is_empty() { repeated(by_kind) } else { symptoms }
}

fn repeated_changes(view: &View, identity: &Identity, changes: &[&ObjectChange], secrets: &Secrets) -> Option<Symptom> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for effect in changes.iter().flat_map(|change| &change.effects) {
        *counts.entry(effect).or_default() += 1;
    }
    let least = if view.checkpoint.end == StepEnd::Busy { MIN_CHANGES_IF_BUSY } else { MIN_CHANGES_IF_FAILED };
    if changes.len() < least {
        return None;
    }

    let predicate = "is written again and again";
    let mut symptom = Symptom::new(view, identity, FindingKind::EndlessWrites, &identity.name.kind, predicate);
    if counts.keys().all(|effect| effect.starts_with("status.")) {
        symptom.influence = Influence::Derived;
    }
    let details = counts
        .iter()
        .map(|(effect, count)| format!("{} in {count} of the last {} writes", secrets.redact(effect), changes.len()));
    symptom.finding.details = details.collect();
    Some(symptom)
}

pub(super) fn stuck_finalizer(view: &View, identity: &Identity) -> Symptom {
    let finalizers = BTreeSet::from_iter(view.group(identity).finalizing.iter().flatten().copied());
    let is_waiting = finalizers.iter().all(|finalizer| WAITING_FINALIZERS.contains(finalizer));
    let listed = view.mask_references(&Vec::from_iter(finalizers).join(", "));

    let subject = format!("{} {listed}", identity.name.kind);
    let predicate = format!("is deleted, but keeps the finalizer {listed}");
    let mut symptom = Symptom::new(view, identity, FindingKind::StuckFinalizer, &subject, &predicate);
    if is_waiting {
        symptom.influence = Influence::Derived;
    }
    symptom
}

pub(super) fn incomplete_step(view: &View, secrets: &Secrets) -> Option<Finding> {
    let reason = match &view.checkpoint.end {
        StepEnd::Settled => return None,
        StepEnd::Busy => "the cluster did not become quiet".to_owned(),
        StepEnd::Failed(reason) => secrets.redact(reason),
    };
    let step = &view.checkpoint.step;
    Some(Finding::new(FindingKind::IncompleteStep, step, step, format!("The step did not complete: {reason}")))
}
