//! Plays the scenarios of `tests/suites/scheduler/kai_tables.py`: the scheduler takes over a cluster and runs for a
//! time. An evicted pod ends at once, and is created again.

use std::collections::BTreeMap;
use std::env::var_os;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kelson_objects::core::Pod;
use kelson_wire::kube::Keyed;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::configuration;
use crate::model::Model;
use crate::replay::objects::Objects;
use crate::replay::virtual_api::VirtualApi;
use crate::settings::Settings;

/// Milliseconds between two turns of the scheduler.
const TICK: u64 = 250;
/// Batches in one turn.
const MAX_BATCHES: usize = 16;
/// Evictions of one pod that count as an endless loop.
const MAX_EVICTIONS: usize = 5;

/// Times are in milliseconds.
#[derive(Deserialize)]
struct Scenario {
    name: String,
    configuration: Value,
    objects: Vec<Value>,
    /// In the order of their creation.
    pods: Vec<GivenPod>,
    start: u64,
    duration: u64,
}

#[derive(Deserialize)]
struct GivenPod {
    created: u64,
    initial: Value,
    /// The pod that is created when this one has gone.
    replacement: Option<Value>,
    /// The pod is being deleted, and goes after the scheduler's first turn.
    terminates: bool,
    claims: Vec<Value>,
}

#[derive(Default, Serialize)]
struct PodOutcome {
    /// Empty if the pod waits or has gone.
    node: String,
    evictions: usize,
    message: String,
    #[serde(skip)]
    uid: Arc<str>,
}

struct Player<'a> {
    scenario: &'a Scenario,
    api: VirtualApi,
    /// One for each pod of the scenario.
    outcomes: Vec<PodOutcome>,
}

impl Player<'_> {
    fn index_of(&self, uid: &str) -> Option<usize> {
        self.outcomes.iter().position(|outcome| *outcome.uid == *uid)
    }

    /// Deletes pods, and then creates their replacements.
    fn replace(&mut self, indexes: &[usize]) -> Result<(), String> {
        for &index in indexes {
            self.api.delete_pod(&self.outcomes[index].uid);
            self.outcomes[index].node.clear();
        }
        for &index in indexes {
            let given = &self.scenario.pods[index];
            let Some(replacement) = &given.replacement else { continue };
            let mut pod = Pod::from(replacement.clone());
            pod.metadata_mut().set_uid(format!("{}-again", self.outcomes[index].uid));
            let mut claims = given.claims.clone();
            for claim in &mut claims {
                claim["status"] = json!({});
            }
            self.outcomes[index].uid = self.api.create_pod(pod, claims)?;
        }
        Ok(())
    }

    fn schedule_batch(&mut self) -> Result<(), String> {
        let bindings = self.api.model.schedule(self.outcomes.len().max(1), self.api.now).bindings;
        for binding in bindings {
            let Some(index) = self.index_of(&binding.view.meta().uid) else { continue };
            if self.api.model.is_binding(&binding) {
                self.api.bind(&binding)?;
                self.outcomes[index].node = binding.node.to_string();
            }
        }
        Ok(())
    }

    fn apply_reports_and_evictions(&mut self) -> Result<(), String> {
        while let Some(report) = self.api.model.next_report() {
            if let Some(index) = self.index_of(&report.view.meta().uid).filter(|_| report.has_condition()) {
                self.outcomes[index].message = report.message.to_string();
            }
        }
        let mut victims = Vec::new();
        while let Some(eviction) = self.api.model.next_eviction() {
            let Some(index) = self.index_of(&eviction.victim.meta().uid) else { continue };
            self.outcomes[index].evictions += 1;
            if self.outcomes[index].evictions >= MAX_EVICTIONS {
                return Err(format!("{} is evicted again and again", eviction.victim.meta().name));
            }
            victims.push(index);
        }
        // Controllers create pods in the order of their indexes.
        victims.sort_unstable();
        self.replace(&victims)
    }

    fn turn(&mut self) -> Result<(), String> {
        for _ in 0..MAX_BATCHES {
            let has_work = self.api.has_ready_pods();
            if has_work {
                self.schedule_batch()?;
            }
            self.apply_reports_and_evictions()?;
            if !has_work {
                break;
            }
        }
        Ok(())
    }
}

