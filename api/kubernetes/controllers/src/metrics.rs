//! The stable metrics of kube-controller-manager. They count for all controllers in the process.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use kelson_common::prometheus::{Histogram, Kind, TextWriter, doubling};
use parking_lot::Mutex;

/// Upper bounds in seconds.
static SYNC_BUCKETS: [f64; 15] = doubling(0.004);
static SKEW_BUCKETS: [f64; 10] = doubling(1.0);
/// Zones with a series. Further ones are not counted.
const MAX_ZONES: usize = 1_000;

/// By completion mode, result and action.
static JOB_SYNCS: Mutex<BTreeMap<[&str; 3], Histogram>> = Mutex::new(BTreeMap::new());
/// By completion mode, result and reason.
static FINISHED_JOBS: Mutex<BTreeMap<[&str; 3], u64>> = Mutex::new(BTreeMap::new());
/// By completion mode and result.
static FINISHED_PODS: Mutex<BTreeMap<[&str; 2], u64>> = Mutex::new(BTreeMap::new());
static CREATION_SKEW: LazyLock<Histogram> = LazyLock::new(|| Histogram::new(&SKEW_BUCKETS));
/// By `region:zone`.
static EVICTIONS: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

pub(crate) fn job_synced(mode: &'static str, is_success: bool, action: &'static str, took: Duration) {
    let result = if is_success { "success" } else { "error" };
    let mut syncs = JOB_SYNCS.lock();
    syncs.entry([mode, result, action]).or_insert_with(|| Histogram::new(&SYNC_BUCKETS)).observe_duration(took);
}

pub(crate) fn job_finished(mode: &'static str, result: &'static str, reason: &'static str) {
    *FINISHED_JOBS.lock().entry([mode, result, reason]).or_default() += 1;
}

/// Adds the pods that a new status of a Job has counted.
pub(crate) fn job_pods_finished(mode: &'static str, succeeded: i64, failed: i64) {
    let mut pods = FINISHED_PODS.lock();
    for (result, count) in [("succeeded", succeeded), ("failed", failed)] {
        *pods.entry([mode, result]).or_default() += u64::try_from(count).unwrap_or(0);
    }
}

/// Adds the seconds from the scheduled time of a CronJob to the creation of its Job.
pub(crate) fn scheduled_job_created(skew: i64) {
    CREATION_SKEW.observe(skew as f64);
}

/// Adds nodes that were tainted for eviction. With 0 it starts the series of a zone.
pub(crate) fn nodes_evicted(zone: &str, count: u64) {
    let mut zones = EVICTIONS.lock();
    if let Some(total) = zones.get_mut(zone) {
        *total += count;
    } else if zones.len() < MAX_ZONES {
        zones.insert(zone.into(), count);
    }
}

/// Kubernetes puts a null character between region and zone, and has an empty label if a node has neither.
fn zone_label(zone: &str) -> String {
    if zone == ":" { String::new() } else { zone.replacen(':', ":\0:", 1) }
}

pub(crate) fn write(text: &mut String) {
    let page = &mut TextWriter::new(text);
    let name = "cronjob_controller_job_creation_skew_duration_seconds";
    page.describe(name, Kind::Histogram, "Time from the scheduled start of a CronJob to the creation of its Job.");
    CREATION_SKEW.render(page, name, &[]);
    write_jobs(page);

    let name = "node_collector_evictions_total";
    page.describe(name, Kind::Counter, "Nodes that were tainted so that their pods are evicted.");
    for (zone, count) in EVICTIONS.lock().iter() {
        page.sample(name, &[("zone", &zone_label(zone))], count);
    }
}

fn write_jobs(page: &mut TextWriter<'_>) {
    let name = "job_controller_job_pods_finished_total";
    page.describe(name, Kind::Counter, "Finished pods that the status of their Job has counted.");
    for ([mode, result], count) in FINISHED_PODS.lock().iter() {
        page.sample(name, &[("completion_mode", mode), ("result", result)], count);
    }

    let name = "job_controller_jobs_finished_total";
    page.describe(name, Kind::Counter, "Jobs that have completed or failed.");
    for ([mode, result, reason], count) in FINISHED_JOBS.lock().iter() {
        page.sample(name, &[("completion_mode", mode), ("reason", reason), ("result", result)], count);
    }

    let syncs = JOB_SYNCS.lock();
    let name = "job_controller_job_sync_duration_seconds";
    page.describe(name, Kind::Histogram, "Duration of a run for a Job.");
    for ([mode, result, action], durations) in syncs.iter() {
        durations.render(page, name, &[("action", action), ("completion_mode", mode), ("result", result)]);
    }
    let name = "job_controller_job_syncs_total";
    page.describe(name, Kind::Counter, "Runs for Jobs.");
    for ([mode, result, action], durations) in syncs.iter() {
        page.sample(name, &[("action", action), ("completion_mode", mode), ("result", result)], durations.count());
    }
}
