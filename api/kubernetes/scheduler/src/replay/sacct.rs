//! Jobs from the output of Slurm's `sacct`, in its parsable and its aligned form.

use rustc_hash::FxHashSet;

use crate::replay::table::{MAX_TITLE_LINES, Row, Table};

/// A header with one of these columns is that of `sacct`.
pub(super) const KEYS: [&str; 4] = ["jobid", "jobidraw", "alloctres", "reqtres"];
pub(super) const COMMAND: &str =
    "sacct -aXP -S 2026-01-01 -o JobID,Account,State,Submit,Eligible,Start,Elapsed,Timelimit,AllocTRES";
const COLUMNS: [&str; 25] = [
    "jobid",
    "jobidraw",
    "cluster",
    "state",
    "submit",
    "eligible",
    "start",
    "end",
    "elapsed",
    "elapsedraw",
    "timelimit",
    "timelimitraw",
    "alloctres",
    "reqtres",
    "alloccpus",
    "ncpus",
    "reqcpus",
    "allocnodes",
    "nnodes",
    "reqnodes",
    "reqmem",
    "reqgres",
    "account",
    "partition",
    "qos",
];
/// The first of these columns that a file has names the queues.
const QUEUE_COLUMNS: [&str; 3] = ["account", "partition", "qos"];
/// Without trackable resources, these columns have the resources.
const OLDER_COLUMNS: [&str; 8] =
    ["alloccpus", "ncpus", "reqcpus", "allocnodes", "nnodes", "reqnodes", "reqmem", "reqgres"];
/// A file needs one column of each list.
const REQUIRED: [(&[&str], &str); 3] = [
    (&["submit", "eligible"], "Submit"),
    (&["elapsed", "elapsedraw", "start"], "Elapsed"),
    (&["alloctres", "reqtres", "alloccpus", "ncpus", "reqcpus"], "AllocTRES"),
];
/// Columns of free text. `sacct` does not escape the bars in them.
const FREE_TEXT: [&str; 7] = ["jobname", "constraints", "comment", "admincomment", "submitline", "workdir", "extra"];
/// A day in 2001, in milliseconds since 1970. Slurm is younger.
const EARLIEST: u64 = 1_000_000_000_000;
const CONVERTED: &str = "is not as sacct writes it; if a spreadsheet has saved the file, use the original";
const LIST: &str = "a list such as cpu=8,gres/gpu=1,mem=64G,node=1";
const NO_LIMITS: [&str; 3] = ["UNLIMITED", "Partition_Limit", "INVALID"];

/// The resources of a whole job.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// 0 if it is not stated.
    pub nodes: i64,
    pub gpus: i64,
    pub cpus: i64,
    pub memory: i64,
}

/// Times are in milliseconds.
#[derive(Debug)]
pub(super) struct SlurmJob {
    pub arrival: u64,
    /// `None` for a running job in a file without `Elapsed`.
    pub duration: Option<u64>,
    pub time_limit: Option<u64>,
    pub queue: String,
    pub totals: Totals,
    pub is_running: bool,
}

/// What a row stands for.
#[derive(Debug)]
pub(super) enum Record {
    Job(SlurmJob),
    NeverStarted,
    /// A job that an earlier row has, as in the outputs for two periods.
    Repeated,
    /// A step of a job, or a header again.
    Other,
}

/// Rewrites the output with bars between the columns, and without bars and quotes in values. Lines keep their numbers.
/// `None` if it is neither form.
pub(super) fn normalized(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().take(MAX_TITLE_LINES).collect();
    let is_key = |name: &str| KEYS.contains(&name.to_lowercase().as_str());
    let is_rule = |line: &str| line.contains("- -") && line.chars().all(|letter| matches!(letter, '-' | ' '));
    if let Some(pair) = lines.windows(2).find(|pair| is_rule(pair[1]) && pair[0].split(' ').any(is_key)) {
        let widths: Vec<usize> = pair[1].split_whitespace().map(str::len).collect();
        return Some(text.lines().map(|line| if is_rule(line) { "\n".into() } else { cut(line, &widths) }).collect());
    }

    let header = lines.iter().find(|line| line.contains('|') && line.split('|').any(is_key))?.to_lowercase();
    let columns: Vec<&str> = header.split('|').collect();
    Some(text.lines().map(|line| without_surplus(line, &columns)).collect())
}

/// `sacct` pads by bytes, and puts a space after each column.
fn cut(line: &str, widths: &[usize]) -> String {
    let mut rest = line.as_bytes();
    let mut values = Vec::new();
    for width in widths {
        let (value, after) = rest.split_at(rest.len().min(width + 1));
        values.push(String::from_utf8_lossy(value).trim().replace(['|', '"'], " "));
        rest = after;
    }
    values.join("|") + "\n"
}

