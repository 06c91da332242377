//! Status reports, and the results of evictions and of writes to pod groups.

use kelson_sched::PodId;
use kelson_wire::kube::{ApiError, Keyed};
use tokio::task::JoinError;

use crate::binder;
use crate::binding::{Eviction, StatusReport};
use crate::driver::{AfterReport, Driver, finished};
use crate::pod_groups::status::ConditionWrite;

impl Driver {
    pub(super) fn on_eviction_done(&mut self, answer: Result<(Eviction, Result<(), ApiError>), JoinError>) {
        let Some((eviction, outcome)) = finished(answer) else { return };
        if let Err(error) = outcome {
            tracing::warn!(%error, pod = &*eviction.victim.meta().name, "pod not evicted");
            return self.model.eviction_failed(eviction.id, self.now());
        }
        self.metrics.queues.evicted(eviction.queue.as_deref(), eviction.cause);
        let message = eviction.event_message();
        self.failed_events.record(&eviction.scheduler, &eviction.victim, "Normal", "Preempted", &message);
    }

    pub(super) fn on_condition_done(&mut self, answer: Result<(ConditionWrite, bool), JoinError>) {
        let Some((write, is_written)) = finished(answer) else { return };
        self.model.pod_groups.conditions.finish(&write, is_written);
    }

    pub(super) fn send_report(&mut self, mut report: StatusReport) {
        if let Some(after) = self.reporting.get_mut(&report.id) {
            if let Some(earlier) = after.report.take() {
                let nominated = report.nominated.take().or(earlier.nominated.clone());
                report = StatusReport { nominated, ..if report.has_condition() { report } else { earlier } };
            }
            after.report = Some(report);
            return;
        }
        self.reporting.insert(report.id, AfterReport::default());
        if report.has_condition() {
            let pod = &report.view;
            self.failed_events.record(&pod.scheduler_name, pod, "Warning", "FailedScheduling", &report.message);
        }
        let client = self.client.clone();
        self.reports.spawn(async move { (report.id, binder::report(&client, &report).await) });
    }

    pub(super) fn on_report_done(&mut self, answer: Result<(PodId, Result<(), ApiError>), JoinError>) {
        let Some((id, written)) = finished(answer) else { return };
        if let Err(error) = written {
            tracing::debug!(%error, "condition not written");
            self.model.report_failed(id);
        }
        let AfterReport { report, cycle } = self.reporting.remove(&id).unwrap_or_default();
        report.into_iter().for_each(|report| self.send_report(report));
        cycle.into_iter().for_each(|cycle| self.binding_queue.push_front(cycle));
    }
}
