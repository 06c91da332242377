//! A checkpoint with its objects under identities that are equal in all runs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::fields::{self, DELETION, Fields};
use super::mask::mask;
use super::names::{ObjectName, Patterns, is_content_hash, star_words};
use super::observation::{Checkpoint, LastState, Lifetime, Observation};

/// Shortest random word of a name that is also masked in fields. A shorter one can equal a count or a port.
const MIN_REFERENCE: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    /// With placeholders, such as `web-*`.
    pub name: ObjectName,
    /// The owners of an object whose name has placeholders.
    pub creator: Option<String>,
}

/// The objects of one run that have one identity.
#[derive(Default)]
pub(super) struct Group<'a> {
    pub lifetimes: Vec<&'a Lifetime>,
    /// Objects that exist and are not deleted.
    pub live: Vec<(&'a Lifetime, &'a Fields)>,
    /// The finalizers of each deleted object that has any. Without one, an object only waits for its grace period.
    pub finalizing: Vec<Vec<&'a str>>,
    /// Numbers of the changes that created the objects; 0 before the run.
    pub creations: Vec<u64>,
    pub deletions: Vec<u64>,
}

static EMPTY: Group<'static> = Group {
    lifetimes: Vec::new(),
    live: Vec::new(),
    finalizing: Vec::new(),
    creations: Vec::new(),
    deletions: Vec::new(),
};

pub(super) struct View<'a> {
    pub run: &'a Observation,
    pub checkpoint: &'a Checkpoint,
    /// The checkpoint before the step.
    pub previous: Option<&'a Checkpoint>,
    pub groups: BTreeMap<Identity, Group<'a>>,
    /// False if the judged run has no checkpoints for earlier steps, which then count as a part of this one.
    pub is_single_step: bool,
    /// The newest change before the step.
    step_start: u64,
    /// Random words that only the comparison of clean runs reveals.
    learnt: BTreeSet<String>,
    /// Hashes that all compared runs have. A reference to the wrong one is a difference.
    stable: BTreeSet<&'a str>,
}

/// The names of the objects that a run has changed, with the placeholders that need no comparison.
pub(super) fn masked_names(run: &Observation) -> Vec<String> {
    let masked = run.lifetimes.iter().map(|lifetime| mask(&lifetime.name.to_string(), &run.nodes));
    masked.map(|name| star_words(&name, &|word| run.generated.contains(word))).collect()
}

impl<'a> View<'a> {
    /// The view is of the last of `steps`. `all` has the runs that are compared, including `run`.
    pub fn new(
        run: &'a Observation,
        steps: RangeInclusive<usize>,
        all: &[&'a Observation],
        patterns: &Patterns,
    ) -> View<'a> {
        let checkpoint = &run.checkpoints[*steps.end()];
        let names = masked_names(run);
        let learnt = names.iter().flat_map(|name| patterns.random_words(name)).map(String::from).collect();
        let previous = run.checkpoints[..*steps.start()].last();
        let step_start = previous.map_or(0, |previous| previous.changes);
        let hashes = run.generated.iter().map(String::as_str).filter(|word| is_content_hash(word));
        let stable = hashes.filter(|word| all.iter().all(|other| other.generated.contains(*word))).collect();
        let is_single_step = steps.start() == steps.end();
        let groups = BTreeMap::new();
        let mut view = View { run, checkpoint, previous, is_single_step, groups, step_start, learnt, stable };

        // An object that the cluster creates while it starts can precede one recording and not another.
        let starts_alike =
            |name: &ObjectName| all.iter().all(|other| other.initial.contains(name) == run.initial.contains(name));
        let states = BTreeMap::from_iter(checkpoint.objects.iter().map(|(lifetime, fields)| (*lifetime, fields)));
        let mut seen = BTreeSet::new();
        for (index, lifetime) in run.lifetimes.iter().enumerate() {
            if lifetime.first_change <= checkpoint.changes && starts_alike(&lifetime.name) {
                seen.insert(&lifetime.name);
                let deletion = lifetime.deletion.filter(|change| *change <= checkpoint.changes);
                view.add(lifetime, states.get(&index).copied(), deletion);
            }
        }

        // An object that only other runs have changed is still as they found it.
        for lifetime in all.iter().flat_map(|other| &other.lifetimes) {
            if lifetime.initial.is_some() && starts_alike(&lifetime.name) && seen.insert(&lifetime.name) {
                view.add(lifetime, lifetime.initial.as_ref(), None);
            }
        }
        view
    }

