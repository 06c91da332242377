//! Pod groups in the model, against an API whose state outlives the scheduler.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::kube::{Delta, Keyed, timestamp};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::binding::{BindingResult, EvictionCause, PodBinding};
use crate::gate::writes::PodWrite;
use crate::model::Model;
use crate::{Features, Settings, configuration};

/// Milliseconds of a step, which outlasts each backoff.
const STEP: u64 = 10_000;
/// Steps that outlast the timeout of [`evicting_profile`].
const TIMEOUT_STEPS: usize = 33;

fn evicting_profile() -> Value {
    let arguments = json!({"partialGangTimeoutSeconds": 300, "coschedulingPreemption": true});
    json!({"pluginConfig": [{"name": "GangScheduling", "args": arguments}]})
}

fn delta<T: Keyed>(old: Option<&Value>, new: Option<&Value>) -> Delta<T> {
    let view = |object: &Value| Arc::new(T::decode(&object.to_string()).unwrap());
    Delta { old: old.map(view), new: new.map(view) }
}

/// Nodes have room for one pod. The pods of a group are named `GROUP.NUMBER`.
struct World {
    settings: Settings,
    model: Model,
    nodes: BTreeMap<String, Value>,
    groups: BTreeMap<String, Value>,
    pods: BTreeMap<String, Value>,
    evicted: Vec<EvictionCause>,
    /// Gangs that have lost a member since they last were whole.
    replaced: BTreeSet<String>,
    /// Gangs that were below their minimum at a restart, and have not been whole since. With a replaced member they
    /// look like gangs that have grown.
    unknown: BTreeSet<String>,
    created: usize,
    now: u64,
}

impl World {
    fn new(nodes: usize, profile: Value) -> World {
        let file = json!({
            "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "profiles": [profile],
        });
        let (file, extensions) = configuration::read_extended(file, |_| Ok(Duration::ZERO)).unwrap();
        let mut settings = Settings::from_file(&file, extensions).with_features(Features::new(37, |_| true));
        settings.config.seed = 1;
        settings.config.workers = 1;
        let mut world = World {
            model: Model::configured(&settings, settings.new_metrics()),
            settings,
            nodes: BTreeMap::new(),
            groups: BTreeMap::new(),
            pods: BTreeMap::new(),
            evicted: Vec::new(),
            replaced: BTreeSet::new(),
            unknown: BTreeSet::new(),
            created: 0,
            now: 0,
        };
        (0..nodes).for_each(|at| world.add_node(at));
        world
    }

    fn restart(&mut self) {
        self.unknown = self.partial_gangs();
        self.model = Model::configured(&self.settings, self.settings.new_metrics());
        self.model.cluster = std::mem::take(&mut self.model.cluster).with_work_per_worker(0);
        self.groups.values().for_each(|group| self.model.group_changed(&delta(None, Some(group)), self.now));
        self.nodes.values().for_each(|node| self.model.node_changed(&delta(None, Some(node)), self.now));
        self.pods.values().for_each(|pod| self.model.pod_changed(&delta(None, Some(pod)), self.now));
    }

    fn add_node(&mut self, at: usize) {
        let labels = json!({"rack": (at / 2).to_string(), "zone": (at / 4).to_string()});
        let metadata = json!({"name": at.to_string(), "labels": labels});
        let node = json!({"metadata": metadata, "status": {"allocatable": {"pods": "1"}}});
        self.model.node_changed(&delta(None, Some(&node)), self.now);
        self.nodes.insert(at.to_string(), node);
    }

    /// Deletes a node. Its pod is replaced.
    fn lose_node(&mut self, name: &str) {
        self.model.node_changed(&delta(self.nodes.remove(name).as_ref(), None), self.now);
        let pod = self.pods.iter().find(|(_, pod)| pod["spec"]["nodeName"] == name).map(|(name, _)| name.clone());
        pod.iter().for_each(|pod| self.replace(pod));
    }

    fn edit_group(&mut self, name: &str, edit: impl FnOnce(&mut Value)) {
        let old = self.groups.get(name).cloned();
        let group = self.groups.entry(name.into()).or_insert(json!({"metadata": {"name": name, "uid": name}}));
        edit(group);
        self.model.group_changed(&delta(old.as_ref(), Some(group)), self.now);
    }

