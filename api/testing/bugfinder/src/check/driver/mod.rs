//! One run: takes the steps of the scenario, and compares the state whenever the cluster has settled.

mod children;
mod drift;
mod experiments;
mod finish;
mod health;
mod second_object;
mod settle;

use std::pin::pin;
use std::time::Duration;

use anyhow::{Error, Result, anyhow, bail};
use tokio::time::{sleep, timeout};

use super::fork::{Fork, Operator};
use super::injection::FaultKind;
use super::outcome::{RunOutcome, RunRequest};
use super::settling::CAUTION;
use super::steps::{self, FailureCause, RETRY_INTERVAL};
use super::supervisor::{Supervisor, TICK};
use crate::oracle::{Finding, FindingKind, Gap, Observation, Recorder, StepEnd};
use crate::report::EntryKind;
use crate::scenario::{ObjectClient, Scenario, Step};

/// Longest idle time until the operator is ready, and then until it is quiet.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Lines of the log in the error of an operator that does not start.
const LOG_LINES: usize = 15;

/// How an action has ended.
enum Performed {
    Done,
    Failed(String),
    /// It needs the operator, which a fault keeps from working. That is no bug.
    Prevented(String),
}

struct Driver<'a> {
    fork: &'a dyn Fork,
    objects: &'a ObjectClient,
    scenario: &'a Scenario,
    request: &'a RunRequest,
    supervisor: Supervisor<'a>,
    recorder: Recorder,
    /// The current step.
    number: usize,
    /// When each step began, by the clock of the trace.
    beginnings: Vec<Duration>,
    /// The same for the current step in idle time, and the operator's changes until then.
    began: Duration,
    earlier_changes: u64,
    /// The revision from before the last step that has changed something.
    before_action: i64,
    /// The idle time from which the step's timeout counts.
    undisturbed_since: Duration,
    /// Whether the current step has a checkpoint already.
    is_recorded: bool,
    /// The end of the long wait, once it has begun.
    prolonged_until: Option<Duration>,
    /// What the operator has missed. It is forgotten when the state equals that of a clean run.
    gap: Gap,
    /// The first panic or unexpected exit.
    crash: Option<Finding>,
    /// The exits before the first step. Some operators restart once they have made their certificates.
    startup_exits: usize,
    /// The parts that are known before the end.
    outcome: RunOutcome,
}

/// Runs the steps until the first lasting difference. The caller ends the operator.
///
/// # Errors
/// If the operator does not start, the cluster fails, or it refuses a step of one of the first clean runs.
pub async fn execute(
    fork: &dyn Fork,
    operator: &mut dyn Operator,
    scenario: &Scenario,
    request: &RunRequest,
) -> Result<RunOutcome> {
    let objects = ObjectClient::new(fork.admin().clone());
    let mut driver = Driver {
        recorder: Recorder::start(fork.store(), &scenario.ignore).await?,
        supervisor: Supervisor::start(fork, operator, request).await?,
        fork,
        objects: &objects,
        scenario,
        request,
        number: 0,
        beginnings: Vec::new(),
        began: Duration::ZERO,
        earlier_changes: 0,
        before_action: 0,
        undisturbed_since: Duration::ZERO,
        is_recorded: false,
        prolonged_until: None,
        gap: Gap::None,
        crash: None,
        startup_exits: 0,
        outcome: RunOutcome::default(),
    };

    for number in 0..=scenario.steps.len() {
        let findings = driver.take_step(number).await?;
        driver.end_step();
        if let Some(findings) = findings {
            return Ok(driver.finish(findings));
        }
        if let Some(experiments) = request.experiments.as_ref().filter(|experiments| experiments.step == number) {
            let findings = Box::pin(driver.run_experiments(&experiments.list)).await?;
            return Ok(driver.finish(findings));
        }
        if request.baseline.is_none() && number > 0 && scenario.has_checkpoint(number) {
            driver.propose_experiments().await;
        }
    }

    for (number, step) in (1..).zip(&scenario.steps) {
        if steps::is_vacuous(&driver.recorder, step).await? {
            driver.outcome.vacuous_steps.insert(number);
        }
    }
    let baseline = request.baseline.as_ref().filter(|_| !request.faults.is_empty());
    if baseline.is_some_and(|baseline| baseline.is_empty_for(&driver.observation())) {
        let why = "the comparison: the objects were deleted before they had the status of the clean runs";
        driver.outcome.prevented = Some(why.into());
    }
    Ok(driver.finish(Vec::new()))
}

