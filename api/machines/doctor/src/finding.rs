//! The result of one check.

use std::time::Duration;

use serde::Serialize;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Ok,
    /// It works now, but is at risk.
    Warning,
    /// Something does not work, or cannot start.
    Failed,
}

/// The result of one check.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// What was checked, such as `quorum`.
    pub check: String,
    pub severity: Severity,
    pub detail: String,
    /// Empty if the severity is [`Severity::Ok`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remedy: String,
}

impl Finding {
    pub(crate) fn ok(check: &str, detail: impl Into<String>) -> Finding {
        Finding { check: check.into(), severity: Severity::Ok, detail: detail.into(), remedy: String::new() }
    }

    /// Makes this a warning if `condition` holds, unless it is at least that already.
    pub(crate) fn warn_if(self, condition: bool, remedy: &str) -> Finding {
        self.raise(condition, Severity::Warning, remedy)
    }

    /// Makes this a failure if `condition` holds, unless it is one already.
    pub(crate) fn fail_if(self, condition: bool, remedy: &str) -> Finding {
        self.raise(condition, Severity::Failed, remedy)
    }

    pub(crate) fn failed(check: &str, detail: impl Into<String>, remedy: &str) -> Finding {
        Finding::ok(check, detail).fail_if(true, remedy)
    }

    fn raise(self, condition: bool, severity: Severity, remedy: &str) -> Finding {
        if condition && severity > self.severity { Finding { severity, remedy: remedy.into(), ..self } } else { self }
    }
}

/// A duration in its largest unit of which it has at least two.
pub(crate) fn rounded(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// The first names of a list, and the number of the others.
pub(crate) fn listed(names: &[&str]) -> String {
    const SHOWN: usize = 5;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
