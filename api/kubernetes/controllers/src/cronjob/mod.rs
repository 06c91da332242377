//! CronJob controller: starts Jobs at scheduled times.

mod plan;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chrono::TimeZone;
use kelson_objects::batch::JobTemplateSpec;
use kelson_wire::clock;
use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::{Value, json};

use crate::context::{ControllerContext, join};
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::metrics;
use crate::view::{CronJob, CronJobStatus, Job, Seconds, now_seconds, rfc3339, seconds};

/// Annotation of a Job with its scheduled time.
const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";
/// Time in which the events of a run's own writes are collected. Between them the two caches disagree.
const BATCH_PERIOD: Duration = Duration::from_millis(50);

/// The CronJob controller.
pub(crate) struct CronJobs {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
}

impl CronJobs {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<CronJobs> {
        let this = Arc::new(CronJobs {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "cronjob-controller"),
        });
        this.on_change(&context.cron_jobs, |this, delta| {
            let generation = |cron: &Option<Arc<CronJob>>| cron.as_ref().map(|cron| cron.metadata.generation);
            let delay = if generation(&delta.old) == generation(&delta.new) { BATCH_PERIOD } else { Duration::ZERO };
            this.queue.add_after(delta.latest().metadata.key().into(), delay);
        });
        this.on_change(&context.jobs, |this, delta| {
            let meta = &delta.latest().metadata;
            let Some(owner) = meta.controller().filter(|owner| owner.kind == Gvr::CRON_JOBS.kind) else { return };
            let delay = match (&delta.old, &delta.new) {
                (Some(_), Some(new)) if !plan::is_active(new) => Duration::ZERO,
                // The plan does not depend on the progress of a Job.
                (Some(old), Some(_)) if old.metadata.uid == meta.uid && old.metadata.controller() == Some(owner) => {
                    return;
                }
                _ => BATCH_PERIOD,
            };
            this.queue.add_after(join(&meta.namespace, &owner.name), delay);
        });
        this
    }

    /// Returns a CronJob and its Jobs. The API server is asked where the two caches disagree.
    async fn observe(&self, key: &Key) -> Result<Option<(Arc<CronJob>, Vec<Arc<Job>>)>, Error> {
        let Some(mut cron) = self.context.cron_jobs.get(key) else { return Ok(None) };
        let mut jobs = self.context.jobs_by_owner.get(&cron.metadata.namespace, &cron.metadata.uid);
        if jobs.iter().any(|job| plan::is_unexpected(&cron, job)) {
            let meta = &cron.metadata;
            let live = self.context.api(&Gvr::CRON_JOBS).get_live::<CronJob>(&meta.namespace, &meta.name).await?;
            let Some(live) = live.filter(|live| live.metadata.uid == meta.uid) else { return Ok(None) };
            cron = Arc::new(live);
        }
        for active in &cron.status.active {
            if jobs.iter().all(|job| *job.metadata.uid != *active.uid) {
                let live = self.context.api(&Gvr::JOBS).get_live::<Job>(&cron.metadata.namespace, &active.name).await?;
                jobs.extend(live.filter(|job| *job.metadata.uid == *active.uid).map(Arc::new));
            }
        }
        Ok(Some((cron, jobs)))
    }

    /// Starts the Job of a scheduled time. Its name is derived from the time, so a Job is never started twice. Returns
    /// `None` if the name belongs to a Job of another owner.
    async fn start(&self, cron: &CronJob, scheduled: Seconds) -> Result<Option<Job>, Error> {
        let client = &self.context.client;
        let meta = &cron.metadata;
        let name = plan::job_name(cron, scheduled);
        match client.create::<Job>(&Gvr::JOBS, &meta.namespace, &job_body(cron, scheduled)).await {
            Ok(job) => {
                metrics::scheduled_job_created(seconds(job.metadata.creation_timestamp.as_deref()) - scheduled);
                self.events.normal(&Gvr::CRON_JOBS, meta, "SuccessfulCreate", &format!("Created job {name}"));
                Ok(Some(job))
            }
            Err(error) if error.is_already_exists() => {
                let job: Job = client.get(&Gvr::JOBS, &meta.namespace, &name).await?;
                let is_own = job.metadata.controller().is_some_and(|owner| *owner.uid == *meta.uid);
                Ok(is_own.then_some(job))
            }
            Err(error) if error.is_namespace_terminating() => Ok(None),
            Err(error) => {
                self.events.warning(&Gvr::CRON_JOBS, meta, "FailedCreate", &format!("Error creating job: {error}"));
                Err(error.into())
            }
        }
    }

    /// Makes the planned writes to Jobs, and adds the started one to the planned status.
    async fn carry_out(&self, cron: &CronJob, plan: &mut plan::Plan) -> Result<(), Error> {
        // The status can name a Job that has been orphaned since. That one is not part of the history.
        let is_controlled = |job: &Job| job.metadata.controller().is_some_and(|owner| *owner.uid == *cron.metadata.uid);
        plan.delete.retain(|job| plan::is_active(job) || is_controlled(job));
        for job in &plan.delete {
            if let Err(error) = self.delete(cron, job).await {
                // A Job that was to be replaced stays active.
                plan.status.active.clone_from(&cron.status.active);
                self.events.warning(&Gvr::CRON_JOBS, &cron.metadata, "FailedDelete", &format!("Deleted job: {error}"));
                return Err(error);
            }
        }
        if let Some(scheduled) = plan.start
            && let Some(job) = self.start(cron, scheduled).await?
        {
            plan.status.active.push(plan::reference(&job));
            plan.status.last_schedule_time = Some(rfc3339(scheduled));
        }
        Ok(())
    }

    async fn delete(&self, cron: &CronJob, job: &Job) -> Result<(), Error> {
        let meta = &job.metadata;
        let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": meta.uid}});
        self.context.api(&Gvr::JOBS).delete_with(meta, &options).await?;
        let message = format!("Deleted job {}", meta.name);
        self.events.normal(&Gvr::CRON_JOBS, &cron.metadata, "SuccessfulDelete", &message);
        Ok(())
    }

    async fn write_status(&self, cron: &CronJob, status: &CronJobStatus) -> Result<(), Error> {
        if *status == cron.status {
            return Ok(());
        }
        let status = json!({
            "active": if status.active.is_empty() { None } else { Some(&status.active) },
            "lastScheduleTime": status.last_schedule_time,
            "lastSuccessfulTime": status.last_successful_time,
        });
        // Only the status says which Jobs are active, so an outdated one must not be written.
        self.context.api(&Gvr::CRON_JOBS).set_status_if_unchanged(&cron.metadata, status).await
    }
}

