//! Severity of a status, and its colour and sign on a page.

use maud::{Html, html};

use crate::any_object::Condition;

/// How bad a state is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusLevel {
    Trouble,
    Risk,
    Progress,
    Fine,
}

impl StatusLevel {
    /// Judges a status as kubectl prints it.
    pub fn of(status: &str) -> StatusLevel {
        const TROUBLE: &[&str] = &[
            "BackOff",
            "Err",
            "Fail",
            "OOMKilled",
            "NotReady",
            "Invalid",
            "Evicted",
            "Unknown",
            "OutOf",
            "Lost",
            "Exceeded",
            "ExitCode",
            "Signal",
            "Rejected",
            "UnexpectedAdmission",
            "ContainerCannotRun",
        ];
        let has = |words: &[&str]| words.iter().any(|word| status.contains(word));
        if has(TROUBLE) {
            StatusLevel::Trouble
        } else if has(&["Pending", "SchedulingDisabled", "Warning", "SchedulingGated", "Suspended"]) {
            StatusLevel::Risk
        } else if has(&["Creating", "Initializing", "Init:", "Terminating"]) {
            StatusLevel::Progress
        } else {
            StatusLevel::Fine
        }
    }

    /// Judges a condition by the usual meaning of its type. One of an unknown type is fine.
    pub fn of_condition(condition: &Condition) -> StatusLevel {
        const GOOD: &[&str] = &[
            "Ready",
            "Available",
            "Healthy",
            "Synced",
            "Reconciled",
            "Accepted",
            "Programmed",
            "ResolvedRefs",
            "Established",
            "Succeeded",
            "Valid",
            "Scheduled",
        ];
        const BAD: &[&str] =
            &["Degraded", "Failed", "Failure", "Stalled", "Error", "Pressure", "Unavailable", "NotReady", "Invalid"];
        let is = |words: &[&str]| words.iter().any(|word| condition.r#type().ends_with(word));
        match condition.status() {
            "True" if is(BAD) => StatusLevel::Trouble,
            _ if is(BAD) || !is(GOOD) || condition.reason() == "PodCompleted" => StatusLevel::Fine,
            "False" => StatusLevel::Trouble,
            "Unknown" => StatusLevel::Risk,
            _ => StatusLevel::Fine,
        }
    }

    /// A status with the colour and the sign of this level. What is fine has neither.
    pub fn mark(self, text: &str) -> Html {
        let (class, sign) = match self {
            StatusLevel::Trouble => ("s err", "✕"),
            StatusLevel::Risk => ("s wrn", "!"),
            StatusLevel::Progress => ("s inf", "↻"),
            StatusLevel::Fine => return html! { (text) },
        };
        html! { span class=(class) { (sign) " " (text) } }
    }
}

/// A status with the colour and sign that it deserves.
pub fn status(text: &str) -> Html {
    StatusLevel::of(text).mark(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_judged_by_the_meaning_of_their_type() {
        let level =
            |kind, status| StatusLevel::of_condition(&serde_json::json!({"type": kind, "status": status}).into());
        assert_eq!([level("Ready", "False"), level("Degraded", "True")], [StatusLevel::Trouble; 2]);
        assert_eq!(
            [level("Ready", "True"), level("NotReady", "False"), level("Paused", "False")],
            [StatusLevel::Fine; 3]
        );
        assert_eq!(level("Synced", "Unknown"), StatusLevel::Risk);
    }

    #[test]
    fn healthy_states_are_quiet_and_trouble_has_a_word_and_a_sign() {
        for quiet in ["Running", "Completed", "Ready", "Active", "Normal", "Complete"] {
            assert_eq!(status(quiet).into_string(), quiet);
        }
        assert_eq!(status("CrashLoopBackOff").into_string(), r#"<span class="s err">✕ CrashLoopBackOff</span>"#);
        assert_eq!(StatusLevel::of("Ready,SchedulingDisabled"), StatusLevel::Risk);
        assert_eq!(StatusLevel::of("Init:ErrImagePull"), StatusLevel::Trouble);
        assert_eq!(StatusLevel::of("Init:0/2"), StatusLevel::Progress);
        assert_eq!(status("<b>").into_string(), "&lt;b&gt;");
    }
}
