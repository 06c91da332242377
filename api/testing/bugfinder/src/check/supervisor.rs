//! Keeps the operator running as a kubelet would, causes and ends the faults of a run, and measures idle time.
//!
//! All waits of a run are in idle time, which nearly stands still while a thread of the operator or of the cluster is
//! runnable. So a loaded machine makes a run slower, and does not change its result.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::fork::{Fork, Operator};
use super::injection::{FaultKind, Injection};
use super::leases;
use super::outcome::RunRequest;
use super::settling::{FailedRequests, Signs};
use super::writes::Write;
use crate::faults::{Fault, Plan};
use crate::oracle::Recorder;
use crate::report::{Entry, EntryKind};

/// Time between two samples.
pub(super) const TICK: Duration = Duration::from_millis(25);
/// A sample with a runnable thread counts so many times less. It must count, because an operator may spin.
const BUSY_DIVISOR: u32 = 10;
/// Longest hold of watches. An operator with a stale cache may write without end.
const MAX_HOLD: Duration = Duration::from_secs(3);
/// Quiet time after which fewer watches than before are accepted. client-go pauses up to 1.6 s before it lists again.
const REWATCH_TIME: Duration = Duration::from_secs(2);
/// Longest wait for the exit of a leader without a lease. client-go gives up after 10 s and one more attempt.
const RENEW_DEADLINE: Duration = Duration::from_secs(13);
/// Longest wait until the write of a crash is applied.
const CRASH_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay of the first restart after an exit. It doubles with each further one in a step.
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// Exits in one step after which the operator is not started again.
const MAX_EXITS: u32 = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Until it has made more than these requests, and is ready.
    Starting {
        requests: u64,
    },
    Running,
    BackOff {
        until: Duration,
    },
    /// Until the cluster is quiet.
    Down,
    /// Until the next step that changes something.
    DownUntilNextStep,
}

pub(super) struct Supervisor<'a> {
    fork: &'a dyn Fork,
    operator: &'a mut dyn Operator,
    faults: &'a [Injection],
    /// The index of the fault for each of the injector's rules.
    rules: Vec<usize>,
    phase: Phase,
    held_since: Option<Duration>,
    lease_lost_at: Option<Duration>,
    /// Open watches while the operator last ran undisturbed, and the most since the disturbance.
    usual_watches: usize,
    watches: usize,
    /// Open watches at the last sample.
    sampled_watches: usize,
    exits: u32,
    last_change: Option<Instant>,
    last_progress: Option<Instant>,
    quiet_since: Duration,
    progress_at: Duration,
    request_at: Duration,
    /// The operator's requests so far, and the entries of the trace that `failed` has seen.
    requests: u64,
    traced: usize,
    failed: FailedRequests,
    is_recovering: bool,
    /// The last sample, and the real time that the operator has slept since the last progress. Its timers run in
    /// real time, of which a loaded machine makes less idle time.
    sampled_at: Instant,
    slept: Duration,
    /// The longest such time after which the cluster has gone on.
    pub longest_pause: Duration,
    /// The status of each exit that no fault calls for.
    pub exit_statuses: Vec<String>,
    /// Idle time since the start.
    pub now: Duration,
    pub fired: Vec<bool>,
    pub events: Vec<Entry>,
    /// Why the operator is not started again.
    pub crash_loop: Option<String>,
}

impl<'a> Supervisor<'a> {
    /// Sets the rules, and starts the operator.
    pub async fn start(
        fork: &'a dyn Fork,
        operator: &'a mut dyn Operator,
        request: &'a RunRequest,
    ) -> Result<Supervisor<'a>> {
        let from_start = |fault: &Injection| if fault.step.is_none() { fault.rule() } else { Ok(None) };
        let rules = request.faults.iter().map(from_start).collect::<Result<Vec<_>>>()?;
        fork.injector().observe(operator.clients());
        fork.injector().set_plan(Plan::new(0, rules.iter().flatten().cloned().collect()));

