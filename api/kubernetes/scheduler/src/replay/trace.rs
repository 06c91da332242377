//! Nodes and jobs from CSV files: Kelson's columns, mapped ones, and those of `sacct` and of Alibaba's trace of 2023.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustc_hash::FxHashSet;

use crate::replay::mapping::{JOB_COLUMNS, Mapping, NODE_COLUMNS, Subject};
use crate::replay::sacct::{self, Record, SacctReader};
use crate::replay::table::{MAP, Moment, Row, Table};
use crate::replay::time_columns;

pub(super) const MAX_NODES: usize = 100_000;
pub(super) const MAX_PODS: usize = 1_000_000;
/// Most GPUs of a node or pod: the devices that one ResourceSlice holds.
const MAX_GPUS: i64 = 128;
/// Thousandths of one GPU.
pub(super) const WHOLE: i64 = 1000;
/// Most GPUs of a job.
const MAX_TOTAL_GPUS: i64 = 1_000_000;
const MIB: i64 = 1 << 20;
/// Longest name of a node, queue or list of models, in bytes.
const MAX_NAME: usize = 253;

/// Notes on the jobs of a file. Each is followed by their number.
const NEVER_STARTED: &str = "jobs that are left out, because they never started";
const NO_ARRIVAL: &str = "jobs that are left out, because they have no arrival";
const REPEATED: &str = "jobs that are left out, because an earlier row has them";
const RUNNING: &str = "jobs that were still running, and run for the time that they had so far";
const ENDLESS: &str = "jobs that do not end, because they have no end or duration";
const NO_GPUS: &str = "jobs that get no GPUs, because the column AllocTRES is missing";
const ROUNDED: &str = "jobs whose GPUs are rounded up, because all pods of a job are equal";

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
    /// `pod` has the requests of the whole job, which the size of the nodes divides into pods.
    is_total: bool,
}

impl TraceJob {
    /// Divides the requests of a whole job. Returns whether the GPUs are rounded up.
    fn divide(&mut self, pods: i64) -> bool {
        let pod = Arc::make_mut(&mut self.pod);
        let is_rounded = pod.gpus % pods != 0;
        pod.gpus = pod.gpus / pods + i64::from(is_rounded);
        pod.milli_cpu /= pods;
        pod.memory /= pods;
        self.pods = pods as usize;
        self.is_total = false;
        is_rounded
    }
}

#[derive(Debug, Default)]
pub(super) struct Trace {
    pub nodes: Vec<TraceNode>,
    pub jobs: Vec<TraceJob>,
    names: FxHashSet<String>,
    pods: usize,
    /// Whether arrivals are dates. `None` before the first.
    has_dates: Option<bool>,
    pub mappings: Vec<Mapping>,
    sacct: SacctReader,
    /// The number of jobs for each note on the current file.
    tally: BTreeMap<&'static str, usize>,
}

struct Format {
    /// The first one identifies the format.
    required: &'static [&'static str],
    optional: &'static [&'static str],
    read: ReadRow,
}

