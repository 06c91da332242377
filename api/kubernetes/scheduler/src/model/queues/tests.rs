mod bounds;
mod guarantees;

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_objects::core::Pod;
use kelson_wire::kube::{Delta, Keyed};
use serde_json::{Value, json};

use crate::binding::BindingResult;
use crate::configuration::{KIND, VERSION, read_extended};
use crate::model::Model;
use crate::queues::status::QueueStatus;
use crate::settings::Settings;

fn added<T: Keyed>(object: &impl serde::Serialize) -> Delta<T> {
    Delta { old: None, new: Some(Arc::new(T::decode(&serde_json::to_string(object).unwrap()).unwrap())) }
}

fn meta(name: &str) -> Value {
    json!({"name": name, "namespace": "d", "uid": name})
}

fn pod(name: &str, queue: &str, gpus: u32) -> Value {
    let mut pod =
        json!({"metadata": meta(name), "spec": {"containers": [{"resources": {"limits": {"nvidia.com/gpu": gpus}}}]}});
    pod["metadata"]["labels"] = json!({"kai.scheduler/queue": queue});
    pod
}

/// One node, and the queues `a` and `b` with a quota of 2 GPUs each.
struct World {
    model: Model,
    pods: BTreeMap<String, Value>,
    messages: BTreeMap<String, Arc<str>>,
    now: u64,
}

impl World {
    /// Pods that name no queue stay outside of queues.
    fn new(gpus: u32) -> World {
        World::with_arguments(gpus, json!({"defaultQueue": ""}))
    }

    fn with_arguments(gpus: u32, arguments: Value) -> World {
        World::with_profile(gpus, "default-scheduler", arguments)
    }

    fn with_profile(gpus: u32, scheduler: &str, arguments: Value) -> World {
        let profile = json!({"schedulerName": scheduler, "plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}},
            "pluginConfig": [{"name": "Queues", "args": arguments}]});
        let file = json!({"apiVersion": VERSION, "kind": KIND, "profiles": [profile]});
        let (file, extensions) = read_extended(file, |text| Err(text.into())).unwrap();
        let settings = Settings::from_file(&file, extensions);
        let model = Model::configured(&settings, settings.new_metrics());
        let mut world = World { model, pods: BTreeMap::new(), messages: BTreeMap::new(), now: 0 };
        world.node("n", gpus, false);
        ["a", "b"].into_iter().for_each(|name| world.queue(name, json!({"gpu": {"quota": 2, "limit": -1}})));
        world
    }

    fn node(&mut self, name: &str, gpus: u32, is_cordoned: bool) {
        let status = json!({"allocatable": {"cpu": "4", "memory": "4G", "pods": "99", "nvidia.com/gpu": gpus}});
        let node = json!({"metadata": meta(name), "spec": {"unschedulable": is_cordoned}, "status": status});
        self.model.node_changed(&added(&node), self.now);
    }

    fn queue(&mut self, name: &str, resources: Value) {
        self.model.queue_changed(&added(&json!({"metadata": meta(name), "spec": {"resources": resources}})));
    }

    fn add(&mut self, pod: Value) {
        self.model.pod_changed(&added(&pod), self.now);
        self.pods.insert(Pod::from(pod.clone()).metadata().name().into(), pod);
    }

    fn gang(&mut self, queue: &str, names: &[&str]) {
        let spec = json!({"minMember": names.len(), "queue": queue});
        let group = json!({"apiVersion": "scheduling.run.ai/v2alpha2", "metadata": meta(queue), "spec": spec});
        self.model.group_changed(&added(&group), self.now);
        for name in names {
            let mut member = pod(name, "", 1);
            member["metadata"]["annotations"] = json!({"pod-group-name": queue});
            self.add(member);
        }
    }

    /// Binds and evicts for some seconds. Returns the names of the bound pods.
    fn settle(&mut self) -> String {
        for _ in 0..4 {
            self.now += 1000;
            self.model.wake(self.now);
            for binding in self.model.schedule(100, self.now).bindings {
                let mut pod = self.pods[&*binding.view.meta().name].clone();
                pod["spec"]["nodeName"] = (*binding.node).into();
                binding
                    .admission
                    .into_iter()
                    .for_each(|(key, value)| pod["metadata"]["annotations"][key] = value.into());
                self.add(pod);
            }
            while let Some(report) = self.model.next_report() {
                self.messages.insert(report.view.meta().name.to_string(), report.message);
            }
            while let Some(eviction) = self.model.next_eviction() {
                self.pods.remove(&*eviction.victim.meta().name);
                self.model.pod_changed(&Delta { old: Some(eviction.victim), new: None }, self.now);
            }
        }
        let bound = self.pods.iter().filter(|(_, pod)| pod["spec"]["nodeName"].is_string());
        bound.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(" ")
    }

