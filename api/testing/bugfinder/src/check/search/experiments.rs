//! Chooses the experiments of a check, and confirms their findings.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::future::{try_join, try_join_all};
use kelson_common::sort;

use super::Search;
use crate::check::experiment::{Experiment, Experiments};
use crate::check::injection::FaultKind;
use crate::check::outcome::{RunOutcome, RunRequest};
use crate::oracle::Finding;

/// Most objects of one kind whose drift is tried, and most experiments in all.
const MAX_PER_KIND: usize = 3;
const MAX_EXPERIMENTS: usize = 24;
/// Most experiments that share a run.
const MAX_PER_RUN: usize = 3;

impl Search<'_> {
    /// The runs for the experiments that all clean runs propose.
    pub(super) fn choose_experiments(&self, clean: &[RunOutcome]) -> Vec<Experiments> {
        let mut candidates = clean[0].candidates.clone();
        let watches_children = candidates.iter().any(
            |(_, experiment)| matches!(experiment, Experiment::Drift(id) if clean[0].watched.contains(&id.resource)),
        );
        let is_full_check = FaultKind::ALL.iter().all(|kind| self.options.kinds.contains(kind));
        candidates.retain(|(step, _)| *step >= self.scenario.first_step_with_faults && self.options.replay.is_empty());
        sort::by_key(&mut candidates, |(_, experiment)| matches!(experiment, Experiment::Drift(_)));

        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut runs: Vec<Experiments> = Vec::new();
        for candidate @ (step, experiment) in &candidates {
            let (id, is_enabled, most, remedy) = match experiment {
                Experiment::Drift(id) => {
                    let is_enabled = self.scenario.drift.unwrap_or(is_full_check && watches_children);
                    (id, is_enabled, MAX_PER_KIND, "Drift of the operator's objects: set `drift: true`")
                }
                Experiment::SecondObject(id) => {
                    let is_enabled = self.scenario.second_object.unwrap_or(is_full_check);
                    (id, is_enabled, 1, "A second custom resource: set `secondObject: true`")
                }
            };
            let is_full = counts.values().sum::<usize>() == MAX_EXPERIMENTS;
            let count = counts.entry(&id.resource).or_default();
            if !is_enabled {
                self.skip(format!("{remedy} in the scenario."));
            } else if !clean.iter().all(|run| run.candidates.contains(candidate)) {
                self.skip(format!("{experiment}: not all clean runs have it."));
            } else if is_full || *count == most {
                self.skip(format!("{experiment}: enough other objects are tried."));
            } else {
                *count += 1;
                let has_room = |run: &&mut Experiments| {
                    run.step == *step && run.list.len() < MAX_PER_RUN && matches!(run.list[0], Experiment::Drift(_))
                };
                match runs.last_mut().filter(has_room) {
                    Some(run) => run.list.push(experiment.clone()),
                    None => {
                        runs.push(Experiments { step: *step, list: vec![experiment.clone()], is_confirmation: false })
                    }
                }
            }
        }
        runs
    }

    pub(super) async fn run_experiments(&self, runs: Vec<Experiments>) -> Result<()> {
        try_join_all(runs.into_iter().map(|run| self.screen(run))).await.map(drop)
    }

    /// A run ends at its first suspicion. One more run then confirms it, while another takes the other experiments.
    async fn screen(&self, mut run: Experiments) -> Result<()> {
        let mut done = Vec::new();
        if !run.list.is_empty() && self.has_time() {
            done = self.run_once(run.clone()).await?.experiments;
        }
        run.list.drain(..done.len());
        let Some((experiment, suspected)) = done.pop() else {
            run.list.iter().for_each(|experiment| self.skip(format!("{experiment}: no run has reached it.")));
            return Ok(());
        };
        try_join(self.confirm_experiment(run.step, experiment, suspected), Box::pin(self.screen(run))).await.map(drop)
    }

    async fn confirm_experiment(&self, step: usize, experiment: Experiment, suspected: Vec<Finding>) -> Result<()> {
        if suspected.is_empty() {
            return Ok(());
        }
        let mut outcome = self.run_once(Experiments { step, list: vec![experiment], is_confirmation: true }).await?;
        outcome.findings.retain(|finding| suspected.iter().any(|earlier| earlier.kind == finding.kind));
        if outcome.findings.first().is_some_and(|worst| self.failure_with(&worst.signature).is_none()) {
            self.report.borrow_mut().failures.push(self.failure(&[], outcome, 2, 2));
            if self.options.fail_fast {
                self.stop.cancel();
            }
        }
        Ok(())
    }

    async fn run_once(&self, experiments: Experiments) -> Result<RunOutcome> {
        let outcome = self.run(RunRequest { experiments: Some(experiments), ..self.request(&[]) }).await?;
        self.report.borrow_mut().clean_runs += 1;
        outcome.notes.iter().for_each(|note| self.note(note.clone()));
        Ok(outcome)
    }

    fn skip(&self, sentence: String) {
        let sentences = &mut self.report.borrow_mut().not_tried;
        if !sentences.contains(&sentence) {
            sentences.push(sentence);
        }
    }
}
