//! The request for a run, and its outcome. Both can pass between processes of one build.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::experiment::{Experiment, Experiments};
use super::injection::Injection;
use super::reads::SeenRead;
use super::settling::Waits;
use super::writes::SeenWrite;
use crate::oracle::{Baseline, Finding, Observation};
use crate::report::Entry;

/// What one run is to do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunRequest {
    pub(super) faults: Vec<Injection>,
    /// Absent in the first clean runs.
    pub(super) baseline: Option<Arc<Baseline>>,
    pub(super) quiet_period: Duration,
    pub(super) patience: Duration,
    /// How long a difference must last if its signature is neither known nor suspected.
    pub(super) long_wait: Duration,
    /// The longest pause of each step in the clean runs.
    pub(super) pauses: BTreeMap<usize, Duration>,
    /// The longest idle time of each step in the clean runs.
    pub(super) usual_times: Vec<Duration>,
    /// Signatures of confirmed findings, for which less patience is enough.
    pub(super) known: BTreeSet<String>,
    /// Signatures that have outlasted the long wait in a run with the same faults.
    pub(super) suspected: BTreeSet<String>,
    /// The steps at which a clean run waits for the patience.
    pub(super) slow_steps: BTreeSet<usize>,
    pub(super) experiments: Option<Experiments>,
}

impl RunRequest {
    pub(super) fn waits(&self, step: usize) -> Waits {
        let pause = self.pauses.get(&step).copied().unwrap_or_default();
        Waits { quiet_period: self.quiet_period, patience: self.patience, pause }
    }
}

/// What one run has shown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunOutcome {
    pub(super) observation: Observation,
    /// Those of the last step, the worst first.
    pub(super) findings: Vec<Finding>,
    /// Whether each fault took effect.
    pub(super) fired: Vec<bool>,
    /// The step that a fault has made impossible, with its error.
    pub(super) prevented: Option<String>,
    /// The idle time of each step that was begun.
    pub(super) times: Vec<Duration>,
    /// The longest time without progress after which a step has gone on.
    pub(super) pauses: BTreeMap<usize, Duration>,
    /// The slow steps after which the cluster has never stopped making progress.
    pub(super) endless_steps: BTreeSet<usize>,
    /// The steps that wait for the absence of an object that has never existed.
    pub(super) vacuous_steps: BTreeSet<usize>,
    /// The messages of the differences that missed steps have excused.
    pub(super) excused: BTreeSet<String>,
    /// Whether the operator has let the patience pass without repeating a failed request.
    pub(super) lacks_retry: bool,
    /// The status of each exit that no fault calls for.
    pub(super) exits: Vec<String>,
    pub(super) writes: Vec<SeenWrite>,
    /// Only in the first clean runs.
    pub(super) reads: Vec<SeenRead>,
    /// Only in the first clean runs: the verbs and resources that the operator's roles have denied.
    pub(super) denials: BTreeSet<String>,
    /// Only in the first clean runs: the possible experiments, each with the first step that it can follow.
    pub(super) candidates: Vec<(usize, Experiment)>,
    /// The resources that the operator watches.
    pub(super) watched: BTreeSet<String>,
    /// The experiments that were carried out, with their findings.
    pub(super) experiments: Vec<(Experiment, Vec<Finding>)>,
    /// Sentences for the report.
    pub(super) notes: BTreeSet<String>,
    pub(super) uses: ApiUse,
    /// Empty without findings, like the log.
    pub(super) timeline: Vec<Entry>,
    pub(super) log: String,
}

/// What an operator does, as far as a fault depends on it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct ApiUse {
    pub watches: bool,
    pub leases: bool,
    pub stale_reads: bool,
    pub stale_custom_reads: bool,
    /// Whether it calls into pods.
    pub calls: bool,
}

impl RunOutcome {
    pub(super) fn signatures(&self) -> impl Iterator<Item = String> {
        self.findings.iter().map(|finding| finding.signature.clone())
    }

    pub(super) fn has(&self, signature: &str) -> bool {
        self.findings.iter().any(|finding| finding.signature == signature)
    }
}
