//! Probes. Their results are derived from the pod, so only probes that can still change something are run.

use crate::Millis;
use crate::shell::{FileChange, program_name, sleep_duration};
use crate::view;

/// Kind of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ProbeKind {
    Startup,
    Readiness,
    Liveness,
}

impl ProbeKind {
    /// Returns the name in events and annotations.
    pub fn name(self) -> &'static str {
        match self {
            ProbeKind::Startup => "startup",
            ProbeKind::Readiness => "readiness",
            ProbeKind::Liveness => "liveness",
        }
    }
}

/// Result of a probe over time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ProbeResult {
    Passes,
    Fails,
    /// Succeeds until this time after the start of the container.
    FailsAfter(Millis),
    /// Succeeds from this time after the start of the container.
    PassesAfter(Millis),
    /// Succeeds while the container's script has created this file (true) or not.
    File(Box<str>, bool),
}

/// Probe of a container. All times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Probe {
    pub kind: ProbeKind,
    pub delay: Millis,
    pub period: Millis,
    pub successes: u16,
    pub failures: u16,
    pub result: ProbeResult,
}

impl Probe {
    /// Compiles a probe. `annotation` is the value of its annotation.
    pub fn of(kind: ProbeKind, probe: &view::Probe, container: &view::Container, annotation: Option<&str>) -> Probe {
        let whole = |value: Option<i64>, default: i64, least: i64| value.unwrap_or(default).clamp(least, 86_400);
        let count = |value, default| u16::try_from(whole(value, default, 1)).unwrap_or(u16::MAX);
        let milliseconds = |seconds: i64| Millis::try_from(seconds).unwrap_or(0) * 1000;
        Probe {
            kind,
            delay: milliseconds(whole(probe.initial_delay_seconds, 0, 0)),
            period: milliseconds(whole(probe.period_seconds, 10, 1)),
            successes: count(probe.success_threshold, 1),
            failures: count(probe.failure_threshold, 3),
            result: annotation.and_then(parse_annotation).unwrap_or_else(|| default_result(probe, container)),
        }
    }

    /// Whether the probe succeeds at this time after the start of the container.
    fn passes(&self, elapsed: Millis, files: &[FileChange]) -> bool {
        match &self.result {
            ProbeResult::Passes => true,
            ProbeResult::Fails => false,
            ProbeResult::FailsAfter(at) => elapsed < *at,
            ProbeResult::PassesAfter(at) => elapsed >= *at,
            ProbeResult::File(name, wanted) => {
                // For files that the script never changes: `/tmp` is empty at first, and files of the image exist.
                FileChange::exists_at(files, name, elapsed).unwrap_or(!name.starts_with("/tmp/")) == *wanted
            }
        }
    }

    /// Whether the result does not change any more after this time.
    fn is_settled(&self, elapsed: Millis, files: &[FileChange]) -> bool {
        match &self.result {
            ProbeResult::Passes | ProbeResult::Fails => true,
            ProbeResult::FailsAfter(at) | ProbeResult::PassesAfter(at) => elapsed >= *at,
            ProbeResult::File(..) => files.iter().all(|change| change.offset <= elapsed),
        }
    }
}

/// Parses an annotation: `pass`, `fail`, `fail-after=30s` or `pass-after=5s`.
fn parse_annotation(value: &str) -> Option<ProbeResult> {
    let length = |text: &str| sleep_duration(&[text.to_string()]).unwrap_or(Millis::MAX);
    match value.split_once('=') {
        None if value == "pass" => Some(ProbeResult::Passes),
        None if value == "fail" => Some(ProbeResult::Fails),
        Some(("fail-after", text)) => Some(ProbeResult::FailsAfter(length(text))),
        Some(("pass-after", text)) => Some(ProbeResult::PassesAfter(length(text))),
        _ => None,
    }
}

/// Returns the result of a probe without an annotation.
fn default_result(probe: &view::Probe, container: &view::Container) -> ProbeResult {
    // The liveness server of the e2e suite returns 200 for ten seconds, then 500.
    let liveness_server = container.args.first().is_some_and(|arg| arg == "liveness" || arg == "/server")
        && (container.image.contains("agnhost") || container.image.contains("liveness"));
    if liveness_server && probe.http_get.as_ref().is_some_and(|get| get.path == "/healthz") {
        return ProbeResult::FailsAfter(10_000);
    }
    let Some(exec) = &probe.exec else { return ProbeResult::Passes };
    let command: Vec<&str> = exec.command.iter().map(String::as_str).collect();
    let words: Vec<&str> = match command.as_slice() {
        [shell, flag, script] if matches!(program_name(shell), "sh" | "bash") && flag.ends_with('c') => {
            script.split_whitespace().collect()
        }
        words => words.to_vec(),
    };
    match words.as_slice() {
        [program] if program_name(program) == "false" => ProbeResult::Fails,
        ["exit", code] if *code != "0" => ProbeResult::Fails,
        [program, file] if matches!(program_name(program), "cat" | "ls" | "stat") => {
            ProbeResult::File((*file).into(), true)
        }
        ["test" | "[" | "/usr/bin/test", "-f" | "-e", file, ..] => ProbeResult::File((*file).into(), true),
        ["!", "test" | "[", "-f" | "-e", file, ..] | ["test" | "[", "!", "-f" | "-e", file, ..] => {
            ProbeResult::File((*file).into(), false)
        }
        _ => ProbeResult::Passes,
    }
}