/// Removes the fields that bars in free text have added. Each such column is tried as their origin. The line stays as
/// it is, and is refused later, unless all plausible origins give the same job.
fn without_surplus(line: &str, columns: &[&str]) -> String {
    let values: Vec<&str> = line.split('|').collect();
    let surplus = values.len().saturating_sub(columns.len());
    let repaired = |origin: usize| {
        let rest = values[..origin].iter().chain(&values[origin + surplus..]);
        let read = rest.zip(columns).map(|(value, column)| if COLUMNS.contains(column) { *value } else { "" });
        Some(Vec::from_iter(read)).filter(|read| columns.iter().zip(read).all(|(column, value)| suits(column, value)))
    };
    let origins = (0..columns.len()).filter(|at| surplus > 0 && FREE_TEXT.contains(&columns[*at]));
    let mut readings: Vec<Vec<&str>> = origins.filter_map(repaired).collect();
    readings.dedup();
    let chosen = if readings.len() == 1 { &readings[0] } else { &values };
    chosen.join("|").replace('"', " ") + "\n"
}

fn suits(column: &str, value: &str) -> bool {
    match column {
        "alloctres" | "reqtres" => value.is_empty() || value.contains('='),
        "submit" | "elapsed" | "elapsedraw" => value.starts_with(|first: char| first.is_ascii_digit()),
        _ => true,
    }
}

/// Reads the rows of all files of `sacct`.
#[derive(Debug, Default)]
pub(super) struct SacctReader {
    /// The cluster, ID and arrival of each job. A job that is requeued arrives again.
    seen: FxHashSet<(String, u64)>,
}

impl SacctReader {
    /// Checks the header, and selects the columns to read.
    pub fn prepare(table: &mut Table<'_>) -> Result<(), String> {
        let lacks_end = !["elapsed", "elapsedraw", "end"].iter().any(|column| table.has(column));
        let missing = REQUIRED.iter().find(|(columns, _)| !columns.iter().any(|column| table.has(column)));
        if let Some(column) = missing.map(|(_, column)| *column).or(lacks_end.then_some("Elapsed")) {
            return Err(format!(
                "line {}: the column {column} is missing; run `{COMMAND}`, or map the columns with --job-columns",
                table.header_line
            ));
        }
        let queue = QUEUE_COLUMNS.into_iter().find(|column| table.has(column));
        let has_tres = table.has("alloctres") || table.has("reqtres");
        let is_read = |column: &&str| {
            (!QUEUE_COLUMNS.contains(column) || Some(*column) == queue) && !(has_tres && OLDER_COLUMNS.contains(column))
        };
        table.select(&Vec::from_iter(COLUMNS.into_iter().filter(is_read)), true);
        Ok(())
    }

