//! The gate, nominations and the life cycle of gangs, against an API whose objects outlive the scheduler.

mod claimants;
mod gangs;
mod victims;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_wire::kube::{Delta, Keyed};
use serde_json::{Value, json};

use crate::binding::{BindingResult, PodBinding};
use crate::configuration::{KIND, VERSION, read_extended};
use crate::gate::check::{Check, Objection};
use crate::gate::writes::PodWrite;
use crate::model::Model;
use crate::model::group_life::date;
use crate::settings::Settings;

/// Milliseconds since 1970 at the start of a test.
const EPOCH: u64 = 1_000_000_000_000;

/// In the order in which a scheduler gets them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Budget,
    Queue,
    Job,
    Group,
    Node,
    Pod,
}

fn delta<T: Keyed>(old: Option<&Value>, new: Option<&Value>) -> Delta<T> {
    let view = |object: &Value| Arc::new(T::decode(&object.to_string()).unwrap());
    Delta { old: old.map(view), new: new.map(view) }
}

fn merge(object: &mut Value, patch: Value) {
    match patch {
        Value::Object(fields) if object.is_object() => {
            fields.into_iter().for_each(|(key, value)| merge(&mut object[key], value))
        }
        value => *object = value,
    }
}

fn owned_by(api_version: &str, kind: &str, name: &str) -> Value {
    let owner = json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": name, "controller": true});
    json!({"metadata": {"ownerReferences": [owner]}})
}

/// Nodes have 8 GPUs. The queues `a` and `b` have a quota of 8, and `guests` none.
struct World {
    model: Model,
    objects: BTreeMap<(Kind, String), Value>,
    /// Pods that fail the dry run of a binding too, and those that fail only the real one.
    refused: BTreeSet<&'static str>,
    unbindable: BTreeSet<&'static str>,
    undeletable: BTreeSet<&'static str>,
    /// The bindings of these pods get no answer, and are collected.
    slow: BTreeSet<&'static str>,
    unanswered: Vec<PodBinding>,
    /// With 0, an evicted pod is gone at once. Otherwise it stays.
    grace_seconds: u64,
    evicted: Vec<String>,
    /// They have no effect.
    pod_writes: Vec<(String, PodWrite)>,
    /// Milliseconds since 1970.
    time: u64,
}

fn new_model(epoch: u64) -> Model {
    let profile = json!({"plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}},
        "pluginConfig": [{"name": "Queues", "args": {"defaultQueue": ""}}]});
    let file = json!({"apiVersion": VERSION, "kind": KIND, "profiles": [profile]});
    let (file, extensions) = read_extended(file, |text| Err(text.into())).unwrap();
    let mut settings = Settings::from_file(&file, extensions);
    settings.config.seed = 1;
    settings.config.workers = 1;
    let mut model = Model::configured(&settings, settings.new_metrics());
    model.queues.epoch = epoch;
    model.gate.is_checking = true;
    model
}

impl World {
    fn new(nodes: usize) -> World {
        let mut world = World {
            model: new_model(EPOCH),
            objects: BTreeMap::new(),
            refused: BTreeSet::new(),
            unbindable: BTreeSet::new(),
            undeletable: BTreeSet::new(),
            slow: BTreeSet::new(),
            unanswered: Vec::new(),
            grace_seconds: 0,
            evicted: Vec::new(),
            pod_writes: Vec::new(),
            time: EPOCH,
        };
        (0..nodes).for_each(|at| world.node(&format!("n{at}")));
        for (name, quota) in [("a", 8), ("b", 8), ("guests", 0)] {
            world.quota(name, quota, -1);
        }
        world
    }

    fn now(&self) -> u64 {
        self.time - self.model.queues.epoch
    }

