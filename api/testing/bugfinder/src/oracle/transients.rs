//! Objects that one step creates and deletes, as a test that cleans up does.
//!
//! A fault delays the operator, so the cleanup may come before its work is done. Only a status shows that this was
//! not so: if a custom resource ends with the status of the clean runs, all that preceded it there must have happened.

use std::ops::Range;

use super::names::is_custom_group;
use super::observation::{Gap, LastState, Lifetime};
use super::view::{Identity, View};

/// For each clean run, the changes from the creation of a custom resource to a status that the judged run has too.
pub(super) struct Milestones(Vec<Vec<Range<u64>>>);

impl Milestones {
    pub fn reached(run: &View, clean: &[View]) -> Milestones {
        let mut spans = vec![Vec::new(); clean.len()];
        let custom = run.groups.keys().filter(|identity| is_custom_group(&identity.name.group));
        for identity in custom.filter(|_| run.run.gap == Gap::None) {
            let actual = run.transients(identity);
            let expected = Vec::from_iter(clean.iter().map(|view| view.transients(identity)));
            if expected.iter().any(|objects| objects.len() != actual.len()) {
                continue;
            }

            for (index, (_, state)) in actual.iter().enumerate() {
                let references = Vec::from_iter(expected.iter().map(|objects| objects[index]));
                if has_same_status(state, &references) {
                    for (spans, (lifetime, state)) in spans.iter_mut().zip(references) {
                        spans.push(lifetime.first_change..state.changes.status);
                    }
                }
            }
        }
        Milestones(spans)
    }

    /// Whether the operator creates an object of the group before a milestone in all clean runs.
    pub fn cover_creation(&self, identity: &Identity, clean: &[View]) -> bool {
        let has_covered = |(view, spans): (&View, &Vec<Range<u64>>)| {
            let is_covered = |lifetime: &Lifetime| {
                let is_between =
                    |span: &Range<u64>| span.start < lifetime.first_change && lifetime.first_change < span.end;
                spans.iter().any(is_between) && view.run.is_written(lifetime)
            };
            view.transients(identity).into_iter().any(|(lifetime, _)| is_covered(lifetime))
        };
        !clean.is_empty() && clean.iter().zip(&self.0).all(has_covered)
    }

    /// Whether all objects of the group have their last content before a milestone in all clean runs.
    pub fn cover_content(&self, identity: &Identity, clean: &[View]) -> bool {
        clean.iter().zip(&self.0).all(|(view, spans)| {
            let is_covered = |state: &LastState| spans.iter().any(|span| span.contains(&state.changes.content));
            view.transients(identity).into_iter().all(|(_, state)| is_covered(state))
        })
    }
}

/// Whether the clean runs agree on a part of the status, and the object has that part.
fn has_same_status(actual: &LastState, references: &[(&Lifetime, &LastState)]) -> bool {
    let Some((_, first)) = references.first() else { return false };
    let mut agreed = first.status.clone();
    agreed.retain(|path, values| references.iter().all(|(_, other)| other.status.get(path) == Some(&*values)));
    !agreed.is_empty() && agreed.iter().all(|(path, values)| actual.status.get(path) == Some(values))
}
