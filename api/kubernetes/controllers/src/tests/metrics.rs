//! The stable metrics. All tests of the process add to them.

use super::roles::job_spec;
use super::*;

/// The value of a series, 0 if there is none.
pub(super) fn sample(series: &str) -> f64 {
    let page = crate::metrics();
    page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok()).unwrap_or(0.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_and_cron_jobs_are_counted() {
    let series = [
        concat!(
            "job_controller_jobs_finished_total",
            r#"{completion_mode="NonIndexed",reason="CompletionsReached",result="succeeded"}"#
        ),
        concat!(
            "job_controller_jobs_finished_total",
            r#"{completion_mode="Indexed",reason="BackoffLimitExceeded",result="failed"}"#
        ),
        r#"job_controller_job_pods_finished_total{completion_mode="NonIndexed",result="succeeded"}"#,
        r#"job_controller_job_pods_finished_total{completion_mode="Indexed",result="failed"}"#,
        r#"job_controller_job_syncs_total{action="pods_created",completion_mode="Indexed",result="success"}"#,
        concat!(
            "job_controller_job_sync_duration_seconds_bucket",
            r#"{action="reconciling",completion_mode="Indexed",result="success",le="65.536"}"#
        ),
        "cronjob_controller_job_creation_skew_duration_seconds_count",
    ];
    let before = series.map(sample);
    let cluster = Cluster::start(1).await;
    let cron = json!({"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job_spec(Some("0"))}});
    cluster.create(&Gvr::CRON_JOBS, json!({"metadata": {"name": "c"}, "spec": cron})).await;
    let due = json!({"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}});
    cluster.client.patch_status(&Gvr::CRON_JOBS, "default", "c", PatchKind::Merge, &due).await.unwrap();
    let mut failing = job_spec(Some("1"));
    failing["completionMode"] = json!("Indexed");
    failing["completions"] = json!(1);
    failing["backoffLimit"] = json!(0);
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "j"}, "spec": failing})).await;
    for (series, before) in series.into_iter().zip(before) {
        poll::until(series, async || if sample(series) > before { Ok(()) } else { Err(crate::metrics()) }).await;
    }
}