    fn show(&mut self, kind: Kind, old: Option<&Value>, new: Option<&Value>) {
        let now = self.now();
        match kind {
            Kind::Budget => self.model.budget_changed(&delta(old, new)),
            Kind::Queue => self.model.queue_changed(&delta(old, new)),
            Kind::Job => self.model.job_changed(&delta(old, new)),
            Kind::Group => self.model.group_changed(&delta(old, new), now),
            Kind::Node => self.model.node_changed(&delta(old, new), now),
            Kind::Pod => self.model.pod_changed(&delta(old, new), now),
        }
    }

    /// Creates or changes an object.
    fn patch(&mut self, kind: Kind, name: &str, patch: Value) {
        let old = self.objects.get(&(kind, name.to_string())).cloned();
        let metadata = json!({"name": name, "namespace": "d", "uid": name, "creationTimestamp": date(self.time)});
        let mut new = old.clone().unwrap_or(json!({"metadata": metadata}));
        merge(&mut new, patch);
        self.show(kind, old.as_ref(), Some(&new));
        self.objects.insert((kind, name.into()), new);
    }

    fn delete(&mut self, kind: Kind, name: &str) {
        let old = self.objects.remove(&(kind, name.to_string())).unwrap();
        self.show(kind, Some(&old), None);
    }

    fn get(&self, kind: Kind, name: &str) -> &Value {
        &self.objects[&(kind, name.to_string())]
    }

    fn restart(&mut self) {
        self.model = new_model(self.time);
        self.objects.clone().iter().for_each(|((kind, _), object)| self.show(*kind, None, Some(object)));
    }

    fn node(&mut self, name: &str) {
        self.patch(Kind::Node, name, json!({"status": {"allocatable": {"pods": "99", "nvidia.com/gpu": 8}}}));
    }

    fn quota(&mut self, name: &str, quota: i32, limit: i32) {
        let gpu = json!({"quota": quota, "limit": limit, "overQuotaWeight": 1});
        self.patch(Kind::Queue, name, json!({"spec": {"resources": {"gpu": gpu}}}));
    }

    /// Creates a pod, which runs unless `node` is empty.
    fn pod(&mut self, name: &str, queue: &str, gpus: u32, node: &str, more: Value) {
        let containers = json!([{"resources": {"limits": {"nvidia.com/gpu": gpus}}}]);
        let mut pod = json!({"metadata": {"labels": {"kai.scheduler/queue": queue}},
            "spec": {"nodeName": node, "containers": containers}});
        if !node.is_empty() {
            pod["status"] = json!({"startTime": date(self.time)});
        }
        merge(&mut pod, more);
        self.patch(Kind::Pod, name, pod);
    }

    fn group(&mut self, name: &str, spec: Value) {
        let old = self.objects.get(&(Kind::Group, name.to_string()));
        let generation = old.and_then(|group| group["metadata"]["generation"].as_u64()).unwrap_or(0) + 1;
        let metadata = json!({"generation": generation});
        let group = json!({"apiVersion": "scheduling.run.ai/v2alpha2", "metadata": metadata, "spec": spec});
        self.patch(Kind::Group, name, group);
    }

    /// Creates a waiting member of the group that its name begins with, as in `GROUP.NAME`.
    fn member(&mut self, name: &str, gpus: u32, mut more: Value) {
        more["metadata"]["annotations"] = json!({"pod-group-name": name.split('.').next()});
        self.pod(name, "", gpus, "", more);
    }

    fn bind(&mut self, binding: PodBinding) {
        let name = binding.view.meta().name.clone();
        if self.slow.contains(&*name) {
            return self.unanswered.push(binding);
        }
        if self.refused.contains(&*name) || self.unbindable.contains(&*name) {
            let now = self.now();
            self.model.binding_ended(binding, BindingResult::Refused("denied".into()), now, now);
            return;
        }
        let annotations: BTreeMap<_, _> = binding.admission.into_iter().collect();
        let bound = json!({"metadata": {"annotations": annotations}, "spec": {"nodeName": &*binding.node},
            "status": {"startTime": date(self.time), "nominatedNodeName": null}});
        self.patch(Kind::Pod, &name, bound);
    }

