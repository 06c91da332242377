//! The search and the real oracle, with a model of an operator that leaks one object.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use kelson_wire::model::ModelStore;
use kelson_wire::store::Store;
use tokio_util::sync::CancellationToken;

use super::{scenario, seen};
use crate::check::injection::FaultKind;
use crate::check::outcome::{RunOutcome, RunRequest};
use crate::check::search::{Runner, SearchOptions, search};
use crate::oracle::{Recorder, StepEnd};
use crate::report::Report;

const LEAK: &str =
    r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "leak", "namespace": "default", "uid": "1"}}"#;
const JOBS: usize = 3;

struct Model<'a> {
    leaks: &'a dyn Fn(&RunRequest) -> bool,
    running: Cell<usize>,
}

#[async_trait::async_trait(?Send)]
impl Runner for Model<'_> {
    async fn run(&self, request: RunRequest) -> anyhow::Result<RunOutcome> {
        assert!(self.running.replace(self.running.get() + 1) < JOBS);
        tokio::task::yield_now().await;
        let store = Arc::new(ModelStore::new());
        let recorder = Recorder::start(store.clone(), &[]).await?;
        if (self.leaks)(&request) {
            store.put("/registry/configmaps/default/leak".into(), LEAK.into(), 0, 0).await?;
        }
        recorder.checkpoint("end", StepEnd::Settled).await?;
        self.running.set(self.running.get() - 1);

        let baseline = request.baseline.filter(|_| !request.faults.is_empty());
        Ok(RunOutcome {
            findings: baseline.map_or(Vec::new(), |baseline| baseline.judge_last(&recorder.observation())),
            observation: recorder.observation(),
            fired: request.faults.iter().map(|fault| fault.kind != FaultKind::Throttle).collect(),
            times: vec![Default::default()],
            writes: ["a", "b", "c"].map(|name| seen("update", name, 1)).into(),
            ..RunOutcome::default()
        })
    }

    fn show_progress(&self, _: &Report) {}
}

async fn check(options: SearchOptions, leaks: &dyn Fn(&RunRequest) -> bool) -> Report {
    let kinds = vec![FaultKind::Crash, FaultKind::Error, FaultKind::Throttle];
    let options = SearchOptions { jobs: JOBS, clean_runs: 2, kinds, ..options };
    search(&Model { leaks, running: Cell::new(0) }, &scenario(), &options, &CancellationToken::new()).await.unwrap()
}

/// An operator that may not create Secrets.
struct Denied {
    has_other_writes: bool,
}

#[async_trait::async_trait(?Send)]
impl Runner for Denied {
    async fn run(&self, request: RunRequest) -> anyhow::Result<RunOutcome> {
        let model = Model { leaks: &|_| false, running: Cell::new(0) };
        let mut outcome = model.run(request).await?;
        outcome.denials.insert("create secrets".into());
        if !self.has_other_writes {
            outcome.writes.clear();
        }
        Ok(outcome)
    }

    fn show_progress(&self, _: &Report) {}
}

#[tokio::test]
async fn a_denied_request_is_named_in_a_pass_and_when_nothing_is_checked() {
    let kinds = vec![FaultKind::Crash];
    let options = SearchOptions { jobs: JOBS, clean_runs: 2, kinds, ..SearchOptions::default() };
    let stop = CancellationToken::new();

    let report = search(&Denied { has_other_writes: true }, &scenario(), &options, &stop).await.unwrap();
    assert!(report.notes.iter().any(|note| note.contains("roles deny `create secrets`")), "{report:?}");

    let error = search(&Denied { has_other_writes: false }, &scenario(), &options, &stop).await.unwrap_err();
    assert!(error.to_string().contains("roles deny `create secrets`"), "{error}");
}

fn has(request: &RunRequest, kind: FaultKind) -> bool {
    request.faults.iter().any(|fault| fault.kind == kind)
}

fn is_control(request: &RunRequest) -> bool {
    request.baseline.is_some() && !request.slow_steps.is_empty()
}

#[tokio::test]
async fn a_finding_gets_one_long_wait() {
    let long_waits = Cell::new(0);
    let leaks = |request: &RunRequest| {
        let leaks = request
            .faults
            .iter()
            .any(|fault| fault.to_string().ends_with("name=b write=1") && fault.kind == FaultKind::Crash);
        assert_eq!(request.long_wait, Duration::from_secs(65));
        long_waits.set(long_waits.get() + usize::from(leaks && request.suspected.is_empty()));
        leaks
    };
    let report = check(SearchOptions { patience: Duration::from_secs(12), ..SearchOptions::default() }, &leaks).await;
    assert_eq!((report.failures[0].reproduced, long_waits.get()), (3, 1));
}

#[tokio::test]
async fn a_bug_that_needs_two_faults_is_reported_once_with_these_and_can_be_replayed() {
    let leaks = |request: &RunRequest| has(request, FaultKind::Crash) && has(request, FaultKind::Error);
    for seed in 0..10 {
        let report = check(SearchOptions { runs: Some(40), seed, ..SearchOptions::default() }, &leaks).await;
        let [failure] = &report.failures[..] else { panic!("{:?}", report.failures) };
        assert_eq!((failure.faults.len(), failure.reproduced, report.runs.len()), (2, 3, 40));

        let replay = failure.faults.iter().map(|fault| fault.parse().unwrap()).collect();
        let replayed = check(SearchOptions { replay, ..SearchOptions::default() }, &leaks).await;
        assert_eq!(replayed.failures[0].repeat, failure.repeat);
    }
}

#[tokio::test]
async fn a_difference_that_does_not_repeat_is_no_failure() {
    let is_first = Cell::new(true);
    let report = check(SearchOptions::default(), &|request| has(request, FaultKind::Crash) && is_first.take()).await;
    assert!(report.failures.is_empty());
    assert_eq!(report.runs.iter().filter(|run| run.unconfirmed).count(), 1);
}

#[tokio::test]
async fn what_a_clean_run_does_when_it_waits_longer_is_no_failure() {
    let report =
        check(SearchOptions::default(), &|request| has(request, FaultKind::Crash) || is_control(request)).await;
    assert!(report.failures.is_empty());
    assert!(report.notes[0].starts_with("Clean runs differ"), "{:?}", report.notes);
}

#[tokio::test]
async fn a_fault_that_did_not_fire_is_no_pass() {
    let report = check(SearchOptions::default(), &|_| false).await;
    assert_eq!(Vec::from_iter(report.runs.iter().filter(|run| !run.injected).map(|run| &run.fault)), ["throttle"; 3]);
    assert_eq!(report.not_tried.iter().filter(|sentence| sentence.starts_with("throttle verb=")).count(), 3);
}

#[tokio::test]
async fn fail_fast_leaves_the_rest_of_the_plan_out() {
    let options = SearchOptions { fail_fast: true, runs: Some(40), ..SearchOptions::default() };
    let report = check(options, &|request| has(request, FaultKind::Crash)).await;
    assert!(report.failures.len() == 1 && report.runs.len() < 20, "{report:?}");
    assert!(report.not_tried.iter().any(|sentence| sentence.contains("of 40 planned runs")), "{report:?}");
}
