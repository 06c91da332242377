//! Nodes and jobs from CSV files: Kelson's columns, and those of Alibaba's GPU trace of 2023.

use std::sync::Arc;

use rustc_hash::FxHashSet;

use crate::replay::table::{Row, Table};

pub(super) const MAX_NODES: usize = 100_000;
pub(super) const MAX_PODS: usize = 1_000_000;
/// Most GPUs of a node or pod: the devices that one ResourceSlice holds.
const MAX_GPUS: i64 = 128;
/// Thousandths of one GPU.
pub(super) const WHOLE: i64 = 1000;
const MIB: i64 = 1 << 20;
/// Longest name of a node, queue or list of models, in bytes.
const MAX_NAME: usize = 253;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TraceNode {
    pub name: String,
    pub milli_cpu: i64,
    pub memory: i64,
    pub gpus: i64,
    pub model: String,
    /// For one hour.
    pub price: Option<f64>,
    pub instance_type: String,
    pub region: String,
}

/// What each pod of a job asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct TracePod {
    pub milli_cpu: i64,
    pub memory: i64,
    pub gpus: i64,
    /// Thousandths of each GPU.
    pub share: i64,
    /// Acceptable models, separated by `|`. Empty for any.
    pub models: String,
    pub queue: String,
    pub priority: i64,
    /// In seconds.
    pub time_limit: Option<u64>,
}

/// Times are in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TraceJob {
    pub arrival: u64,
    pub duration: Option<u64>,
    /// More than one are a gang.
    pub pods: usize,
    pub pod: Arc<TracePod>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Trace {
    pub nodes: Vec<TraceNode>,
    pub jobs: Vec<TraceJob>,
    names: FxHashSet<String>,
    pods: usize,
    /// Whether arrivals are dates. `None` before the first.
    has_dates: Option<bool>,
}

struct Format {
    /// The first one identifies the format.
    required: &'static [&'static str],
    optional: &'static [&'static str],
    read: fn(&mut Trace, &Row<'_>) -> Result<(), String>,
}

const FORMATS: [Format; 4] = [
    Format {
        required: &["arrival"],
        optional: &[
            "name",
            "duration",
            "gpus",
            "cpu",
            "memory",
            "pods",
            "gang",
            "queue",
            "priority",
            "gpu_model",
            "time_limit",
        ],
        read: Trace::read_job,
    },
    Format {
        required: &["node", "cpu", "memory"],
        optional: &["count", "gpus", "gpu_model", "price", "instance_type", "region"],
        read: Trace::read_node,
    },
    Format {
        required: &["num_gpu", "gpu_milli", "cpu_milli", "memory_mib"],
        optional: &["name", "gpu_spec", "qos", "pod_phase", "creation_time", "deletion_time", "scheduled_time"],
        read: Trace::read_alibaba_pod,
    },
    Format {
        required: &["sn", "cpu_milli", "memory_mib", "gpu"],
        optional: &["model"],
        read: Trace::read_alibaba_node,
    },
];

fn name(row: &Row<'_>, column: &str) -> Result<String, String> {
    match row.text(column) {
        text if text.len() > MAX_NAME => Err(row.error(column, &format!("is longer than {MAX_NAME} bytes"))),
        text => Ok(text.into()),
    }
}

impl Trace {
    /// Adds the rows of a file. Returns the columns that it does not use.
    pub fn read(&mut self, text: &str) -> Result<Vec<String>, String> {
        const NO_HEADER: &str = "no header: jobs need the column arrival, and nodes the columns node, cpu and memory";
        let table = Table::find(text, &FORMATS.map(|format| format.required[0])).ok_or(NO_HEADER)?;
        let format = FORMATS.iter().find(|format| table.has(format.required[0])).ok_or(NO_HEADER)?;
        let unused = table.check_columns(format.required, format.optional)?;
        table.each_row(&mut |row| {
            row.require(format.required)?;
            (format.read)(self, row)
        })?;
        Ok(unused.into_iter().map(String::from).collect())
    }

    /// Whether a pod asks for a part of a GPU.
    pub fn shares_gpus(&self) -> bool {
        self.jobs.iter().any(|job| job.pod.gpus > 0 && job.pod.share < WHOLE)
    }

