//! Plans one run for a CronJob, from its Jobs and the time.

use std::sync::Arc;
use std::time::Duration;

use chrono_tz::Tz;
use kelson_common::cron::CronSchedule;
use kelson_common::sort;

use crate::events::Notice;
use crate::view::{CronJob, CronJobStatus, Job, JobReference, Seconds, is_true, rfc3339, seconds};

/// Number of missed times from which an event warns of a wrong clock.
const MANY_MISSED: Seconds = 100;
/// Delay after a scheduled time, so that a small difference between clocks does not matter.
const MARGIN: Duration = Duration::from_millis(100);
/// Defaults of the history limits.
const SUCCESSFUL_LIMIT: i64 = 3;
const FAILED_LIMIT: i64 = 1;

/// Result of planning.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Status without the Job that is started.
    pub status: CronJobStatus,
    /// Scheduled time of the Job to start.
    pub start: Option<Seconds>,
    /// Jobs to delete: those that are replaced, and old finished ones.
    pub delete: Vec<Arc<Job>>,
    pub recheck: Option<Duration>,
    pub events: Vec<Notice>,
}

/// Plans one run. `jobs` are those of this CronJob, and include all existing ones of `status.active`.
pub(super) fn plan(cron: &CronJob, jobs: &[Arc<Job>], now: Seconds) -> Plan {
    let mut plan = Plan { status: status(cron, jobs), ..Plan::default() };
    for (kind, limit, default) in [
        ("Complete", cron.spec.successful_jobs_history_limit, SUCCESSFUL_LIMIT),
        ("Failed", cron.spec.failed_jobs_history_limit, FAILED_LIMIT),
    ] {
        let mut finished: Vec<_> = jobs.iter().filter(|job| is(job, kind) && !job.metadata.is_terminating()).collect();
        sort::by_key(&mut finished, |job| {
            (job.status.start_time.is_none(), seconds(job.status.start_time.as_deref()), job.metadata.name.clone())
        });
        let limit = usize::try_from(limit.unwrap_or(default)).unwrap_or(0);
        plan.delete.extend(finished[..finished.len().saturating_sub(limit)].iter().map(|job| (*job).clone()));
    }
    for job in &cron.status.active {
        if let Some(finished) = jobs.iter().find(|one| *one.metadata.uid == *job.uid && !is_active(one)) {
            let outcome = if is(finished, "Complete") { "Complete" } else { "Failed" };
            let message = format!("Saw completed job: {}, condition: {outcome}", job.name);
            plan.events.push(Notice::normal("SawCompletedJob", message));
        } else if jobs.iter().all(|one| *one.metadata.uid != *job.uid) {
            plan.events.push(Notice::normal("MissingJob", format!("Active job went missing: {}", job.name)));
        }
    }
    for job in jobs.iter().filter(|job| is_unexpected(cron, job)) {
        let message = format!("Saw a job that the controller did not create or forgot: {}", job.metadata.name);
        plan.events.push(Notice::warning("UnexpectedJob", message));
    }
    if !cron.metadata.is_terminating() && cron.spec.suspend != Some(true) {
        plan_start(cron, jobs, now, &mut plan);
    }
    plan
}

fn is(job: &Job, kind: &str) -> bool {
    is_true(&job.status.conditions, kind)
}

/// Whether a Job is unfinished.
pub(super) fn is_active(job: &Job) -> bool {
    !is(job, "Complete") && !is(job, "Failed")
}

/// Whether this controller started a Job. Others do not count as active, such as those of `kubectl create job --from`.
fn is_own(cron: &CronJob, job: &Job) -> bool {
    cron.status.active.iter().any(|known| *known.uid == *job.metadata.uid)
}

/// Whether a Job is unfinished and not in the status.
pub(super) fn is_unexpected(cron: &CronJob, job: &Job) -> bool {
    is_active(job) && !is_own(cron, job)
}

/// Returns the name of the Job of a scheduled time.
pub(super) fn job_name(cron: &CronJob, scheduled: Seconds) -> String {
    format!("{}-{}", cron.metadata.name, scheduled / 60)
}

fn status(cron: &CronJob, jobs: &[Arc<Job>]) -> CronJobStatus {
    let mut active = cron.status.active.clone();
    active.retain(|known| jobs.iter().any(|job| *job.metadata.uid == *known.uid && is_active(job)));
    let succeeded = jobs.iter().filter(|job| is(job, "Complete")).filter_map(|job| job.status.completion_time.clone());
    CronJobStatus {
        active,
        last_schedule_time: cron.status.last_schedule_time.clone(),
        last_successful_time: succeeded
            .chain(cron.status.last_successful_time.clone())
            .max_by_key(|at| seconds(Some(at))),
    }
}

/// Returns the entry of a Job in `status.active`.
pub(super) fn reference(job: &Job) -> JobReference {
    JobReference {
        api_version: "batch/v1".into(),
        kind: "Job".into(),
        namespace: job.metadata.namespace.to_string(),
        name: job.metadata.name.to_string(),
        uid: job.metadata.uid.to_string(),
        resource_version: job.metadata.resource_version.to_string(),
    }
}

