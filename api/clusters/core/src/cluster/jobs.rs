//! What Jobs and CronJobs mean for a cluster that is about to sleep.

use chrono_tz::Tz;
use kelson_common::cron::CronSchedule;
use kelson_objects::batch::{CronJob, JobStatus};
use kelson_objects::json_view;
use kelson_wire::kube::{Gvr, ListParams, timestamp};

use super::kubernetes::{Kubernetes, failed};
use crate::error::ClusterResult;

/// Time for which a missed run counts as about to start, in seconds. After that its controller has left it out.
const LATE: i64 = 60;

/// All Jobs of a cluster are polled, so they are not parsed as trees.
#[json_view]
struct Job {
    status: JobStatus,
}

impl Kubernetes {
    /// Whether a Job has pods that are not finished.
    pub(crate) async fn has_active_job(&self) -> ClusterResult<bool> {
        let jobs = self.client.list::<Job>(&Gvr::JOBS, "", &ListParams::default()).await.map_err(failed)?;
        Ok(jobs.items.iter().any(|job| job.status.active() > 0))
    }

    /// The first run of a CronJob that has not started yet. Times are seconds since 1970.
    pub(crate) async fn next_cron_run(&self, now: i64) -> ClusterResult<Option<i64>> {
        let all = self.client.list::<CronJob>(&Gvr::CRON_JOBS, "", &ListParams::default()).await.map_err(failed)?;
        Ok(all.items.iter().filter_map(|cron_job| next_run(cron_job, now)).min())
    }
}

fn next_run(cron_job: &CronJob, now: i64) -> Option<i64> {
    let spec = cron_job.spec();
    if spec.suspend() == Some(true) {
        return None;
    }

    let text = spec.schedule().trim();
    let own_zone = text.strip_prefix("CRON_TZ=").or(text.strip_prefix("TZ=")).and_then(|rest| rest.split_once(' '));
    let (zone, text) = own_zone.unwrap_or((spec.time_zone().unwrap_or("UTC"), text));
    let zone = zone.parse::<Tz>().ok()?;
    let schedule = CronSchedule::parse(text.trim()).ok()?;

    let last = cron_job.status().last_schedule_time().or(cron_job.metadata().creation_timestamp());
    let last = last.and_then(timestamp::parse).map_or(now, |last| timestamp::to_unix(last).0);
    schedule.next(last, zone).filter(|next| *next >= now - LATE).or_else(|| schedule.next(now - LATE, zone))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_next_run_follows_the_last_one_in_the_zone_of_the_cron_job() {
        const HOUR: i64 = 3600;
        let next = |spec: Value, now| {
            next_run(&json!({"spec": spec, "status": {"lastScheduleTime": "1970-01-01T01:00:00Z"}}).into(), now)
        };
        let hourly = json!({"schedule": "0 * * * *"});
        assert_eq!(next(hourly.clone(), HOUR + 1), Some(2 * HOUR), "the last run is done");
        assert_eq!(next(hourly.clone(), 2 * HOUR + 5), Some(2 * HOUR), "its Job is not there yet");
        assert_eq!(next(hourly, 5 * HOUR + 600), Some(6 * HOUR), "runs were left out");
        assert_eq!(next(json!({"schedule": "0 12 * * *", "timeZone": "Asia/Tokyo"}), HOUR), Some(3 * HOUR));
        assert_eq!(next(json!({"schedule": "TZ=Asia/Tokyo 0 12 * * *"}), HOUR), Some(3 * HOUR));
        assert_eq!(next(json!({"schedule": "@every 1h"}), HOUR + 1800), Some(2 * HOUR));
        assert_eq!(next(json!({"schedule": "0 * * * *", "suspend": true}), HOUR), None);
        assert_eq!(next(json!({"schedule": "never"}), HOUR), None);
    }
}
