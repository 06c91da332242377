//! Confirms a finding, and shrinks its faults.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures_util::future::{try_join, try_join_all};

use super::{MAX_ATTEMPTS, Search};
use crate::check::outcome::{RunOutcome, RunRequest};
use crate::check::plan::{self, Trial};
use crate::oracle::FindingKind;
use crate::report::Failure;

/// A finding is confirmed if it occurs so often in at most [`MAX_ATTEMPTS`] runs with the same faults.
const CONFIRMATIONS: usize = 3;
/// Clean runs beside the repetitions of a finding.
const CONTROL_RUNS: usize = 2;
/// Most trials that are repeated for one signature, in search of one that fails each time.
const MAX_INVESTIGATIONS: usize = 4;

impl Search<'_> {
    /// Adds a failure to the report if the findings are new and confirmed, or replaces one that repeats less reliably.
    pub(super) async fn investigate(&self, trial: Trial, mut outcome: RunOutcome) -> Result<()> {
        // A known difference must not hide a new panic.
        let is_new = |signature: &str| self.failure_with(signature).is_none();
        if !is_new(&outcome.findings[0].signature)
            && let Some(panic) =
                outcome.findings.pop_if(|last| last.kind == FindingKind::Panic && is_new(&last.signature))
        {
            outcome.findings = vec![panic];
        }

        let _pause = if self.options.fail_fast { Some(self.pause.lock().await) } else { None };
        let signature = outcome.findings[0].signature.clone();
        let lock = self.investigations.borrow_mut().entry(signature.clone()).or_default().clone();
        let mut investigations = lock.lock().await;
        if let Some(at) = self.failure_with(&signature)
            && (is_reliable(&self.report.borrow().failures[at]) || *investigations >= MAX_INVESTIGATIONS)
        {
            return Ok(());
        }
        *investigations += 1;

        let fired = trial.into_iter().zip(&outcome.fired).filter_map(|(fault, fired)| fired.then_some(fault)).collect();
        let Some(failure) = self.confirm(fired, outcome).await? else { return Ok(()) };
        let earlier = self.failure_with(&failure.findings[0].signature);
        let failures = &mut self.report.borrow_mut().failures;
        match earlier {
            Some(at) if is_reliable(&failure) && !is_reliable(&failures[at]) => failures[at] = failure,
            Some(_) => {}
            None => failures.push(failure),
        }
        let findings = failures.iter().flat_map(|failure| &failure.findings);
        self.template.borrow_mut().known = findings.map(|finding| finding.signature.clone()).collect();
        Ok(())
    }

    pub(super) fn failure_with(&self, signature: &str) -> Option<usize> {
        let has = |failure: &Failure| failure.findings.iter().any(|finding| finding.signature == signature);
        self.report.borrow().failures.iter().position(has)
    }

    /// Shrinks the faults and repeats them, while further clean runs show whether the difference needs faults at all.
    async fn confirm(&self, trial: Trial, outcome: RunOutcome) -> Result<Option<Failure>> {
        let slow_steps = BTreeSet::from_iter(outcome.times.len().checked_sub(1));
        let first = outcome.findings[0].clone();
        let control = RunRequest { slow_steps, ..self.request(&[]) };
        let controls = try_join_all((0..CONTROL_RUNS).map(|_| self.run(control.clone())));
        let ((trial, mut attempts), controls) = try_join(self.repeat(trial, outcome), controls).await?;

        self.report.borrow_mut().clean_runs += CONTROL_RUNS;
        let (passed, failed): (Vec<_>, Vec<_>) = controls.into_iter().partition(|run| run.findings.is_empty());
        let has_control = !passed.is_empty();
        let baseline = self.learn(passed);
        for attempt in attempts.iter_mut().filter(|attempt| !attempt.findings.is_empty()) {
            let lasting =
                BTreeSet::from_iter(baseline.judge_last(&attempt.observation).into_iter().map(|one| one.signature));
            attempt.findings.retain(|finding| {
                let is_lasting = finding.kind == FindingKind::Panic || lasting.contains(&finding.signature);
                has_control && !trial.is_empty() && is_lasting && !failed.iter().any(|run| run.has(&finding.signature))
            });
        }

        let count = |signature: &str| attempts.iter().filter(|attempt| attempt.has(signature)).count();
        let mut outcome = attempts[0].clone();
        let why = if outcome.findings.is_empty() { "Clean runs differ, too" } else { "Did not repeat" };
        outcome.findings.retain(|finding| count(&finding.signature) >= CONFIRMATIONS);
        let Some(worst) = outcome.findings.first() else {
            self.note(format!("{why}: {} ({})", first.message, first.step));
            return Ok(None);
        };
        let reproduced = count(&worst.signature);
        Ok(Some(self.failure(&trial, outcome, attempts.len(), reproduced)))
    }

    /// The fewest faults that give the worst finding of `outcome`, and the runs with them. The first one has failed.
    async fn repeat(&self, trial: Trial, outcome: RunOutcome) -> Result<(Trial, Vec<RunOutcome>)> {
        let signature = outcome.findings[0].signature.clone();
        let confirmed = RefCell::new(BTreeMap::new());
        let fails = async |smaller: &Trial| {
            let Some(first) = self.run(self.request(smaller)).await.ok().filter(|run| run.has(&signature)) else {
                return false;
            };
            let Ok(attempts) = self.attempts(smaller, &signature, first).await else { return false };
            // A fault that makes the failure certain is worth keeping.
            let is_certain = attempts.iter().all(|attempt| attempt.has(&signature));
            confirmed.borrow_mut().insert(smaller.clone(), attempts);
            is_certain
        };

        let trial = plan::shrink(trial, fails).await;
        let attempts = match confirmed.into_inner().remove(&trial) {
            Some(attempts) => attempts,
            None => self.attempts(&trial, &signature, outcome).await?,
        };
        Ok((trial, attempts))
    }

    /// Repeats a failed run until a finding is confirmed, or cannot be any more. Only the first has the long wait.
    async fn attempts(&self, trial: &Trial, signature: &str, first: RunOutcome) -> Result<Vec<RunOutcome>> {
        let request = RunRequest { suspected: first.signatures().collect(), ..self.request(trial) };
        let mut attempts = vec![first];
        loop {
            let missing = CONFIRMATIONS - attempts.iter().filter(|attempt| attempt.has(signature)).count();
            if missing == 0 || attempts.len() + missing > MAX_ATTEMPTS || trial.is_empty() {
                return Ok(attempts);
            }
            attempts.extend(try_join_all((0..missing).map(|_| self.run(request.clone()))).await?);
        }
    }
}

fn is_reliable(failure: &Failure) -> bool {
    failure.reproduced == failure.attempts
}
