//! Whole checks of small operators on a real API server. All share one thread, and count time in samples.

use std::sync::Arc;

use anyhow::Result;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelson_kube::{Config, Gateway, User};
use kelson_wire::kube::{Client, Gvr, ListParams, PatchKind};
use kelson_wire::model::ModelStore;
use kelson_wire::store::Store;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::check::supervisor::TICK;
use crate::check::{FaultKind, Fork, Operator, RunOutcome, RunRequest, Runner, SearchOptions, execute, search};
use crate::faults::{Clients, Injector, LEADER_ANNOTATION};
use crate::report::Report;
use crate::scenario::{Manifests, Scenario};

/// In samples. The long wait is three times as long.
const PATIENCE: u32 = 30;
const NAMESPACE: &str = "default";

/// One reconciliation. The spec is the text in the ConfigMap `spec`.
#[derive(Clone)]
struct Pass {
    client: Client,
    spec: String,
    log: Arc<Mutex<String>>,
}

impl Pass {
    /// Creates a ConfigMap unless it exists.
    async fn ensure(&self, name: &str) -> Result<()> {
        match self.client.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &config_map(json!({"name": name}))).await {
            Err(error) if !error.is_already_exists() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn config_map(metadata: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
}

async fn pause(samples: u32) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for _ in 0..=samples {
        ticks.tick().await;
    }
}

type Reconcile = fn(Pass) -> BoxFuture<'static, Result<()>>;

struct World {
    store: Arc<ModelStore>,
    injector: Injector,
    admin: Client,
}

#[async_trait::async_trait(?Send)]
impl Fork for World {
    fn store(&self) -> Arc<dyn Store> {
        self.store.clone()
    }

    fn injector(&self) -> &Injector {
        &self.injector
    }

    fn admin(&self) -> &Client {
        &self.admin
    }

    fn is_runnable(&self) -> bool {
        false
    }

    async fn apply(&self, _: &[Manifests], _: &str) -> Result<()> {
        anyhow::bail!("the scenarios only patch")
    }

    async fn shell(&self, _: &str, _: &str) -> Result<()> {
        anyhow::bail!("the scenarios only patch")
    }
}

/// Reconciles at its start, after each change of the spec, and a sample after an error.
struct Task {
    reconcile: Reconcile,
    /// Stands for its cache.
    admin: Client,
    pass: Pass,
    running: Option<AbortOnDropHandle<Result<()>>>,
}

async fn operate(reconcile: Reconcile, admin: Client, mut pass: Pass) -> Result<()> {
    let lock = config_map(json!({"name": "lock", "annotations": {LEADER_ANNOTATION: "{}"}}));
    let _ = pass.client.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &lock).await;
    // The refused creation shows that the operator runs.
    let _ = pass.client.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &config_map(json!({"name": "spec"}))).await;

    let mut done = String::new();
    loop {
        let object: Value = admin.get(&Gvr::CONFIG_MAPS, NAMESPACE, "spec").await?;
        pass.spec = object["data"]["text"].as_str().unwrap_or_default().into();
        if pass.spec != done && reconcile(pass.clone()).await.is_ok() {
            done.clone_from(&pass.spec);
        }
        pause(1).await;
    }
}

#[async_trait::async_trait(?Send)]
impl Operator for Task {
    fn clients(&self) -> Clients {
        Clients::user("operator")
    }

    fn start(&mut self) -> Result<()> {
        let task = tokio::spawn(operate(self.reconcile, self.admin.clone(), self.pass.clone()));
        self.running = Some(AbortOnDropHandle::new(task));
        Ok(())
    }

    async fn kill(&mut self) {
        self.running = None;
    }

    fn exit_status(&mut self) -> Option<String> {
        let mut log = self.pass.log.lock();
        log.ends_with("exit").then(|| {
            log.push('\n');
            "exit status: 2".into()
        })
    }

    fn is_runnable(&self) -> bool {
        false
    }

    async fn is_ready(&self) -> bool {
        true
    }

    fn log(&self) -> String {
        self.pass.log.lock().clone()
    }
}

struct InProcess(Reconcile, Scenario);

