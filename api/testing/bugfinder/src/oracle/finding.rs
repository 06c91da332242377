//! What the oracle reports.

use serde::{Deserialize, Serialize};

/// Most lines of details, and of consequences, in a finding. One more line counts the rest.
const MAX_LINES: usize = 8;

/// The kinds of findings. Reports have them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FindingKind {
    /// An object that clean runs keep was deleted. It may exist again.
    WrongDeletion,
    /// A finalizer holds a deleted object.
    StuckFinalizer,
    /// An object keeps changing.
    EndlessWrites,
    /// More objects with one generated name were made than in clean runs, and remain.
    DuplicatedObject,
    /// An object remains that clean runs delete or never make.
    LeakedObject,
    /// An object of clean runs was not made.
    MissingObject,
    /// An object was kept that all clean runs delete and create again.
    MissedReplacement,
    /// A field on which all clean runs agree has another value.
    DifferentField,
    /// A step of the scenario failed or timed out.
    IncompleteStep,
    /// A random value that all clean runs keep was replaced.
    RegeneratedValue,
    /// A random value was not renewed, or a copy differs from its source.
    OutdatedValue,
    /// The same spec has led to another state, because the operator has seen other specs before it.
    HistoryDependence,
    /// The operator has panicked.
    Panic,
    /// The API server keeps refusing a request, although no fault is injected.
    RefusedRequest,
    /// The operator has exited with an error, although no fault is injected.
    UnexpectedExit,
    /// The operator does not restore one of its objects after another client has changed or deleted it.
    UnrepairedDrift,
    /// A second custom resource affects the objects of the first.
    Interference,
}

impl FindingKind {
    /// The name in reports and in `ignore` rules.
    pub fn name(self) -> &'static str {
        match self {
            FindingKind::WrongDeletion => "wrong-deletion",
            FindingKind::StuckFinalizer => "stuck-finalizer",
            FindingKind::EndlessWrites => "endless-writes",
            FindingKind::DuplicatedObject => "duplicated-object",
            FindingKind::LeakedObject => "leaked-object",
            FindingKind::MissingObject => "missing-object",
            FindingKind::MissedReplacement => "missed-replacement",
            FindingKind::DifferentField => "different-field",
            FindingKind::IncompleteStep => "incomplete-step",
            FindingKind::RegeneratedValue => "regenerated-value",
            FindingKind::OutdatedValue => "outdated-value",
            FindingKind::HistoryDependence => "history-dependence",
            FindingKind::Panic => "panic",
            FindingKind::RefusedRequest => "refused-request",
            FindingKind::UnexpectedExit => "unexpected-exit",
            FindingKind::UnrepairedDrift => "unrepaired-drift",
            FindingKind::Interference => "interference",
        }
    }
}

/// One way in which a run went wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    pub kind: FindingKind,
    /// Equal in all runs that go wrong in this way. It has no generated names, ordinals or values.
    pub signature: String,
    /// Such as `Pod default/web-*`. Empty for a step.
    pub object: String,
    /// The first step after which it was seen.
    pub step: String,
    /// One sentence.
    pub message: String,
    /// The fields or names concerned.
    pub details: Vec<String>,
    /// The messages of the findings that follow from this one.
    pub consequences: Vec<String>,
}

impl Finding {
    /// `subject` is the signature without the kind.
    pub(crate) fn new(kind: FindingKind, subject: &str, step: &str, message: String) -> Finding {
        Finding {
            kind,
            signature: format!("{} {subject}", kind.name()),
            object: String::new(),
            step: step.to_owned(),
            message,
            details: Vec::new(),
            consequences: Vec::new(),
        }
    }

    pub(super) fn change_kind(&mut self, kind: FindingKind) {
        self.signature = self.signature.replacen(self.kind.name(), kind.name(), 1);
        self.kind = kind;
    }

    pub(super) fn shorten(&mut self) {
        for lines in [&mut self.details, &mut self.consequences] {
            if lines.len() > MAX_LINES + 1 {
                let rest = lines.split_off(MAX_LINES);
                lines.push(format!("and {} more", rest.len()));
            }
        }
    }
}
