//! Proposes experiments in the first clean runs, and carries them out in later ones.

use std::time::Duration;

use anyhow::{Result, bail};

use super::Driver;
use super::children::{Child, runs_to_completion};
use crate::check::experiment::{Experiment, ObjectId};
use crate::oracle::{Finding, FindingKind, StepEnd};
use crate::report::EntryKind;

/// Deleting one of these destroys data or history, which no operator can restore.
const IRREPLACEABLE: [&str; 6] = [
    "ControllerRevision",
    "CustomResourceDefinition",
    "Namespace",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "VolumeSnapshot",
];

impl Driver<'_> {
    pub(super) async fn propose_experiments(&mut self) {
        let children = match self.children().await {
            Ok(children) => children,
            Err(error) => return self.note(&format!("Drift and a second object are not checked: {error:#}.")),
        };
        let can_drift = |child: &&Child| {
            let ObjectId { kind, namespace, .. } = &child.id;
            let is_excused = self.is_excused([kind, namespace, child.name()], FindingKind::UnrepairedDrift);
            let is_replaceable = !IRREPLACEABLE.contains(&kind.as_str()) && !runs_to_completion(&child.object);
            child.has_owner() && is_replaceable && !is_excused
        };
        let mut found =
            Vec::from_iter(children.iter().filter(can_drift).map(|child| Experiment::Drift(child.id.clone())));

        for (object, _) in self.observation().custom_resources() {
            if !children.iter().any(|child| child.id.kind == object.kind) {
                let [kind, namespace, name] = [&object.kind, &object.namespace, &object.name].map(String::clone);
                let resource = format!("{kind}.{}", object.group);
                found.push(Experiment::SecondObject(ObjectId { kind, resource, namespace, name }));
            }
        }
        for experiment in found {
            if !self.outcome.candidates.iter().any(|(_, known)| *known == experiment) {
                self.outcome.candidates.push((self.number, experiment));
            }
        }
    }

    /// Stops after the first experiment with findings, because the state is then damaged.
    pub(super) async fn run_experiments(&mut self, experiments: &[Experiment]) -> Result<Vec<Finding>> {
        self.rest().await?;
        for experiment in experiments {
            let result = match experiment {
                Experiment::Drift(object) => self.cause_drift(object).await,
                Experiment::SecondObject(object) => self.add_second_object(object).await,
            };
            let mut findings = result.unwrap_or_else(|error| {
                self.note(&format!("{experiment} is not checked: {error:#}."));
                Vec::new()
            });
            self.look_for_crash();
            findings.splice(..0, self.crash.take());
            self.outcome.experiments.push((experiment.clone(), findings.clone()));
            if !findings.is_empty() {
                return Ok(findings);
            }
        }
        Ok(Vec::new())
    }

    pub(super) fn note(&mut self, text: &str) {
        self.outcome.notes.insert(self.recorder.redact(text));
    }

    /// Adds an action to the timeline. Returns the idle time until which the operator may react to it.
    pub(super) fn announce(&mut self, action: &str) -> Duration {
        self.supervisor.record(EntryKind::Step, action);
        self.supervisor.now + self.reaction_time()
    }

    fn reaction_time(&self) -> Duration {
        let is_confirmation = self.request.experiments.as_ref().is_some_and(|all| all.is_confirmation);
        if is_confirmation { self.request.long_wait } else { self.request.waits(self.number).cautious() }
    }

    /// Waits until the operator is up and idle. Returns the endless writes that prevent this.
    pub(super) async fn rest(&mut self) -> Result<Vec<Finding>> {
        let waits = self.request.waits(self.number);
        let began = self.supervisor.now;
        let limit = self.reaction_time()
            + waits.patience
            + self.request.usual_times.iter().take(self.number + 1).sum::<Duration>();
        let mut was_quiet = false;
        self.supervisor.restart_quiet_time();
        while self.supervisor.now - began < limit {
            self.tick().await?;
            if let Some(why) = &self.supervisor.crash_loop {
                bail!("{why}");
            }
            let signs = self.supervisor.signs(began);
            was_quiet |= signs.since_change >= waits.quiet_period && signs.waited > limit / 2;
            if self.supervisor.is_up()
                && signs.since_progress >= waits.pause + 2 * waits.quiet_period
                && signs.since_change >= waits.quiet_period
            {
                return Ok(Vec::new());
            }
        }
        let mut findings = self.judge(StepEnd::Busy).await?;
        findings.retain(|finding| finding.kind == FindingKind::EndlessWrites && !was_quiet);
        Ok(findings)
    }
}