    fn read_job(&mut self, row: &Row<'_>) -> Result<(), String> {
        let gpus = row.number("gpus", MAX_GPUS as f64)?.unwrap_or(0.0);
        if gpus > 1.0 && gpus.fract() != 0.0 {
            return Err(row.error("gpus", "is neither a part of one GPU nor a whole number"));
        }
        let time_limit = row.duration("time_limit")?.filter(|limit| *limit > 0);
        let pod = Arc::new(TracePod {
            milli_cpu: row.cpu("cpu")?.unwrap_or(0),
            memory: row.memory("memory")?.unwrap_or(0),
            gpus: gpus.ceil() as i64,
            share: ((gpus * WHOLE as f64).round() as i64).clamp(1, WHOLE),
            models: name(row, "gpu_model")?,
            queue: name(row, "queue")?.to_lowercase(),
            priority: row.whole("priority", i32::MIN.into(), i32::MAX.into())?.unwrap_or(0),
            time_limit: time_limit.map(|millis| millis.div_ceil(1000)),
        });

        let date = row.date("arrival");
        let arrival = match date {
            Some(date) => date,
            None => {
                row.duration("arrival").map_err(|why| why + ", or a date such as 2026-01-31 08:00:00")?.unwrap_or(0)
            }
        };
        if *self.has_dates.get_or_insert(date.is_some()) != date.is_some() {
            return Err(row.error("arrival", "differs in kind from earlier arrivals; use dates in all rows or in none"));
        }
        let duration = row.duration("duration")?.into_iter().chain(time_limit).min();

        let pods = row.whole("pods", 1, MAX_NODES as i64)?.unwrap_or(1) as usize;
        let (jobs, pods) = if row.flag("gang")?.unwrap_or(true) { (1, pods) } else { (pods, 1) };
        (0..jobs).try_for_each(|_| self.add_job(TraceJob { arrival, duration, pods, pod: pod.clone() }))
    }

    fn read_alibaba_pod(&mut self, row: &Row<'_>) -> Result<(), String> {
        let gpus = row.whole("num_gpu", 0, MAX_GPUS)?.unwrap_or(0);
        let pod = Arc::new(TracePod {
            milli_cpu: row.whole("cpu_milli", 0, 1 << 30)?.unwrap_or(0),
            memory: row.whole("memory_mib", 0, 1 << 29)?.unwrap_or(0) * MIB,
            gpus,
            share: row.whole("gpu_milli", gpus.min(1), WHOLE)?.unwrap_or(0),
            models: name(row, "gpu_spec")?,
            ..TracePod::default()
        });
        let arrival = row.duration("creation_time")?.unwrap_or(0);
        let started = row.duration("scheduled_time")?.unwrap_or(arrival);
        let duration = row.duration("deletion_time")?.map(|deleted| deleted.saturating_sub(started));
        self.add_job(TraceJob { arrival, duration, pods: 1, pod })
    }

    fn add_job(&mut self, job: TraceJob) -> Result<(), String> {
        self.pods += job.pods;
        if self.pods > MAX_PODS {
            return Err(format!("more than {MAX_PODS} pods; replay a part of the trace"));
        }
        self.jobs.push(job);
        Ok(())
    }

    fn read_node(&mut self, row: &Row<'_>) -> Result<(), String> {
        let node = TraceNode {
            name: name(row, "node")?,
            milli_cpu: row.cpu("cpu")?.unwrap_or(0),
            memory: row.memory("memory")?.unwrap_or(0),
            gpus: row.whole("gpus", 0, MAX_GPUS)?.unwrap_or(0),
            model: name(row, "gpu_model")?,
            price: row.number("price", 1e9)?,
            instance_type: name(row, "instance_type")?,
            region: name(row, "region")?,
        };
        let Some(count) = row.whole("count", 0, MAX_NODES as i64)? else { return self.add_node(row, "node", node) };
        let numbered = |at| TraceNode { name: format!("{}-{at}", node.name), ..node.clone() };
        (0..count).try_for_each(|at| self.add_node(row, "node", numbered(at)))
    }

    fn read_alibaba_node(&mut self, row: &Row<'_>) -> Result<(), String> {
        let node = TraceNode {
            name: name(row, "sn")?,
            milli_cpu: row.whole("cpu_milli", 0, 1 << 30)?.unwrap_or(0),
            memory: row.whole("memory_mib", 0, 1 << 29)?.unwrap_or(0) * MIB,
            gpus: row.whole("gpu", 0, MAX_GPUS)?.unwrap_or(0),
            model: name(row, "model")?,
            ..TraceNode::default()
        };
        self.add_node(row, "sn", node)
    }

    fn add_node(&mut self, row: &Row<'_>, column: &str, node: TraceNode) -> Result<(), String> {
        if self.nodes.len() == MAX_NODES {
            return Err(row.error(column, &format!("exceeds the limit of {MAX_NODES} nodes")));
        }
        if !self.names.insert(node.name.clone()) {
            return Err(row.error(column, "is the name of an earlier node"));
        }
        self.nodes.push(node);
        Ok(())
    }
}