#[async_trait::async_trait(?Send)]
impl Runner for InProcess {
    async fn run(&self, request: RunRequest) -> Result<RunOutcome> {
        let store = Arc::new(ModelStore::new());
        let injector = Injector::new();
        let gateway = Gateway::start_with(store.clone(), Config::default(), Some(injector.interceptor())).await?;
        let [admin, client] = ["admin", "operator"]
            .map(|name| Client::new(gateway.transport(User::new(name, &["system:masters"])), name));
        admin.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &config_map(json!({"name": "spec"}))).await?;

        let pass = Pass { client, spec: String::new(), log: Arc::default() };
        let mut operator = Task { reconcile: self.0, admin: admin.clone(), pass, running: None };
        execute(&World { store, injector, admin }, &mut operator, &self.1, &request).await
    }

    fn show_progress(&self, _: &Report) {}
}

fn set(text: &str) -> Value {
    json!({"patch": {"object": "cm/spec", "merge": {"data": {"text": text}}}})
}

async fn check(steps: &[Value], kind: FaultKind, reconcile: Reconcile) -> Result<Report> {
    // The API server is still writing its own objects.
    let mut own = Vec::from(["A*", "Cl*", "E*", "F*", "I*", "P*", "S*"].map(|kind| json!({"kind": kind})));
    own.push(json!({"namespace": "kube-*"}));
    let scenario = Scenario::parse(&json!({"steps": steps, "ignore": own}).to_string(), "/".as_ref())?;
    let options = SearchOptions {
        jobs: 4,
        clean_runs: 2,
        kinds: vec![kind],
        quiet_period: 3 * TICK,
        patience: PATIENCE * TICK,
        ..SearchOptions::default()
    };
    search(&InProcess(reconcile, scenario.clone()), &scenario, &options, &CancellationToken::new()).await
}

fn signatures(report: &Report) -> Vec<&str> {
    report.failures.iter().flat_map(|failure| &failure.findings).map(|finding| &*finding.signature).collect()
}

#[tokio::test]
async fn a_late_retry_is_waited_for() {
    let steps = [set("a")];
    let report = check(&steps, FaultKind::LostResponse, |pass| {
        async move {
            let backup = config_map(json!({"generateName": "backup-"}));
            while pass.client.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &backup).await.is_err() {
                pause(PATIENCE * 2 / 3).await;
            }
            Ok(())
        }
        .boxed()
    });
    assert_eq!(signatures(&report.await.unwrap()), ["duplicated-object ConfigMap backup-*"]);
}

#[tokio::test]
async fn a_repair_within_the_long_wait_is_a_pass() {
    let reconcile: Reconcile = |pass| {
        async move {
            while pass.ensure("result").await.is_err() {
                pause(PATIENCE * 5 / 2).await;
            }
            Ok(())
        }
        .boxed()
    };
    for steps in [vec![set("a")], vec![set("a"), json!({"wait": "cm/result"})]] {
        let report = check(&steps, FaultKind::Error, reconcile).await.unwrap();
        assert!(report.text(false).contains("\nNo failures ("), "{}", report.text(false));
    }
}

#[tokio::test]
async fn clean_runs_learn_a_pause_and_the_work_after_it_gets_faults() {
    let steps = [set("a")];
    let report = check(&steps, FaultKind::Error, |pass| {
        async move {
            pause(PATIENCE * 2 / 3).await;
            let _ = pass.ensure("late").await;
            Ok(())
        }
        .boxed()
    });
    assert_eq!(signatures(&report.await.unwrap()), ["missing-object ConfigMap late"]);
}

#[tokio::test]
async fn a_failed_read_that_counts_as_an_empty_list_is_found() {
    let steps = [set("a")];
    let report = check(&steps, FaultKind::FailedRead, |pass| {
        async move {
            let listed = pass.client.list::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &ListParams::default()).await;
            pass.ensure(if listed.is_ok() { "result" } else { "defaults" }).await
        }
        .boxed()
    });
    let report = report.await.unwrap();
    assert_eq!(report.failures[0].faults, ["failed-read step=1 verb=list resource=configmaps name=* read=1"]);
}

