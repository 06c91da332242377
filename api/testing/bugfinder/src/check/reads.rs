//! Names the reads that do not come from the operator's cache, so that another run can fail them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::writes::{Write, WritePoint, is_background, is_call, resource_of};
use crate::faults::TracedRequest;

/// Reads of one object in one step that get a fault. Each reconciliation repeats most of them.
pub(super) const MAX_REPETITIONS: usize = 3;

/// A read of a clean run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SeenRead {
    pub read: Write,
    /// The last step before it that changes something, or 0.
    pub step: usize,
    /// Whether it is the list of an informer, which repeats it after an error.
    pub fills_cache: bool,
}

/// The reads that get a fault, each with its step.
#[derive(Default)]
pub(super) struct ReadPoints {
    pub points: Vec<(WritePoint, usize)>,
    /// Reads of the first run that are repetitions, or that another run lacks.
    pub omitted: usize,
}

pub(super) fn seen(requests: &[TracedRequest], step_of: &dyn Fn(&TracedRequest) -> usize) -> Vec<SeenRead> {
    fn target(request: &TracedRequest) -> [&str; 3] {
        [&request.resource, &request.namespace, &request.name]
    }
    let locks = BTreeSet::from_iter(requests.iter().filter(|request| request.is_leader_lock).map(target));

    // Backwards, each watch claims the list before it.
    let mut watched = BTreeSet::new();
    let mut reads = Vec::new();
    for request in requests.iter().rev() {
        if is_background(request) || is_call(request) || locks.contains(&target(request)) {
            continue;
        }
        let (verb, name) = (request.verb.clone(), request.name.clone());
        let read = Write { verb, resource: resource_of(request), name, is_generated: false };
        if request.verb == "watch" {
            watched.insert(target(request));
        } else if read.is_read() && !request.resource.is_empty() {
            let fills_cache = request.verb == "list" && watched.remove(&target(request));
            reads.push(SeenRead { read, step: step_of(request), fills_cache });
        }
    }
    reads.reverse();
    reads
}

/// The reads that all runs make. Their occurrences count from the beginning of their step.
pub(super) fn points(runs: &[&[SeenRead]]) -> ReadPoints {
    let first = runs.first().copied().unwrap_or_default();
    let mut found = ReadPoints::default();
    let mut examined = BTreeSet::new();
    let mut planned = BTreeSet::new();

    for seen in first.iter().filter(|seen| !seen.fills_cache && examined.insert((seen.step, &seen.read))) {
        let matches = |pattern: &Write, other: &SeenRead| other.step == seen.step && pattern.matches(&other.read);
        let fewest = |pattern: &Write| {
            let counts = runs.iter().map(|run| run.iter().filter(|other| matches(pattern, other)).count());
            counts.min().unwrap_or(0)
        };
        let Some(pattern) = seen.read.patterns().find(|pattern| fewest(pattern) > 0) else { continue };

        let common = (1..=fewest(&pattern)).zip(first.iter().filter(|other| matches(&pattern, other)));
        for (occurrence, _) in common.filter(|(_, one)| one.read == seen.read && !one.fills_cache).take(MAX_REPETITIONS)
        {
            let point = (WritePoint { pattern: pattern.clone(), occurrence }, seen.step);
            if planned.insert(point.clone()) {
                found.points.push(point);
            }
        }
    }
    found.omitted = first.iter().filter(|seen| !seen.fills_cache).count() - found.points.len();
    found
}
