//! The first clean runs. They also show how long the operator pauses within each step.

use anyhow::Result;
use futures_util::future::try_join_all;

use super::Search;
use crate::check::outcome::{RunOutcome, RunRequest};
use crate::scenario::Scenario;

/// Most times that the first clean runs are made. They are repeated if one has shown that others end a step too soon.
const MAX_ROUNDS: usize = 4;

impl Search<'_> {
    /// `None` if the operator fails without faults. A single failed run is replaced.
    pub(super) async fn run_clean(&self, scenario: &Scenario) -> Result<Option<Vec<RunOutcome>>> {
        let mut rounds = 0;
        let (passed, failed) = loop {
            let (passed, failed) = self.clean_round(scenario).await?;
            rounds += 1;
            if !self.learn_pauses(&Vec::from_iter(passed.iter().chain(&failed))) {
                break (passed, failed);
            }
            if rounds == MAX_ROUNDS {
                self.leave_out("Some late changes: clean runs pause for ever new times. Add a `wait` for them.".into());
                break (passed, failed);
            }
        };

        let attempts = passed.len() + failed.len();
        let reproduced = failed.len();
        passed.iter().for_each(|outcome| self.remark_on(outcome, "without faults"));
        // The earliest step that has failed is closest to the cause.
        let Some(outcome) = failed.into_iter().min_by_key(|outcome| outcome.times.len()) else {
            return Ok(Some(passed));
        };
        if reproduced == 1 {
            self.note(format!("One clean run failed and was replaced: {}", outcome.findings[0].message));
            return Ok(Some(passed));
        }
        self.report.borrow_mut().writes = outcome.writes.len();
        self.report.borrow_mut().failures.push(self.failure(&[], outcome, attempts, reproduced));
        Ok(None)
    }

    /// The runs that have passed, and those that have failed. One of them waits for the patience after each step.
    async fn clean_round(&self, scenario: &Scenario) -> Result<(Vec<RunOutcome>, Vec<RunOutcome>)> {
        let count = self.options.clean_runs;
        let checkpoints = (1..=scenario.steps.len()).filter(|step| scenario.has_checkpoint(*step));
        let request = |index: usize, failed: &[RunOutcome]| RunRequest {
            suspected: failed.iter().flat_map(RunOutcome::signatures).collect(),
            slow_steps: checkpoints.clone().skip(index).step_by(count).collect(),
            ..self.request(&[])
        };

        let mut passed = Vec::new();
        let mut failed = Vec::new();
        let mut open = Vec::from_iter(0..count);
        while !open.is_empty() && failed.len() < 2 {
            let outcomes = try_join_all(open.iter().map(|index| self.run(request(*index, &failed)))).await?;
            for (index, outcome) in std::mem::take(&mut open).into_iter().zip(outcomes) {
                if outcome.findings.is_empty() {
                    passed.push(outcome);
                } else {
                    failed.push(outcome);
                    open.push(index);
                }
            }
        }
        self.report.borrow_mut().clean_runs += passed.len() + failed.len();
        Ok((passed, failed))
    }

    /// Returns whether a run has had a pause that the others did not wait for.
    fn learn_pauses(&self, runs: &[&RunOutcome]) -> bool {
        let mut template = self.template.borrow_mut();
        let pauses = runs.iter().flat_map(|run| &run.pauses);
        let is_late = pauses.clone().any(|(step, pause)| template.waits(*step).would_miss(*pause));
        for (step, pause) in pauses {
            let longest = template.pauses.entry(*step).or_default();
            *longest = (*longest).max(*pause);
        }
        is_late
    }
}
