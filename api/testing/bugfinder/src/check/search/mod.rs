//! The runs of a check: clean ones, experiments, those of the plan, and those that confirm and shrink a finding.

mod clean;
mod confirm;
mod experiments;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use kelson_common::duration::GoDuration;
use kelson_common::shell_words::quote;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::injection::{FaultKind, Injection};
use super::outcome::{RunOutcome, RunRequest};
use super::plan::{self, Trial};
use super::{reads, settling, steps, untried, writes};
use crate::oracle::{Baseline, FindingKind, Observation};
use crate::report::{Failure, Report, Run};
use crate::scenario::{Action, Scenario};

/// Most runs with the same faults, in a replay and in the confirmation of a finding.
const MAX_ATTEMPTS: usize = 5;
/// Most further clean runs that are added to the baseline. Later ones take their place.
const MAX_CONTROLS: usize = 24;
/// Further notes are dropped, and so are further differences that missed steps excuse.
const MAX_NOTES: usize = 50;
const MAX_NOT_COMPARED: usize = 1_000;

/// The scenario runs, but no fault could show a bug of this operator in it.
#[derive(Debug, thiserror::Error)]
#[error("Nothing was checked: {0}")]
pub struct NothingToCheck(&'static str);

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
    /// How long a new difference must last in one run. By default 65 s, or three times a patience below 12 s.
    pub long_wait: Option<Duration>,
    /// The faults of the only run, unless it is empty.
    pub replay: Vec<Injection>,
    /// The command line to which `--replay` is added.
    pub command: String,
}

/// The two stages of [`search`], for a caller that runs the first stage of several scenarios before any second one.
pub struct Search<'a> {
    scenario: &'a Scenario,
    runner: &'a dyn Runner,
    options: &'a SearchOptions,
    slots: Rc<Semaphore>,
    /// The plan, from the end of the first stage until the second.
    trials: RefCell<Vec<Trial>>,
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
/// If the scenario cannot run without faults, or gives [`NothingToCheck`].
pub async fn search(
    runner: &dyn Runner,
    scenario: &Scenario,
    options: &SearchOptions,
    stop: &CancellationToken,
) -> Result<Report> {
    let search = Search::new(runner, scenario, options, stop)?;
    search.run_without_faults().await?;
    search.run_with_faults().await?;
    Ok(search.into_report())
}