    fn status(&mut self, queue: &str) -> QueueStatus {
        self.model.queue_statuses(self.now);
        self.model.queues.statuses[queue].clone()
    }
}

#[test]
fn a_restarted_scheduler_reclaims_a_whole_gang() {
    let mut before = World::new(4);
    before.gang("a", &["a1", "a2", "a3"]);
    assert_eq!(before.settle(), "a1 a2 a3");

    let mut world = World::new(4);
    world.gang("a", &["a1", "a2", "a3"]);
    before.pods.into_values().for_each(|pod| world.add(pod));
    world.settle();
    assert_eq!(world.status("a").allocated["nvidia.com/gpu"], "3");
    world.gang("b", &["b1", "b2"]);
    assert_eq!(world.settle(), "b1 b2");
    assert_eq!(world.status("a").allocated["nvidia.com/gpu"], "0");
}

#[test]
fn cpu_and_memory_are_limited_and_reclaimed() {
    for (resource, request) in [("cpu", "1"), ("memory", "1G")] {
        let mut world = World::new(0);
        for (queue, bound) in [("a", "a1 a2 a3"), ("b", "a1 a2 b1 b2")] {
            world.queue(queue, json!({resource: {"quota": 2000, "limit": 3000}}));
            for at in 1..=4 {
                let mut pod = pod(&format!("{queue}{at}"), queue, 0);
                pod["spec"]["containers"][0]["resources"] = json!({"requests": {resource: request}});
                world.add(pod);
            }
            assert_eq!(world.settle(), bound, "{resource}");
        }
    }
}

#[test]
fn shared_devices_count_in_parts_and_are_reclaimed() {
    let mut world = World::new(0);
    ["a", "b"].into_iter().for_each(|name| world.queue(name, json!({"gpu": {"quota": 0.5, "limit": -1}})));
    let device = json!({"name": "one", "allowMultipleAllocations": true, "capacity": {"memory": {"value": "80"}}});
    let spec = json!({"driver": "gpu.a.b", "nodeName": "n", "pool": {"name": "n", "resourceSliceCount": 1}, "devices": [device]});
    world.model.resource_slice_changed(&added(&json!({"metadata": meta("n"), "spec": spec})), 0);
    world.model.device_class_changed(&added(&json!({"metadata": meta("gpu.a.b")})), 0);
    for (name, bound) in [("a1", "a1"), ("a2", "a1 a2"), ("b1", "a1 b1")] {
        let mut pod = pod(name, &name[..1], 0);
        pod["spec"]["resourceClaims"] = json!([{"name": "gpu", "resourceClaimName": name}]);
        world.add(pod);
        world.settle();
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu.a.b", "allocationMode": "ExactCount",
            "count": 1, "capacity": {"requests": {"memory": "40"}}}});
        let claim = json!({"metadata": meta(name), "spec": {"devices": {"requests": [request]}}});
        world.model.resource_claim_changed(&added(&claim), world.now);
        assert_eq!(world.settle(), bound);
    }
    assert_eq!(world.status("b").allocated["nvidia.com/gpu"], "500m");
}

#[test]
fn a_job_names_the_queue_and_a_high_priority_stays_within_the_quota() {
    let mut world = World::new(4);
    world.model.priority_class_changed(&added(&json!({"metadata": meta("build"), "value": 100})));
    let labels = json!({"kai.scheduler/queue": "a", "priorityClassName": "build"});
    world.model.job_changed(&added(&json!({"metadata": {"name": "j", "uid": "j", "labels": labels}})));
    world.add(pod("train", "a", 4));
    assert_eq!(world.settle(), "train");
    for name in ["j1", "j2"] {
        let mut pod = pod(name, "b", 2);
        pod["metadata"]["labels"]["batch.kubernetes.io/controller-uid"] = "j".into();
        world.add(pod);
    }
    assert_eq!(world.settle(), "j1");
    assert_eq!(world.status("a").conditions[1].reason, "NonPreemptibleOverQuota");
}

#[test]
fn gated_pods_and_pods_outside_of_queues_have_no_share() {
    let mut world = World::new(4);
    let mut gated = pod("gated", "a", 1);
    gated["spec"]["schedulingGates"] = json!([{"name": "kueue.x-k8s.io/admission"}]);
    [gated, pod("outside", "", 3), pod("lost", "c", 1), pod("large", "b", 2)]
        .into_iter()
        .for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "outside");
    assert_eq!(&*world.messages["lost"], "queue c: the queue does not exist; create it.");
    assert!(world.messages["large"].ends_with("1 Insufficient nvidia.com/gpu."));
    assert_eq!(world.status("a").requested["nvidia.com/gpu"], "0");
    assert_eq!(world.status("b").fair_share["nvidia.com/gpu"], "2");
    assert_eq!(world.status("b").conditions[2].kind, "Oversubscribed");
    world.add(pod("gated", "a", 1));
    assert_eq!(world.settle(), "gated outside");
}

