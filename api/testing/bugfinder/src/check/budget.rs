//! Orders a plan so that each prefix is a good use of a small budget.
//!
//! Each kind of fault gets one run, and then further runs in proportion to its weight. Faults with a similar effect
//! prefer different writes.

use std::collections::BTreeMap;

use super::injection::{FaultKind, Injection};

/// The rank that a write loses each time a run interrupts the operator there.
const REPETITION_PENALTY: usize = 3;
/// A common multiple of the weights.
const ROUND: usize = 30;

pub(super) struct Candidate {
    /// Among the faults of one kind, a lower rank is more promising.
    pub rank: usize,
    /// The index of its write in a clean run.
    pub write: Option<usize>,
    pub faults: Vec<Injection>,
}

/// The candidates of one kind, or of one combination of kinds.
#[derive(Default)]
struct Share {
    taken: usize,
    candidates: Vec<Candidate>,
}

fn weight(kinds: &[FaultKind]) -> usize {
    match kinds {
        [FaultKind::Crash] => 10,
        [FaultKind::LostResponse | FaultKind::MissedStep] => 5,
        [FaultKind::StaleCache | FaultKind::Conflict | FaultKind::Error | FaultKind::FailedRead] => 3,
        // Client libraries handle these two.
        [FaultKind::Throttle | FaultKind::LoseLease] => 1,
        _ => 2,
    }
}

pub(super) fn order(candidates: Vec<Candidate>) -> Vec<Vec<Injection>> {
    let mut shares: BTreeMap<Vec<FaultKind>, Share> = BTreeMap::new();
    for candidate in candidates {
        shares.entry(candidate.faults.iter().map(|fault| fault.kind).collect()).or_default().candidates.push(candidate);
    }

    let mut interruptions: BTreeMap<usize, usize> = BTreeMap::new();
    let mut plan = Vec::new();
    loop {
        let open = shares.iter_mut().filter(|(_, share)| !share.candidates.is_empty());
        let next = open.min_by_key(|(kinds, share)| (share.taken * ROUND / weight(kinds), ROUND / weight(kinds)));
        let Some((kinds, share)) = next else { return plan };

        let interrupts = matches!(kinds[..], [FaultKind::Crash | FaultKind::LostResponse | FaultKind::Outage]);
        let cost = |candidate: &Candidate| {
            let earlier = candidate.write.filter(|_| interrupts).and_then(|write| interruptions.get(&write));
            candidate.rank + REPETITION_PENALTY * earlier.copied().unwrap_or(0)
        };
        let best = (0..share.candidates.len()).min_by_key(|at| cost(&share.candidates[*at])).unwrap_or(0);
        let chosen = share.candidates.remove(best);
        if let Some(write) = chosen.write.filter(|_| interrupts) {
            *interruptions.entry(write).or_default() += 1;
        }
        share.taken += 1;
        plan.push(chosen.faults);
    }
}