impl<'a> Search<'a> {
    /// The time budget counts from this call.
    ///
    /// # Errors
    /// If the options contradict each other or the scenario.
    pub fn new(
        runner: &'a dyn Runner,
        scenario: &'a Scenario,
        options: &'a SearchOptions,
        stop: &CancellationToken,
    ) -> Result<Search<'a>> {
        for step in options.replay.iter().filter_map(|fault| fault.step) {
            ensure!(scenario.step(step).is_some(), "--replay: the scenario has no step {step}");
        }
        let SearchOptions { quiet_period, patience, .. } = *options;
        let long_wait = options.long_wait.unwrap_or(settling::default_long_wait(patience));
        ensure!(long_wait >= patience, "--long-wait must be at least --patience");
        Ok(Search {
            scenario,
            runner,
            options,
            slots: Rc::new(Semaphore::new(options.jobs)),
            trials: RefCell::default(),
            began: Instant::now(),
            stop: stop.child_token(),
            report: RefCell::new(Report { seed: options.seed, ..Report::default() }),
            template: RefCell::new(RunRequest { quiet_period, patience, long_wait, ..RunRequest::default() }),
            clean: RefCell::default(),
            investigations: RefCell::default(),
            pause: Mutex::new(()),
        })
    }

    /// Makes the runs of both searches count against one limit of jobs.
    pub fn share_jobs_with(&mut self, other: &Search<'_>) {
        self.slots = other.slots.clone();
    }

    /// The first stage: clean runs, drift and a second object.
    ///
    /// # Errors
    /// As for [`search`].
    pub async fn run_without_faults(&self) -> Result<()> {
        self.stop.run_until_cancelled(Box::pin(self.explore(self.scenario))).await.unwrap_or(Ok(()))
    }

    /// The second stage: the faults that the first has planned.
    ///
    /// # Errors
    /// If the first stage has used up the time without a finding.
    pub async fn run_with_faults(&self) -> Result<()> {
        let plan = self.trials.take();
        if plan.is_empty() || self.stop.is_cancelled() {
            return Ok(());
        }
        ensure!(self.has_time() || self.has_failures(), "the clean runs have used up --timeout; raise it");
        self.runner.show_progress(&self.report.borrow());
        let trials = stream::iter(plan.into_iter().take_while(|_| self.has_time()));
        let runs = trials.for_each_concurrent(self.options.jobs, |trial| self.try_faults(trial));
        self.stop.run_until_cancelled(runs).await;
        Ok(())
    }

    pub fn has_failures(&self) -> bool {
        !self.report.borrow().failures.is_empty()
    }

    pub fn into_report(self) -> Report {
        let mut report = Report { duration: self.began.elapsed(), ..self.report.into_inner() };
        let untried = untried::of_runs(&report);
        report.not_tried.extend(untried);
        report
    }

    fn has_time(&self) -> bool {
        self.options.budget.is_none_or(|budget| self.began.elapsed() < budget)
    }

    async fn explore(&self, scenario: &Scenario) -> Result<()> {
        let Some(clean) = self.run_clean(scenario).await? else {
            self.report.borrow_mut().not_tried.push("Any fault: the operator fails without one.".into());
            return Ok(());
        };
        if let Some(step) =
            clean[0].vacuous_steps.iter().find(|step| clean.iter().all(|run| run.vacuous_steps.contains(step)))
        {
            bail!("{}: {}", scenario.label(*step), steps::NEVER_EXISTS);
        }
        let plan = self.plan(scenario, &clean)?;
        let longest = |step| clean.iter().filter_map(|run| run.times.get(step).copied()).max().unwrap_or_default();
        self.template.borrow_mut().usual_times = (0..=scenario.steps.len()).map(longest).collect();
        for step in clean.iter().flat_map(|run| &run.endless_steps) {
            self.leave_out(format!("Late changes after {}: the cluster never stops changing.", scenario.label(*step)));
        }

        let experiments = self.choose_experiments(&clean);
        let baseline = self.learn(clean);
        let remedy = "each object that the operator writes is deleted within the same step, and no status shows when \
                      it is complete; move the cleanup to a step of its own";
        ensure!(!baseline.is_empty(), NothingToCheck(remedy));
        baseline.unused_rules().into_iter().for_each(|note| self.note(note));
        baseline.not_compared().into_iter().for_each(|sentence| self.leave_out(sentence));
        self.report.borrow_mut().planned_runs = plan.len();
        self.trials.replace(plan);
        self.run_experiments(experiments).await
    }

    fn request(&self, faults: &[Injection]) -> RunRequest {
        RunRequest { faults: faults.into(), ..self.template.borrow().clone() }
    }

    async fn run(&self, request: RunRequest) -> Result<RunOutcome> {
        let _slot = self.slots.acquire().await?;
        self.runner.run(request).await
    }

    fn plan(&self, scenario: &Scenario, clean: &[RunOutcome]) -> Result<Vec<Trial>> {
        let points = writes::points(&Vec::from_iter(clean.iter().map(|run| &run.writes[..])));
        // Writes at the start, such as those of certificates, do not show that the operator sees the scenario.
        let first = scenario.next_action(0).unwrap_or(0);
        let reactions = Vec::from_iter(points.iter().map(|(_, seen)| seen).filter(|seen| seen.step >= first));
        if reactions.is_empty()
            && let Some(denial) = clean.iter().find_map(|run| run.denials.first())
        {
            bail!("the operator reacts to no step, and its roles deny `{denial}`; add that right in the setup");
        }
        ensure!(
            !reactions.is_empty(),
            NothingToCheck("the operator reacts to no step; apply an object that it manages, and `wait` for it")
        );
        ensure!(
            !reactions.iter().all(|seen| seen.is_ignored),
            NothingToCheck("`ignore` covers all that the operator writes; narrow it")
        );
        for step in scenario.first_step_with_faults..=scenario.steps.len() {
            let is_patch =
                scenario.step(step).is_some_and(|step| matches!(step.action, Action::Patch(_)) && step.settles);
            if is_patch && !reactions.iter().any(|seen| scenario.last_action(seen.step) == step) {
                self.note(format!("The operator writes nothing after {}.", scenario.label(step)));
            }
        }
        self.report.borrow_mut().writes = points.len();
        if !self.options.replay.is_empty() {
            self.report.borrow_mut().not_tried.push("Other faults than those of --replay.".into());
            return Ok(vec![self.options.replay.clone()]);
        }

        let reads = reads::points(&Vec::from_iter(clean.iter().map(|run| &run.reads[..])));
        let uses = clean[0].uses;
        let mut plan = plan::systematic(scenario, &points, &reads.points, uses, &self.options.kinds);
        ensure!(
            !plan.is_empty(),
            NothingToCheck("no fault of --faults applies to this operator's requests; choose others")
        );
        let runs = self.options.runs.unwrap_or(plan.len());
        self.report.borrow_mut().not_tried = untried::of_plan(&plan, runs, &self.options.kinds, uses, reads.omitted);

        plan::resize(&mut plan, runs, self.options.seed);
        if plan.len() < runs {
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

    fn leave_out(&self, sentence: String) {
        let sentences = &mut self.report.borrow_mut().not_compared;
        if sentences.len() < MAX_NOT_COMPARED && !sentences.contains(&sentence) {
            sentences.push(sentence);
        }
    }

    /// Reports what a run has shown besides its findings. `cause` completes "The operator exits".
    fn remark_on(&self, outcome: &RunOutcome, cause: &str) {
        if !outcome.findings.iter().any(|finding| finding.kind == FindingKind::Panic) {
            for status in &outcome.exits {
                self.note(format!("The operator exits {cause} ({status}), and is started again."));
            }
        }
        for denial in &outcome.denials {
            self.note(format!("The operator's roles deny `{denial}`, so what follows that request is not checked."));
        }
        outcome.notes.iter().for_each(|note| self.note(note.clone()));
        for message in &outcome.excused {
            self.leave_out(format!("A trace of steps that the operator has missed: {message}."));
        }
        if outcome.lacks_retry && outcome.findings.is_empty() {
            let patience = GoDuration::from(self.options.patience);
            self.leave_out(format!("The effect of a retry that comes more than {patience} (--patience) after its fault, if the state is right until then."));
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

        if let Ok((outcome, _)) = &outcome {
            self.remark_on(outcome, &format!("in runs with {}", run.fault));
        }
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
        let is_final = |outcome: &RunOutcome| {
            !outcome.findings.is_empty() || !is_replay && (outcome.fired.contains(&true) || outcome.prevented.is_some())
        };
        for attempt in 1..attempts {
            if let Some(outcome) = self.run(self.request(trial)).await.ok().filter(is_final) {
                return Ok((outcome, attempt));
            }
        }
        Ok((self.run(self.request(trial)).await?, attempts))
    }

    fn failure(&self, trial: &[Injection], outcome: RunOutcome, attempts: usize, reproduced: usize) -> Failure {
        let faults = Vec::from_iter(trial.iter().map(Injection::to_string));
        let repeat =
            faults.iter().fold(self.options.command.clone(), |line, fault| line + " --replay " + &quote(fault));
        let RunOutcome { findings, timeline, log, .. } = outcome;
        Failure { findings, faults, repeat, timeline, log, log_file: None, attempts, reproduced }
    }
}