    pub fn read(&mut self, row: &Row<'_>) -> Result<Record, String> {
        let first = |columns: &[&'static str]| columns.iter().copied().find(|column| !row.text(column).is_empty());
        let id_column = first(&["jobidraw", "jobid"]).unwrap_or("jobid");
        let id = row.text(id_column);
        let is_header = KEYS.iter().any(|column| row.text(column).eq_ignore_ascii_case(column));
        if id.contains('.') || is_header {
            return Ok(Record::Other);
        }
        whole_text(row, id_column)?;

        let has_start = !row.has_field("start") || !row.text("start").is_empty();
        let has_allocation = !row.has_field("alloctres") || !row.text("alloctres").is_empty();
        let resources = first(&["alloctres", "reqtres", "alloccpus", "ncpus", "reqcpus"]);
        let elapsed = first(&["elapsedraw", "elapsed"]).map_or(Ok(None), |column| length(row, column))?;
        let state = row.text("state");
        // Older versions of Slurm give a job that is cancelled in the queue the time of that as its start.
        let is_withdrawn =
            elapsed.unwrap_or(0) == 0 && (!has_allocation || elapsed.is_some() && state.starts_with("CANCEL"));
        let Some(resources) = resources.filter(|_| has_start && !is_withdrawn && state != "PENDING") else {
            return Ok(Record::NeverStarted);
        };

        // A job waits for its dependencies until it is eligible.
        let arrival_column = first(&["eligible", "submit"]).unwrap_or("submit");
        row.require(&[arrival_column])?;
        let arrival = date(row, arrival_column)?.unwrap_or(0);
        if !id.is_empty() && !self.seen.insert((format!("{} {id}", row.text("cluster")), arrival)) {
            return Ok(Record::Repeated);
        }
        let duration = match elapsed {
            Some(elapsed) => Some(elapsed),
            None => date(row, "end")?.zip(date(row, "start")?).map(|(end, start)| end.saturating_sub(start)),
        };
        Ok(Record::Job(SlurmJob {
            arrival,
            duration,
            // Slurm ends a job some time after its limit.
            time_limit: time_limit(row)?.map(|limit| limit.max(duration.unwrap_or(0))),
            queue: first(&QUEUE_COLUMNS).map_or(Ok(""), |column| whole_text(row, column))?.to_lowercase(),
            totals: if resources.ends_with("tres") { read(row, resources, LIST, totals)? } else { older_totals(row)? },
            is_running: matches!(state, "RUNNING" | "SUSPENDED") || row.has_field("end") && row.text("end").is_empty(),
        }))
    }
}

/// The aligned form ends a value that is too long with a plus.
fn whole_text<'a>(row: &'a Row<'_>, column: &str) -> Result<&'a str, String> {
    match row.text(column) {
        text if text.ends_with('+') => Err(row.error(column, "is cut off; run sacct with --parsable2")),
        text => Ok(text),
    }
}

/// Takes dates, and the seconds since 1970 of `SLURM_TIME_FORMAT=%s`.
fn date(row: &Row<'_>, column: &str) -> Result<Option<u64>, String> {
    whole_text(row, column)?;
    match row.moment(column)? {
        Some(moment) if moment.millis < EARLIEST => Err(row.error(column, CONVERTED)),
        moment => Ok(moment.map(|moment| moment.millis)),
    }
}

fn length(row: &Row<'_>, column: &str) -> Result<Option<u64>, String> {
    let has_colon = whole_text(row, column)?.contains(':');
    if has_colon || column == "elapsedraw" { row.duration(column) } else { Err(row.error(column, CONVERTED)) }
}

fn time_limit(row: &Row<'_>) -> Result<Option<u64>, String> {
    let is_set = |column: &str| {
        let text = row.text(column).trim_end_matches('+');
        !NO_LIMITS.iter().any(|word| word.starts_with(text))
    };
    if is_set("timelimitraw") {
        return Ok(row.whole("timelimitraw", 0, 1 << 27)?.map(|minutes| minutes as u64 * 60_000));
    }
    if is_set("timelimit") { length(row, "timelimit") } else { Ok(None) }
}

fn read<T>(row: &Row<'_>, column: &str, wanted: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, String> {
    parse(whole_text(row, column)?).ok_or_else(|| row.error(column, &format!("is not {wanted}")))
}

/// Memory is for each CPU (`c`), for each node (`n`) or for the job. GPUs are for each node unless they say otherwise.
fn older_totals(row: &Row<'_>) -> Result<Totals, String> {
    let count = |columns: &[&str]| {
        let column = columns.iter().find(|column| !row.text(column).is_empty());
        column.map_or(Ok(0), |column| read(row, column, "a number", |text| amount(text, 0)))
    };
    let cpus = count(&OLDER_COLUMNS[..3])?;
    let nodes = count(&OLDER_COLUMNS[3..6])?;
    let memory = read(row, "reqmem", "an amount such as 4000Mc, 16Gn or 16G", |text| match text {
        "" | "0?" => Some(0),
        _ if text.ends_with('c') => amount(text.trim_end_matches('c'), 2)?.checked_mul(cpus),
        _ if text.ends_with('n') => amount(text.trim_end_matches('n'), 2)?.checked_mul(nodes.max(1)),
        _ => amount(text, 2),
    })?;
    let gpus = read(row, "reqgres", "a request such as gpu:2; add the column AllocTRES", |text| {
        let Some(request) = text.split(',').find(|part| part.split(':').any(|word| word == "gpu")) else {
            return Some(0);
        };
        let count = request.rsplit(':').next().and_then(|last| amount(last, 0)).unwrap_or(1);
        match request.split(':').next()? {
            "gpu" | "PER_NODE" => count.checked_mul(nodes.max(1)),
            "PER_JOB" => Some(count),
            _ => None,
        }
    })?;
    Ok(Totals { nodes, gpus, cpus, memory })
}

/// Parses trackable resources. GPUs can be listed by their type, as a sum, or in both ways.
fn totals(text: &str) -> Option<Totals> {
    let mut totals = Totals::default();
    let mut typed_gpus = 0;
    for part in text.split(',') {
        let (name, value) = part.split_once('=')?;
        match name.trim() {
            "node" => totals.nodes = amount(value, 0)?,
            "cpu" => totals.cpus = amount(value, 0)?,
            "mem" => totals.memory = amount(value, 2)?,
            "gres/gpu" => totals.gpus = amount(value, 0)?,
            name if name.starts_with("gres/gpu:") => typed_gpus = amount(value, 0)?.checked_add(typed_gpus)?,
            _ => {}
        }
    }
    totals.gpus = totals.gpus.max(typed_gpus);
    Some(totals)
}

/// Slurm's suffixes are powers of 1024. `power` is that of a number without one.
fn amount(text: &str, power: usize) -> Option<i64> {
    let suffix = "KMGTP".chars().position(|suffix| text.ends_with(suffix));
    let (number, power) = suffix.map_or((text, power), |at| (&text[..text.len() - 1], at + 1));
    let amount = number.parse::<f64>().ok()? * 1024_f64.powi(power as i32);
    (0.0..1e17).contains(&amount).then(|| amount.round() as i64)
}