    fn edit_pod(&mut self, name: &str, edit: impl FnOnce(&mut Value)) {
        let old = self.pods.get(name).cloned();
        let time = timestamp::format(UNIX_EPOCH + Duration::from_millis(STEP + self.now));
        let metadata = json!({"name": name, "uid": name, "creationTimestamp": time});
        let pod = self.pods.entry(name.into()).or_insert(json!({"metadata": metadata}));
        edit(pod);
        if pod["spec"]["nodeName"].is_string() && pod["status"]["startTime"].is_null() {
            pod["status"]["startTime"] = json!(time);
        }
        self.model.pod_changed(&delta(old.as_ref(), Some(pod)), self.now);
    }

    /// Creates a pod, which is a member if there is a group of this name.
    fn add_pod(&mut self, group: &str, priority: i64) -> String {
        self.created += 1;
        let name = format!("{group}.{}", self.created);
        let reference = self.groups.contains_key(group).then(|| json!({"podGroupName": group}));
        // Workers share only the work for different classes.
        let containers = json!([{"image": (self.created % 3).to_string()}]);
        let spec = json!({"priority": priority, "schedulingGroup": reference, "containers": containers});
        self.edit_pod(&name, |pod| pod["spec"] = spec);
        name
    }

    fn add_gang(&mut self, name: &str, size: usize, priority: i64, mode: &str) -> Vec<String> {
        let policy = json!({"gang": {"minCount": size}});
        let spec = json!({"schedulingPolicy": policy, "priority": priority, "disruptionMode": {mode: {}}});
        self.edit_group(name, |group| group["spec"] = spec);
        (0..size).map(|_| self.add_pod(name, priority)).collect()
    }

    /// Deletes a pod and creates another one, as a Job does.
    fn replace(&mut self, name: &str) {
        let Some(pod) = self.pods.remove(name) else { return };
        self.model.pod_changed(&delta(Some(&pod), None), self.now);
        self.replaced.extend(name.split('.').next().map(String::from));
        self.add_pod(name.split('.').next().unwrap(), pod["spec"]["priority"].as_i64().unwrap());
    }

    fn schedule(&mut self) -> Vec<PodBinding> {
        self.model.wake(self.now);
        self.model.schedule(100, self.now).bindings
    }

    fn bind(&mut self, binding: &PodBinding) {
        let holds = |pod: &Value| pod["spec"]["nodeName"] == *binding.node && pod["status"]["phase"].is_null();
        assert!(!self.pods.values().any(holds), "node {} is overcommitted", binding.node);
        self.edit_pod(&binding.view.meta().name, |pod| pod["spec"]["nodeName"] = json!(&*binding.node));
    }

    fn refuse(&mut self, binding: &PodBinding) {
        self.model.binding_ended(binding.clone(), BindingResult::Refused("no".into()), self.now, self.now);
    }

    /// Carries out all writes but bindings, and advances the time.
    fn finish_step(&mut self) {
        while let Some(report) = self.model.next_report() {
            self.edit_pod(&report.view.meta().name, |pod| {
                pod["status"]["message"] = json!(&*report.message);
                report.nominated.iter().for_each(|node| pod["status"]["nominatedNodeName"] = json!(&**node));
            });
        }
        while let Some(write) = self.model.pod_groups.conditions.start() {
            let new = &write.condition;
            let condition = json!({
                "type": new.kind, "status": new.status, "message": new.message,
                "observedGeneration": new.observed_generation,
            });
            self.edit_group(&write.group.meta().name, |group| group["status"]["conditions"] = json!([condition]));
            self.model.pod_groups.conditions.finish(&write, true);
        }
        while let Some((pod, PodWrite::Interruption(since))) = self.model.next_pod_write() {
            let time = timestamp::format(UNIX_EPOCH + Duration::from_millis(since.unwrap_or(self.now)));
            let status = if since.is_some() { "True" } else { "False" };
            let conditions = json!([
                {"type": "PodScheduled", "status": "False"},
                {"type": crate::view::INTERRUPTED, "status": status, "lastTransitionTime": time},
            ]);
            self.edit_pod(&pod.meta().name, |pod| pod["status"]["conditions"] = conditions);
        }
        while let Some(eviction) = self.model.next_eviction() {
            self.evicted.push(eviction.cause);
            self.replace(&eviction.victim.meta().name);
        }
        let partial = self.partial_gangs();
        self.replaced.retain(|name| partial.contains(name));
        self.unknown.retain(|name| partial.contains(name));
        self.now += STEP;
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.schedule().iter().for_each(|binding| self.bind(binding));
            self.finish_step();
        }
    }

    /// Returns the nodes of a group in order.
    fn nodes_of(&self, group: &str) -> Vec<usize> {
        let members = self.pods.iter().filter(|(name, _)| name.split('.').next() == Some(group));
        let mut nodes: Vec<usize> =
            members.filter_map(|(_, pod)| pod["spec"]["nodeName"].as_str()?.parse().ok()).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Returns a gang without nodes that fits beside the pods which it cannot preempt.
    fn idle_gang_that_fits(&self) -> Option<&String> {
        self.groups.keys().find(|name| {
            let priority = self.groups[*name]["spec"]["priority"].as_i64();
            let bound = self.pods.values().map(|pod| &pod["spec"]).filter(|spec| spec["nodeName"].is_string());
            let taken = bound.filter(|spec| spec["priority"].as_i64() >= priority).count();
            self.nodes_of(name).is_empty() && taken + self.minimum(name) <= self.nodes.len()
        })
    }

    fn partial_gangs(&self) -> BTreeSet<String> {
        self.groups
            .keys()
            .filter(|name| (1..self.minimum(name)).contains(&self.nodes_of(name).len()))
            .cloned()
            .collect()
    }

    fn message(&self, group: &str) -> &str {
        self.groups[group]["status"]["conditions"][0]["message"].as_str().unwrap_or("none")
    }

    fn minimum(&self, group: &str) -> usize {
        self.groups[group]["spec"]["schedulingPolicy"]["gang"]["minCount"].as_u64().unwrap() as usize
    }
}