impl<'a> Driver<'a> {
    /// Returns the findings if the run ends with this step.
    async fn take_step(&mut self, number: usize) -> Result<Option<Vec<Finding>>> {
        self.number = number;
        self.is_recorded = false;
        self.prolonged_until = None;
        self.began = self.supervisor.now;
        self.undisturbed_since = self.supervisor.now;
        self.earlier_changes = self.fork.injector().activity().changes;
        self.beginnings.push(self.fork.injector().elapsed());
        self.recorder.begin_step();
        let performed = match self.scenario.step(number) {
            Some(step) => self.perform(step).await?,
            None => self.await_start().await?,
        };

        match performed {
            Performed::Failed(why) => {
                let findings = self.judge(StepEnd::Failed(why.clone())).await?;
                if !self.awaits_trace(&findings) {
                    return Ok(Some(findings));
                }
                self.outcome.prevented = Some(self.describe(&why));
                return Ok(Some(Vec::new()));
            }
            Performed::Prevented(why) => {
                self.outcome.prevented = Some(self.describe(&why));
                return Ok(Some(Vec::new()));
            }
            Performed::Done if !self.scenario.has_checkpoint(number) => return Ok(None),
            Performed::Done => {}
        }

        let mut findings = self.settle().await?;
        while findings.is_empty()
            && self.is_recorded
            && let Some(kind) = self.supervisor.restart_stale(number, self.before_action).await?
        {
            if kind == FaultKind::StaleSpec {
                self.gap = self.gap.max(Gap::RevertedSpec);
            }
            findings = self.settle().await?;
        }
        Ok(Some(findings).filter(|findings| !findings.is_empty()))
    }

    /// Whether a `wait` has failed although the state is right. It then expects a trace of the usual history.
    fn awaits_trace(&self, findings: &[Finding]) -> bool {
        matches!(self.gap, Gap::MissedSpec | Gap::RevertedSpec)
            && self.scenario.is_wait(self.number)
            && self.supervisor.crash_loop.is_none()
            && findings.iter().all(|finding| finding.kind == FindingKind::IncompleteStep)
    }

    fn end_step(&mut self) {
        // The wait of a slow step for late work is no part of its usual time.
        let signs = self.supervisor.signs(self.began);
        let surplus = signs.since_progress.saturating_sub(self.request.waits(self.number).cautious());
        let is_slow = self.request.slow_steps.contains(&self.number);
        self.outcome.times.push(if is_slow { signs.waited.saturating_sub(surplus) } else { signs.waited });

        self.look_for_crash();
    }

    async fn sample(&mut self, recovery: Duration) -> Result<()> {
        self.supervisor.sample(&self.recorder, recovery).await?;
        if self.scenario.next_action(self.number).is_none() {
            self.supervisor.end_outage();
        }
        // A cluster that never becomes quiet must not prolong an outage for ever.
        let spent = self.supervisor.now - self.began;
        if self.supervisor.is_disturbed() && spent < self.timeout() {
            self.undisturbed_since = self.supervisor.now;
        }
        Ok(())
    }

    async fn tick(&mut self) -> Result<()> {
        sleep(TICK).await;
        self.sample(self.request.quiet_period).await
    }

    fn timeout(&self) -> Duration {
        self.scenario.step(self.number).map_or(START_TIMEOUT, |step| step.timeout)
    }

    /// With faults, a step may take the patience longer than twice its usual time. A restart adds the time of a start.
    fn is_overdue(&self) -> bool {
        let usual = |number| self.request.usual_times.get(number).copied().filter(|_| !self.request.faults.is_empty());
        if let Some(until) = self.prolonged_until {
            return self.supervisor.now > until + 2 * usual(self.number).unwrap_or_default();
        }
        let limit = usual(self.number).zip(usual(0)).map(|(step, start)| 2 * step + start + self.request.patience);
        self.supervisor.now - self.undisturbed_since > limit.unwrap_or(self.timeout())
    }

    /// Whether the rest of the step is left out, because the operator stays down.
    async fn skips(&mut self) -> Result<bool> {
        if !self.supervisor.is_down_until_next_step() {
            return Ok(false);
        }
        // The next step relies on the end of a deletion: applying to an object that is about to go has no effect.
        if self.recorder.is_finalizing().await? {
            self.supervisor.end_outage();
            return Ok(false);
        }

        let action = Some(self.scenario.last_action(self.number));
        let is_whole =
            self.request.faults.iter().any(|fault| fault.kind == FaultKind::MissedStep && fault.step == action);
        let of_spec = if is_whole { Gap::MissedSpec } else { Gap::InterruptedSpec };
        self.gap = self.gap.max(if self.scenario.can_be_missed(self.number) { of_spec } else { Gap::MissedEvent });
        self.discard_checkpoint();
        Ok(true)
    }

    async fn await_start(&mut self) -> Result<Performed> {
        while !self.supervisor.is_up() && !self.skips().await? {
            self.tick().await?;
            if let Some(why) = self.supervisor.crash_loop.clone() {
                return self.fail_start(why).map(Performed::Failed);
            }
            let why = "the operator does not call the API server of $KUBECONFIG, or is not ready";
            if self.is_overdue() && !self.waits_longer(StepEnd::Failed(why.into())).await? {
                return self.fail_start(why.into()).map(Performed::Failed);
            }
        }
        Ok(Performed::Done)
    }

