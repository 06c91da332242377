//! Judges a run by the clean runs. Whatever any clean run does is correct.

use std::ops::{Range, RangeInclusive};

use kelson_common::sort;
use serde::{Deserialize, Serialize};

use super::comparison::Comparison;
use super::finding::{Finding, FindingKind};
use super::names::Patterns;
use super::observation::{Checkpoint, Observation, StepEnd};
use super::secrets::Secrets;
use super::view::{self, View};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub(super) runs: Vec<Observation>,
    names: Patterns,
}

impl Observation {
    /// The findings that need no baseline: endless writes, and failed steps with their stuck finalizers.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        Baseline::default().judge(self)
    }

    /// A finding for each deletion that has not ended at the newest checkpoint.
    pub(crate) fn pending_deletions(mut self) -> Vec<Finding> {
        if let Some(checkpoint) = self.checkpoints.last_mut() {
            checkpoint.end = StepEnd::Failed("a deletion is pending".into());
        }
        let mut findings = Baseline::default().judge_last(&self);
        findings.retain(|finding| finding.kind == FindingKind::StuckFinalizer);
        findings
    }
}

impl Baseline {
    /// All runs must start from forks of one cluster. It takes two to learn what varies.
    pub(crate) fn learn(runs: &[Observation]) -> Baseline {
        let names = Vec::from_iter(runs.iter().map(view::masked_names));
        Baseline { runs: runs.to_vec(), names: Patterns::learn(&names) }
    }

    /// A note for each `ignore` rule that selects no object in any clean run.
    pub(crate) fn unused_rules(&self) -> Vec<String> {
        let rules = self.runs.first().map_or(0, |run| run.rules.len());
        let unused = (0..rules).filter(|index| !self.runs.iter().any(|run| run.used_rules.contains(index)));
        let advice = "selects no compared object of a clean run. Write its kind as in a manifest, such as ConfigMap.";
        unused.map(|index| format!("Rule {} of `ignore` {advice}", index + 1)).collect()
    }

    /// The findings of all checkpoints, one for each signature, in the order of their kinds.
    pub(crate) fn judge(&self, run: &Observation) -> Vec<Finding> {
        self.judge_range(run, 0..run.checkpoints.len())
    }

    /// The findings of the newest checkpoint.
    pub(crate) fn judge_last(&self, run: &Observation) -> Vec<Finding> {
        self.judge_range(run, run.checkpoints.len().saturating_sub(1)..run.checkpoints.len())
    }

    /// A checkpoint of a run, and the same one of each clean run in which it has settled.
    pub(super) fn views<'a>(&'a self, run: &'a Observation, index: usize) -> (View<'a>, Vec<View<'a>>) {
        let all = Vec::from_iter(self.runs.iter().chain([run]));
        let clean = self.runs.iter().filter_map(|clean| {
            let steps = matching_steps(clean, &run.checkpoints[..=index])?;
            Some(View::new(clean, steps, &all, &self.names))
        });
        (View::new(run, index..=index, &all, &self.names), clean.collect())
    }

    pub(super) fn secrets(&self, run: &Observation) -> Secrets {
        let mut secrets = Secrets::default();
        self.runs.iter().chain([run]).for_each(|run| secrets.extend(&run.secrets));
        secrets
    }

    fn judge_range(&self, run: &Observation, checkpoints: Range<usize>) -> Vec<Finding> {
        let secrets = self.secrets(run);
        let mut findings: Vec<Finding> = Vec::new();
        for index in checkpoints {
            let (judged, clean) = self.views(run, index);
            let comparison = Comparison::new(judged, clean, &self.names, &secrets);

            let earlier = findings.len();
            for finding in comparison.findings() {
                match findings.iter().position(|known| known.signature == finding.signature) {
                    Some(known) if known >= earlier => findings[known].details.push(format!("also {}", finding.object)),
                    Some(_) => {}
                    None => findings.push(finding),
                }
            }
        }

        findings.iter_mut().for_each(Finding::shorten);
        sort::by_key(&mut findings, |finding| finding.kind);
        findings
    }
}

/// The checkpoints of a clean run that the last of `judged` covers, if they have settled. A run whose operator is down
/// during a step has no checkpoint for it.
fn matching_steps(clean: &Observation, judged: &[Checkpoint]) -> Option<RangeInclusive<usize>> {
    let mut next = 0;
    let mut steps = None;
    for checkpoint in judged {
        let skipped = clean.checkpoints[next..].iter().position(|other| other.step == checkpoint.step);
        steps = skipped.map(|skipped| next..=next + skipped);
        next += skipped.map_or(0, |skipped| skipped + 1);
    }
    steps.filter(|steps| clean.checkpoints[*steps.end()].end == StepEnd::Settled)
}