    fn add(&mut self, lifetime: &'a Lifetime, state: Option<&'a Fields>, deletion: Option<u64>) {
        let group = self.groups.entry(self.identity(lifetime)).or_default();
        group.lifetimes.push(lifetime);
        group.creations.push(if lifetime.initial.is_some() { 0 } else { lifetime.first_change });
        group.deletions.extend(deletion);

        let Some(fields) = state else { return };
        if fields.contains_key(DELETION) {
            let of_namespace = fields.get("spec.finalizers").filter(|_| lifetime.name.is_core("Namespace"));
            let finalizers = fields.get("metadata.finalizers").into_iter().chain(of_namespace).flatten();
            let finalizers = Vec::from_iter(finalizers.map(String::as_str));
            group.finalizing.extend((!finalizers.is_empty()).then_some(finalizers));
        } else if !is_rollout_history(lifetime, fields) {
            group.live.push((lifetime, fields));
        }
    }

    pub fn group(&self, identity: &Identity) -> &Group<'a> {
        self.groups.get(identity).unwrap_or(&EMPTY)
    }

    pub fn identity(&self, lifetime: &Lifetime) -> Identity {
        let name = self.mask_object(&lifetime.name);
        let creator = (name.name != lifetime.name.name).then(|| self.mask_name(&lifetime.creator));
        Identity { name, creator }
    }

    pub fn mask_object(&self, object: &ObjectName) -> ObjectName {
        let name = if object.is_core("Node") { object.name.clone() } else { self.mask_name(&object.name) };
        ObjectName { namespace: self.mask_name(&object.namespace), name, ..object.clone() }
    }

    fn mask_name(&self, name: &str) -> String {
        let is_random = |word: &str| self.run.generated.contains(word) || self.learnt.contains(word);
        star_words(&mask(name, &self.run.nodes), &is_random)
    }

    /// Masks the references to generated names in a path or a value.
    pub fn mask_references(&self, text: &str) -> String {
        star_words(text, &|word| {
            word.len() >= MIN_REFERENCE
                && !self.stable.contains(word)
                && (self.run.generated.contains(word) || self.learnt.contains(word))
        })
    }

    /// The objects of a group that the step has created and deleted, oldest first.
    pub fn transients(&self, identity: &Identity) -> Vec<(&'a Lifetime, &'a LastState)> {
        let transient = |lifetime: &&'a Lifetime| {
            let is_gone = lifetime.deletion.is_some_and(|change| change <= self.checkpoint.changes);
            let state = lifetime.last_state.as_ref().filter(|_| is_gone && lifetime.first_change > self.step_start)?;
            Some((*lifetime, state))
        };
        self.group(identity).lifetimes.iter().filter_map(transient).collect()
    }

    /// A view of one group, in which the objects that the step has created and deleted still exist.
    pub fn before_cleanup(&self, identity: &Identity) -> View<'a> {
        let live = self.transients(identity).into_iter().map(|(lifetime, state)| (lifetime, &state.content)).collect();
        let groups = BTreeMap::from([(identity.clone(), Group { live, ..Group::default() })]);
        View { groups, learnt: self.learnt.clone(), stable: self.stable.clone(), ..*self }
    }

    /// Whether the step has created an object of a group.
    pub fn has_created(&self, identity: &Identity) -> bool {
        self.group(identity).creations.iter().any(|change| *change > self.step_start)
    }

    /// The deletions of a group during the step.
    pub fn step_deletions(&self, identity: &Identity) -> Vec<u64> {
        self.group(identity).deletions.iter().copied().filter(|change| *change > self.step_start).collect()
    }

    /// How many objects of a group are older than the step.
    pub fn survivors(&self, identity: &Identity) -> usize {
        let live = self.group(identity).live.iter();
        live.filter(|(lifetime, _)| lifetime.initial.is_some() || lifetime.first_change <= self.step_start).count()
    }

    /// The fewest objects that a group had at any time of the step.
    pub fn lowest_count(&self, identity: &Identity) -> usize {
        let group = self.group(identity);
        let count_after = |change: u64| {
            let until = |changes: &[u64]| changes.iter().filter(|other| **other <= change).count();
            until(&group.creations) - until(&group.deletions)
        };
        self.step_deletions(identity).into_iter().map(count_after).fold(count_after(self.step_start), usize::min)
    }
}

/// An operator that makes two changes of a pod template in one write leaves fewer revisions, which is no bug.
fn is_rollout_history(lifetime: &Lifetime, fields: &Fields) -> bool {
    let is_retired = lifetime.name.kind == "ReplicaSet" && fields::first(fields, "spec.replicas") == Some("0");
    let is_of = |kinds: &[&str]| lifetime.parents.iter().any(|parent| kinds.contains(&parent.kind.as_str()));
    (is_retired && is_of(&["Deployment"]))
        || (lifetime.name.kind == "ControllerRevision" && is_of(&["StatefulSet", "DaemonSet"]))
}