/// Returns the time zone of a CronJob.
///
/// # Errors
/// Returns the name if it is unknown.
pub(super) fn time_zone(cron: &CronJob) -> Result<Tz, String> {
    let name = cron.spec.time_zone.as_deref().unwrap_or("UTC");
    name.parse().map_err(|_| name.to_string())
}

fn plan_start(cron: &CronJob, jobs: &[Arc<Job>], now: Seconds, plan: &mut Plan) {
    let zone = match time_zone(cron) {
        Ok(zone) => zone,
        Err(name) => {
            let message = format!("invalid timeZone: {name:?}: unknown time zone {name}");
            return plan.events.push(Notice::warning("UnknownTimeZone", message));
        }
    };
    // Validation refuses a zone in the schedule of new CronJobs, but stored ones can have it.
    let text = cron.spec.schedule.trim();
    let prefixed = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
    let prefixed = prefixed.and_then(|rest| rest.split_once(' '));
    let own_zone = prefixed.and_then(|(name, rest)| Some((name.parse::<Tz>().ok()?, rest.trim())));
    if own_zone.is_some() {
        let message = format!(
            "CRON_TZ or TZ used in schedule {text:?} is not officially supported, see \
             https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
        );
        plan.events.push(Notice::warning("UnsupportedSchedule", message));
    }
    let (zone, text) = own_zone.unwrap_or((zone, text));
    let schedule = match CronSchedule::parse(text) {
        Ok(schedule) => schedule,
        Err(reason) => {
            let message = format!("unparseable schedule: {:?} : {reason}", cron.spec.schedule);
            return plan.events.push(Notice::warning("UnparseableSchedule", message));
        }
    };
    let last = seconds(cron.status.last_schedule_time.as_deref());
    let created = seconds(cron.metadata.creation_timestamp.as_deref());
    let earliest = if last == 0 { created } else { last };
    let delay = |next: Seconds| Duration::from_secs(u64::try_from(next - now).unwrap_or(0)) + MARGIN;
    if let Some(next) = schedule.next(earliest, zone).filter(|next| *next > now) {
        plan.recheck = Some(delay(next));
        return;
    }

    let mut due = latest(schedule, zone, earliest, now);
    plan.recheck = due.and_then(|(scheduled, _)| schedule.next(scheduled, zone)).map(delay);
    let deadline = cron.spec.starting_deadline_seconds;
    if let Some(deadline) = deadline {
        due = latest(schedule, zone, earliest.max(now.saturating_sub(deadline)), now);
    }
    let Some((scheduled, missed)) = due else { return };
    if missed > MANY_MISSED {
        let message = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew";
        plan.events.push(Notice::warning("TooManyMissedTimes", message));
    }
    if deadline.is_some_and(|deadline| scheduled.saturating_add(deadline) < now) {
        let message = format!("Missed scheduled time to start a job: {}", rfc3339(scheduled));
        return plan.events.push(Notice::warning("MissSchedule", message));
    }
    let name = job_name(cron, scheduled);
    if plan.status.active.iter().any(|job| job.name == name) {
        return;
    }
    let active = jobs.iter().filter(|job| is_active(job) && is_own(cron, job));
    match cron.spec.concurrency_policy.as_str() {
        "Forbid" if !plan.status.active.is_empty() => {
            let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
            return plan.events.push(Notice::normal("JobAlreadyActive", message));
        }
        "Replace" => {
            plan.delete.extend(active.cloned());
            plan.status.active.clear();
        }
        _ => {}
    }
    plan.start = Some(scheduled);
}

