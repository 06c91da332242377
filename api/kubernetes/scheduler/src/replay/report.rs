//! The results of a replay.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::replay::job::{Amounts, Job};
use crate::replay::method::Method;
use crate::replay::run::{JobRecord, Run, Sample};
use crate::replay::shadow::figures::ShadowFigures;
use crate::replay::trace::WHOLE;

const HOUR: f64 = 3_600_000.0;
/// Intervals of a curve.
const INTERVALS: usize = 260;
/// Messages of the scheduler in the results of a run.
const MAX_REASONS: usize = 3;
/// Classes of jobs, each with the most thousandths of GPUs in it.
pub(super) const SIZES: [(&str, i128); 7] = [
    ("no GPU", 0),
    ("part of a GPU", 999),
    ("1 GPU", 1000),
    ("2-7 GPUs", 7999),
    ("8 GPUs", 8000),
    ("9-64 GPUs", 64_000),
    ("over 64 GPUs", i128::MAX),
];

/// Results of all profiles and seeds.
#[derive(Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Report {
    pub method: Method,
    pub nodes: usize,
    pub gpus: f64,
    /// What was left out of the input, or assumed.
    pub notes: Vec<String>,
    pub profiles: Vec<ProfileReport>,
}

/// Results of one profile, with a run for each seed.
#[derive(Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ProfileReport {
    pub name: String,
    pub runs: Vec<RunReport>,
}

/// Results of one profile with one seed. Figures that the method or the input does not give are `None`.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunReport {
    pub seed: u64,
    /// From the first arrival to the last arrival, start or end.
    pub seconds: Option<f64>,
    /// The percentage of GPUs that the jobs of [`Method::Fill`] have asked for.
    pub load: Option<f64>,
    pub mean_allocated: Option<Percentages>,
    pub final_allocated: Percentages,
    /// When the jobs so far had asked for all GPUs.
    pub allocated_at_full_load: Option<Percentages>,
    pub all: JobFigures,
    pub by_size: BTreeMap<String, JobFigures>,
    pub by_queue: BTreeMap<String, JobFigures>,
    /// Pods that the scheduler has evicted.
    pub evictions: u64,
    /// Work before preemptions.
    pub lost_gpu_hours: Option<f64>,
    /// Time in which nodes had a pod of a job.
    pub node_hours: Option<f64>,
    /// The price of `node_hours`.
    pub cost: Option<f64>,
    pub final_nodes: usize,
    pub final_hourly_cost: Option<f64>,
    /// The most frequent messages of the jobs that neither run nor have ended, each with their number.
    pub reasons: Vec<(String, usize)>,
    pub curve: Vec<CurvePoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shadow: Option<ShadowFigures>,
}

/// Requests of the bound pods, in percent of the capacity of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Percentages {
    pub gpu: f64,
    pub cpu: f64,
    pub memory: f64,
}

/// Results of some jobs. Waiting times are those of the jobs that have started.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JobFigures {
    pub jobs: usize,
    pub started: usize,
    pub preemptions: u64,
    /// Jobs that were preempted and did not start again.
    pub displaced: usize,
    pub mean_wait_seconds: Option<f64>,
    pub median_wait_seconds: Option<f64>,
    pub p95_wait_seconds: Option<f64>,
    pub max_wait_seconds: Option<f64>,
}

/// The state at one point of a run.
#[derive(Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct CurvePoint {
    /// Seconds; with [`Method::Fill`] the percentage of GPUs that jobs have asked for.
    pub at: f64,
    pub allocated: Percentages,
    /// Jobs that wait.
    pub waiting: usize,
    /// Nodes with a pod of a job.
    pub nodes: usize,
}

