//! Counts and sentences that all formats share.

use std::collections::BTreeMap;

use super::model::{Failure, Report, Run};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    Unconfirmed,
    NotReached,
    Error,
}

/// The names of the outcomes, in their order.
pub(super) const OUTCOMES: [&str; 5] = ["passed", "failed", "unconfirmed", "not reached", "error"];

impl Run {
    pub(super) fn outcome(&self) -> Outcome {
        if self.error.is_some() {
            Outcome::Error
        } else if self.unconfirmed {
            Outcome::Unconfirmed
        } else if !self.signatures.is_empty() {
            Outcome::Failed
        } else if self.injected {
            Outcome::Passed
        } else {
            Outcome::NotReached
        }
    }

    pub(super) fn remark(&self) -> String {
        match &self.error {
            Some(error) => error.clone(),
            None if self.unconfirmed && self.signatures.is_empty() => "see the notes".to_owned(),
            None => self.signatures.join("; "),
        }
    }

    pub(super) fn has(&self, failure: &Failure) -> bool {
        self.outcome() == Outcome::Failed && self.signatures.iter().any(|signature| signature == failure.signature())
    }
}

impl Failure {
    pub(super) fn signature(&self) -> &str {
        self.findings.first().map_or("", |finding| &finding.signature)
    }

    pub(super) fn cause(&self) -> String {
        if self.faults.is_empty() { "none: it happens in a clean run".to_owned() } else { self.faults.join("; ") }
    }
}

impl Report {
    /// The number of runs with each outcome, for each kind of fault.
    pub(super) fn counts(&self) -> BTreeMap<&str, [usize; OUTCOMES.len()]> {
        let mut counts: BTreeMap<&str, [usize; OUTCOMES.len()]> = BTreeMap::new();
        for run in &self.runs {
            counts.entry(&run.fault).or_default()[run.outcome() as usize] += 1;
        }
        counts
    }

    /// The lists of what was left out, with their titles, unless they are empty.
    pub(super) fn omissions(&self) -> Vec<(&'static str, &[String])> {
        let lists = [("Not tried", &self.not_tried[..]), ("Not compared", &self.not_compared[..])];
        lists.into_iter().filter(|(_, sentences)| !sentences.is_empty()).collect()
    }

    pub(super) fn count(&self, outcome: Outcome) -> usize {
        self.runs.iter().filter(|run| run.outcome() == outcome).count()
    }

    /// Whether any run has shown the operator to be right or wrong.
    pub(super) fn has_evidence(&self) -> bool {
        !self.failures.is_empty() || self.count(Outcome::Passed) + self.count(Outcome::Failed) > 0
    }

    pub(super) fn has_passed(&self) -> bool {
        let is_clean = self.failures.is_empty() && self.count(Outcome::Failed) + self.count(Outcome::Error) == 0;
        self.has_evidence() && is_clean && !self.interrupted
    }

    pub(super) fn verdict(&self) -> String {
        let mut verdict = match (self.failures.len(), self.count(Outcome::Failed)) {
            _ if !self.has_evidence() => "Nothing was checked".to_owned(),
            (0, 0) if self.interrupted => "No failure so far".to_owned(),
            (0, 0) => "No failures".to_owned(),
            (0, runs) => counted(runs, "failed run"),
            (failures, _) => counted(failures, "failure"),
        };
        let open = [
            (Outcome::Unconfirmed, "unconfirmed"),
            (Outcome::NotReached, "not reached"),
            (Outcome::Error, "with an error"),
        ];
        for (outcome, words) in open.into_iter().filter(|(outcome, _)| self.count(*outcome) > 0) {
            verdict += &format!(", {} {words}", counted(self.count(outcome), "run"));
        }
        if self.interrupted { format!("Interrupted. {verdict}") } else { verdict }
    }

    pub(super) fn extent(&self) -> String {
        let runs = if self.runs.len() < self.planned_runs {
            format!("{} of {}", self.runs.len(), counted(self.planned_runs, "run"))
        } else {
            counted(self.runs.len(), "run")
        };
        let clean = counted(self.clean_runs, "clean run");
        let writes = counted(self.writes, "write");
        format!("{clean} with {writes}, {runs} with faults, {:.0} s, seed {}", self.duration.as_secs_f64(), self.seed)
    }

    pub(super) fn frequency(&self, failure: &Failure) -> String {
        let attempts = format!("in {} of {}", failure.reproduced, counted(failure.attempts, "attempt"));
        match self.runs.iter().filter(|run| run.has(failure)).count() {
            0 | 1 => attempts,
            runs => format!("{attempts}, and in {}", counted(runs - 1, "other run")),
        }
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Replaces the characters that control a terminal, or that XML forbids.
pub(super) fn printable(text: &str) -> String {
    let is_allowed = |letter: char| match letter {
        '\n' | '\t' => true,
        '\u{fffe}' | '\u{ffff}' => false,
        _ => !letter.is_control(),
    };
    text.replace(|letter| !is_allowed(letter), "\u{fffd}")
}