    fn check(&self, check: &Check) -> Result<(), Objection> {
        if let Some(at) = check.bindings.iter().position(|one| self.refused.contains(&*one.view.meta().name)) {
            return Err(Objection::Binding(at, "denied".into()));
        }
        let kept = check.evictions.iter().find(|one| self.undeletable.contains(&*one.victim.meta().name));
        kept.map_or(Ok(()), |one| Err(Objection::Deletion(one.id, "denied".into())))
    }

    fn write_statuses(&mut self) {
        while let Some(report) = self.model.next_report() {
            let mut status = json!({});
            if report.has_condition() {
                let mut condition = json!({"type": "PodScheduled", "status": "False", "reason": report.reason});
                condition["message"] = json!(&*report.message);
                status["conditions"] = json!([condition]);
            }
            report.nominated.iter().for_each(|node| status["nominatedNodeName"] = json!(&**node));
            self.patch(Kind::Pod, &report.view.meta().name, json!({"status": status}));
        }
        while let Some(write) = self.model.pod_groups.records.start() {
            let text = |value: &Option<String>| value.clone().unwrap_or_default();
            let annotations: BTreeMap<_, _> = write.annotations.iter().map(|(key, value)| (key, text(value))).collect();
            self.patch(Kind::Group, &write.group.name, json!({"metadata": {"annotations": annotations}}));
            self.model.pod_groups.records.finish(&write.group.uid);
        }
        while let Some(write) = self.model.pod_groups.conditions.start() {
            let new = &write.condition;
            let condition =
                json!({"type": new.kind, "status": new.status, "observedGeneration": new.observed_generation});
            self.patch(Kind::Group, &write.group.meta().name, json!({"status": {"conditions": [condition]}}));
            self.model.pod_groups.conditions.finish(&write, true);
        }
        while let Some((pod, write)) = self.model.next_pod_write() {
            self.pod_writes.push((pod.meta().name.to_string(), write));
        }
        for (name, status) in self.model.queue_statuses(self.now()) {
            self.patch(Kind::Queue, &name, json!({"status": status}));
        }
    }

    /// Returns the names of the pods that are bound and do not terminate.
    fn run(&mut self, seconds: u64) -> String {
        for _ in 0..seconds {
            self.time += 1000;
            let now = self.now();
            self.model.wake(now);
            self.model.schedule(100, now).bindings.into_iter().for_each(|binding| self.bind(binding));
            self.write_statuses();
            while let Some(check) = self.model.next_check(now) {
                let outcome = self.check(&check);
                self.model.check_ended(check, outcome, now);
            }
            while let Some(eviction) = self.model.next_eviction() {
                let name = eviction.victim.meta().name.to_string();
                self.terminate(&name);
                self.evicted.push(name);
            }
        }
        let runs = |pod: &Value| {
            pod["spec"]["nodeName"] != ""
                && pod["metadata"]["deletionTimestamp"].is_null()
                && pod["status"]["phase"].is_null()
        };
        let pods = self.objects.iter().filter(|((kind, _), pod)| *kind == Kind::Pod && runs(pod));
        pods.map(|((_, name), _)| name.as_str()).collect::<Vec<_>>().join(" ")
    }

    fn terminate(&mut self, name: &str) {
        if self.grace_seconds == 0 {
            return self.delete(Kind::Pod, name);
        }
        let metadata = json!({"deletionTimestamp": date(self.time + 1000 * self.grace_seconds)});
        self.patch(Kind::Pod, name, json!({"metadata": metadata}));
    }

    fn nominated(&self, name: &str) -> &str {
        self.get(Kind::Pod, name)["status"]["nominatedNodeName"].as_str().unwrap_or("")
    }

    fn message(&self, name: &str) -> &str {
        self.get(Kind::Pod, name)["status"]["conditions"][0]["message"].as_str().unwrap_or("")
    }
}
