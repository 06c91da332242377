//! The runs of a check: clean ones, those of the plan, and those that confirm and shrink a finding.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use futures_util::future::{try_join, try_join_all};
use futures_util::{StreamExt, stream};
use kelson_common::shell_words::quote;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::injection::{FaultKind, Injection};
use super::outcome::{RunOutcome, RunRequest};
use super::plan::{self, Trial};
use super::writes;
use crate::oracle::{Baseline, Observation};
use crate::report::{Failure, Report, Run};
use crate::scenario::Scenario;

/// A finding is confirmed if it occurs so often in at most [`MAX_ATTEMPTS`] runs with the same faults.
const CONFIRMATIONS: usize = 3;
const MAX_ATTEMPTS: usize = 5;
/// Clean runs beside the repetitions of a finding.
const CONTROL_RUNS: usize = 2;
/// Most of those that are added to the baseline. Later ones take their place.
const MAX_CONTROLS: usize = 24;
/// Further notes are dropped.
const MAX_NOTES: usize = 50;
/// Most trials that are repeated for one signature, in search of one that fails each time.
const MAX_INVESTIGATIONS: usize = 4;

/// Carries out runs, each on a fork of its own.
#[async_trait(?Send)]
pub trait Runner {
    /// Dropping the future ends the run.
    async fn run(&self, request: RunRequest) -> Result<RunOutcome>;

    /// Called when the plan is made, and after each of its runs.
    fn show_progress(&self, report: &Report);
}

/// The flags of `kelson check` that choose the runs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SearchOptions {
    /// Runs at a time, at least 1.
    pub jobs: usize,
    /// At least 2.
    pub clean_runs: usize,
    /// Runs with faults; `None` for the systematic ones.
    pub runs: Option<usize>,
    pub seed: u64,
    pub kinds: Vec<FaultKind>,
    pub fail_fast: bool,
    /// Time after which no further run of the plan begins.
    pub budget: Option<Duration>,
    pub quiet_period: Duration,
    pub patience: Duration,
    /// The faults of the only run, unless it is empty.
    pub replay: Vec<Injection>,
    /// The command line to which `--replay` is added.
    pub command: String,
}

struct Search<'a> {
    runner: &'a dyn Runner,
    options: &'a SearchOptions,
    slots: Semaphore,
    began: Instant,
    stop: CancellationToken,
    report: RefCell<Report>,
    /// What is known so far, as the request for a run without faults.
    template: RefCell<RunRequest>,
    clean: RefCell<Vec<Observation>>,
    /// The number of investigations for each signature. The lock is held during one.
    investigations: RefCell<BTreeMap<String, Rc<Mutex<usize>>>>,
    /// Held during an investigation that may end the check. Further runs of the plan would only slow it down.
    pause: Mutex<()>,
}

/// Checks an operator. After `stop` the report has the runs that were complete.
///
/// # Errors
/// If the scenario cannot run without faults, or gives nothing to check.
pub async fn search(
    runner: &dyn Runner,
    scenario: &Scenario,
    options: &SearchOptions,
    stop: &CancellationToken,
) -> Result<Report> {
    for step in options.replay.iter().filter_map(|fault| fault.step) {
        ensure!(scenario.step(step).is_some(), "--replay: the scenario has no step {step}");
    }
    let template =
        RunRequest { quiet_period: options.quiet_period, patience: options.patience, ..RunRequest::default() };
    let search = Search {
        runner,
        options,
        slots: Semaphore::new(options.jobs),
        began: Instant::now(),
        stop: stop.child_token(),
        report: RefCell::new(Report { seed: options.seed, ..Report::default() }),
        template: RefCell::new(template),
        clean: RefCell::default(),
        investigations: RefCell::default(),
        pause: Mutex::new(()),
    };

    search.stop.run_until_cancelled(search.explore(scenario)).await.transpose()?;
    Ok(Report { duration: search.began.elapsed(), ..search.report.into_inner() })
}

