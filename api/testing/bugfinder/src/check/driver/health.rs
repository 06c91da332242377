//! Findings that need no comparison: crashes, refused requests, and deletions that do not end.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Driver;
use crate::check::panics;
use crate::check::refusals::{self, Period};
use crate::check::writes::label;
use crate::faults::Refusal;
use crate::oracle::{Finding, FindingKind, Observation};

impl Driver<'_> {
    pub(super) fn look_for_crash(&mut self) {
        let exits = &self.supervisor.exit_statuses;
        if self.scenario.last_action(self.number) == 0 {
            self.startup_exits = exits.len();
        }
        if self.crash.is_some() {
            return;
        }
        let step = self.scenario.label(self.number);
        let log = self.supervisor.log();
        let redact = |text: &str| self.recorder.redact(text);
        let unexpected = if self.request.faults.is_empty() { &exits[self.startup_exits..] } else { &[] };
        let crash =
            panics::find(&log, exits, &step, &redact).or_else(|| panics::find_exit(&log, unexpected, &step, &redact));
        self.crash = crash.filter(|crash| !self.scenario.ignore.iter().any(|rule| rule.covers_kind(crash.kind)));
    }

    /// The findings of a clean run that has given the operator time to finish.
    pub(super) fn findings_without_faults(&self, observation: Observation) -> Vec<Finding> {
        let action = self.scenario.last_action(self.number);
        let is_first = self.scenario.next_action(0) == Some(action);
        let mut findings = self.refused_since(if is_first { Duration::ZERO } else { self.beginnings[action] });
        findings.extend(observation.findings());

        // Before the end, a deletion may be waiting for a later step.
        if findings.is_empty() && self.number == self.scenario.steps.len() {
            let mut writes = self.fork.injector().trace().requests;
            writes.retain(|write| write.fields.iter().any(|field| field == "metadata.finalizers"));
            let held =
                BTreeSet::from_iter(writes.iter().map(|write| label(&write.kind, &write.namespace, &write.name)));
            findings
                .extend(observation.pending_deletions().into_iter().filter(|finding| held.contains(&finding.object)));
        }
        findings
    }

    /// A finding for each kind of request on which the operator is stuck. `start` is a time of the trace.
    pub(super) fn refused_since(&self, start: Duration) -> Vec<Finding> {
        let period = Period { start, end: self.fork.injector().elapsed(), tolerance: self.request.patience / 2 };
        let log = self.supervisor.log();
        let mut refused = self.fork.injector().refusals();
        refused.retain(|refusal| refusals::is_persistent(refusal, &period, &log));
        refused.retain(|Refusal { request, .. }| {
            !self.is_excused([&request.kind, &request.namespace, &request.name], FindingKind::RefusedRequest)
        });

        let step = self.scenario.label(self.number);
        let describe = |refusal| refusals::finding(refusal, &step, &|text| self.recorder.redact(text));
        let mut findings = Vec::from_iter(refused.iter().map(describe));
        kelson_common::sort::by(&mut findings, |one, other| one.signature.cmp(&other.signature));
        findings.dedup_by(|one, other| one.signature == other.signature);
        findings
    }

    /// Takes the kind, namespace and name of an object.
    pub(super) fn is_excused(&self, object: [&str; 3], finding: FindingKind) -> bool {
        self.scenario.ignore.iter().any(|rule| rule.excuses(object, finding))
    }
}