queued!(CronJobs, "cronjob");

impl Controller for CronJobs {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some((cron, jobs)) = self.observe(key).await? else { return Ok(None) };
        let now = now_seconds();
        let mut plan = plan::plan(&cron, &jobs, now);
        plan.events.iter().for_each(|event| self.events.record(&Gvr::CRON_JOBS, &cron.metadata, event));
        let carried = self.carry_out(&cron, &mut plan).await;
        match self.write_status(&cron, &plan.status).await {
            Err(error) if error.is_not_found() => Ok(None),
            outcome => {
                // The plan counts from the start of its second.
                let passed = clock::since(UNIX_EPOCH + Duration::from_secs(now.unsigned_abs()));
                outcome.and(carried).map(|()| plan.recheck.map(|delay| delay.saturating_sub(passed)))
            }
        }
    }
}

/// Returns the Job of a scheduled time.
fn job_body(cron: &CronJob, scheduled: Seconds) -> Value {
    let template = JobTemplateSpec::from(cron.spec.job_template.value());
    let zone = plan::time_zone(cron).unwrap_or(chrono_tz::UTC);
    let local =
        zone.timestamp_opt(scheduled, 0).single().map(|at| at.to_rfc3339_opts(chrono::SecondsFormat::Secs, true));
    let mut annotations = template.metadata().annotations().clone();
    annotations.insert(SCHEDULED_AT, local.unwrap_or_else(|| rfc3339(scheduled)));
    let name = plan::job_name(cron, scheduled);
    let metadata = json!({"name": name, "labels": template.metadata().labels(), "annotations": annotations});
    let job = json!({"metadata": metadata, "spec": template.spec()});
    control::dependent(&Gvr::JOBS, &Gvr::CRON_JOBS, &cron.metadata, job)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_named_by_its_time() {
        let text = json!({
            "metadata": {"name": "backup", "namespace": "n", "uid": "cu"},
            "spec": {
                "timeZone": "Europe/Berlin",
                "jobTemplate": {"metadata": {"labels": {"a": "b"}}, "spec": {"completions": 2}},
            },
        });
        let job = job_body(&serde_json::from_str(&text.to_string()).unwrap(), 1_767_225_600);
        assert_eq!(job["metadata"]["name"], "backup-29453760");
        assert_eq!(job["metadata"]["annotations"][SCHEDULED_AT], "2026-01-01T01:00:00+01:00");
        assert_eq!((&job["metadata"]["labels"]["a"], &job["spec"]["completions"]), (&json!("b"), &json!(2)));
        assert_eq!(job["metadata"]["ownerReferences"][0]["kind"], "CronJob");
    }
}