type ReadRow = fn(&mut Trace, &Row<'_>) -> Result<(), String>;

const FORMATS: [Format; 4] = [
    Format { required: JOB_COLUMNS.split_at(1).0, optional: JOB_COLUMNS.split_at(1).1, read: Trace::read_job },
    Format { required: NODE_COLUMNS.split_at(3).0, optional: NODE_COLUMNS.split_at(3).1, read: Trace::read_node },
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

fn no_header() -> String {
    format!(
        "no header: jobs need the column arrival, and nodes the columns node, cpu and memory. For other names, {MAP}. \
         For Slurm, run `{}`",
        sacct::COMMAND
    )
}

fn select_mapped(mapping: &mut Mapping, table: &mut Table<'_>) -> Result<(&'static [&'static str], ReadRow), String> {
    let subject = mapping.subject;
    mapping.is_used = true;
    table.map(mapping)?;
    // In the files of other programs, a column such as `queue` can mean something else.
    if table.has(subject.required()[0]) {
        table.select(subject.columns(), false);
    }
    if let Some(name) = subject.required().iter().find(|name| !table.has_field(name)) {
        return Err(format!("{}: add {name}=COLUMN, or {name}:=VALUE for all rows", subject.flag()));
    }
    Ok(match subject {
        Subject::Jobs => (&[], Trace::read_job),
        Subject::Nodes => (subject.required(), Trace::read_node),
    })
}

impl Trace {
    /// Adds the rows of a file. Returns notes on what it has left out or assumed.
    pub fn read(&mut self, text: &str) -> Result<Vec<String>, String> {
        let of_sacct = sacct::normalized(text);
        let mut keys = [&FORMATS.map(|format| format.required[0])[..], &sacct::KEYS].concat();
        keys.extend(self.mappings.iter().flat_map(Mapping::columns));
        let mut table = Table::find(of_sacct.as_deref().unwrap_or(text), &keys).ok_or_else(no_header)?;
        let (required, read) = self.select_columns(&mut table)?;
        time_columns::examine(&mut table)?;
        for row in table.rows() {
            let row = row?;
            row.require(required)?;
            read(self, &row)?;
        }

        let unused = table.unused();
        let mut notes =
            Vec::from_iter((!unused.is_empty()).then(|| format!("columns without effect: {}", unused.join(", "))));
        notes.extend(std::mem::take(&mut self.tally).iter().map(|(note, jobs)| format!("{note}: {jobs}")));
        Ok(notes)
    }

    /// Finds the format of a table. Returns the columns that each row needs, and the function that reads it.
    fn select_columns(&mut self, table: &mut Table<'_>) -> Result<(&'static [&'static str], ReadRow), String> {
        let format = FORMATS.iter().find(|format| table.has(format.required[0]));
        let has_all = |mapping: &Mapping| mapping.columns().iter().all(|column| table.has(column));
        let has_first = |mapping: &Mapping| mapping.columns().first().is_some_and(|column| table.has(column));
        let complete = self.mappings.iter().position(|mapping| has_first(mapping) && has_all(mapping));
        if let Some(at) = complete.or_else(|| self.mappings.iter().position(has_first).filter(|_| format.is_none())) {
            return select_mapped(&mut self.mappings[at], table);
        }

        if let Some(format) = format {
            table.check_columns(format.required, format.optional)?;
            table.select(&[format.required, format.optional].concat(), false);
            return Ok((format.required, format.read));
        }
        if let Some(mapping) = self.mappings.iter_mut().find(|one| one.columns().iter().any(|column| table.has(column)))
            && !sacct::KEYS.iter().any(|key| table.has(key))
        {
            return select_mapped(mapping, table);
        }
        SacctReader::prepare(table)?;
        Ok((&[], Trace::read_slurm_job))
    }

    /// Divides the jobs that have only totals into pods that fit nodes with this many GPUs. Returns a note.
    pub fn divide_jobs(&mut self, node_gpus: i64) -> Result<Option<String>, String> {
        let mut rounded = 0;
        for job in self.jobs.iter_mut().filter(|job| job.is_total) {
            let pods = job.pod.gpus.unsigned_abs().div_ceil(node_gpus.clamp(1, MAX_GPUS).unsigned_abs()).max(1);
            rounded += usize::from(job.divide(pods as i64));
            self.pods += job.pods - 1;
        }
        self.check_size()?;
        Ok((rounded > 0).then(|| format!("{ROUNDED}: {rounded}")))
    }

    fn count(&mut self, note: &'static str, is_so: bool) {
        if is_so {
            *self.tally.entry(note).or_default() += 1;
        }
    }

    /// Whether a pod asks for a part of a GPU.
    pub fn shares_gpus(&self) -> bool {
        self.jobs.iter().any(|job| job.pod.gpus > 0 && job.pod.share < WHOLE)
    }

    fn read_job(&mut self, row: &Row<'_>) -> Result<(), String> {
        let is_total = row.has_field("total_gpus");
        let (column, most) = if is_total { ("total_gpus", MAX_TOTAL_GPUS) } else { ("gpus", MAX_GPUS) };
        let gpus = row.number(column, most as f64)?.unwrap_or(0.0);
        if gpus > 1.0 && gpus.fract() != 0.0 {
            return Err(row.error(column, "is neither a part of one GPU nor a whole number"));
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

        let Some((arrival, duration)) = self.read_times(row)? else { return Ok(()) };
        let duration = duration.into_iter().chain(time_limit).min();
        self.count(ENDLESS, duration.is_none() && (row.has_field("end") || row.has_field("start")));
        let mut job = TraceJob { arrival, duration, pods: 1, pod, is_total };
        match row.whole("pods", 1, MAX_NODES as i64)? {
            Some(pods) if is_total => self.divide(row, column, &mut job, pods)?,
            pods => job.pods = pods.unwrap_or(1) as usize,
        }
        let jobs = if row.flag("gang")?.unwrap_or(true) { 1 } else { std::mem::replace(&mut job.pods, 1) };
        (0..jobs).try_for_each(|_| self.add_job(job.clone()))
    }

    /// Returns the arrival and the duration. `None` for a job that is left out.
    fn read_times(&mut self, row: &Row<'_>) -> Result<Option<(u64, Option<u64>)>, String> {
        let Some(arrival) = self.read_moment(row, "arrival")? else {
            self.count(NO_ARRIVAL, true);
            return Ok(None);
        };
        let start = self.read_moment(row, "start")?;
        if start.is_none() && row.has_field("start") {
            self.count(NEVER_STARTED, true);
            return Ok(None);
        }
        let start = start.unwrap_or(0).max(arrival);
        match self.read_moment(row, "end")? {
            Some(end) if end < start => Err(row.error("end", "is before the start of the job")),
            Some(end) => Ok(Some((arrival, Some(end - start)))),
            None => Ok(Some((arrival, row.duration("duration")?))),
        }
    }

    fn read_moment(&mut self, row: &Row<'_>, column: &str) -> Result<Option<u64>, String> {
        let Some(Moment { millis, is_date }) = row.moment(column)? else { return Ok(None) };
        if *self.has_dates.get_or_insert(is_date) != is_date {
            return Err(row.error(column, "differs in kind from earlier arrivals; use dates in all rows or in none"));
        }
        Ok(Some(millis))
    }

    fn divide(&mut self, row: &Row<'_>, column: &str, job: &mut TraceJob, pods: i64) -> Result<(), String> {
        let is_rounded = job.divide(pods);
        self.count(ROUNDED, is_rounded);
        if job.pod.gpus > MAX_GPUS {
            return Err(row.error(column, &format!("gives each pod more than {MAX_GPUS} GPUs")));
        }
        Ok(())
    }

    fn read_slurm_job(&mut self, row: &Row<'_>) -> Result<(), String> {
        let record = self.sacct.read(row)?;
        self.count(NEVER_STARTED, matches!(record, Record::NeverStarted));
        self.count(REPEATED, matches!(record, Record::Repeated));
        let Record::Job(slurm) = record else { return Ok(()) };
        self.count(if slurm.duration.is_some() { RUNNING } else { ENDLESS }, slurm.is_running);

        if !*self.has_dates.get_or_insert(true) {
            return Err("it has dates, and an earlier file has times from 0; use dates in all files".into());
        }
        let totals = slurm.totals;
        let columns = ["alloctres", "reqtres", "reqgres"];
        self.count(NO_GPUS, !columns.iter().any(|column| row.has_field(column)));
        let column = columns.into_iter().find(|column| !row.text(column).is_empty()).unwrap_or("jobid");
        if totals.gpus > MAX_TOTAL_GPUS || totals.nodes > MAX_NODES as i64 || slurm.queue.len() > MAX_NAME {
            return Err(row.error(column, "is that of a job beyond the limits of a replay"));
        }
        let pod = Arc::new(TracePod {
            milli_cpu: totals.cpus.saturating_mul(1000),
            memory: totals.memory,
            gpus: totals.gpus,
            share: if totals.gpus > 0 { WHOLE } else { 1 },
            queue: slurm.queue,
            time_limit: slurm.time_limit.filter(|limit| *limit > 0).map(|millis| millis.div_ceil(1000)),
            ..TracePod::default()
        });
        let mut job = TraceJob { arrival: slurm.arrival, duration: slurm.duration, pods: 1, pod, is_total: true };
        if totals.nodes > 0 {
            self.divide(row, column, &mut job, totals.nodes)?;
        }
        self.add_job(job)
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
        self.add_job(TraceJob { arrival, duration, pods: 1, pod, is_total: false })
    }

    fn add_job(&mut self, job: TraceJob) -> Result<(), String> {
        self.pods += job.pods;
        self.jobs.push(job);
        self.check_size()
    }

    fn check_size(&self) -> Result<(), String> {
        if self.pods > MAX_PODS {
            return Err(format!("more than {MAX_PODS} pods; replay a part of the trace"));
        }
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
