//! Failed attempts, and the status reports that follow from them.

use std::sync::Arc;

use kelson_sched::{Diagnosis, Pod, PodId, PreemptionFailure};

use crate::binding::{BatchResult, StatusReport, UNSCHEDULABLE};
use crate::model::Model;
use crate::view::Condition;

impl Model {
    /// Lets a pod without a node wait for an event, and reports it. `text` is that of the diagnosis, and `room` the
    /// result of [`Model::preempt`].
    pub(super) fn reject_pod(
        &mut self,
        pod: &Pod,
        diagnosis: &Diagnosis,
        text: &Arc<str>,
        room: Result<(Arc<str>, usize), Option<PreemptionFailure>>,
        now: u64,
        batch: &mut BatchResult,
    ) {
        let (deallocation, said) = self.find_deallocation(pod, diagnosis);
        let said = said.filter(|_| deallocation.is_some() || self.features.reports_kept_claims());
        batch.deallocations.extend(deallocation);
        let before = self.queue.depths();
        self.queue.reject(pod.id, diagnosis.filters(), now);
        self.count_incoming("ScheduleAttemptFailure", before);
        batch.count_unschedulable(self.pods.get(&pod.id).and_then(|tracked| self.profile(&tracked.view)));

        let (text, nominated) = match room {
            Ok((node, victims)) if self.features.reports_victims() => {
                let found = format!("found a potential placement for pod on node {node}");
                (format!("{text} preemption: {found}, preempting {victims} victims").into(), Some(node))
            }
            Ok((node, _)) => (text.clone(), Some(node)),
            Err(None) => (text.clone(), self.withdraw_nomination(pod.id)),
            Err(Some(outlook)) => {
                let said = said.map_or_else(String::new, |said| format!("{said}, "));
                let is_kept = matches!(outlook, PreemptionFailure::Ineligible(_));
                let nominated = if is_kept { None } else { self.withdraw_nomination(pod.id) };
                (self.gate.with_failure(pod.id, format!("{text} {said}{outlook}")).into(), nominated)
            }
        };
        self.report(pod.id, UNSCHEDULABLE, &text, nominated);
    }

    pub(super) fn report(&mut self, id: PodId, reason: &'static str, message: &Arc<str>, nominated: Option<Arc<str>>) {
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        // Reported by an earlier scheduler process.
        let told_before = |condition: &Condition| {
            &*condition.status == "False" && *condition.reason == *reason && *condition.message == **message
        };
        let known_already = match &tracked.reported {
            Some(reported) => reported == message,
            None => tracked.view.condition.as_deref().is_some_and(told_before),
        };
        tracked.reported = Some(message.clone());
        if known_already && nominated.is_none() {
            return;
        }
        // An unsent report is replaced, but its change of the nominated node is kept.
        let nominated = nominated.or_else(|| self.reports.get(&id)?.nominated.clone());
        let report = StatusReport { id, view: tracked.view.clone(), reason, message: message.clone(), nominated };
        self.queue_report(report);
    }

    pub(super) fn queue_report(&mut self, report: StatusReport) {
        let id = report.id;
        if self.reports.insert(id, report).is_none() {
            self.report_queue.push_back(id);
        }
    }

    /// Returns the next report. At most one report per pod is queued.
    pub fn next_report(&mut self) -> Option<StatusReport> {
        while let Some(id) = self.report_queue.pop_front() {
            if let Some(report) = self.reports.remove(&id) {
                return Some(report);
            }
        }
        None
    }

    /// Handles a lost report. The next failure is reported again.
    pub fn report_failed(&mut self, id: PodId) {
        self.queues.core.report_again(id);
        if let Some(tracked) = self.pods.get_mut(&id) {
            tracked.reported = None;
        }
        if self.queues.core.member(id).is_some() {
            self.note_shown_nomination(id);
        }
    }
}