    /// An operator that does not start without faults cannot be checked.
    fn fail_start(&self, why: String) -> Result<String> {
        if self.number > 0 || !self.request.faults.is_empty() {
            return Ok(why);
        }
        let log = self.recorder.redact(&self.supervisor.log());
        let lines = Vec::from_iter(log.lines());
        bail!("{why}; the end of its output:\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
    }

    async fn perform(&mut self, step: &'a Step) -> Result<Performed> {
        let is_wait = self.scenario.is_wait(self.number);
        if is_wait && self.skips().await? {
            return Ok(Performed::Done);
        }
        if !is_wait {
            self.before_action = self.recorder.revision().await?;
        }
        self.supervisor.end_outage();
        self.supervisor.begin_step(self.number).await?;

        self.supervisor.record(EntryKind::Step, self.scenario.label(self.number));

        loop {
            let Some(error) = self.attempt(step).await? else { return Ok(Performed::Done) };
            let cause = FailureCause::of(&error);
            let why = format!("{error:#}");
            let is_refused = !steps::is_transient(step, cause) && !self.is_overdue();
            // The operator may still install a definition.
            let has_waited = self.is_overdue() || self.supervisor.quiet_time() > self.request.patience;
            if self.request.baseline.is_none() && (is_refused || has_waited && cause == FailureCause::UnknownKind) {
                bail!(self.describe(&why));
            }
            if is_refused {
                return Ok(if self.is_prevented(cause) { Performed::Prevented(why) } else { Performed::Failed(why) });
            }
            if let Some(why) = self.supervisor.crash_loop.clone() {
                return Ok(Performed::Failed(why));
            }
            let can_repeat = steps::is_transient(step, cause);
            if self.is_overdue() && !(can_repeat && self.waits_longer(StepEnd::Failed(why.clone())).await?) {
                return Ok(Performed::Failed(why));
            }
            if is_wait && self.skips().await? {
                return Ok(Performed::Done);
            }

            self.supervisor.end_outage();
            for _ in 0..RETRY_INTERVAL.as_millis() / TICK.as_millis() {
                self.tick().await?;
            }
        }
    }

    fn describe(&self, error: &str) -> String {
        format!("{}: {}", self.scenario.label(self.number), self.recorder.redact(error))
    }

    /// Whether a step has failed before the operator could recover from a fault.
    fn is_prevented(&self, cause: FailureCause) -> bool {
        let is_away = self.supervisor.is_disturbed() || !self.supervisor.is_up() || cause == FailureCause::WebhookDown;
        self.gap != Gap::None || is_away && self.supervisor.fired.contains(&true)
    }

    /// Supervises the operator during one attempt, and returns why that has failed.
    async fn attempt(&mut self, step: &'a Step) -> Result<Option<Error>> {
        let mut attempt = pin!(steps::attempt(self.fork, self.objects, step));
        let is_wait = self.scenario.is_wait(self.number);
        loop {
            if let Ok(result) = timeout(TICK, &mut attempt).await {
                return Ok(result.err());
            }
            // A command may wait for the operator, so its faults must end at some time.
            let recovery = CAUTION * self.request.quiet_period;
            self.sample(recovery).await?;
            if !is_wait && self.supervisor.quiet_time() >= recovery {
                self.supervisor.end_outage();
            }
            let why = "the step did not end in time";
            if !is_wait && self.is_overdue() && !self.waits_longer(StepEnd::Failed(why.into())).await? {
                return Ok(Some(anyhow!(why)));
            }
        }
    }

    fn discard_checkpoint(&mut self) {
        if std::mem::take(&mut self.is_recorded) {
            self.recorder.discard();
        }
    }

    fn observation(&self) -> Observation {
        let mut observation = self.recorder.observation();
        observation.gap = self.gap;
        observation.has_start = self.scenario.has_checkpoint(0);
        observation
    }

    async fn judge(&mut self, end: StepEnd) -> Result<Vec<Finding>> {
        let has_waited = end != StepEnd::Settled || self.request.slow_steps.contains(&self.number);
        if std::mem::replace(&mut self.is_recorded, true) {
            self.recorder.retake(end).await?;
        } else {
            self.recorder.checkpoint(&self.scenario.label(self.number), end).await?;
        }

        let observation = self.observation();
        match self.request.baseline.as_ref().filter(|_| !self.request.faults.is_empty()) {
            Some(baseline) => Ok(baseline.judge_last(&observation)),
            None if has_waited && self.request.baseline.is_none() => Ok(self.findings_without_faults(observation)),
            None => Ok(observation.findings()),
        }
    }
}