/// Returns the latest scheduled time after `earliest` until `now`, and the approximate number of scheduled times.
fn latest(schedule: CronSchedule, zone: Tz, earliest: Seconds, now: Seconds) -> Option<(Seconds, Seconds)> {
    let first = schedule.next(earliest, zone).filter(|first| *first <= now)?;
    let Some(second) = schedule.next(first, zone).filter(|second| *second <= now) else { return Some((first, 1)) };
    // Most of the missed times are skipped, because there can be very many.
    let interval = (second - first).max(1);
    let missed = (now - first) / interval + 1;
    let mut latest = first;
    let mut next = schedule.next(first + (missed - 2).max(0) * interval, zone);
    if next.is_none_or(|next| next > now) {
        next = Some(second);
    }
    while let Some(at) = next.filter(|at| *at <= now) {
        latest = at;
        next = schedule.next(at, zone);
    }
    Some((latest, missed))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// 2026-01-01T00:00:00Z.
    const START: Seconds = 1_767_225_600;

    fn cron(spec: serde_json::Value) -> CronJob {
        let text = json!({"metadata": {"name": "c", "creationTimestamp": rfc3339(START)}, "spec": spec});
        serde_json::from_str(&text.to_string()).unwrap()
    }

    fn job(name: &str, outcome: &str, started: Seconds) -> Arc<Job> {
        let conditions = if outcome.is_empty() { json!([]) } else { json!([{"type": outcome, "status": "True"}]) };
        let status = json!({
            "startTime": rfc3339(started), "completionTime": rfc3339(started + 5), "conditions": conditions,
        });
        let text = json!({"metadata": {"name": name, "namespace": "n", "uid": name}, "status": status});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    #[test]
    fn jobs_start_at_their_times() {
        let mut cron = cron(json!({"schedule": "*/10 * * * *"}));
        let early = plan(&cron, &[], START + 599);
        assert_eq!((early.start, early.recheck), (None, Some(Duration::from_millis(1_100))));
        assert_eq!(plan(&cron, &[], START + 600).start, Some(START + 600));
        assert_eq!(plan(&cron, &[], START + 3_700).start, Some(START + 3_600), "only the latest of the missed times");
        cron.status.last_schedule_time = Some(rfc3339(START + 600));
        assert_eq!(plan(&cron, &[], START + 700).start, None);
        cron.spec.suspend = Some(true);
        let suspended = plan(&cron, &[], START + 3_700);
        assert_eq!((suspended.start, suspended.recheck), (None, None));
    }

    #[test]
    fn late_starts_are_skipped_and_reported() {
        let late = cron(json!({"schedule": "@hourly", "startingDeadlineSeconds": 60}));
        assert_eq!(plan(&late, &[], START + 3_650).start, Some(START + 3_600));
        assert_eq!(plan(&late, &[], START + 3_700).start, None);
        let old = plan(&cron(json!({"schedule": "* * * * *"})), &[], START + 100_000_000);
        assert_eq!((old.start, old.events[0].reason), (Some(START + 99_999_960), "TooManyMissedTimes"));
        let reason = |spec| plan(&cron(spec), &[], START + 100).events[0].reason;
        assert_eq!(reason(json!({"schedule": "* * *"})), "UnparseableSchedule");
        assert_eq!(reason(json!({"schedule": "* * * * *", "timeZone": "Mars/Olympus"})), "UnknownTimeZone");
    }

    #[test]
    fn concurrency_policies_differ() {
        let jobs = [job("c-29453760", "", START)];
        let outcome = |policy: &str| {
            let mut cron = cron(json!({"schedule": "* * * * *", "concurrencyPolicy": policy}));
            cron.status.active = vec![reference(&jobs[0])];
            let plan = plan(&cron, &jobs, START + 61);
            (plan.start.is_some(), plan.delete.len(), plan.status.active.len())
        };
        assert_eq!(outcome("Allow"), (true, 0, 1));
        assert_eq!(outcome("Forbid"), (false, 0, 1));
        assert_eq!(outcome("Replace"), (true, 1, 0));
    }

    #[test]
    fn replace_spares_the_job_of_the_same_time_and_jobs_of_users() {
        let mut cron = cron(json!({"schedule": "* * * * *", "concurrencyPolicy": "Replace"}));
        let jobs = [job(&job_name(&cron, START + 60), "", START + 60), job("c-20250301", "", START)];
        assert!(plan(&cron, &jobs, START + 61).delete.is_empty(), "the status is not written yet");
        cron.status.active = vec![reference(&jobs[0])];
        let again = plan(&cron, &jobs, START + 61);
        assert!(again.delete.is_empty() && again.start.is_none());
        assert_eq!(plan(&cron, &jobs, START + 121).delete.len(), 1);
        let missing = plan(&cron, &[], START + 61);
        assert_eq!((missing.events[0].reason, missing.status.active.len()), ("MissingJob", 0));
    }

    #[test]
    fn a_stored_schedule_can_name_its_zone() {
        let planned = plan(&cron(json!({"schedule": "CRON_TZ=Europe/Berlin 0 2 * * *"})), &[], START + 3_600);
        assert_eq!((planned.start, planned.events[0].reason), (Some(START + 3_600), "UnsupportedSchedule"));
    }

    #[test]
    fn jobs_of_users_do_not_count_as_active() {
        let cron = cron(json!({"schedule": "* * * * *", "concurrencyPolicy": "Forbid"}));
        let plan = plan(&cron, &[job("manual", "", START)], START + 61);
        assert!(plan.start.is_some() && plan.status.active.is_empty());
        assert_eq!(plan.events[0].reason, "UnexpectedJob");
    }

    #[test]
    fn finished_jobs_are_kept_up_to_a_limit() {
        let mut cron = cron(json!({"schedule": "@yearly", "successfulJobsHistoryLimit": 2}));
        let mut jobs: Vec<_> = (0..4).map(|at| job(&format!("s{at}"), "Complete", START + at * 60)).collect();
        jobs.extend((0..2).map(|at| job(&format!("f{at}"), "Failed", START + at * 60)));
        cron.status.active = vec![reference(&jobs[3])];
        let plan = plan(&cron, &jobs, START + 600);
        let names: Vec<_> = plan.delete.iter().map(|job| job.metadata.name.to_string()).collect();
        assert_eq!(names, ["s0", "s1", "f0"]);
        assert!(plan.status.active.is_empty());
        assert_eq!(plan.status.last_successful_time, Some(rfc3339(START + 185)));
        assert_eq!(plan.events[0].message, "Saw completed job: s3, condition: Complete");
    }
}
