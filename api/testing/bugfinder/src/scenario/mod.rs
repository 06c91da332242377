//! The scenario of a check: the cluster, and what a user does in it while the operator runs.

mod actions;
mod parse;
mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::Value;

pub(crate) use self::actions::{ObjectClient, UnknownKind};
pub use self::step::Manifests;
pub(crate) use self::step::{Action, Cascade, Step};
use crate::oracle::Ignore;

/// The content of a scenario file.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Scenario {
    /// Paths and commands are relative to this folder.
    pub folder: PathBuf,
    pub nodes: u32,
    pub kubernetes_version: Option<String>,
    /// Namespace of objects that name none.
    pub namespace: String,
    /// The cluster's own controllers, as in `--controllers`.
    pub controllers: Option<Vec<String>>,
    pub operator: OperatorSettings,
    /// The settings of the simulated nodes, or null. The program validates them.
    pub simulation: Value,
    /// Each is checked on its own. If there are some, this scenario has only their common steps.
    pub cases: Vec<Case>,
    /// Earlier steps get no faults, because the first case covers them.
    pub(crate) first_step_with_faults: usize,
    /// Whether the check changes and deletes what the operator owns. `None` leaves that to the check.
    pub(crate) drift: Option<bool>,
    /// The same for the copy of each custom resource.
    pub(crate) second_object: Option<bool>,
    pub(crate) setup: Vec<Step>,
    pub(crate) steps: Vec<Step>,
    pub(crate) ignore: Vec<Ignore>,
}

/// One continuation of the common steps.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Case {
    pub name: String,
    /// The common steps, followed by those of the case.
    pub scenario: Scenario,
    /// A file without cases that has these steps.
    pub text: String,
}

/// How the operator's command is started.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a map with pod, namespace, container or env")]
#[non_exhaustive]
pub struct OperatorSettings {
    /// `KIND/NAME` of the workload that the command plays, as with `kelson run`.
    pub pod: Option<String>,
    pub namespace: Option<String>,
    pub container: Option<String>,
    pub env: BTreeMap<String, String>,
}

/// Steps have numbers from 1. Number 0 is the start of the operator.
impl Scenario {
    pub(crate) fn step(&self, number: usize) -> Option<&Step> {
        self.steps.get(number.checked_sub(1)?)
    }

    /// The name of a step in reports, which is unique. A `wait` also names the action before it.
    pub(crate) fn label(&self, number: usize) -> String {
        let Some(step) = self.step(number) else { return "start of the operator".into() };
        let cause = (1..=number)
            .rfind(|earlier| !self.is_wait(*earlier))
            .filter(|cause| *cause < number && step.name.is_none());
        let cause = cause.and_then(|cause| self.step(cause)).map(|cause| format!(" ({cause})"));
        format!("step {number}: {step}{}", cause.unwrap_or_default())
    }

    pub(crate) fn is_wait(&self, number: usize) -> bool {
        self.step(number).is_some_and(|step| matches!(step.action, Action::Wait(_)))
    }

    /// Whether states are compared after a step. Before a `wait` the state may be an intermediate one.
    pub(crate) fn has_checkpoint(&self, number: usize) -> bool {
        self.step(number).is_none_or(|step| step.settles) && !self.is_wait(number + 1)
    }

    /// The next step that changes something.
    pub(crate) fn next_action(&self, after: usize) -> Option<usize> {
        (after + 1..=self.steps.len()).find(|number| !self.is_wait(*number))
    }
}