#[tokio::test]
async fn a_stale_state_lasts_while_the_operator_fills_its_caches() {
    let steps = [set("a"), set("b")];
    let report = check(&steps, FaultKind::StaleRestart, |pass| {
        async move {
            // Together they take longer than the quiet period.
            let cached = ListParams { resource_version: "0".into(), ..ListParams::default() };
            let mut watches = Vec::new();
            for _ in 0..8 {
                watches.push(pass.client.watch(&Gvr::CONFIG_MAPS, NAMESPACE, &cached, &[("watch", "true")]).await?);
                pause(1).await;
            }

            let backups = ListParams { label_selector: "backup".into(), ..cached };
            if pass.client.list::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &backups).await?.items.is_empty() {
                let backup = config_map(json!({"generateName": "backup-", "labels": {"backup": "yes"}}));
                pass.client.create::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, &backup).await?;
            }
            Ok(())
        }
        .boxed()
    });
    assert_eq!(signatures(&report.await.unwrap()), ["duplicated-object ConfigMap backup-*"]);
}

#[tokio::test]
async fn a_panic_is_a_finding_and_another_exit_a_note() {
    async fn exits(pass: Pass, output: &str) -> Result<()> {
        pass.ensure("result").await.inspect_err(|_| pass.log.lock().push_str(output))
    }
    let panic = check(&[set("a")], FaultKind::Error, |pass| exits(pass, "panic: nil map\nexit").boxed()).await.unwrap();
    assert_eq!(signatures(&panic), ["panic of the operator"]);
    assert_eq!(panic.failures[0].findings[0].details[0], "panic: nil map");

    let exit = check(&[set("a")], FaultKind::Error, |pass| exits(pass, "exit").boxed()).await.unwrap();
    assert!(exit.failures.is_empty());
    assert!(exit.notes.iter().any(|note| note.contains("exits in runs with error (exit status: 2)")), "{exit:?}");
}

#[tokio::test]
async fn a_label_that_is_never_removed_depends_on_the_history_and_a_counter_may() {
    async fn label(pass: Pass, value: &str) -> Result<()> {
        pass.ensure("result").await?;
        let patch = json!({"metadata": {"labels": {&pass.spec: value}}});
        pass.client.patch::<Value>(&Gvr::CONFIG_MAPS, NAMESPACE, "result", "", PatchKind::Merge, &patch).await?;
        Ok(())
    }
    let steps = [set("debug"), set("plain")];
    let report = check(&steps, FaultKind::MissedStep, |pass| label(pass, "on").boxed()).await.unwrap();
    assert_eq!(signatures(&report), ["history-dependence ConfigMap result metadata.labels.debug"]);

    let report = check(&steps, FaultKind::MissedStep, |pass| label(pass, "1").boxed()).await.unwrap();
    assert!(report.failures.is_empty());
    assert!(report.not_compared.iter().any(|sentence| sentence.contains("metadata.labels.debug")), "{report:?}");
}

#[tokio::test]
async fn a_misspelt_name_and_an_empty_comparison_are_no_pass() {
    let misspelt = [set("a"), json!({"wait": {"object": "cm/reslt", "absent": true}})];
    let error = check(&misspelt, FaultKind::Error, |pass| async move { pass.ensure("result").await }.boxed()).await;
    assert!(error.unwrap_err().to_string().contains("cm/reslt is gone (patch cm/spec): no object ever has this name"));

    let error = check(&[set("a")], FaultKind::Error, |pass| {
        async move {
            pass.ensure("result").await?;
            Ok(pass.client.delete(&Gvr::CONFIG_MAPS, NAMESPACE, "result", &json!({})).await?)
        }
        .boxed()
    })
    .await;
    assert!(error.unwrap_err().to_string().starts_with("Nothing was checked: each object"));
}

#[tokio::test]
async fn a_change_that_the_operator_ignores_is_noted() {
    let steps = [set("a"), set("b")];
    let report = check(&steps, FaultKind::Error, |pass| async move { pass.ensure("result").await }.boxed()).await;
    assert_eq!(report.unwrap().notes[0], "The operator writes nothing after step 2: patch cm/spec.");
}
