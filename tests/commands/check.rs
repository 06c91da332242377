//! `kelson check` with an operator of a few lines of shell.

mod everyday;
mod project;

use std::fs;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{KELSON, peer};
use crate::poll;
use crate::program::Program;

const SCENARIO: &str = "nodes: 0
controllers: []
namespace: shop
setup:
- apply: {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
steps:
- apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: order}}
- wait: cm/parcel
";
/// Takes the invoice as a sign that the parcel exists, too.
const BUGGY: &str = r#""$KUBECTL" get configmaps --watch -o name --field-selector metadata.name=order | while read -r _; do
  "$KUBECTL" create configmap invoice && "$KUBECTL" create configmap parcel
done"#;
const CHECK: &str =
    "kelson check --operator 'sh operator.sh' --scenario scenario.yaml --clean-runs 2 --quiet-period 100ms";

struct Project(TempDir);

impl Project {
    fn new(operator: &str, scenario: &str) -> Project {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("operator.sh"), operator).unwrap();
        fs::write(folder.path().join("scenario.yaml"), scenario).unwrap();
        fs::create_dir(folder.path().join("tmp")).unwrap();
        Project(folder)
    }

    fn with_kubectl(operator: &str, scenario: &str) -> Option<Project> {
        let kubectl = peer("KELSON_TEST_KUBECTL", "the tests of kelson check")?;
        Some(Project::new(&format!("echo started; KUBECTL='{}'\n{operator}", kubectl.display()), scenario))
    }

    fn start(&self, line: &str) -> Program {
        let mut command = Command::new(KELSON);
        command.args(&shlex::split(line).unwrap()[1..]).current_dir(&self.0);
        command.env("HOME", self.0.path()).env("TMPDIR", self.0.path().join("tmp"));
        Program::start_with_input("kelson check", &mut command).0
    }

    #[track_caller]
    fn report(&self, line: &str, code: i32) -> Value {
        let mut check = self.start(&format!("{line} -o json"));
        assert_eq!(check.ended(280).code(), Some(code), "{}{}", check.errors(), check.output());
        assert_eq!(self.temporary_files(), 0);
        serde_json::from_str(&check.output()).unwrap()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }

    fn temporary_files(&self) -> usize {
        fs::read_dir(self.0.path().join("tmp")).unwrap().count()
    }
}

#[test]
fn a_crash_between_two_writes_shows_a_bug() {
    let Some(project) = Project::with_kubectl(BUGGY, SCENARIO) else { return };
    let report = project.report(
        &format!("{CHECK} --patience 1s --faults crash --runs 1 --junit a.xml --html a.html --log-dir logs"),
        1,
    );

    let failure = &report["failures"][0];
    assert_eq!(failure["faults"][0], "crash verb=create resource=configmaps name=invoice write=1", "{report}");
    assert_eq!(failure["findings"][0]["object"], "ConfigMap shop/parcel", "{report}");
    assert!(project.read("a.xml").contains("<failure") && project.read("a.html").contains("shop/parcel"));
    assert!(project.read("logs/failure-1.log").contains("started"));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_printed_command_fails_until_the_bug_is_fixed() {
    let Some(buggy) = Project::with_kubectl(BUGGY, SCENARIO) else { return };
    let Some(fixed) = Project::with_kubectl(&BUGGY.replace(" &&", ";"), SCENARIO) else { return };
    let report = buggy.report(&format!("{CHECK} --patience 4s --faults lost-response --fail-fast"), 1);

    let repeat = report["failures"][0]["repeat"].as_str().unwrap();
    assert_eq!(buggy.report(repeat, 1)["failures"][0]["faults"], report["failures"][0]["faults"]);
    fixed.report(repeat, 0);
    fixed.report(&repeat.replace("invoice", "unknown"), 2);
    fixed.report(&format!("{CHECK} --faults crash,outage,stale-cache,throttle --runs 12"), 0);
}

#[test]
fn no_process_or_file_outlasts_a_signal() {
    for (signal, code) in [(libc::SIGINT, Some(130)), (libc::SIGKILL, None)] {
        let project = Project::new("(setsid env -i sleep 300 & echo $! $$ > pids); sleep 300", SCENARIO);
        let mut check = project.start(&format!("{CHECK} --jobs 1"));
        let pids = poll::until("the operator starts", 120, || {
            Some(project.read("pids")).filter(|pids| pids.ends_with('\n')).ok_or(check.errors())
        });

        check.signal(signal);
        assert_eq!(check.ended(120).code(), code);
        assert_eq!(project.temporary_files(), 0);
        assert!(pids.split_whitespace().all(|pid| fs::metadata(format!("/proc/{pid}")).is_err()), "{pids}");
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn what_cannot_be_checked_is_an_error() {
    for (scenario, expected) in [
        (SCENARIO, "keeps exiting (exit status: 3); the end of its output:\nno licence"),
        ("steps: [wiat: a/b]", "scenario.yaml: line 1: steps: unknown field `wiat`"),
        ("controllers: [-jobs]\nsteps: [wait: a/b]", "\"-jobs\" is unknown"),
        ("setup: [delete: widget/a]\nsteps: [wait: a/b]", "setup, step 1 (delete widget/a): the cluster has no kind"),
        ("operator: {pod: deploy/a}\nsteps: [wait: a/b]", "`setup` must create deploy/a"),
    ] {
        let project = Project::new("echo no licence; exit 3", scenario);
        let mut check = project.start(CHECK);
        assert_eq!(check.ended(280).code(), Some(2));
        assert!(check.errors().contains(expected), "{}", check.errors());
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_operator_whose_work_is_not_compared_does_not_pass() {
    for (operator, scenario, expected) in [
        (r#""$KUBECTL" create configmap parcel; sleep 300"#, SCENARIO.into(), "reacts to no step"),
        (BUGGY, format!("{SCENARIO}ignore: [namespace: shop]"), "`ignore` covers all"),
        (BUGGY, SCENARIO.replace("cm/", "confgmap/"), "has no kind"),
    ] {
        let Some(project) = Project::with_kubectl(operator, &scenario) else { return };
        let mut check = project.start(&format!("{CHECK} --patience 1s --junit a.xml"));
        assert_eq!(check.ended(280).code(), Some(2));
        assert!(check.errors().contains(expected), "{}", check.errors());
        assert!(project.read("a.xml").contains("<error"));
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_assertion_that_fails_after_a_crash_is_a_finding() {
    let assertion = r#"  settle: false
- run: '"$KELSON_TEST_KUBECTL" wait --for=create cm/parcel --timeout=15s'"#;
    let Some(project) = Project::with_kubectl(BUGGY, &SCENARIO.replace("- wait: cm/parcel", assertion)) else { return };
    let replay = "crash verb=create resource=configmaps name=invoice write=1";
    project.report(&format!("{CHECK} --patience 30s --replay '{replay}'"), 1);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_operator_that_trusts_a_stale_list_deletes_wrongly() {
    let cleanup = r#""$KUBECTL" get --raw '/api/v1/configmaps?resourceVersion=0' | grep -q invoice ||
  "$KUBECTL" delete configmap parcel --ignore-not-found --wait=false"#;
    let scenario = format!("{SCENARIO}- delete: cm/order");
    let Some(project) = Project::with_kubectl(&format!("{cleanup}\n{BUGGY}"), &scenario) else { return };
    let report = project.report(&format!("{CHECK} --patience 2s --faults stale-restart"), 1);
    assert_eq!(report["failures"][0]["findings"][0]["kind"], "wrong-deletion", "{report}");
}
