//! One run: takes the steps of the scenario, and compares the state whenever the cluster has settled.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Error, Result, anyhow, bail};
use tokio::time::{sleep, timeout};

use super::fork::{Fork, Operator};
use super::outcome::{ApiUse, RunOutcome, RunRequest};
use super::steps::{self, FailureCause, RETRY_INTERVAL};
use super::supervisor::{Supervisor, TICK};
use super::timeline;
use super::writes::{SeenWrite, Write, is_lease};
use crate::oracle::{Finding, FindingKind, Recorder, StepEnd};
use crate::report::EntryKind;
use crate::scenario::{ObjectClient, Scenario, Step};

/// A run that does not know the expected state waits for so many quiet periods.
const CAUTION: u32 = 4;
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
    times: Vec<Duration>,
    /// The idle time from which the step's timeout counts.
    undisturbed_since: Duration,
    /// Whether the current step has a checkpoint already.
    is_recorded: bool,
    /// Whether an outage has kept the operator from finishing a step, and the state has differed since.
    has_skipped: bool,
    prevented: Option<String>,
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
        times: Vec::new(),
        undisturbed_since: Duration::ZERO,
        is_recorded: false,
        has_skipped: false,
        prevented: None,
    };

    for number in 0..=scenario.steps.len() {
        let began = driver.supervisor.now;
        let findings = driver.take_step(number).await?;
        driver.times.push(driver.supervisor.now - began);
        if let Some(findings) = findings {
            return Ok(driver.finish(findings));
        }
    }
    Ok(driver.finish(Vec::new()))
}

impl<'a> Driver<'a> {
    /// Returns the findings if the run ends with this step.
    async fn take_step(&mut self, number: usize) -> Result<Option<Vec<Finding>>> {
        self.number = number;
        self.is_recorded = false;
        self.undisturbed_since = self.supervisor.now;
        self.beginnings.push(self.fork.injector().elapsed());
        let performed = match self.scenario.step(number) {
            Some(step) => self.perform(step).await?,
            None => self.await_start().await?,
        };

        match performed {
            Performed::Failed(why) => return self.judge(StepEnd::Failed(why)).await.map(Some),
            Performed::Prevented(why) => {
                self.prevented = Some(self.describe(&why));
                self.supervisor.fired.fill(false);
                return Ok(Some(Vec::new()));
            }
            Performed::Done if !self.scenario.has_checkpoint(number) => return Ok(None),
            Performed::Done => {}
        }
        let mut findings = self.settle().await?;
        while findings.is_empty() && self.is_recorded && self.supervisor.restart_stale(number).await? {
            findings = self.settle().await?;
        }
        Ok(Some(findings).filter(|findings| !findings.is_empty()))
    }

    async fn sample(&mut self, recovery: Duration) -> Result<()> {
        self.supervisor.sample(self.recorder.last_change(), recovery).await?;
        if self.scenario.next_action(self.number).is_none() {
            self.supervisor.end_outage();
        }
        // A cluster that never becomes quiet must not prolong an outage for ever.
        let spent = self.supervisor.now - self.times.iter().sum::<Duration>();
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
        let limit = usual(self.number).zip(usual(0)).map(|(step, start)| 2 * step + start + self.request.patience);
        self.supervisor.now - self.undisturbed_since > limit.unwrap_or(self.timeout())
    }

    /// Whether the rest of the step is left out, because the operator stays down.
    fn skips(&mut self) -> bool {
        let skips = self.supervisor.is_down_until_next_step();
        self.has_skipped |= skips;
        skips
    }

