use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::oracle::{Finding, FindingKind};

fn entry(millis: u64, kind: EntryKind, text: &str, result: &str) -> Entry {
    Entry { at: Duration::from_millis(millis), kind, text: text.to_owned(), result: result.to_owned() }
}

/// A report with a run of each outcome. Each of its texts ends with `suffix`.
fn report(suffix: &str) -> Report {
    let text = |text: &str| format!("{text}{suffix}");
    let mut finding = Finding::new(FindingKind::LeakedObject, &text("Job a"), &text("delete"), text("Job a remains"));
    finding.details.push(text("also Job b"));
    finding.consequences.push(text("Pod a-* remains"));

    let passed = Run { name: text("crash at 1"), fault: text("crash"), injected: true, ..Run::default() };
    let failed = Run { signatures: vec![finding.signature.clone()], ..passed.clone() };
    let runs = vec![
        Run { unconfirmed: true, ..failed.clone() },
        Run { injected: false, fault: text("conflict"), ..passed.clone() },
        Run { error: Some(text("no space")), ..passed.clone() },
        failed.clone(),
        failed,
        passed,
    ];
    let failure = Failure {
        findings: vec![finding],
        faults: vec![text("crash at 1")],
        repeat: text("kelson check --replay 1"),
        attempts: 3,
        reproduced: 2,
        timeline: vec![
            entry(0, EntryKind::Step, &text("delete"), ""),
            entry(120, EntryKind::Write, &text("update sites a"), &text("409")),
            entry(130, EntryKind::Write, &text("update sites a"), &text("409")),
            entry(1500, EntryKind::Crash, &text("killed"), ""),
        ],
        log: text("started"),
        log_file: Some(text("1.log").into()),
    };
    Report {
        scenario: text("site.yaml"),
        operator: text("./manager"),
        seed: 7,
        duration: Duration::from_millis(12_250),
        clean_runs: 3,
        writes: 1,
        planned_runs: 9,
        interrupted: false,
        runs,
        failures: vec![failure],
        notes: vec![text("the time ran out")],
        not_tried: vec![text("lose-lease: no Lease.")],
        not_compared: vec![text("Secret a: its value.")],
    }
}

#[test]
fn the_text_has_the_timeline_the_command_and_a_table() {
    let expected = "\
Failure 1: leaked-object Job a
  Job a remains
    after: delete
    also Job b
    consequence: Pod a-* remains

    0.00 s  step   delete
    0.12 s         update sites a  409 (2 times)
    1.50 s  CRASH  killed

  Faults: crash at 1
  Seen:   in 2 of 3 attempts, and in 1 other run
  Log:    1.log
  Repeat: kelson check --replay 1

FAULT     PASSED  FAILED  UNCONFIRMED  NOT REACHED  ERROR
conflict       0       0            0            1      0
crash          1       2            1            0      1

Not tried:
  lose-lease: no Lease.

Not compared:
  Secret a: its value.

unconfirmed: crash at 1: leaked-object Job a
error: crash at 1: no space
note: the time ran out
1 failure, 1 run unconfirmed, 1 run not reached, 1 run with an error \
(3 clean runs with 1 write, 6 of 9 runs with faults, 12 s, seed 7)
";
    assert_eq!(report("").text(false), expected);
}

#[test]
fn a_long_timeline_keeps_the_writes_around_a_fault_and_on_the_object() {
    let mut entries = Vec::from_iter((0..100).map(|number| entry(number, EntryKind::Write, &number.to_string(), "")));
    entries[50].kind = EntryKind::Fault;
    entries[60].text = "delete jobs a-1".into();
    entries[70].text = "delete jobs a-2".into();
    let mut failure = Failure { timeline: entries, ..report("").failures.remove(0) };
    failure.findings[0].object = "Job a-*".into();
    let texts = Vec::from_iter(timeline::lines(&failure, 1).into_iter().map(|line| line.text));
    assert_eq!(texts, ["0", "… 48 more", "49", "50", "51", "… 8 more", "delete jobs a-1", "… 38 more", "99"]);
}

#[test]
fn text_of_the_user_stays_text() {
    let plain = report("");
    let marked = report("\"><b>]]>\x1b[2J\0");
    let syntax = |text: String| String::from_iter(text.matches(['<', '>', '"', '\x1b', '\0']));
    assert_eq!(syntax(marked.html()), syntax(plain.html()));
    assert_eq!(syntax(marked.junit()), syntax(plain.junit()));
    assert!(marked.html().contains("started&quot;&gt;&lt;b&gt;"));
    assert!(!marked.text(false).contains(['\x1b', '\0']));
}

#[test]
fn the_totals_of_junit_equal_its_cases_also_for_a_failed_clean_run() {
    let clean = Report { runs: Vec::new(), ..report("") };
    for (xml, expected) in [(report("").junit(), [9, 2, 1, 4]), (clean.junit(), [3, 1, 0, 2])] {
        assert_eq!(["<testcase ", "<failure ", "<error ", "<skipped "].map(|tag| xml.matches(tag).count()), expected);
        for (total, count) in ["tests", "failures", "errors", "skipped"].iter().zip(expected) {
            assert!(xml.contains(&format!(" {total}=\"{count}\"")), "{xml}");
        }
        assert!(xml.contains("Repeat: kelson check --replay 1"));
    }
}

#[test]
fn a_check_whose_faults_were_not_reached_does_not_pass() {
    let report = Report { runs: vec![Run::default()], ..Report::default() };
    assert!(report.text(false).contains("Nothing was checked, 1 run not reached"));
    assert!(report.junit().contains("<error message=\"Nothing was checked"));
}

#[test]
fn an_interrupted_check_does_not_pass() {
    let mut report = Report { runs: vec![Run { injected: true, ..Run::default() }], ..Report::default() };
    assert!(report.has_passed() && report.text(false).contains("No failures ("));

    report.interrupted = true;
    assert!(!report.has_passed() && report.text(false).contains("Interrupted. No failure so far ("));
    assert!(report.junit().contains(" errors=\"1\"") && report.junit().contains("<error message=\"Interrupted."));
}

#[test]
fn json_has_seconds_and_the_names_of_kinds() {
    let document: Value = serde_json::from_str(&report("").json()).unwrap();
    let failure = &document["failures"][0];
    assert_eq!(document["seconds"], 12.25);
    assert_eq!(failure["findings"][0]["kind"], "leaked-object");
    assert_eq!(failure["timeline"][3], json!({"seconds": 1.5, "kind": "crash", "text": "killed", "result": ""}));
}

#[test]
fn each_format_lists_what_was_left_out() {
    let sentences = |what: &str| Vec::from_iter((0..20).map(|number| format!("{what} {number}.")));
    let report = Report { not_tried: sentences("fault"), not_compared: sentences("field"), ..report("") };
    for document in [report.json(), report.html(), report.junit()] {
        assert!(report.not_tried.iter().chain(&report.not_compared).all(|sentence| document.contains(sentence)));
    }
    assert!(report.text(false).contains("  fault 11.\n  And 8 more"));
}
