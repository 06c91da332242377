//! The one way in which a test skips what a machine cannot run.
//!
//! A skipped test passes and prints a line that starts with `SKIPPED`. The line is also appended to the file that
//! `KELSON_TEST_SKIPS` names. With the variable `CI` set the test fails, unless `excused.txt` lists it.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

const EXCUSED: &str = include_str!("../excused.txt");

/// Reports that the running test leaves out `what`, because the machine lacks `missing`.
///
/// # Panics
/// If `CI` is set and `excused.txt` has no line for this test and `missing`.
#[track_caller]
pub fn skip(what: &str, missing: &str) {
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().unwrap_or_default();
    let excuse = excuse(EXCUSED, test, missing);
    let report = format!("{test}: {what} needs {missing} (see docs/testing.md)");
    assert!(excuse.is_some() || variable("CI").is_none(), "{report}, and tests/skip/excused.txt does not excuse that");
    let excuse = excuse.map(|reason| format!("; excused: {reason}")).unwrap_or_default();
    let line = format!("SKIPPED: {report}{excuse}\n");

    // The test harness would hide `eprintln!` of a passing test.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(path) = variable("KELSON_TEST_SKIPS") {
        let file = OpenOptions::new().append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the list of skips can be written");
    }
}

/// The path in an environment variable. Skips `what` if the variable is unset or empty.
#[track_caller]
pub fn peer(name: &str, what: &str) -> Option<PathBuf> {
    let path = variable(name);
    if path.is_none() {
        skip(what, name);
    }
    path
}

/// The path of a file that `.ci/peers` or `.ci/kubernetes` puts below `KELSON_TEST_PEERS`. Skips `what` without it.
#[track_caller]
pub fn peer_file(file: &str, what: &str) -> Option<PathBuf> {
    let path = peer("KELSON_TEST_PEERS", what)?.join(file);
    if !path.exists() {
        skip(what, file);
        return None;
    }
    Some(path)
}

/// `make` exports an empty variable for a program that is not built.
fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The reason for which `list` lets `test` run without `missing`.
fn excuse<'a>(list: &'a str, test: &str, missing: &str) -> Option<&'a str> {
    list.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let (prefix, rest) = line.split_once(" | ")?;
        let (lacked, reason) = rest.split_once(" | ")?;
        (test.starts_with(prefix) && lacked == missing).then_some(reason)
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn an_excuse_holds_for_its_tests_and_its_program_only() {
        let list = "# test | missing | reason\nnodes:: | kubelet | slow to build\n";
        assert_eq!(excuse(list, "nodes::a_pod_runs", "kubelet"), Some("slow to build"));
        assert_eq!(excuse(list, "nodes::a_pod_runs", "kubectl"), None);
        assert_eq!(excuse(list, "store::a_put_works", "kubelet"), None);
    }

    /// Runs itself in child processes, in which the variable is empty.
    #[test]
    fn a_missing_program_is_printed_and_fails_in_ci() {
        const PROGRAM: &str = "KELSON_TEST_ABSENT";
        if std::env::var_os(PROGRAM).is_some() {
            return assert_eq!(peer(PROGRAM, "a comparison"), None);
        }
        let test = "tests::a_missing_program_is_printed_and_fails_in_ci";
        let list = std::env::temp_dir().join(format!("kelson-skips-{}", std::process::id()));
        std::fs::write(&list, "").expect("a temporary file");
        let run = |ci| {
            let mut child = Command::new(std::env::current_exe().expect("the test has a path"));
            child.args(["--exact", test]).env(PROGRAM, "").env("CI", ci).env("KELSON_TEST_SKIPS", &list);
            child.output().expect("the test starts")
        };
        let local = run("");
        let in_ci = run("true");
        let printed = String::from_utf8_lossy(&local.stderr);
        assert!(local.status.success() && printed.starts_with(&format!("SKIPPED: {test}: ")), "{local:?}");
        assert!(!in_ci.status.success(), "{in_ci:?}");
        assert_eq!(std::fs::read_to_string(&list).expect("the list of skips"), printed);
        std::fs::remove_file(list).expect("the list of skips");
    }
}