        let mut supervisor = Supervisor {
            fork,
            operator,
            faults: &request.faults,
            rules: (0..rules.len()).filter(|at| rules[*at].is_some()).collect(),
            phase: Phase::Down,
            held_since: None,
            lease_lost_at: None,
            usual_watches: 0,
            watches: 0,
            sampled_watches: 0,
            exits: 0,
            last_change: None,
            last_progress: None,
            quiet_since: Duration::ZERO,
            progress_at: Duration::ZERO,
            request_at: Duration::ZERO,
            requests: 0,
            traced: 0,
            failed: FailedRequests::default(),
            is_recovering: false,
            sampled_at: Instant::now(),
            slept: Duration::ZERO,
            longest_pause: Duration::ZERO,
            exit_statuses: Vec::new(),
            now: Duration::ZERO,
            fired: vec![false; rules.len()],
            events: Vec::new(),
            crash_loop: None,
        };
        supervisor.start_operator().await?;
        Ok(supervisor)
    }

    pub fn log(&self) -> String {
        self.operator.log()
    }

    pub fn record(&mut self, kind: EntryKind, text: impl Into<String>) {
        self.events.push(Entry { at: self.fork.injector().elapsed(), kind, text: text.into(), result: String::new() });
        self.is_recovering |= matches!(kind, EntryKind::Fault | EntryKind::Crash);
        self.restart_quiet_time();
    }

    pub fn restart_quiet_time(&mut self) {
        self.quiet_since = self.now;
        self.progress_at = self.now;
        self.slept = Duration::ZERO;
    }

    /// The signs of work during a wait that began at `began`.
    pub fn signs(&self, began: Duration) -> Signs {
        Signs {
            since_change: self.quiet_time(),
            since_progress: self.now - self.progress_at,
            since_request: self.now - self.request_at,
            since_failure: self.failed.newest().map(|at| self.now - at),
            waited: self.now - began,
            is_recovering: self.is_recovering,
        }
    }

    /// Takes the faults so far as answered. Returns whether a failed request has not been repeated.
    pub fn end_recovery(&mut self) -> bool {
        self.is_recovering = false;
        self.failed.forget()
    }

    /// Idle time since the last change.
    pub fn quiet_time(&self) -> Duration {
        self.now - self.quiet_since
    }

    pub fn is_down_until_next_step(&self) -> bool {
        self.phase == Phase::DownUntilNextStep
    }

    /// Whether the operator is ready, and has opened its watches.
    pub fn is_up(&self) -> bool {
        self.phase == Phase::Running && (self.watches >= self.usual_watches || self.quiet_time() >= REWATCH_TIME)
    }

    /// Whether a fault still lasts.
    pub fn is_disturbed(&self) -> bool {
        self.held_since.is_some()
            || self.lease_lost_at.is_some()
            || matches!(self.phase, Phase::Down | Phase::DownUntilNextStep)
    }

    /// Takes a sample, one [`TICK`] or more after the last. Outages and holds end after the quiet time `recovery`.
    pub async fn sample(&mut self, recorder: &Recorder, recovery: Duration) -> Result<()> {
        let last_progress = recorder.last_progress();
        let last_change = recorder.last_change();
        let activity = self.fork.injector().activity();
        let has_changed = self.last_change.replace(last_change) != Some(last_change);
        let is_asleep = has_changed || !self.operator.is_runnable();
        let interval = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed();
        if is_asleep && activity.in_flight == 0 {
            self.slept += interval;
        }
        let is_waiting = has_changed || is_asleep && !self.fork.is_runnable();
        self.now += if is_waiting { TICK } else { TICK / BUSY_DIVISOR };
        let has_new_watch =
            self.phase == Phase::Running && self.held_since.is_none() && activity.open_watches > self.watches;
        if has_new_watch {
            self.watches = activity.open_watches;
        }
        // A hold must outlast the filling of caches, or the operator never acts on the stale state.
        let earlier_watches = std::mem::replace(&mut self.sampled_watches, activity.open_watches);
        let is_filling_caches = self.held_since.is_some() && activity.open_watches > earlier_watches;
        // A new watch also ends a pause: controller-runtime opens one at its first read of a kind.
        if self.last_progress.replace(last_progress) != Some(last_progress) || has_new_watch {
            self.longest_pause = self.longest_pause.max(self.slept);
            self.restart_quiet_time();
        } else if has_changed || is_filling_caches {
            self.quiet_since = self.now;
        }
        if std::mem::replace(&mut self.requests, activity.requests) != activity.requests || activity.in_flight > 0 {
            self.request_at = self.now;
        }

        self.follow_requests();
        self.follow_rules().await?;
        self.follow_process(activity.requests).await?;
        self.lease_lost_at = self.lease_lost_at.filter(|at| self.now - *at < RENEW_DEADLINE);
        self.recover(recovery).await
    }

    fn follow_requests(&mut self) {
        if self.rules.is_empty() {
            return;
        }
        for request in self.fork.injector().requests_since(self.traced) {
            self.traced += 1;
            if self.failed.follow(request, self.now) {
                self.restart_quiet_time();
            }
        }
    }

    /// Reacts to the rules that have fired since the last sample.
    async fn follow_rules(&mut self) -> Result<()> {
        for (at, count) in self.rules.clone().into_iter().zip(self.fork.injector().injected()) {
            if count == 0 || std::mem::replace(&mut self.fired[at], true) {
                continue;
            }
            self.restart_quiet_time();
            self.is_recovering = true;
            if matches!(self.faults[at].kind, FaultKind::Crash | FaultKind::Outage) {
                let _ = tokio::time::timeout(CRASH_TIMEOUT, self.fork.injector().crashed()).await;
            }
            match self.faults[at].kind {
                FaultKind::Crash => {
                    self.kill("the operator is killed").await;
                    self.start_operator().await?;
                }
                FaultKind::Outage => {
                    self.kill("the operator is killed, and stays down during the next step").await;
                    self.phase = Phase::DownUntilNextStep;
                }
                FaultKind::LoseLease => self.lease_lost_at = Some(self.now),
                kind if kind.holds_watches() => self.held_since = Some(self.now),
                _ => {}
            }
        }
        Ok(())
    }

    async fn follow_process(&mut self, requests: u64) -> Result<()> {
        if let Some(status) = self.operator.exit_status() {
            self.kill(&format!("the operator ends ({status})")).await;
            self.phase = Phase::BackOff { until: self.now + RESTART_DELAY * (1 << self.exits.min(MAX_EXITS)) };
            self.exits += 1;
            let mut faults = self.faults.iter().zip(&self.fired);
            if !faults.any(|(fault, fired)| *fired && fault.kind == FaultKind::LoseLease) {
                self.exit_statuses.push(status.clone());
            }
            self.crash_loop = (self.exits >= MAX_EXITS).then(|| format!("the operator keeps exiting ({status})"));
        }
        match self.phase {
            Phase::BackOff { until } if self.now >= until => self.start_operator().await?,
            Phase::Starting { requests: before } if requests > before && self.operator.is_ready().await => {
                self.phase = Phase::Running;
                self.held_since = self.held_since.and(Some(self.now));
                self.restart_quiet_time();
            }
            _ => {}
        }
        Ok(())
    }

    async fn recover(&mut self, recovery: Duration) -> Result<()> {
        let is_quiet = self.quiet_time() >= recovery;
        let is_over =
            |since: Duration| is_quiet && self.phase == Phase::Running || self.now - since > MAX_HOLD.max(recovery);
        if self.held_since.is_some_and(is_over) {
            self.held_since = None;
            self.fork.injector().release_watches();
            self.record(EntryKind::Fault, "the operator's watches catch up");
            self.expect_watches();
            // Expired watches must close before the open ones are counted.
            tokio::time::sleep(TICK).await;
        }
        if is_quiet && self.phase == Phase::Down {
            self.start_operator().await?;
        }
        Ok(())
    }

    fn expect_watches(&mut self) {
        self.usual_watches = self.usual_watches.max(std::mem::take(&mut self.watches));
    }

    async fn kill(&mut self, why: &str) {
        self.record(EntryKind::Crash, why);
        self.operator.kill().await;
        self.phase = Phase::Down;
        self.lease_lost_at = None;
        // The next process knows nothing of the failures of this one.
        self.follow_requests();
        self.failed.forget();
        self.expect_watches();
    }

    async fn start_operator(&mut self) -> Result<()> {
        leases::release(self.fork).await;
        self.fork.injector().resume();
        self.phase = Phase::Starting { requests: self.fork.injector().activity().requests };
        self.record(EntryKind::Start, "the operator starts");
        self.operator.start()
    }

    /// Makes the operator reconcile everything.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill("the operator is restarted").await;
        self.start_operator().await
    }

    /// Lets an outage end when the cluster is quiet the next time.
    pub fn end_outage(&mut self) {
        if self.is_down_until_next_step() {
            self.phase = Phase::Down;
        }
    }

    /// Causes the faults that begin with a step.
    pub async fn begin_step(&mut self, number: usize) -> Result<()> {
        self.exits = 0;
        if self.is_up() && !self.is_disturbed() {
            self.usual_watches = 0;
        }
        let faults = self.faults.iter().enumerate();
        for (at, fault) in faults.filter(|(_, fault)| fault.step == Some(number)) {
            if let Some(rule) = fault.rule()? {
                self.fork.injector().add_rule(rule);
                self.rules.push(at);
            }
            let of = "*".into();
            let by = Duration::from_secs(3600);
            self.fired[at] = match fault.kind {
                FaultKind::StaleCache => self.hold(Fault::HoldWatch { of, by }, "the operator's watches fall behind"),
                FaultKind::ExpiredWatch => {
                    self.hold(Fault::ExpireWatch { of, by }, "the operator's watches stall, and will expire")
                }
                FaultKind::Outage => {
                    self.kill("the operator is killed, and stays down during the next step").await;
                    true
                }
                FaultKind::MissedStep => {
                    self.kill("the operator is killed, and stays down during the next two steps").await;
                    self.phase = Phase::DownUntilNextStep;
                    true
                }
                _ => false,
            };
        }
        Ok(())
    }

    /// Returns whether a watch was open.
    fn hold(&mut self, fault: Fault, text: &str) -> bool {
        self.held_since = Some(self.now);
        self.record(EntryKind::Fault, text);
        self.fork.injector().disturb_watches(fault) > 0
    }

    /// Causes a stale restart if one is due after this step, and returns its kind. `before_action` is the revision
    /// from before the last step that has changed something.
    pub async fn restart_stale(&mut self, number: usize, before_action: i64) -> Result<Option<FaultKind>> {
        let faults = self.faults.iter().enumerate();
        for (at, fault) in faults.filter(|(_, fault)| fault.step == Some(number)) {
            if self.fired[at] || !matches!(fault.kind, FaultKind::StaleRestart | FaultKind::StaleSpec) {
                continue;
            }
            let (revision, moment) = match &fault.write {
                Some(point) => {
                    let requests = self.fork.injector().trace().requests;
                    let mut matches =
                        requests.iter().filter(|one| Write::of(one).is_some_and(|write| point.pattern.matches(&write)));
                    let Some(request) = matches.nth(point.occurrence - 1) else { continue };
                    (request.revision - 1, format!("the write at {:.2} s", request.at.as_secs_f64()))
                }
                None => (before_action, "the step".to_owned()),
            };

            self.fired[at] = true;
            self.kill("the operator is killed").await;
            let stale = if fault.kind == FaultKind::StaleSpec {
                self.fork.injector().rewind_custom_resources(revision);
                "custom resources"
            } else {
                self.fork.injector().rewind(revision);
                "state"
            };
            self.held_since = Some(self.now);
            self.record(EntryKind::Fault, format!("its next API server has the {stale} from before {moment}"));
            return self.start_operator().await.map(|()| Some(fault.kind));
        }
        Ok(None)
    }
}