#[test]
fn after_refusals_kills_and_lost_nodes_no_gang_runs_in_part_and_each_that_fits_runs() {
    let mut causes = Vec::new();
    for seed in 0..std::env::var("KELSON_TEST_SEEDS").ok().and_then(|count| count.parse().ok()).unwrap_or(80) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut world = World::new(10, evicting_profile());
        world.settings.config.workers = 1 + seed as usize % 3;
        world.restart();
        for step in 0..14 {
            let priority = rng.random_range(0..4);
            match rng.random_range(0..7) {
                0 => world.add_node(10 + step),
                1 => world.nodes.keys().choose(rng).cloned().iter().for_each(|node| world.lose_node(node)),
                2 => _ = world.add_pod("alone", priority),
                kind => {
                    let mode = if kind < 5 { "all" } else { "single" };
                    world.add_gang(&format!("g{step}"), rng.random_range(2..6), priority, mode);
                }
            }
            let bindings = world.schedule();
            for name in world.groups.keys() {
                let new = bindings.iter().filter(|one| one.view.meta().name.starts_with(&format!("{name}."))).count();
                let is_whole = new + world.nodes_of(name).len() == world.minimum(name);
                assert!(new == 0 || is_whole, "seed {seed}: {name} is placed in part");
            }
            for binding in &bindings {
                match rng.random_range(0..10) {
                    0 => world.refuse(binding),
                    1 => {
                        world.restart();
                        break;
                    }
                    _ => world.bind(binding),
                }
            }
            world.finish_step();
        }

        world.run(8);
        assert_eq!(world.idle_gang_that_fits(), None, "seed {seed}");
        // The release of one gang can start another, which can preempt a part of a third.
        world.run(4 * TIMEOUT_STEPS);
        assert_eq!(world.idle_gang_that_fits(), None, "seed {seed}");
        for name in world.partial_gangs() {
            assert!(
                world.unknown.contains(&name) && world.replaced.contains(&name),
                "seed {seed}: {name} runs in part"
            );
        }
        world.pods.values().for_each(|pod| world.model.pod_changed(&delta(Some(pod), None), world.now));
        assert_eq!((world.model.pod_groups.iter().count(), world.model.queue.depths()), (0, [0; 3]), "seed {seed}");
        causes.extend(world.evicted);
    }
    for cause in [EvictionCause::Pod, EvictionCause::Group, EvictionCause::PartialGang] {
        assert!(causes.contains(&cause), "{cause:?} does not occur");
    }
}

#[test]
fn after_a_kill_the_rest_of_a_gang_comes_before_older_pods() {
    let mut world = World::new(3, json!({}));
    world.add_gang("g", 3, 0, "single");
    let bindings = world.schedule();
    world.bind(&bindings[0]);
    world.add_pod("alone", 0);
    world.restart();
    world.run(1);
    assert_eq!(world.nodes_of("g"), [0, 1, 2]);
}