#[test]
fn refused_bindings_and_evictions_are_repeated_after_a_pause() {
    let mut world = World::new(4);
    world.add(pod("a1", "a", 4));
    let binding = world.model.schedule(100, 0).bindings.remove(0);
    world.model.binding_ended(binding, BindingResult::Refused("no".into()), 0, 0);
    assert!(world.model.schedule(100, 1).bindings.is_empty());
    assert_eq!(world.settle(), "a1");

    world.add(pod("b1", "b", 2));
    world.model.schedule(100, world.now);
    let eviction = world.model.next_eviction().unwrap();
    world.model.eviction_failed(eviction.id, world.now);
    assert_eq!(world.settle(), "a1");
    assert_eq!(world.settle(), "b1");
}

#[test]
fn borrowed_cpu_is_reclaimed_from_a_job_within_its_quota_of_gpus() {
    let mut world = World::new(4);
    for (queue, quota, cpus) in [("a", 0, 4), ("b", 2000, 1)] {
        world.queue(queue, json!({"gpu": {"quota": 2, "limit": -1}, "cpu": {"quota": quota, "limit": -1}}));
        let mut pod = pod(queue, queue, 1);
        pod["spec"]["containers"][0]["resources"]["limits"]["cpu"] = cpus.into();
        world.add(pod);
        assert_eq!(world.settle(), queue);
    }
}

#[test]
fn neither_new_labels_nor_an_outsider_on_a_lost_node_prevent_reclaim() {
    let mut world = World::new(4);
    world.add(pod("a1", "a", 4));
    assert_eq!(world.settle(), "a1");
    let mut edited = world.pods["a1"].clone();
    edited["metadata"]["labels"] = json!({"kai.scheduler/preemptibility": "non-preemptible"});
    let mut outsider = pod("outside", "", 4);
    outsider["spec"]["nodeName"] = "lost".into();
    [edited, outsider, pod("b1", "b", 2)].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "b1 outside");
}

#[test]
fn a_pod_that_never_finishes_terminating_is_given_up() {
    let mut world = World::new(4);
    world.queue("a", json!({"gpu": {"limit": -1}}));
    ["a1", "a2"].into_iter().for_each(|name| world.add(pod(name, "a", 2)));
    world.settle();
    let mut stuck = world.pods["a1"].clone();
    stuck["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    [stuck, pod("b1", "b", 2)].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "a1 a2");
    assert_eq!(world.status("b").conditions[1].reason, "Reclaiming");
    world.now += 600_000;
    assert_eq!(world.settle(), "a1 a2", "a grace period of ten minutes may just have ended");
    world.now += 70_000;
    assert_eq!(world.settle(), "a1 b1");
}

#[test]
fn the_late_replacement_of_backfill_does_not_evict_the_holder_at_once() {
    let mut world = World::new(4);
    ["a", "b"].into_iter().for_each(|name| world.queue(name, json!({"gpu": {"limit": -1}})));
    [pod("blocker", "b", 1), pod("large", "b", 4)].into_iter().for_each(|pod| world.add(pod));
    world.settle();
    world.add(pod("small", "a", 1));
    assert_eq!(world.settle(), "blocker small");
    let blocker = world.pods.remove("blocker").unwrap();
    world.model.pod_changed(&Delta { old: added(&blocker).new, new: None }, world.now);
    assert_eq!(world.settle(), "large");
    world.add(pod("again", "a", 1));
    assert_eq!(world.settle(), "large");
    world.now += 3_600_000;
    assert_eq!(world.settle(), "again");
}

#[test]
fn a_pod_is_moved_only_if_a_controller_replaces_it() {
    for (has_controller, expected) in [(false, 0), (true, 1)] {
        let mut world = World::new(2);
        world.node("other", 2, false);
        for (name, node) in [("a1", "n"), ("a2", "other")] {
            let mut running = pod(name, "a", 1);
            let owner = json!({"apiVersion": "example.com/v1", "kind": "Run", "name": name, "controller": true});
            running["metadata"]["ownerReferences"] = if has_controller { json!([owner]) } else { json!([]) };
            running["spec"]["nodeName"] = node.into();
            world.add(running);
        }
        world.add(pod("large", "b", 2));
        world.settle();
        let evicted = ["a1", "a2"].iter().filter(|name| !world.pods.contains_key(**name)).count();
        assert_eq!(evicted, expected, "with a controller: {has_controller}");
    }
}