fn play(scenario: &Scenario) -> Result<Value, String> {
    let (file, extensions) = configuration::read_extended(scenario.configuration.clone(), |text| Err(text.into()))
        .map_err(|error| format!("{error:?}"))?;
    let mut settings = Settings::from_file(&file, extensions);
    settings.config.seed = 1;
    settings.config.workers = 1;
    let mut objects = Objects::default();
    for object in &scenario.objects {
        objects.add(object.clone())?;
    }
    let mut model = Model::configured(&settings, settings.new_metrics());
    objects.add_to(&mut model)?;

    let mut player = Player { scenario, api: VirtualApi::new(model), outcomes: Vec::new() };
    let mut names = Vec::new();
    for given in &scenario.pods {
        let pod = Pod::from(given.initial.clone());
        names.push(pod.metadata().name().to_string());
        let node = pod.spec().node_name().to_string();
        player.api.now = given.created;
        let uid = player.api.create_pod(pod, given.claims.clone())?;
        player.outcomes.push(PodOutcome { node, uid, ..PodOutcome::default() });
    }

    player.api.now = scenario.start;
    player.turn()?;
    let terminating: Vec<usize> = (0..scenario.pods.len()).filter(|index| scenario.pods[*index].terminates).collect();
    player.replace(&terminating)?;
    while player.api.now < scenario.start + scenario.duration {
        player.api.now += TICK;
        player.turn()?;
    }
    let pods: BTreeMap<String, PodOutcome> = names.into_iter().zip(player.outcomes).collect();
    Ok(json!({"pods": pods}))
}

/// A queue has borrowed the only GPU, and the queue with the quota asks for it.
fn reclaim_of_one_gpu() -> Scenario {
    let queue = |name: &str, quota: u32| {
        let spec = json!({"resources": {"gpu": {"quota": quota, "limit": -1}}});
        json!({"apiVersion": "scheduling.run.ai/v2", "kind": "Queue", "metadata": {"name": name}, "spec": spec})
    };
    let pod = |name: &str, node: &str| {
        let metadata = json!({"name": name, "namespace": "d", "uid": name, "labels": {"kai.scheduler/queue": name}});
        let containers = json!([{"resources": {"limits": {"nvidia.com/gpu": 1}}}]);
        json!({"metadata": metadata, "spec": {"nodeName": node, "containers": containers}})
    };
    let given = |name: &str, node: &str| GivenPod {
        created: 0,
        initial: pod(name, node),
        replacement: Some(pod(name, "")),
        terminates: false,
        claims: Vec::new(),
    };
    let status = json!({"allocatable": {"pods": "9", "nvidia.com/gpu": 1}});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status});
    let profile = json!({"plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}}});
    Scenario {
        name: "reclaim".into(),
        configuration: json!({"apiVersion": configuration::VERSION, "kind": configuration::KIND, "profiles": [profile]}),
        objects: vec![node, queue("borrower", 0), queue("owner", 1)],
        pods: vec![given("borrower", "n"), given("owner", "")],
        start: 1000,
        duration: 2000,
    }
}

/// Checks the player. The suite `kai-tables` then names a file of further scenarios, and judges their outcomes.
#[test]
fn tables_are_played() {
    let pods = &play(&reclaim_of_one_gpu()).unwrap()["pods"];
    assert_eq!((&pods["owner"]["node"], &pods["owner"]["evictions"]), (&json!("n"), &json!(0)));
    assert_eq!((&pods["borrower"]["node"], &pods["borrower"]["evictions"]), (&json!(""), &json!(1)));

    if let Some((given, results)) = var_os("KELSON_TEST_SCENARIOS").zip(var_os("KELSON_TEST_OUTCOMES")) {
        let scenarios: Vec<Scenario> = serde_json::from_slice(&std::fs::read(given).unwrap()).unwrap();
        let mut outcomes = BTreeMap::new();
        for scenario in &scenarios {
            let played = catch_unwind(AssertUnwindSafe(|| play(scenario)));
            let outcome = played.unwrap_or_else(|panic| Err(format!("panic: {:?}", panic.downcast_ref::<String>())));
            outcomes.insert(&scenario.name, outcome.unwrap_or_else(|error| json!({"error": error})));
        }
        std::fs::write(results, serde_json::to_vec(&outcomes).unwrap()).unwrap();
    }
}