impl ProfileReport {
    /// Returns the mean of a figure over the runs that have it.
    pub fn mean(&self, figure: &dyn Fn(&RunReport) -> Option<f64>) -> Option<f64> {
        let values: Vec<f64> = self.runs.iter().filter_map(figure).collect();
        (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
    }
}

fn percent(part: i128, whole: i128) -> f64 {
    if whole > 0 { 100.0 * part as f64 / whole as f64 } else { 0.0 }
}

impl Percentages {
    fn of(part: Amounts, whole: Amounts) -> Percentages {
        Percentages {
            gpu: percent(part.gpu, whole.gpu),
            cpu: percent(part.cpu, whole.cpu),
            memory: percent(part.memory, whole.memory),
        }
    }
}

impl JobFigures {
    fn of(jobs: &[(&Job, &JobRecord)], is_timed: bool) -> JobFigures {
        let records: Vec<&JobRecord> = jobs.iter().map(|(_, record)| *record).collect();
        let scheduled = jobs.iter().filter(|(job, record)| record.has_started && !job.is_given());
        let mut waits: Vec<u64> = scheduled.map(|(_, record)| record.waited).collect();
        waits.sort_unstable();
        let has_waits = is_timed && !waits.is_empty();
        let rank = |percent: usize| has_waits.then(|| waits[(waits.len() * percent).div_ceil(100) - 1] as f64 / 1000.0);
        let total: f64 = waits.iter().map(|wait| *wait as f64 / 1000.0).sum();
        JobFigures {
            jobs: records.len(),
            started: records.iter().filter(|job| job.has_started).count(),
            displaced: records.iter().filter(|job| job.is_displaced).count(),
            preemptions: records.iter().map(|job| u64::from(job.preemptions)).sum(),
            mean_wait_seconds: has_waits.then(|| total / waits.len() as f64),
            median_wait_seconds: rank(50),
            p95_wait_seconds: rank(95),
            max_wait_seconds: rank(100),
        }
    }
}

impl RunReport {
    pub(super) fn of(run: &Run<'_>, method: Method, seed: u64) -> RunReport {
        let is_timed = matches!(method, Method::Timeline { .. });
        let capacity = run.workload.capacity;
        let has_prices = run.workload.nodes.values().any(Option::is_some);
        let last = run.samples.last().copied().unwrap_or_default();
        let has_length = is_timed && last.time > 0;
        let integral = |value: &dyn Fn(&Sample) -> f64| -> f64 {
            run.samples.windows(2).map(|pair| value(&pair[0]) * (pair[1].time - pair[0].time) as f64).sum()
        };
        let mean = |of: fn(Amounts) -> i128| integral(&|at| percent(of(at.allocated), of(capacity))) / last.time as f64;
        let mean_allocated =
            Percentages { gpu: mean(|all| all.gpu), cpu: mean(|all| all.cpu), memory: mean(|all| all.memory) };
        let lost = run.jobs.iter().zip(&run.records).map(|(job, record)| job.gpu() as f64 * record.lost as f64);
        // Larger batches have no sample near that load.
        let has_full_load = matches!(method, Method::Fill { percent: 101.., batch: 1 });
        let at_full_load = run.samples.iter().rfind(|sample| has_full_load && sample.arrived_gpu <= capacity.gpu);

        RunReport {
            seed,
            load: (!is_timed).then(|| percent(last.arrived_gpu, capacity.gpu)),
            seconds: is_timed.then_some(last.time as f64 / 1000.0),
            mean_allocated: has_length.then_some(mean_allocated),
            final_allocated: Percentages::of(last.allocated, capacity),
            allocated_at_full_load: at_full_load.map(|sample| Percentages::of(sample.allocated, capacity)),
            all: JobFigures::of(&Vec::from_iter(counted_jobs(run)), is_timed),
            by_size: grouped(run, is_timed, size_of),
            by_queue: grouped(run, is_timed, Job::queue),
            evictions: run.evictions,
            lost_gpu_hours: has_length.then(|| lost.sum::<f64>() / WHOLE as f64 / HOUR),
            node_hours: has_length.then(|| integral(&|at| at.nodes as f64) / HOUR),
            cost: (has_length && has_prices).then(|| integral(&|at| at.price as f64 / 1e6) / HOUR),
            final_nodes: last.nodes,
            final_hourly_cost: has_prices.then_some(last.price as f64 / 1e6),
            reasons: reasons(&run.records),
            curve: curve(run, is_timed),
            shadow: run.workload.period.as_ref().map(|period| ShadowFigures::of(run, period.length)),
        }
    }
}

fn size_of(job: &Job) -> &str {
    SIZES.iter().find(|(_, most)| job.gpu() <= *most).map_or("", |(name, _)| name)
}

/// Daemons allocate resources, but are no jobs.
fn counted_jobs<'a>(run: &'a Run<'_>) -> impl Iterator<Item = (&'a Job, &'a JobRecord)> {
    run.jobs.iter().map(|job| &**job).zip(&run.records).filter(|(job, _)| !job.is_daemon())
}

fn grouped(run: &Run<'_>, is_timed: bool, group_of: fn(&Job) -> &str) -> BTreeMap<String, JobFigures> {
    let mut groups: BTreeMap<&str, Vec<(&Job, &JobRecord)>> = BTreeMap::new();
    for (job, record) in counted_jobs(run) {
        groups.entry(group_of(job)).or_default().push((job, record));
    }
    groups.remove("");
    groups.into_iter().map(|(name, records)| (name.into(), JobFigures::of(&records, is_timed))).collect()
}

fn reasons(records: &[JobRecord]) -> Vec<(String, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for record in records.iter().filter(|record| !record.has_left) {
        let untried = (!record.has_started).then_some("not tried, as with scheduling gates");
        if let Some(message) = record.message.as_deref().or(untried) {
            *counts.entry(message).or_default() += 1;
        }
    }
    let mut counts = Vec::from_iter(counts);
    kelson_common::sort::by(&mut counts, |one, other| other.1.cmp(&one.1));
    counts.into_iter().take(MAX_REASONS).map(|(message, jobs)| (message.into(), jobs)).collect()
}

fn curve(run: &Run<'_>, is_timed: bool) -> Vec<CurvePoint> {
    let capacity = run.workload.capacity;
    let position = |sample: &Sample| match is_timed {
        true => sample.time as f64 / 1000.0,
        false => percent(sample.arrived_gpu, capacity.gpu),
    };
    let end = run.samples.last().map_or(0.0, position);
    let point = |step: usize| {
        let at = end * (step as f64 / INTERVALS as f64);
        let sample = &run.samples[run.samples.partition_point(|sample| position(sample) <= at).saturating_sub(1)];
        let at = if is_timed { at } else { position(sample) };
        CurvePoint {
            at,
            allocated: Percentages::of(sample.allocated, capacity),
            waiting: sample.waiting,
            nodes: sample.nodes,
        }
    };
    let mut points: Vec<CurvePoint> = (0..=INTERVALS).map(point).collect();
    points.dedup();
    points
}
