//! The wait at the end of a step, and the long wait that a new difference gets.

use std::time::Duration;

use anyhow::Result;

use super::Driver;
use crate::check::outcome::RunRequest;
use crate::check::settling::Verdict;
use crate::oracle::{Finding, Gap, StepEnd};

/// An operator that has made more changes in a step is not waiting for a retry, and gets no long wait.
const MAX_CHANGES: u64 = 2_000;

impl Driver<'_> {
    /// Waits until the operator has settled, and returns the findings of that state.
    pub(super) async fn settle(&mut self) -> Result<Vec<Finding>> {
        let waits = self.request.waits(self.number);
        let began = self.supervisor.now;
        self.supervisor.restart_quiet_time();
        self.supervisor.longest_pause = Duration::ZERO;
        // After a long wait with a good end, the next difference gets one of its own.
        if self.prolonged_until.take().is_some() {
            self.undisturbed_since = began;
        }

        let mut verdict = None;
        loop {
            self.tick().await?;
            if let Some(why) = self.supervisor.crash_loop.clone() {
                return self.judge(StepEnd::Failed(self.fail_start(why)?)).await;
            }
            let signs = self.supervisor.signs(began);
            if signs.since_change.is_zero() && self.is_overdue() && !self.waits_longer(StepEnd::Busy).await? {
                return self.judge(StepEnd::Busy).await;
            }
            if signs.since_change < waits.quiet_period {
                verdict = None;
                continue;
            }
            if self.skips().await? {
                return Ok(Vec::new());
            }
            if !self.supervisor.is_up() || self.supervisor.is_disturbed() {
                let end = StepEnd::Failed("the operator does not become ready again".into());
                if self.is_overdue() && signs.since_change > waits.patience && !self.waits_longer(end.clone()).await? {
                    return self.judge(end).await;
                }
                continue;
            }

            // Late work that a probe finds does not count against the step's timeout.
            if verdict == Some(Verdict::Probing) && signs.since_change >= waits.cautious() {
                self.undisturbed_since = self.supervisor.now;
            }
            let is_prolonged = self.prolonged_until.is_some_and(|until| self.supervisor.now < until);
            let has_settled = |verdict| {
                waits.has_settled(verdict, &signs)
                    && !(matches!(verdict, Verdict::Different | Verdict::Probing) && is_prolonged)
            };
            if verdict.is_some_and(|verdict| !has_settled(verdict)) {
                continue;
            }

            let findings = self.judge(StepEnd::Settled).await?;
            let current = *verdict.insert(self.verdict(&findings));
            if has_settled(current) && !self.prolong(&findings) {
                if current == Verdict::Probing && waits.is_endless(&signs) {
                    self.outcome.endless_steps.insert(self.number);
                } else {
                    self.outcome.pauses.insert(self.number, self.supervisor.longest_pause);
                }
                self.outcome.lacks_retry |= self.supervisor.end_recovery();
                if findings.is_empty() {
                    self.close_gap();
                }
                return Ok(findings);
            }
        }
    }

    fn verdict(&self, findings: &[Finding]) -> Verdict {
        let was_compared = !self.request.faults.is_empty() && self.gap == Gap::None;
        match findings.first() {
            _ if self.request.slow_steps.contains(&self.number) => Verdict::Probing,
            Some(worst) if self.request.known.contains(&worst.signature) => Verdict::Uncertain,
            Some(_) => Verdict::Different,
            None if was_compared || self.strict_findings().is_some_and(|all| all.is_empty()) => Verdict::Expected,
            None => Verdict::Uncertain,
        }
    }

    /// The findings of the newest checkpoint if no gap excuses any. `None` without a baseline.
    fn strict_findings(&self) -> Option<Vec<Finding>> {
        Some(self.request.baseline.as_ref()?.judge_last(&self.recorder.observation()))
    }

    /// Forgets a gap that has left no traces, or notes these.
    fn close_gap(&mut self) {
        if self.gap == Gap::None {
            return;
        }
        let excused = self.strict_findings().unwrap_or_default();
        if excused.is_empty() {
            self.gap = Gap::None;
        }
        self.outcome.excused.extend(excused.into_iter().map(|finding| finding.message));
    }

    fn may_prolong(&self) -> bool {
        self.request.long_wait > self.request.patience
            && self.prolonged_until.is_none()
            && self.fork.injector().activity().changes - self.earlier_changes <= MAX_CHANGES
    }

    /// Begins the long wait if findings that have outlasted the patience are new, and returns whether it has.
    fn prolong(&mut self, findings: &[Finding]) -> bool {
        let RunRequest { known, suspected, long_wait, patience, .. } = self.request;
        let is_new = |worst: &Finding| !known.contains(&worst.signature) && !suspected.contains(&worst.signature);
        let begins = self.may_prolong() && findings.first().is_some_and(is_new);
        if begins {
            self.prolonged_until = Some(self.supervisor.now + (*long_wait - *patience));
        }
        begins
    }

    /// The same for a step that is overdue, and would end in this way.
    pub(super) async fn waits_longer(&mut self, end: StepEnd) -> Result<bool> {
        if self.request.faults.is_empty() || !self.may_prolong() {
            return Ok(false);
        }
        let findings = self.judge(end).await?;
        self.discard_checkpoint();
        Ok(self.prolong(&findings))
    }
}