/// Running probe.
#[derive(Clone, Debug)]
pub(crate) struct ProbeState {
    /// Time of the next run, or [`Millis::MAX`] if the result cannot change.
    pub next: Millis,
    successes_in_row: u16,
    failures_in_row: u16,
}

/// Result of the latest runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeOutcome {
    /// No change.
    None,
    Passed,
    /// The failure threshold is reached.
    Failed,
}

/// Maximum number of missed runs to process after an interruption.
const MAX_CATCH_UP: u64 = 1_000;

impl ProbeState {
    /// Starts a probe relative to the start of the container, or at `now` if it waited for a startup probe.
    pub fn start(probe: &Probe, since: Millis, now: Millis) -> ProbeState {
        ProbeState { next: (since + probe.delay).max(now), successes_in_row: 0, failures_in_row: 0 }
    }

    /// Returns a probe that has not started.
    pub fn waiting() -> ProbeState {
        ProbeState { next: Millis::MAX, successes_in_row: 0, failures_in_row: 0 }
    }

    /// Executes the runs that are due.
    pub fn run(&mut self, probe: &Probe, since: Millis, now: Millis, files: &[FileChange]) -> ProbeOutcome {
        let mut outcome = ProbeOutcome::None;
        if now.saturating_sub(self.next) / probe.period > MAX_CATCH_UP {
            self.next = now - MAX_CATCH_UP * probe.period;
        }
        while self.next <= now {
            let elapsed = self.next.saturating_sub(since);
            let passes = probe.passes(elapsed, files);
            let settled = probe.is_settled(elapsed, files);
            self.next += probe.period;
            if passes {
                (self.successes_in_row, self.failures_in_row) = (self.successes_in_row.saturating_add(1), 0);
            } else {
                (self.successes_in_row, self.failures_in_row) = (0, self.failures_in_row.saturating_add(1));
            }
            let decided =
                if passes { self.successes_in_row >= probe.successes } else { self.failures_in_row >= probe.failures };
            if decided {
                outcome = if passes { ProbeOutcome::Passed } else { ProbeOutcome::Failed };
            }
            if probe.kind != ProbeKind::Readiness && outcome == ProbeOutcome::Failed
                || probe.kind == ProbeKind::Startup && outcome == ProbeOutcome::Passed
                || settled && decided
            {
                self.next = Millis::MAX;
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(kind: ProbeKind, result: ProbeResult) -> Probe {
        Probe { kind, delay: 5_000, period: 10_000, successes: 1, failures: 3, result }
    }

    fn exec(command: &[&str]) -> ProbeResult {
        let exec = view::Exec { command: command.iter().map(|word| word.to_string()).collect() };
        default_result(&view::Probe { exec: Some(exec), ..Default::default() }, &view::Container::default())
    }

    #[test]
    fn a_passing_probe_runs_once() {
        let probe = probe(ProbeKind::Readiness, ProbeResult::Passes);
        let mut state = ProbeState::start(&probe, 1_000, 1_000);
        assert_eq!(state.next, 6_000);
        assert_eq!(state.run(&probe, 1_000, 5_999, &[]), ProbeOutcome::None);
        assert_eq!(state.run(&probe, 1_000, 6_000, &[]), ProbeOutcome::Passed);
        assert_eq!(state.next, Millis::MAX);
    }

    #[test]
    fn liveness_fails_after_its_threshold() {
        let probe = probe(ProbeKind::Liveness, ProbeResult::FailsAfter(20_000));
        let mut state = ProbeState::start(&probe, 0, 0);
        // The runs at 5 and 15 s succeed, and those at 25, 35 and 45 s fail.
        for (now, outcome) in [
            (5_000, ProbeOutcome::Passed),
            (15_000, ProbeOutcome::Passed),
            (25_000, ProbeOutcome::None),
            (35_000, ProbeOutcome::None),
            (45_000, ProbeOutcome::Failed),
        ] {
            assert_eq!(state.next, now);
            assert_eq!(state.run(&probe, 0, now, &[]), outcome, "{now}");
        }
        assert_eq!(state.next, Millis::MAX);
    }

    #[test]
    fn files_of_the_script_decide() {
        let change = |offset, exists| FileChange { offset, path: "/tmp/healthy".into(), exists };
        let files = [change(0, true), change(30_000, false)];
        let probe = probe(ProbeKind::Readiness, exec(&["cat", "/tmp/healthy"]));
        let mut state = ProbeState::start(&probe, 0, 0);
        assert_eq!(state.run(&probe, 0, 5_000, &files), ProbeOutcome::Passed);
        assert_eq!(state.run(&probe, 0, 65_000, &files), ProbeOutcome::Failed);
        assert_eq!(state.next, Millis::MAX);
    }

    #[test]
    fn commands_and_annotations_determine_the_result() {
        assert_eq!(exec(&["/bin/false"]), ProbeResult::Fails);
        assert_eq!(exec(&["sh", "-c", "exit 1"]), ProbeResult::Fails);
        assert_eq!(exec(&["sh", "-c", "test -f /tmp/x"]), ProbeResult::File("/tmp/x".into(), true));
        assert_eq!(exec(&["redis-cli", "ping"]), ProbeResult::Passes);
        assert_eq!(parse_annotation("fail-after=1m"), Some(ProbeResult::FailsAfter(60_000)));
        assert_eq!(parse_annotation("sometimes"), None);
    }
}
