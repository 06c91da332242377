//! What one run did to the cluster. Objects that the run did not change appear only by name.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::fields::{self, DELETION, Fields};
use super::ignore::Ignore;
use super::names::{ObjectName, is_custom_group};
use super::secrets::Secrets;
use crate::faults::TracedRequest;

/// How a step of the scenario ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StepEnd {
    Settled,
    /// The cluster did not become quiet.
    Busy,
    /// The step failed for this reason.
    Failed(String),
}

/// How the operator's view of the steps differs from that in a clean run. A later variant excuses more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Gap {
    #[default]
    None,
    /// It was down from the middle of one change of a spec until the next one.
    InterruptedSpec,
    /// It has never seen one of the specs.
    MissedSpec,
    /// It has seen an earlier spec again.
    RevertedSpec,
    /// It has missed something else, such as a command or the end of a pod. No spec says what follows from that.
    MissedEvent,
}

impl Gap {
    pub(super) fn is_of_spec(self) -> bool {
        !matches!(self, Gap::None | Gap::MissedEvent)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Observation {
    /// At the newest checkpoint.
    pub(crate) gap: Gap,
    /// Whether the first checkpoint is that of the operator's start.
    pub(crate) has_start: bool,
    /// The objects that the operator has written in reaction to a step, without their groups.
    pub(super) written: BTreeSet<ObjectName>,
    /// The objects at the start.
    pub(super) initial: BTreeSet<ObjectName>,
    pub(super) lifetimes: Vec<Lifetime>,
    pub(super) checkpoints: Vec<Checkpoint>,
    /// Random and hashed words in names.
    pub(super) generated: BTreeSet<String>,
    pub(super) nodes: BTreeSet<String>,
    pub(super) secrets: Secrets,
    pub(super) rules: Vec<Ignore>,
    /// The indices of the rules that have selected an object.
    pub(super) used_rules: BTreeSet<usize>,
}

impl Observation {
    pub(crate) fn add_written(&mut self, request: &TracedRequest) {
        let [kind, namespace, name] = [&request.kind, &request.namespace, &request.name].map(String::clone);
        self.written.insert(ObjectName { kind, namespace, name, ..ObjectName::default() });
    }

    /// The custom resources without an owner that the run has created, and that exist at the newest checkpoint.
    pub(crate) fn custom_resources(&self) -> impl Iterator<Item = (&ObjectName, &Fields)> {
        let objects = self.checkpoints.last().into_iter().flat_map(|checkpoint| &checkpoint.objects);
        objects.filter_map(|(index, fields)| {
            let Lifetime { name, parents, initial, .. } = &self.lifetimes[*index];
            let is_new = initial.is_none() && !fields.contains_key(DELETION);
            (is_new && parents.is_empty() && is_custom_group(&name.group)).then_some((name, fields))
        })
    }

    /// Those of them whose status reports a failure.
    pub(crate) fn unready(&self) -> impl Iterator<Item = &ObjectName> {
        const FAILURES: [(&str, &str); 4] = [
            ("status.conditions[Ready].status", "False"),
            ("status.conditions[Available].status", "False"),
            ("status.phase", "Failed"),
            ("status.phase", "Error"),
        ];
        self.custom_resources().filter_map(|(name, fields)| {
            FAILURES.iter().any(|(path, value)| fields::first(fields, path) == Some(*value)).then_some(name)
        })
    }

    pub(super) fn is_written(&self, lifetime: &Lifetime) -> bool {
        self.written.contains(&lifetime.name.without_group())
    }
}

/// One object from its creation to its deletion. The numbers count the changes of the run, from 1.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lifetime {
    pub name: ObjectName,
    /// The kinds and names of its owners when it was first seen.
    pub creator: String,
    /// The objects that it has depended on: owners, a volume's claim, the Service of Endpoints. They have no group, and
    /// an owner has the namespace of its dependent.
    pub parents: BTreeSet<ObjectName>,
    /// Its state at the start, if it is older than the run.
    pub initial: Option<Fields>,
    pub first_change: u64,
    /// The change that removed it or set its `deletionTimestamp`.
    pub deletion: Option<u64>,
    /// Present if no checkpoint lies between its creation and its deletion.
    pub last_state: Option<LastState>,
}

/// An object just before its deletion.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LastState {
    /// Its spec, data and labels.
    pub content: Fields,
    pub status: Fields,
    pub changes: LastChanges,
}

/// The newest changes of an object that concerned more than a time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct LastChanges {
    pub content: u64,
    pub status: u64,
}

/// A field of the object with this index of a lifetime.
pub(super) type Place = (usize, String);

/// A value that may be random, and the fields that have it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TrackedValue {
    pub digest: u64,
    /// Whether it is a uid or an address.
    pub is_allocated: bool,
    /// The fields that consist of it.
    pub sources: Vec<Place>,
    /// The fields that contain it, including most sources.
    pub copies: Vec<Place>,
}

/// The cluster after a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub step: String,
    pub end: StepEnd,
    /// The number of the newest change.
    pub changes: u64,
    /// The objects that exist, each with the index of its lifetime.
    pub objects: Vec<(usize, Fields)>,
    pub values: Vec<TrackedValue>,
    /// The changes in the second half of a step that did not settle.
    pub late_changes: Vec<ObjectChange>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ObjectChange {
    /// The index of the object's lifetime.
    pub lifetime: usize,
    /// Such as `created` or `status.phase changed`.
    pub effects: Vec<String>,
}
