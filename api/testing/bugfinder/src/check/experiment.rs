//! Everyday actions of users that a check adds to a scenario before it injects any fault.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::writes::label;
use crate::oracle::{Finding, FindingKind};

/// Names an object in the same way in each run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ObjectId {
    pub kind: String,
    /// The plural or the kind, with its group.
    pub resource: String,
    pub namespace: String,
    /// A generated name ends with `*`.
    pub name: String,
}

impl ObjectId {
    /// `predicate` follows the object's name in the message.
    pub fn finding(&self, kind: FindingKind, step: &str, predicate: &str) -> Finding {
        let mut finding =
            Finding::new(kind, &format!("{} {}", self.kind, self.name), step, format!("{self} {predicate}"));
        finding.object = self.to_string();
        finding
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&label(&self.kind, &self.namespace, &self.name))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Experiment {
    /// Deletes an object that the operator owns, and edits its replacement.
    Drift(ObjectId),
    /// Creates a copy of a custom resource, and deletes it again.
    SecondObject(ObjectId),
}

impl fmt::Display for Experiment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Experiment::Drift(object) => write!(f, "Drift of {object}"),
            Experiment::SecondObject(object) => write!(f, "A copy of {object}"),
        }
    }
}

/// The experiments of one run, which ends with them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Experiments {
    /// The step that they follow.
    pub step: usize,
    pub list: Vec<Experiment>,
    /// Whether a finding must outlast the long wait. Otherwise it is only a suspicion.
    pub is_confirmation: bool,
}
