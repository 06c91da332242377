//! The outcome of a run, from its trace.

use super::Driver;
use crate::check::outcome::{ApiUse, RunOutcome};
use crate::check::writes::{SeenWrite, Write, is_call, is_custom, is_lease};
use crate::check::{reads, refusals, timeline};
use crate::faults::TracedRequest;
use crate::oracle::Finding;

impl Driver<'_> {
    pub(super) fn finish(mut self, mut findings: Vec<Finding>) -> RunOutcome {
        let requests = self.fork.injector().trace().requests;
        let mut outcome = RunOutcome { observation: self.observation(), ..std::mem::take(&mut self.outcome) };
        let step_of =
            |request: &TracedRequest| self.beginnings.partition_point(|began| *began <= request.at).saturating_sub(1);
        for request in &requests {
            let Some(write) = Write::of(request) else { continue };
            let step = step_of(request);
            let is_ignored = self.scenario.ignore.iter().any(|rule| rule.covers_request(request));
            outcome.writes.push(SeenWrite { write, step, is_ignored, has_precondition: request.has_precondition });
            if self.scenario.last_action(step) > 0 {
                outcome.observation.add_written(request);
            }
        }
        if self.request.baseline.is_none() {
            outcome.reads = reads::seen(&requests, &|request| self.scenario.last_action(step_of(request)));
            let refused = self.fork.injector().refusals();
            outcome.denials = refusals::denials(&refused);
            outcome.notes.extend(refused.iter().filter_map(refusals::note));
            let unready = outcome.observation.unready();
            outcome.notes.extend(
                unready
                    .map(|name| format!("{name} is not ready at the end, so the operator may have stopped halfway.")),
            );
            let watches = requests.iter().filter(|request| request.verb == "watch");
            outcome.watched = watches.map(|request| request.resource.clone()).collect();
        }
        outcome.uses = ApiUse {
            watches: requests.iter().any(|request| request.verb == "watch"),
            leases: requests.iter().any(|request| is_lease(request) && request.changed),
            stale_reads: requests.iter().any(|request| request.may_be_stale),
            stale_custom_reads: requests.iter().any(|request| request.may_be_stale && is_custom(&request.resource)),
            calls: requests.iter().any(is_call),
        };

        findings.extend(self.crash);
        if !findings.is_empty() {
            outcome.log = self.recorder.redact(&self.supervisor.log());
            outcome.timeline = timeline::merge(self.supervisor.events, &requests);
        } else if outcome.prevented.is_some() {
            self.supervisor.fired.fill(false);
        }
        RunOutcome { findings, fired: self.supervisor.fired, exits: self.supervisor.exit_statuses, ..outcome }
    }
}
