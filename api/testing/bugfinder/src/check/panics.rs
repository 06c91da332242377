//! Finds a panic in the operator's output. controller-runtime recovers from one, so it need not end the process.

use std::process::ExitStatus;

use crate::oracle::{Finding, FindingKind};

/// Signals with which a program ends after a mistake of its own.
const FATAL_SIGNALS: [&str; 5] = ["SIGSEGV", "SIGABRT", "SIGBUS", "SIGILL", "SIGFPE"];
/// Lines of output that a finding has, and their greatest length in characters.
const MAX_LINES: usize = 6;
const MAX_LENGTH: usize = 300;

/// The first panic. `exits` has the status of each exit, and `redact` removes the values of Secrets.
pub(super) fn find(log: &str, exits: &[String], step: &str, redact: &dyn Fn(&str) -> String) -> Option<Finding> {
    let lines = log.lines().skip_while(|line| !is_panic(line)).filter(|line| !line.trim().is_empty());
    let mut details =
        Vec::from_iter(lines.take(MAX_LINES).map(|line| String::from_iter(redact(line).chars().take(MAX_LENGTH))));
    if details.is_empty() {
        details.push(exits.iter().find(|status| FATAL_SIGNALS.iter().any(|signal| status.contains(signal)))?.clone());
    }

    // The text of a panic has addresses and names, which a signature must not have.
    let mut finding = Finding::new(FindingKind::Panic, "of the operator", step, "The operator has panicked".into());
    finding.details = details;
    Some(finding)
}

/// The runtimes of Go and Rust, apimachinery, and Go's HTTP server write these.
fn is_panic(line: &str) -> bool {
    ["panic: ", "fatal error: "].iter().any(|start| line.starts_with(start))
        || ["Observed a panic", "http: panic serving"].iter().any(|part| line.contains(part))
        || line.starts_with("thread '") && line.contains(" panicked at ")
}

/// The first exit with an error. Some operators exit successfully in order to reload their configuration.
pub(super) fn find_exit(log: &str, exits: &[String], step: &str, redact: &dyn Fn(&str) -> String) -> Option<Finding> {
    let status = exits.iter().find(|status| **status != ExitStatus::default().to_string())?;
    let message = format!("The operator has exited without an injected fault ({status})");
    let mut finding = Finding::new(FindingKind::UnexpectedExit, "of the operator", step, message);
    let lines = log.lines().rev().take(MAX_LINES);
    finding.details = lines.map(|line| redact(line).chars().take(MAX_LENGTH).collect()).collect();
    finding.details.reverse();
    Some(finding)
}
