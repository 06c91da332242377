//! The content of a report. Its JSON form is the output of `kelson check -o json`.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::oracle::Finding;

/// The result of a check.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    /// The path of the scenario.
    pub scenario: String,
    /// The operator's command.
    pub operator: String,
    pub seed: u64,
    #[serde(rename = "seconds", with = "seconds")]
    pub duration: Duration,
    pub clean_runs: usize,
    /// The operator's writes in a clean run.
    pub writes: usize,
    /// More than `runs` has if the check ended early.
    pub planned_runs: usize,
    /// A signal has ended the check, so it has not passed even without failures.
    pub interrupted: bool,
    pub runs: Vec<Run>,
    pub failures: Vec<Failure>,
    /// Remarks on the check as a whole.
    pub notes: Vec<String>,
    /// A sentence for each fault or change that the check has left out, with the reason.
    pub not_tried: Vec<String>,
    /// The same for the parts of the state in which a bug would not show.
    pub not_compared: Vec<String>,
}

/// A run with faults.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Run {
    /// Its faults and their places.
    pub name: String,
    /// The kind of its faults, such as `crash`.
    pub fault: String,
    /// False if the run never reached the place of its fault.
    pub injected: bool,
    /// Its findings did not occur again, or occurred without faults too.
    pub unconfirmed: bool,
    #[serde(rename = "seconds", with = "seconds")]
    pub duration: Duration,
    /// Those of its findings.
    pub signatures: Vec<String>,
    /// Why the run could not be judged.
    pub error: Option<String>,
}

/// Findings, and the smallest run that has them.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Failure {
    /// The first one names the failure.
    pub findings: Vec<Finding>,
    /// Empty for a clean run.
    pub faults: Vec<String>,
    /// The command that repeats the run.
    pub repeat: String,
    /// Runs with exactly these faults.
    pub attempts: usize,
    /// The attempts that had the finding.
    pub reproduced: usize,
    pub timeline: Vec<Entry>,
    /// The end of the operator's output.
    pub log: String,
    /// The file with all of that output.
    #[serde(serialize_with = "lossy_path")]
    pub log_file: Option<PathBuf>,
}

/// A line of a timeline.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// Since the start of the run.
    #[serde(rename = "seconds", with = "seconds")]
    pub at: Duration,
    pub kind: EntryKind,
    pub text: String,
    /// The status code of a request, or the effect of a fault.
    pub result: String,
}

/// What a line of a timeline shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum EntryKind {
    /// A step of the scenario begins.
    Step,
    /// A write of the operator.
    #[default]
    Write,
    /// A fault is injected.
    Fault,
    /// The operator is killed, or exits.
    Crash,
    /// The operator starts.
    Start,
}

impl Report {
    /// The report as an indented JSON document.
    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a report has only texts, numbers and lists") + "\n"
    }
}

fn lossy_path<S: serde::Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    path.as_ref().map(|path| path.to_string_lossy()).serialize(serializer)
}

/// A duration as a number of seconds, to the microsecond.
mod seconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(duration.as_micros() as f64 / 1e6)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Duration::try_from_secs_f64(f64::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}
