//! A report as text, for terminals and pages. Figures are means over the seeds.

use std::collections::BTreeSet;

use crate::replay::method::Method;
use crate::replay::report::{JobFigures, ProfileReport, Report, RunReport, SIZES};
use crate::replay::shadow::figures::{Placement, ShadowFigures, most_different};

/// Rows of cells. The first row is the header, and each profile has a column.
pub type TextTable = Vec<Vec<String>>;

/// The name of a row, its figure, and how that is written.
type Line = (&'static str, fn(&RunReport) -> Option<f64>, fn(f64) -> String);
/// Finds the figures of a size or queue.
type Lookup = for<'a> fn(&'a RunReport, &str) -> Option<&'a JobFigures>;

/// A row whose figures are all missing or 0 is left out, unless it counts jobs or what preemptions cost.
const LINES: &[Line] = &[
    ("GPUs asked for", |run| run.load, percent),
    ("GPUs allocated, mean", |run| Some(run.mean_allocated?.gpu), percent),
    ("CPU allocated, mean", |run| Some(run.mean_allocated?.cpu), percent),
    ("memory allocated, mean", |run| Some(run.mean_allocated?.memory), percent),
    ("GPUs allocated at 100 % load", |run| Some(run.allocated_at_full_load?.gpu), percent),
    ("GPUs allocated at the end", |run| Some(run.final_allocated.gpu), percent),
    ("CPU allocated at the end", |run| Some(run.final_allocated.cpu), percent),
    ("memory allocated at the end", |run| Some(run.final_allocated.memory), percent),
    ("virtual time", |run| run.seconds, short_duration),
    ("jobs started", |run| Some(run.all.started as f64), count),
    ("jobs never started", |run| Some((run.all.jobs - run.all.started) as f64), count),
    ("preemptions of jobs", |run| Some(run.all.preemptions as f64), count),
    ("evictions of pods", |run| Some(run.evictions as f64), count),
    ("preempted, not started again", |run| Some(run.all.displaced as f64), count),
    ("GPU hours lost to preemption", |run| run.lost_gpu_hours, count),
    ("node hours in use", |run| run.node_hours, count),
    ("cost of these hours", |run| run.cost, money),
    ("nodes in use at the end", |run| Some(run.final_nodes as f64), count),
    ("their cost per hour", |run| run.final_hourly_cost, money),
];

const SHADOW_LINES: &[Line] = &[
    ("GPUs allocated, mean", |run| Some(run.shadow.as_ref()?.allocated_gpus), |gpus| format!("{gpus:.2}")),
    ("  difference", |run| Some(run.shadow.as_ref()?.allocated_gpus_difference), |gpus| format!("{gpus:+.2}")),
    ("wait of pods, mean", |run| Some(run.shadow.as_ref()?.mean_wait_seconds), short_duration),
    ("  difference", |run| Some(run.shadow.as_ref()?.mean_wait_seconds_difference), signed_duration),
    ("wait of pods, p95", |run| Some(run.shadow.as_ref()?.p95_wait_seconds), short_duration),
    ("  difference", |run| Some(run.shadow.as_ref()?.p95_wait_seconds_difference), signed_duration),
    ("pods to place", |run| Some(run.shadow.as_ref()?.placements.len() as f64), count),
    ("started only with Kelson", |run| Some(run.shadow.as_ref()?.started_only_here as f64), count),
    ("started only in the cluster", |run| Some(run.shadow.as_ref()?.started_only_in_cluster as f64), count),
    ("started on another node", |run| Some(run.shadow.as_ref()?.on_other_nodes as f64), count),
];
/// Pods in the table of a shadow. JSON has all.
const MAX_PLACEMENTS: usize = 20;

fn percent(value: f64) -> String {
    format!("{value:.2} %")
}

fn count(value: f64) -> String {
    format!("{value:.1}").trim_end_matches(".0").into()
}

fn money(value: f64) -> String {
    format!("{value:.2}")
}

/// Writes seconds with one unit and at most one decimal.
fn short_duration(seconds: f64) -> String {
    let units = [("d", 86_400.0), ("h", 3600.0), ("min", 60.0)];
    let (unit, length) = units.into_iter().find(|(_, length)| seconds >= 2.0 * length).unwrap_or(("s", 1.0));
    format!("{} {unit}", count(seconds / length))
}

fn signed_duration(seconds: f64) -> String {
    format!("{}{}", if seconds < 0.0 { '-' } else { '+' }, short_duration(seconds.abs()))
}

fn node_and_wait(pod: &Placement) -> String {
    format!("{}, {}", printable(pod.node.as_deref().unwrap_or("not started")), short_duration(pod.wait_seconds))
}

fn first_shadow(profile: &ProfileReport) -> Option<&ShadowFigures> {
    profile.runs.first()?.shadow.as_ref()
}

/// Replaces the characters that would control a terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

impl Report {
    fn runs(&self) -> impl Iterator<Item = &RunReport> {
        self.profiles.iter().flat_map(|profile| &profile.runs)
    }