    async fn await_start(&mut self) -> Result<Performed> {
        while !self.supervisor.is_up() && !self.skips() {
            self.tick().await?;
            let late = self
                .is_overdue()
                .then(|| "the operator does not call the API server of $KUBECONFIG, or is not ready".into());
            if let Some(why) = self.supervisor.crash_loop.clone().or(late) {
                return self.fail_start(why).map(Performed::Failed);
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
        if is_wait && self.skips() {
            return Ok(Performed::Done);
        }
        self.supervisor.end_outage();
        self.supervisor.begin_step(self.number).await;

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
            if let Some(why) = self.supervisor.crash_loop.clone().or(self.is_overdue().then_some(why)) {
                return Ok(Performed::Failed(why));
            }
            if is_wait && self.skips() {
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
        self.has_skipped || is_away && self.supervisor.fired.contains(&true)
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
            if !is_wait && self.is_overdue() {
                return Ok(Some(anyhow!("the step did not end in time")));
            }
        }
    }

    /// Waits until the cluster is quiet in the expected state, or has stayed in another one for long.
    async fn settle(&mut self) -> Result<Vec<Finding>> {
        self.supervisor.restart_quiet_time();
        let mut needed = Duration::ZERO;
        loop {
            self.tick().await?;
            if let Some(why) = self.supervisor.crash_loop.clone() {
                return self.judge(StepEnd::Failed(self.fail_start(why)?)).await;
            }
            let quiet = self.supervisor.quiet_time();
            if quiet.is_zero() && self.is_overdue() {
                return self.judge(StepEnd::Busy).await;
            }
            if quiet < self.request.quiet_period {
                needed = Duration::ZERO;
                continue;
            }
            if self.skips() {
                return Ok(Vec::new());
            }
            if !self.supervisor.is_up() || self.supervisor.is_disturbed() {
                if self.is_overdue() && quiet > self.request.patience {
                    return self.judge(StepEnd::Failed("the operator does not become ready again".into())).await;
                }
                continue;
            }

            if quiet >= needed {
                let findings = self.judge(StepEnd::Settled).await?;
                needed = self.needed_quiet_time(&findings);
                if quiet >= needed {
                    self.has_skipped = self.has_skipped && !self.is_as_expected();
                    return Ok(findings);
                }
            }
        }
    }

    fn needed_quiet_time(&self, findings: &[Finding]) -> Duration {
        let RunRequest { quiet_period, patience, known, .. } = self.request;
        let cautious = CAUTION * *quiet_period;
        match findings.first() {
            _ if self.request.slow_step == Some(self.number) => *patience,
            Some(worst) if known.contains(&worst.signature) => cautious,
            Some(_) => *patience,
            None if self.is_as_expected() => *quiet_period,
            None => cautious,
        }
    }

    /// Whether a state without findings is known to be the final one of its step.
    fn is_as_expected(&self) -> bool {
        let Some(baseline) = &self.request.baseline else { return false };
        let was_compared = !self.request.faults.is_empty() && !self.has_skipped;
        was_compared || baseline.judge_last(&self.recorder.observation()).is_empty()
    }

    async fn judge(&mut self, end: StepEnd) -> Result<Vec<Finding>> {
        let is_lenient = self.has_skipped && end == StepEnd::Settled;
        if std::mem::replace(&mut self.is_recorded, true) {
            self.recorder.retake(end).await?;
        } else {
            self.recorder.checkpoint(&self.scenario.label(self.number), end).await?;
        }

        let observation = self.recorder.observation();
        let Some(baseline) = self.request.baseline.as_ref().filter(|_| !self.request.faults.is_empty()) else {
            return Ok(observation.findings());
        };
        let mut findings = baseline.judge_last(&observation);
        // An operator that has missed a step rightly lacks its traces, such as a revision or a counter.
        let needs_same_history = [FindingKind::MissingObject, FindingKind::DifferentField];
        findings.retain(|finding| !is_lenient || !needs_same_history.contains(&finding.kind));
        Ok(findings)
    }

    fn finish(self, findings: Vec<Finding>) -> RunOutcome {
        let requests = self.fork.injector().trace().requests;
        let writes = requests.iter().filter_map(|request| {
            let step = self.beginnings.partition_point(|began| *began <= request.at).saturating_sub(1);
            let is_ignored = self.scenario.ignore.iter().any(|rule| rule.covers_request(request));
            Some(SeenWrite { write: Write::of(request)?, step, is_ignored, has_precondition: request.has_precondition })
        });
        let uses = ApiUse {
            watches: requests.iter().any(|request| request.verb == "watch"),
            leases: requests.iter().any(|request| is_lease(request) && request.changed),
            stale_reads: requests.iter().any(|request| request.may_be_stale),
        };

        let mut outcome =
            RunOutcome { writes: writes.collect(), uses, findings, prevented: self.prevented, ..RunOutcome::default() };
        if !outcome.findings.is_empty() {
            outcome.log = self.recorder.redact(&self.supervisor.log());
            outcome.timeline = timeline::merge(self.supervisor.events, &requests);
        }
        let observation = self.recorder.observation();
        RunOutcome { observation, fired: self.supervisor.fired, times: self.times, ..outcome }
    }
}