#[test]
fn a_member_that_is_always_refused_backs_off_and_its_gang_is_released_in_the_end() {
    let mut world = World::new(2, evicting_profile());
    world.add_gang("g", 2, 0, "single");
    let bindings = world.schedule();
    world.bind(&bindings[0]);
    world.refuse(&bindings[1]);
    while world.evicted.is_empty() {
        let again = world.schedule();
        world.refuse(&again[0]);
        assert!(world.schedule().is_empty() && world.now <= 300_000);
        world.finish_step();
    }
    assert_eq!((world.now, world.evicted), (300_000 + STEP, vec![EvictionCause::PartialGang]));
}

#[test]
fn restarts_neither_prolong_nor_shorten_the_time_for_which_a_gang_runs_in_part() {
    let mut world = World::new(2, evicting_profile());
    world.add_gang("g", 2, 0, "single");
    world.run(2);
    world.lose_node("0");
    for _ in 0..300_000 / STEP {
        world.run(1);
        world.restart();
    }
    assert!(world.evicted.is_empty());
    world.run(1);
    assert_eq!(world.evicted, [EvictionCause::PartialGang]);
}

#[test]
fn a_gang_keeps_its_pods_if_others_have_succeeded_or_it_grows_or_it_is_protected() {
    for case in ["succeeded", "grown", "grown before a restart", "no timeout", "budget", "gated", "incomplete"] {
        let mut world = World::new(2, if case == "no timeout" { json!({}) } else { evicting_profile() });
        let pods = world.add_gang("g", 2, 0, "all");
        world.run(1);
        let budget = json!({"spec": {"selector": {"matchLabels": {"case": "budget"}}}});
        world.model.budget_changed(&delta(None, Some(&budget)));
        world.edit_pod(&pods[1], |pod| pod["metadata"]["labels"] = json!({"case": case}));
        match case {
            "succeeded" => world.edit_pod(&pods[0], |pod| pod["status"]["phase"] = json!("Succeeded")),
            "no timeout" | "budget" | "gated" | "incomplete" => {
                world.edit_pod(&pods[0], |pod| pod["status"]["phase"] = json!("Failed"))
            }
            _ => world.edit_group("g", |group| group["spec"]["schedulingPolicy"]["gang"]["minCount"] = json!(3)),
        }
        world.add_pod("alone", 0);
        world.run(1);
        world.add_pod("g", 0);
        let gated = json!({"schedulingGroup": {"podGroupName": "g"}, "schedulingGates": [{}]});
        match case {
            "grown before a restart" => world.restart(),
            "succeeded" => world.replace(&pods[0]),
            "gated" => world.edit_pod("g.gated", |pod| pod["spec"] = gated),
            "incomplete" => {
                world.edit_group("g", |group| group["spec"]["schedulingPolicy"]["gang"]["minCount"] = json!(3))
            }
            _ => {}
        }
        world.run(TIMEOUT_STEPS);
        assert_eq!((world.evicted.len(), world.message("g")), (0, ""), "{case}");
    }
}

#[test]
fn a_gang_preempts_only_if_it_then_fits_and_takes_other_gangs_as_their_mode_says() {
    for (mode, victims) in [("all", 3), ("single", 2)] {
        let mut world = World::new(3, json!({}));
        world.add_gang("low", 3, 0, mode);
        world.run(1);
        world.add_gang("huge", 4, 9, mode);
        world.run(2);
        assert!(world.evicted.is_empty());
        assert!(
            world.message("huge").ends_with("preemption: minCount (4) cannot be satisfied: 3 scheduled, 0 remaining")
        );

        let pods = world.add_gang("high", 2, 5, mode);
        world.run(1);
        let expected = format!(
            "minCount (2) cannot be satisfied: 0 scheduled, 1 remaining, pod group preemption: found a placement for \
             podgroup, preempting {victims} victims"
        );
        assert_eq!(world.message("high"), expected);
        world.run(2);
        assert_eq!((world.evicted.len(), world.nodes_of("high").len()), (victims, 2));
        assert_eq!(world.pods[&pods[0]]["status"]["nominatedNodeName"], world.pods[&pods[0]]["spec"]["nodeName"]);
    }
}