    /// One line on the cluster, the method and the seeds.
    pub fn title(&self) -> String {
        let followed = self.runs().find(|run| run.shadow.is_some()).and_then(|run| run.seconds);
        let method = match self.method {
            _ if followed.is_some() => format!("the cluster for {}", short_duration(followed.unwrap_or(0.0))),
            Method::Timeline { speedup: 1.0 } => "arrivals as recorded".into(),
            Method::Timeline { speedup } => format!("arrivals {speedup} times as fast"),
            Method::Fill { percent, batch } => format!("filled up to {percent} % of the GPUs, {batch} at a time"),
        };
        let first = self.runs().next().map_or(0, |run| run.seed);
        let last = self.runs().last().map_or(0, |run| run.seed);
        let seeds = if first == last { format!("seed {first}") } else { format!("means of seeds {first} to {last}") };
        let nodes = if self.nodes == 1 { "node" } else { "nodes" };
        let gpus = if self.gpus == 1.0 { "GPU" } else { "GPUs" };
        format!("{} {nodes}, {} {gpus}; {method}; {seeds}", self.nodes, self.gpus)
    }

    /// The sizes of jobs that occur, smallest first.
    pub fn sizes(&self) -> Vec<&'static str> {
        SIZES
            .iter()
            .map(|(name, _)| *name)
            .filter(|name| self.runs().any(|run| run.by_size.contains_key(*name)))
            .collect()
    }

    /// The totals, then the figures by size and by queue.
    pub fn tables(&self) -> Vec<TextTable> {
        let mut totals = vec![self.header("TOTALS")];
        for (name, figure, write) in LINES {
            let shows_zero = ["jobs", "evictions", "lost"].iter().any(|word| name.contains(word));
            if self.runs().filter_map(figure).any(|value| shows_zero || value != 0.0) {
                totals.push(self.row(name, &|profile| profile.mean(figure).map(write)));
            }
        }
        if matches!(self.method, Method::Fill { .. }) && self.runs().count() > self.profiles.len() {
            totals.push(self.row("GPUs at the end, range of seeds", &|profile| {
                let values = || profile.runs.iter().map(|run| run.final_allocated.gpu);
                Some(format!("{:.2}-{:.2} %", values().reduce(f64::min)?, values().reduce(f64::max)?))
            }));
        }

        let queues: BTreeSet<&str> = self.runs().flat_map(|run| run.by_queue.keys()).map(String::as_str).collect();
        let mut tables = self.shadow_tables();
        tables.push(totals);
        tables.extend(self.job_tables("SIZE", &self.sizes(), |run, name| run.by_size.get(name)));
        tables.extend(self.job_tables("QUEUE", &Vec::from_iter(queues), |run, name| run.by_queue.get(name)));
        tables.retain(|table| table.len() > 1);
        tables
    }

    fn shadow_tables(&self) -> Vec<TextTable> {
        let runs: Vec<&ShadowFigures> = self.profiles.iter().filter_map(first_shadow).collect();
        let Some(cluster) = runs.first() else { return Vec::new() };
        let mut differences = vec![self.header("SHADOW")];
        for (name, figure, write) in SHADOW_LINES {
            differences.push(self.row(name, &|profile| profile.mean(figure).map(write)));
        }
        let mut placements = vec![self.header("NODE AND WAIT, LARGEST DIFFERENCES")];
        for at in most_different(&runs, MAX_PLACEMENTS) {
            let cell = |profile: &ProfileReport| Some(node_and_wait(&first_shadow(profile)?.placements[at]));
            placements.push(self.row(&cluster.placements[at].pod, &cell));
        }
        vec![differences, placements]
    }

    fn job_tables(&self, by: &str, names: &[&str], find: Lookup) -> [TextTable; 2] {
        let mut started = vec![self.header(&format!("STARTED BY {by}"))];
        let mut waits = vec![self.header(&format!("WAIT BY {by} (MEAN / P95)"))];
        for name in names {
            started.push(self.row(name, &|profile| {
                let started = profile.mean(&|run| Some(find(run, name).map_or(0, |some| some.started) as f64))?;
                let jobs = profile.mean(&|run| Some(find(run, name).map_or(0, |some| some.jobs) as f64))?;
                Some(format!("{} of {}", count(started), count(jobs)))
            }));
            if matches!(self.method, Method::Timeline { .. }) {
                waits.push(self.row(name, &|profile| {
                    let mean = profile.mean(&|run| find(run, name)?.mean_wait_seconds)?;
                    let high = profile.mean(&|run| find(run, name)?.p95_wait_seconds)?;
                    Some(format!("{} / {}", short_duration(mean), short_duration(high)))
                }));
            }
        }
        [started, waits]
    }

    fn header(&self, title: &str) -> Vec<String> {
        self.row(title, &|profile| Some(printable(&profile.name)))
    }

    fn row(&self, name: &str, cell: &dyn Fn(&ProfileReport) -> Option<String>) -> Vec<String> {
        let cells = self.profiles.iter().map(|profile| cell(profile).unwrap_or_else(|| "-".into()));
        std::iter::once(printable(name)).chain(cells).collect()
    }

    /// The notes on the input, and why jobs of the first seed still wait at the end of a timeline.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = self.notes.clone();
        for profile in self.profiles.iter().filter(|_| matches!(self.method, Method::Timeline { .. })) {
            let reasons = profile.runs.iter().take(1).flat_map(|run| &run.reasons);
            remarks.extend(reasons.map(|(why, jobs)| format!("{}: {jobs} waiting at the end: {why}", profile.name)));
        }
        remarks.iter().map(|remark| printable(remark)).collect()
    }
}
