//! The results of a load test, as tables for people and JSON for programs.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::Table;
use hdrhistogram::Histogram;
use serde::Serialize;

use super::cluster::NODES;
use super::objectives::Objective;
use super::phases::Phase;
use crate::report::table;

/// Name of the row with the sum of the control plane's processes.
const TOTAL: &str = "control plane";

#[derive(Serialize)]
pub struct LoadReport {
    pub nodes: u32,
    pub pods: u64,
    pub pods_per_second: u32,
    /// Kelson first.
    pub sides: Vec<SideResult>,
}

#[derive(Serialize)]
pub struct SideResult {
    pub name: String,
    pub phases: Vec<PhaseResult>,
    /// Empty for a cluster that the benchmark did not start.
    pub processes: Vec<ProcessResult>,
    /// The benchmark's own requests, by verb.
    pub requests: BTreeMap<String, Latency>,
    /// The requests of all clients, by verb.
    pub served: BTreeMap<String, ServerLatency>,
    /// Of nodes and of leader elections. Nodes that keep up make one in 10 s each.
    pub lease_updates_per_second: Option<f64>,
    pub objectives: Vec<Objective>,
    pub keeps_objectives: bool,
    /// False without the server's metrics: the objectives for calls and lists then cover only this client.
    pub judges_all_clients: bool,
    pub samples: Vec<Sample>,
}

#[derive(Serialize)]
pub struct PhaseResult {
    pub phase: Phase,
    pub seconds: f64,
    pub pod_start: Option<Latency>,
}

#[derive(Clone, Default, Serialize)]
pub struct ProcessResult {
    pub name: &'static str,
    pub cpu_seconds: f64,
    pub peak_rss_mib: f64,
    pub written_mib: f64,
}

#[derive(Clone, Copy, Serialize)]
pub struct Latency {
    pub count: u64,
    pub p50_ms: f64,
    pub p99_ms: f64,
}

#[derive(Serialize)]
pub struct ServerLatency {
    pub requests: u64,
    /// Upper bound of the histogram's bucket; infinite, and null in JSON, beyond the last one.
    pub p99_within_ms: f64,
}

/// The control plane at one moment.
#[derive(Default, Serialize)]
pub struct Sample {
    pub seconds: f64,
    pub running_pods: i64,
    pub cpu_seconds: f64,
    pub rss_mib: f64,
}

impl Latency {
    /// Summarizes a histogram of microseconds; `None` if it is empty.
    pub fn of(times: &Histogram<u64>) -> Option<Latency> {
        let at = |quantile| times.value_at_quantile(quantile) as f64 / 1e3;
        (!times.is_empty()).then(|| Latency { count: times.len(), p50_ms: at(0.5), p99_ms: at(0.99) })
    }
}

impl SideResult {
    /// Finds a process, or sums those of the control plane.
    fn process(&self, name: &str) -> Option<ProcessResult> {
        let is_meant = |one: &&ProcessResult| one.name == name || name == TOTAL && one.name != NODES;
        self.processes.iter().filter(is_meant).cloned().reduce(|sum, one| ProcessResult {
            name: TOTAL,
            cpu_seconds: sum.cpu_seconds + one.cpu_seconds,
            peak_rss_mib: sum.peak_rss_mib + one.peak_rss_mib,
            written_mib: sum.written_mib + one.written_mib,
        })
    }
}

impl LoadReport {
    /// One row for each figure, and one column for each side. The last column of a comparison is the peer's figure
    /// divided by Kelson's.
    pub fn table(&self) -> Table {
        let title = format!("{} nodes, {} pods, {} per second", self.nodes, self.pods, self.pods_per_second);
        let names = self.sides.iter().map(|side| side.name.clone());
        let ratio = (self.sides.len() == 2).then(|| "ratio".into());
        let mut table = table::compact([title].into_iter().chain(names).chain(ratio));
        let mut row = |name: String, digits: usize, figure: &dyn Fn(&SideResult) -> Option<f64>| {
            let figures: Vec<_> = self.sides.iter().map(figure).collect();
            let ratio = match figures[..] {
                [Some(ours), Some(peer)] if ours > 0.0 => Some(format!("{:.1}", peer / ours)),
                _ => None,
            };
            if figures.iter().any(Option::is_some) {
                let cells =
                    figures.iter().map(|figure| figure.map(|figure| format!("{figure:.digits$}")).unwrap_or_default());
                table.add_row([name].into_iter().chain(cells).chain(ratio));
            }
        };
        let processes: BTreeSet<_> = self.sides.iter().flat_map(|side| &side.processes).map(|one| one.name).collect();
        for name in [TOTAL].into_iter().chain(processes.iter().copied()) {
            row(format!("CPU s: {name}"), 1, &|side| Some(side.process(name)?.cpu_seconds));
        }
        for name in [TOTAL].into_iter().chain(processes.iter().copied()) {
            row(format!("peak memory MiB: {name}"), 0, &|side| Some(side.process(name)?.peak_rss_mib));
        }
        row(format!("written MiB: {TOTAL}"), 0, &|side| Some(side.process(TOTAL)?.written_mib));
        for (at, phase) in Phase::ALL.iter().enumerate() {
            let phase = format!("{phase:?}").to_lowercase();
            row(format!("{phase}: duration s"), 1, &|side| Some(side.phases.get(at)?.seconds));
            row(format!("{phase}: pod start p50 ms"), 0, &|side| Some(side.phases.get(at)?.pod_start?.p50_ms));
            row(format!("{phase}: pod start p99 ms"), 0, &|side| Some(side.phases.get(at)?.pod_start?.p99_ms));
        }
        for verb in self.sides.iter().flat_map(|side| side.requests.keys()).collect::<BTreeSet<_>>() {
            row(format!("{verb} of this client: p99 ms"), 1, &|side| Some(side.requests.get(verb)?.p99_ms));
        }
        for verb in self.sides.iter().flat_map(|side| side.served.keys()).collect::<BTreeSet<_>>() {
            row(format!("{verb} of all clients: requests"), 0, &|side| Some(side.served.get(verb)?.requests as f64));
            row(format!("{verb} of all clients: p99 within ms"), 0, &|side| Some(side.served.get(verb)?.p99_within_ms));
        }
        row("lease updates per second".into(), 1, &|side| side.lease_updates_per_second);
        for (at, objective) in self.sides.iter().take(1).flat_map(|side| &side.objectives).enumerate() {
            let cells = self.sides.iter().filter_map(|side| side.objectives.get(at)).map(Objective::summary);
            table.add_row(
                [format!("objective: {}, at most {}", objective.name, objective.limit)].into_iter().chain(cells),
            );
        }
        let verdicts = self.sides.iter().map(|side| match (side.keeps_objectives, side.judges_all_clients) {
            (true, true) => "yes",
            (true, false) => "yes, for this client only",
            (false, _) => "no",
        });
        table.add_row(["all objectives kept"].into_iter().chain(verdicts));
        table
    }
}