#[test]
fn a_group_waits_silently_for_gates_and_reports_members_of_another_priority() {
    let mut world = World::new(3, json!({}));
    world.add_gang("g", 1, 0, "single");
    let gated = json!({"schedulingGroup": {"podGroupName": "g"}, "schedulingGates": [{}], "priority": 1});
    world.edit_pod("g.gated", |pod| pod["spec"] = gated);
    world.run(2);
    assert_eq!((world.nodes_of("g").len(), world.message("g")), (0, "none"));
    world.edit_pod("g.gated", |pod| pod["spec"]["schedulingGates"] = json!([]));
    world.run(1);
    assert!(world.message("g").ends_with("the same priority as the pod group's priority, got 1 and 0"));
    assert_eq!(world.model.ready(), 0, "reports cause no attempt");
    world.edit_pod("g.gated", |pod| pod["status"]["phase"] = json!("Failed"));
    world.run(1);
    assert_eq!(world.nodes_of("g").len(), 1);
}

#[test]
fn a_profile_gives_groups_the_smallest_domain_within_their_constraints() {
    let profile = json!({
        "plugins": {"multiPoint": {"enabled": [{"name": "SmallestTopologyDomain"}]}},
        "pluginConfig": [{"name": "SmallestTopologyDomain", "args": {"levels": ["zone", "rack"]}}],
    });
    let mut world = World::new(12, profile);
    world.lose_node("0");
    world.add_gang("pair", 2, 0, "all");
    world.add_gang("four", 4, 0, "all");
    world.run(1);
    assert_eq!((world.nodes_of("pair"), world.nodes_of("four")), (vec![2, 3], vec![4, 5, 6, 7]));

    world.add_gang("five", 5, 0, "all");
    let required = json!({"kai.scheduler/topology": "t", "kai.scheduler/topology-required-placement": "zone"});
    world.edit_group("five", |group| group["metadata"]["annotations"] = required);
    world.run(1);
    assert_eq!(world.message("five"), "waiting for the Topology \"t\" to be created");
    let topology = json!({"metadata": {"name": "t"}, "spec": {"levels": [{"nodeLabel": "zone"}]}});
    world.model.topology_changed(&delta(None, Some(&topology)), world.now);
    world.run(1);
    assert!(world.message("five").contains("0/3 placements are available"), "{}", world.message("five"));
    world.edit_group("five", |group| group["metadata"]["annotations"] = json!({}));
    world.run(1);
    assert_eq!(world.nodes_of("five"), [1, 8, 9, 10, 11]);
}

fn add_labelled(world: &mut World, name: &str, minimum: usize, priority: i64) {
    world.edit_pod(name, |pod| {
        pod["spec"]["priority"] = json!(priority);
        pod["metadata"]["labels"] = json!({
            "scheduling.x-k8s.io/pod-group": name.split('.').next(),
            "pod-group.scheduling.sigs.k8s.io/min-available": minimum.to_string(),
        });
    });
}

#[test]
fn a_gang_of_the_coscheduling_plugin_loses_all_members_of_lower_priority() {
    let mut world = World::new(4, evicting_profile());
    for (group, priorities) in [("low", &[0, 0, 0, 9][..]), ("high", &[5, 5])] {
        for (at, priority) in priorities.iter().enumerate() {
            add_labelled(&mut world, &format!("{group}.m{at}"), priorities.len(), *priority);
        }
        world.run(2);
        assert_eq!(world.nodes_of(group).len(), priorities.len());
    }
    assert_eq!(world.evicted, [EvictionCause::Group; 3]);
}

#[test]
fn by_default_groups_of_the_coscheduling_plugin_do_not_preempt_and_lose_single_members() {
    let mut world = World::new(2, json!({}));
    for (name, priority) in [("low.a", 0), ("low.b", 0), ("high.a", 5), ("high.b", 5)] {
        add_labelled(&mut world, name, 2, priority);
        world.run(1);
    }
    world.add_pod("alone", 9);
    world.run(TIMEOUT_STEPS);
    assert_eq!(world.evicted, [EvictionCause::Pod]);
}

#[test]
fn the_minimum_in_labels_is_that_of_the_present_members() {
    let mut world = World::new(2, json!({}));
    add_labelled(&mut world, "g.a", 4, 0);
    assert!(world.schedule().is_empty());
    add_labelled(&mut world, "g.b", 2, 0);
    add_labelled(&mut world, "g.c", 2, 0);
    assert_eq!(world.model.ready(), 0, "an incomplete group keeps its backoff");
    world.edit_pod("g.a", |pod| pod["status"]["phase"] = json!("Failed"));
    assert_eq!(world.schedule().len(), 2);
}
