//! Mappings from Kelson's columns to those of another CSV file, such as `arrival=submitted,duration=runtime:min`.

use kelson_common::text::closest;

use crate::replay::dates::DateOrder;

/// The columns that Kelson's own files can have. The first is required.
pub(super) const JOB_COLUMNS: [&str; 12] = [
    "arrival",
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
];
/// The first three are required.
pub(super) const NODE_COLUMNS: [&str; 9] =
    ["node", "cpu", "memory", "count", "gpus", "gpu_model", "price", "instance_type", "region"];
/// Columns of jobs that only a mapping can name.
const MAPPED_COLUMNS: [&str; 3] = ["start", "end", "total_gpus"];
/// Columns that say the same in different ways.
const ALTERNATIVES: [(&str, &str); 2] = [("duration", "end"), ("gpus", "total_gpus")];

/// Each with its seconds, its GPUs or CPUs, or its bytes.
const TIME_UNITS: [(&str, f64); 7] =
    [("ns", 1e-9), ("us", 1e-6), ("ms", 1e-3), ("s", 1.0), ("min", 60.0), ("h", 3600.0), ("d", 86_400.0)];
const COUNT_UNITS: [(&str, f64); 2] = [("%", 1e-2), ("milli", 1e-3)];
const MEMORY_UNITS: [(&str, f64); 9] = [
    ("B", 1.0),
    ("kB", 1e3),
    ("MB", 1e6),
    ("GB", 1e9),
    ("TB", 1e12),
    ("KiB", (1_u64 << 10) as f64),
    ("MiB", (1_u64 << 20) as f64),
    ("GiB", (1_u64 << 30) as f64),
    ("TiB", (1_u64 << 40) as f64),
];

/// What the values of a column mean.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Unit {
    /// Numbers, which this factor converts to seconds, GPUs, CPUs or bytes.
    Factor(f64),
    /// The days that a spreadsheet counts.
    Serial,
    Dates(DateOrder),
}

/// Where the values of one of Kelson's columns come from.
#[derive(Clone, Debug, Default)]
pub(super) struct Source {
    pub name: &'static str,
    /// The column of the file, as [`normalized`] returns it. Empty if there is none.
    pub column: String,
    pub unit: Option<Unit>,
    /// The value of rows that have none.
    pub default: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Jobs,
    Nodes,
}

#[derive(Clone, Debug)]
pub(super) struct Mapping {
    pub subject: Subject,
    pub sources: Vec<Source>,
    /// Whether a file has matched.
    pub is_used: bool,
}

/// Names of columns are compared in this form.
pub(super) fn normalized(column: &str) -> String {
    column.trim().to_lowercase().replace([' ', '-'], "_")
}

impl Subject {
    pub fn flag(self) -> &'static str {
        match self {
            Subject::Jobs => "--job-columns",
            Subject::Nodes => "--node-columns",
        }
    }

    pub fn columns(self) -> &'static [&'static str] {
        match self {
            Subject::Jobs => &JOB_COLUMNS,
            Subject::Nodes => &NODE_COLUMNS,
        }
    }

    pub fn required(self) -> &'static [&'static str] {
        match self {
            Subject::Jobs => &JOB_COLUMNS[..1],
            Subject::Nodes => &NODE_COLUMNS[..3],
        }
    }
}

impl Mapping {
    /// Parses `NAME=COLUMN`, `NAME=COLUMN:UNIT` and `NAME:=VALUE`, separated by commas.
    pub fn parse(subject: Subject, text: &str) -> Result<Mapping, String> {
        let mut mapping = Mapping { subject, sources: Vec::new(), is_used: false };
        for part in text.split(',').map(str::trim) {
            mapping.add(part).map_err(|why| format!("{} {part:?}: {why}", subject.flag()))?;
        }
        match ALTERNATIVES.iter().find(|(one, other)| mapping.names(one) && mapping.names(other)) {
            Some((one, other)) => Err(format!("{}: give either {one} or {other}", subject.flag())),
            None => Ok(mapping),
        }
    }

    fn add(&mut self, part: &str) -> Result<(), String> {
        let (name, value) = part.split_once('=').filter(|(_, value)| !value.trim().is_empty()).ok_or(
            "write NAME=COLUMN, NAME=COLUMN:UNIT, or NAME:=VALUE for the rows without a value, as in arrival=submitted",
        )?;
        let is_default = name.ends_with(':');
        let name = self.known_name(&normalized(name.trim_end_matches(':')))?;
        let at = self.sources.iter().position(|source| source.name == name).unwrap_or_else(|| {
            self.sources.push(Source { name, ..Source::default() });
            self.sources.len() - 1
        });

        let source = &mut self.sources[at];
        let earlier = if is_default {
            std::mem::replace(&mut source.default, value.trim().into())
        } else {
            let (column, unit) = value.rsplit_once(':').map_or((value, None), |(column, unit)| (column, Some(unit)));
            source.unit = unit.map(|unit| unit_of(name, unit.trim())).transpose()?;
            std::mem::replace(&mut source.column, normalized(column))
        };
        if earlier.is_empty() { Ok(()) } else { Err(format!("{name} is there twice")) }
    }

    fn known_name(&self, name: &str) -> Result<&'static str, String> {
        let further = if self.subject == Subject::Jobs { &MAPPED_COLUMNS[..] } else { &[] };
        let names = [self.subject.columns(), further].concat();
        names.iter().copied().find(|known| *known == name).ok_or_else(|| match closest(name, names.iter().copied()) {
            Some(meant) => format!("unknown name; did you mean {meant}?"),
            None => format!("the name before = must be one of {}", names.join(", ")),
        })
    }

    pub fn names(&self, name: &str) -> bool {
        self.sources.iter().any(|source| source.name == name)
    }

    /// The columns that a file needs for this mapping. The first one distinguishes it from other files.
    pub fn columns(&self) -> Vec<&str> {
        let key = self.subject.required()[0];
        let (first, others): (Vec<_>, Vec<_>) = self.sources.iter().partition(|source| source.name == key);
        let mapped = first.into_iter().chain(others).map(|source| source.column.as_str());
        let own = (!self.names(key)).then_some(key);
        own.into_iter().chain(mapped).filter(|column| !column.is_empty()).collect()
    }
}

fn unit_of(name: &str, text: &str) -> Result<Unit, String> {
    let is_moment = matches!(name, "arrival" | "start" | "end");
    let factors: &[(&str, f64)] = match name {
        "arrival" | "start" | "end" | "duration" | "time_limit" => &TIME_UNITS,
        "gpus" | "total_gpus" | "cpu" => &COUNT_UNITS,
        "memory" => &MEMORY_UNITS,
        _ => return Err(format!("{name} has no unit")),
    };
    let mut units: Vec<(&str, Unit)> = factors.iter().map(|(unit, factor)| (*unit, Unit::Factor(*factor))).collect();
    if is_moment {
        units.push(("serial", Unit::Serial));
        units.extend(DateOrder::ALL.map(|order| (order.name(), Unit::Dates(order))));
    }
    let found = units.iter().find(|(unit, _)| unit.eq_ignore_ascii_case(text)).map(|(_, unit)| *unit);
    let names: Vec<&str> = units.iter().map(|(unit, _)| *unit).collect();
    found.ok_or_else(|| format!("the unit must be one of {}", names.join(", ")))
}