impl Search<'_> {
    async fn explore(&self, scenario: &Scenario) -> Result<()> {
        let Some(clean) = self.run_clean().await? else { return Ok(()) };
        let plan = self.plan(scenario, &clean)?;
        let longest = |step| clean.iter().filter_map(|run| run.times.get(step).copied()).max().unwrap_or_default();
        self.template.borrow_mut().usual_times = (0..=scenario.steps.len()).map(longest).collect();
        self.learn(clean).unused_rules().into_iter().for_each(|note| self.note(note));
        self.report.borrow_mut().planned_runs = plan.len();
        self.runner.show_progress(&self.report.borrow());

        let has_time = |_: &Trial| self.options.budget.is_none_or(|budget| self.began.elapsed() < budget);
        let trials = stream::iter(plan.into_iter().take_while(has_time));
        trials.for_each_concurrent(self.options.jobs, |trial| self.try_faults(trial)).await;
        ensure!(!self.report.borrow().runs.is_empty(), "the clean runs have used up --timeout; raise it");
        Ok(())
    }

    async fn run(&self, faults: &[Injection], slow_step: Option<usize>) -> Result<RunOutcome> {
        let _slot = self.slots.acquire().await?;
        let request = RunRequest { faults: faults.into(), slow_step, ..self.template.borrow().clone() };
        self.runner.run(request).await
    }

    /// `None` if the operator fails without faults. A single failed run is replaced.
    async fn run_clean(&self) -> Result<Option<Vec<RunOutcome>>> {
        let mut passed = Vec::new();
        let mut failed = Vec::new();
        while passed.len() < self.options.clean_runs && failed.len() < 2 {
            for outcome in try_join_all((passed.len()..self.options.clean_runs).map(|_| self.run(&[], None))).await? {
                if outcome.findings.is_empty() { passed.push(outcome) } else { failed.push(outcome) }
            }
        }

        let attempts = passed.len() + failed.len();
        let reproduced = failed.len();
        self.report.borrow_mut().clean_runs = attempts;
        let Some(outcome) = failed.pop() else { return Ok(Some(passed)) };
        if reproduced == 1 {
            self.note(format!("One clean run failed and was replaced: {}", outcome.findings[0].message));
            return Ok(Some(passed));
        }
        self.report.borrow_mut().writes = outcome.writes.len();
        self.report.borrow_mut().failures.push(self.failure(&[], outcome, attempts, reproduced));
        Ok(None)
    }

    fn plan(&self, scenario: &Scenario, clean: &[RunOutcome]) -> Result<Vec<Trial>> {
        let points = writes::points(&Vec::from_iter(clean.iter().map(|run| &run.writes[..])));
        // Writes at the start, such as those of certificates, do not show that the operator sees the scenario.
        let first = scenario.next_action(0).unwrap_or(0);
        let reactions = Vec::from_iter(points.iter().map(|(_, seen)| seen).filter(|seen| seen.step >= first));
        ensure!(
            !reactions.is_empty(),
            "the operator reacts to no step; apply an object that it manages, and `wait` for it"
        );
        ensure!(
            !reactions.iter().all(|seen| seen.is_ignored),
            "`ignore` covers all that the operator writes; narrow it"
        );
        self.report.borrow_mut().writes = points.len();
        if !self.options.replay.is_empty() {
            return Ok(vec![self.options.replay.clone()]);
        }

        let mut plan = plan::systematic(scenario, &points, clean[0].uses, &self.options.kinds);
        ensure!(!plan.is_empty(), "no fault of --faults applies to this operator's requests; choose others");
        let systematic = plan.len();
        let runs = self.options.runs.unwrap_or(systematic);
        plan::resize(&mut plan, runs, self.options.seed);
        if runs < systematic {
            self.note(format!("A fault of each kind at each write needs --runs {systematic}."));
        } else if plan.len() < runs {
            self.note(format!("The faults have only {} combinations.", plan.len()));
        }
        Ok(plan)
    }

    fn learn(&self, runs: Vec<RunOutcome>) -> Arc<Baseline> {
        let mut clean = self.clean.borrow_mut();
        clean.extend(runs.into_iter().map(|run| run.observation));
        while clean.len() > self.options.clean_runs + MAX_CONTROLS {
            clean.remove(self.options.clean_runs);
        }
        self.template.borrow_mut().baseline.insert(Arc::new(Baseline::learn(&clean))).clone()
    }

    fn note(&self, text: String) {
        let notes = &mut self.report.borrow_mut().notes;
        if notes.len() < MAX_NOTES && !notes.contains(&text) {
            notes.push(text);
        }
    }

    /// One run of the plan, with the investigation of what it finds.
    async fn try_faults(&self, trial: Trial) {
        drop(self.pause.lock().await);
        let began = Instant::now();
        let outcome = self.first_outcome(&trial).await;
        let mut run = Run {
            name: Vec::from_iter(trial.iter().map(Injection::to_string)).join("; "),
            fault: if let [fault] = &trial[..] { fault.kind.name() } else { "combination" }.into(),
            duration: began.elapsed(),
            ..Run::default()
        };

        match outcome {
            Err(error) => run.error = Some(format!("{error:#}")),
            Ok((outcome, _)) if outcome.findings.is_empty() => {
                run.injected = !outcome.fired.contains(&false);
                if !run.injected && outcome.prevented.is_none() && !self.options.replay.is_empty() {
                    self.note("The operator no longer makes this request. Run the check without --replay.".into());
                }
                if let Some(step) = &outcome.prevented {
                    self.note(format!("Not judged, because a fault prevented {step}"));
                }
            }
            Ok((outcome, attempts)) if !self.options.replay.is_empty() && outcome.fired.contains(&true) => {
                run.injected = true;
                run.signatures = outcome.signatures().collect();
                self.report.borrow_mut().failures.push(self.failure(&trial, outcome, attempts, 1));
            }
            Ok((outcome, _)) => {
                // The run has ended before its later faults.
                run.injected = outcome.fired.contains(&true);
                let signatures = Vec::from_iter(outcome.signatures());
                run.error = self.investigate(trial, outcome).await.err().map(|error| format!("{error:#}"));
                run.signatures =
                    signatures.into_iter().filter(|one| self.template.borrow().known.contains(one)).collect();
                run.unconfirmed = run.signatures.is_empty();
            }
        }
        self.report.borrow_mut().runs.push(run);
        self.runner.show_progress(&self.report.borrow());
        if self.options.fail_fast && !self.report.borrow().failures.is_empty() {
            self.stop.cancel();
        }
    }

    /// The operator's threads decide the order of its writes, so a miss gets a second attempt, and a replay several.
    /// Also returns their number.
    async fn first_outcome(&self, trial: &Trial) -> Result<(RunOutcome, usize)> {
        let is_replay = !self.options.replay.is_empty();
        let attempts = if is_replay { MAX_ATTEMPTS } else { 2 };
        let is_final =
            |outcome: &RunOutcome| !outcome.findings.is_empty() || !is_replay && outcome.fired.contains(&true);
        for attempt in 1..attempts {
            if let Some(outcome) = self.run(trial, None).await.ok().filter(is_final) {
                return Ok((outcome, attempt));
            }
        }
        Ok((self.run(trial, None).await?, attempts))
    }

    /// Adds a failure to the report if the findings are new and confirmed, or replaces one that repeats less reliably.
    async fn investigate(&self, trial: Trial, outcome: RunOutcome) -> Result<()> {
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

    fn failure_with(&self, signature: &str) -> Option<usize> {
        let has = |failure: &Failure| failure.findings.iter().any(|finding| finding.signature == signature);
        self.report.borrow().failures.iter().position(has)
    }

    /// Shrinks the faults and repeats them, while further clean runs show whether the difference needs faults at all.
    async fn confirm(&self, trial: Trial, outcome: RunOutcome) -> Result<Option<Failure>> {
        let slow_step = outcome.times.len().checked_sub(1);
        let first = outcome.findings[0].clone();
        let controls = try_join_all((0..CONTROL_RUNS).map(|_| self.run(&[], slow_step)));
        let ((trial, mut attempts), controls) = try_join(self.repeat(trial, outcome), controls).await?;

        self.report.borrow_mut().clean_runs += CONTROL_RUNS;
        let (passed, failed): (Vec<_>, Vec<_>) = controls.into_iter().partition(|run| run.findings.is_empty());
        let has_control = !passed.is_empty();
        let baseline = self.learn(passed);
        for attempt in attempts.iter_mut().filter(|attempt| !attempt.findings.is_empty()) {
            let lasting =
                BTreeSet::from_iter(baseline.judge_last(&attempt.observation).into_iter().map(|one| one.signature));
            let needs_faults =
                |signature: &str| lasting.contains(signature) && !failed.iter().any(|run| run.has(signature));
            attempt.findings.retain(|finding| has_control && !trial.is_empty() && needs_faults(&finding.signature));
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
            let Some(first) = self.run(smaller, None).await.ok().filter(|run| run.has(&signature)) else {
                return false;
            };
            let Ok(attempts) = self.attempts(smaller, first).await else { return false };
            // A fault that makes the failure certain is worth keeping.
            let is_certain = attempts.iter().all(|attempt| attempt.has(&signature));
            confirmed.borrow_mut().insert(smaller.clone(), attempts);
            is_certain
        };

        let trial = plan::shrink(trial, fails).await;
        let attempts = match confirmed.into_inner().remove(&trial) {
            Some(attempts) => attempts,
            None => self.attempts(&trial, outcome).await?,
        };
        Ok((trial, attempts))
    }

    /// Repeats a failed run until its worst finding is confirmed, or cannot be any more.
    async fn attempts(&self, trial: &Trial, first: RunOutcome) -> Result<Vec<RunOutcome>> {
        let signature = first.findings[0].signature.clone();
        let mut attempts = vec![first];
        loop {
            let missing = CONFIRMATIONS - attempts.iter().filter(|attempt| attempt.has(&signature)).count();
            if missing == 0 || attempts.len() + missing > MAX_ATTEMPTS || trial.is_empty() {
                return Ok(attempts);
            }
            attempts.extend(try_join_all((0..missing).map(|_| self.run(trial, None))).await?);
        }
    }

    fn failure(&self, trial: &[Injection], outcome: RunOutcome, attempts: usize, reproduced: usize) -> Failure {
        let faults = Vec::from_iter(trial.iter().map(Injection::to_string));
        let repeat =
            faults.iter().fold(self.options.command.clone(), |line, fault| line + " --replay " + &quote(fault));
        let RunOutcome { findings, timeline, log, .. } = outcome;
        Failure { findings, faults, repeat, timeline, log, log_file: None, attempts, reproduced }
    }
}

fn is_reliable(failure: &Failure) -> bool {
    failure.reproduced == failure.attempts
}
