//! pprof's format: the message `perftools.profiles.Profile`, compressed with gzip. Texts are indexes into one table.

use std::collections::HashMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use super::PERIOD;
use super::code::CodeMap;
use super::stacks::StackCounts;

/// All functions have their names, so one mapping serves all files.
const MAPPING_ID: u64 = 1;

#[derive(Message)]
pub(super) struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    pub(super) samples: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    mappings: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    pub(super) functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    pub(super) strings: Vec<String>,
    #[prost(uint64, tag = "9")]
    time_nanos: u64,
    #[prost(uint64, tag = "10")]
    duration_nanos: u64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(uint64, tag = "12")]
    period: u64,
}

#[derive(Clone, Copy, Message)]
struct ValueType {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    unit: u64,
}

#[derive(Message)]
pub(super) struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    pub(super) location_ids: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) values: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    labels: Vec<Label>,
}

#[derive(Message)]
struct Label {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(uint64, tag = "2")]
    text: u64,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "5")]
    file_name: u64,
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping_id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Message)]
pub(super) struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) name: u64,
    #[prost(uint64, tag = "3")]
    system_name: u64,
    #[prost(uint64, tag = "4")]
    file_name: u64,
}

#[derive(Default)]
struct ProfileBuilder {
    profile: Profile,
    indexes: HashMap<String, u64>,
}

impl ProfileBuilder {
    fn string(&mut self, text: &str) -> u64 {
        *self.indexes.entry(text.into()).or_insert_with(|| {
            self.profile.strings.push(text.into());
            self.profile.strings.len() as u64 - 1
        })
    }

    /// Adds a function and a location for it. Returns the ID of both; IDs count from 1.
    fn add_function(&mut self, name: &str, file_name: &str) -> u64 {
        let id = self.profile.functions.len() as u64 + 1;
        // pprof rewrites a name that equals the system's name: it demangles it, or cuts all in angle brackets.
        let system_name = if name.starts_with("_Z") { self.string(name) } else { 0 };
        let function = Function { id, name: self.string(name), system_name, file_name: self.string(file_name) };
        self.profile.functions.push(function);
        self.profile.locations.push(Location { id, mapping_id: MAPPING_ID, lines: vec![Line { function_id: id }] });
        id
    }

    fn add_sample(&mut self, location_ids: Vec<u64>, thread_name: &str, periods: u64) {
        let mut labels = Vec::new();
        if !thread_name.is_empty() {
            labels.push(Label { key: self.string("thread"), text: self.string(thread_name) });
        }
        self.profile.samples.push(Sample { location_ids, values: vec![periods, periods * nanos(PERIOD)], labels });
    }
}

pub(super) fn encode(
    counts: &StackCounts,
    code: &CodeMap<'_>,
    start: SystemTime,
    duration: Duration,
) -> io::Result<Vec<u8>> {
    let mut builder = ProfileBuilder::default();
    // The format requires the empty text at index 0.
    builder.string("");
    let count = ValueType { kind: builder.string("samples"), unit: builder.string("count") };
    let time = ValueType { kind: builder.string("cpu"), unit: builder.string("nanoseconds") };
    let mapping = Mapping { id: MAPPING_ID, file_name: builder.string("kelson"), has_functions: true };

    for function in &counts.functions {
        builder.add_function(&code.name(*function), code.file_name(*function));
    }
    for (stack, periods) in &counts.periods {
        let location_ids = stack.functions.iter().map(|index| u64::from(*index) + 1).collect();
        builder.add_sample(location_ids, &stack.thread_name, *periods);
    }
    if counts.lost_periods > 0 {
        let lost = builder.add_function("[lost samples]", "");
        builder.add_sample(vec![lost], "", counts.lost_periods);
    }

    let profile = Profile {
        sample_types: vec![count, time],
        mappings: vec![mapping],
        time_nanos: nanos(start.duration_since(UNIX_EPOCH).unwrap_or_default()),
        duration_nanos: nanos(duration),
        period_type: Some(time),
        period: nanos(PERIOD),
        ..builder.profile
    };
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&profile.encode_to_vec())?;
    compressed.finish()
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
