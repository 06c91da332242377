//! The API objects of a replay, from files or from a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_common::yaml;
use kelson_objects::{List, Object, json_object, meta};
use kelson_wire::kube::{ApiError, Client, Delta, Gvr, Keyed};
use serde_json::Value;

use crate::explain::for_each_object;
use crate::kinds;
use crate::model::Model;
use crate::replay::trace::MAX_PODS;
use crate::view::OwnerKind;

const MAX_OBJECTS: usize = 2 * MAX_PODS;

pub(super) const CLAIM_TEMPLATES: Gvr =
    Gvr { resource: "resourceclaimtemplates", kind: "ResourceClaimTemplate", ..Gvr::RESOURCE_CLAIMS };

/// The old and the new text of an object.
type Texts<'a> = [Option<&'a str>; 2];
/// Gives a change of an object to the scheduler, with the time.
type Apply = fn(&mut Model, Texts<'_>, u64) -> serde_json::Result<()>;

/// Kinds whose objects do not depend on the scheduler. They change only in a shadow.
const FIXED_KINDS: &[(Gvr, Apply)] = &[
    (Gvr::NAMESPACES, |model, texts, now| delta(texts).map(|delta| model.namespace_changed(&delta, now))),
    (Gvr::NODES, |model, texts, now| delta(texts).map(|delta| model.node_changed(&delta, now))),
    (Gvr::DISRUPTION_BUDGETS, |model, texts, _| delta(texts).map(|delta| model.budget_changed(&delta))),
    (Gvr::SERVICES, |model, texts, _| delta(texts).map(|delta| model.default_spread.service_changed(&delta))),
    (Gvr::REPLICATION_CONTROLLERS, |model, texts, _| {
        delta(texts).map(|delta| model.default_spread.pairs_owner_changed(OwnerKind::ReplicationController, &delta))
    }),
    (Gvr::REPLICA_SETS, |model, texts, _| {
        delta(texts).map(|delta| model.default_spread.selector_owner_changed(OwnerKind::ReplicaSet, &delta))
    }),
    (Gvr::STATEFUL_SETS, |model, texts, _| {
        delta(texts).map(|delta| model.default_spread.selector_owner_changed(OwnerKind::StatefulSet, &delta))
    }),
    (Gvr::STORAGE_CLASSES, |model, texts, now| delta(texts).map(|delta| model.class_changed(&delta, now))),
    (Gvr::CSI_DRIVERS, |model, texts, now| delta(texts).map(|delta| model.driver_changed(&delta, now))),
    (Gvr::CSI_NODES, |model, texts, now| delta(texts).map(|delta| model.limits_changed(&delta, now))),
    (Gvr::STORAGE_CAPACITIES, |model, texts, now| delta(texts).map(|delta| model.capacity_changed(&delta, now))),
    (Gvr::VOLUMES, |model, texts, now| delta(texts).map(|delta| model.volume_changed(&delta, now))),
    (Gvr::VOLUME_CLAIMS, |model, texts, now| delta(texts).map(|delta| model.claim_changed(&delta, now))),
    (Gvr::DEVICE_TAINT_RULES, |model, texts, now| delta(texts).map(|delta| model.taint_rule_changed(&delta, now))),
    (Gvr::RESOURCE_SLICES, |model, texts, now| delta(texts).map(|delta| model.resource_slice_changed(&delta, now))),
    (Gvr::DEVICE_CLASSES, |model, texts, now| delta(texts).map(|delta| model.device_class_changed(&delta, now))),
    (kinds::POD_GROUPS, |model, texts, now| delta(texts).map(|delta| model.group_changed(&delta, now))),
    (Gvr::POD_GROUPS, |model, texts, now| delta(texts).map(|delta| model.group_changed(&delta, now))),
    (kinds::QUEUED_GROUPS, |model, texts, now| delta(texts).map(|delta| model.group_changed(&delta, now))),
    (kinds::TOPOLOGIES, |model, texts, now| delta(texts).map(|delta| model.topology_changed(&delta, now))),
    (kinds::QUEUES, |model, texts, _| delta(texts).map(|delta| model.queue_changed(&delta))),
    (Gvr::PRIORITY_CLASSES, |model, texts, _| delta(texts).map(|delta| model.priority_class_changed(&delta))),
    (Gvr::JOBS, |model, texts, _| delta(texts).map(|delta| model.job_changed(&delta))),
];
/// Kinds from which jobs are made.
const JOB_KINDS: &[Gvr] = &[Gvr::PODS, Gvr::RESOURCE_CLAIMS, CLAIM_TEMPLATES];

pub(super) fn all_kinds() -> impl Iterator<Item = &'static Gvr> {
    FIXED_KINDS.iter().map(|(gvr, _)| gvr).chain(JOB_KINDS)
}

pub(super) fn is_fixed_kind(gvr: &Gvr) -> bool {
    FIXED_KINDS.iter().any(|(fixed, _)| fixed == gvr)
}

fn delta<T: Keyed>(texts: Texts<'_>) -> serde_json::Result<Delta<T>> {
    let [old, new] = texts.map(|text| text.map(|text| T::decode(text).map(Arc::new)).transpose());
    Ok(Delta { old: old?, new: new? })
}

/// A change of an object in a cluster.
#[derive(Debug)]
pub(super) struct Change {
    /// In milliseconds.
    pub time: u64,
    pub gvr: Gvr,
    pub name: Arc<str>,
    pub old: Option<Arc<str>>,
    pub new: Option<Arc<str>>,
}

impl Change {
    /// At the same time, an object comes after those that it refers to.
    pub fn order(&self) -> (u64, Option<usize>) {
        (self.time, FIXED_KINDS.iter().position(|(gvr, _)| *gvr == self.gvr))
    }

    /// Like a running scheduler, it leaves out an object that cannot be decoded.
    pub fn apply(&self, model: &mut Model) {
        let Some((_, apply)) = FIXED_KINDS.iter().find(|(gvr, _)| *gvr == self.gvr) else { return };
        if let Err(error) = apply(model, [self.old.as_deref(), self.new.as_deref()], self.time) {
            tracing::warn!(kind = self.gvr.kind, name = &*self.name, %error, "left out");
        }
    }
}

/// Converts an object to what the scheduler keeps of it.
pub(super) fn view<T: Keyed>(object: &Value) -> Result<Arc<T>, String> {
    T::decode(&object.to_string()).map(Arc::new).map_err(|error| invalid(object, &error))
}

fn invalid(object: &Value, error: &serde_json::Error) -> String {
    let object = Document::of(object);
    // The position is not one in the user's file.
    let position = format!(" at line {} column {}", error.line(), error.column());
    format!("{} {:?}: {}", object.kind(), object.metadata().name(), error.to_string().trim_end_matches(&position))
}

/// An object or a list.
#[json_object]
struct Document {
    api_version: String,
    kind: String,
    metadata: meta::ObjectMeta,
    items: List<Document>,
}

/// Objects by namespace and name.
type ByName = BTreeMap<(String, String), Value>;

#[derive(Debug, Default)]
pub(super) struct Objects {
    /// By API group and kind.
    by_kind: BTreeMap<(&'static str, &'static str), ByName>,
    count: usize,
    /// Number of objects of each kind that scheduling does not depend on.
    pub unused: BTreeMap<String, usize>,
}

impl Objects {
    /// Adds the objects and lists in a text of JSON, or of YAML documents.
    pub fn read(&mut self, text: &str) -> Result<(), String> {
        if let Ok(document) = serde_json::from_str(text) {
            return self.add(document);
        }

        let mut document = String::new();
        let mut lines_before = 0;
        for (at, line) in text.split_inclusive('\n').chain(["---"]).enumerate() {
            if line.starts_with("---") {
                // Empty lines in front make the parser name the line of the file.
                let in_place = |_| yaml::to_json(("\n".repeat(lines_before) + &document).as_bytes());
                let converted = yaml::to_json(document.as_bytes()).or_else(in_place).map_err(|why| why.to_string())?;
                let added = match converted.duplicates.first() {
                    Some(duplicate) => Err(format!("its {duplicate}; separate documents with ---")),
                    None => self.add(converted.value),
                };
                added.map_err(|why| format!("document at line {}: {why}", lines_before + 1))?;
                document.clear();
                lines_before = at;
            }
            document.push_str(line);
        }
        Ok(())
    }

    /// Adds the objects of a cluster. Returns the resources that the user may not list.
    pub async fn load(&mut self, client: &Client) -> Result<Vec<String>, String> {
        let mut forbidden = Vec::new();
        for gvr in Vec::from_iter(all_kinds()) {
            let mut add = |text: &str| {
                let object: Value = serde_json::from_str(text)?;
                self.insert(gvr, object.into()).map_err(serde::de::Error::custom)
            };
            match for_each_object(client, gvr, &mut add).await {
                Err(ApiError::Status { code: 403, .. }) if !["nodes", "pods"].contains(&gvr.resource) => {
                    forbidden.push(gvr.resource.to_string());
                }
                listed => listed.map_err(|error| format!("list {}: {error}", gvr.resource))?,
            }
        }
        Ok(forbidden)
    }

    /// Adds an object, or the items of a list.
    pub fn add(&mut self, document: Value) -> Result<(), String> {
        if document.is_null() {
            return Ok(());
        }
        let document = Document::from(document);
        if document.kind().is_empty() || document.api_version().is_empty() {
            return Err("an object lacks apiVersion or kind; save it with kubectl get -o yaml".into());
        }
        if document.kind() == "KubeSchedulerConfiguration" {
            return Err("give a KubeSchedulerConfiguration to --profile".into());
        }
        if let Some(item_kind) = document.kind().strip_suffix("List") {
            for item in document.items() {
                let mut item = Document::from(item.json().clone());
                // The items of a typed list may leave their type out.
                if item.json().is_object() && item.kind().is_empty() && item.api_version().is_empty() {
                    item.set_api_version(document.api_version());
                    item.set_kind(item_kind);
                }
                self.add(item.into())?;
            }
            return Ok(());
        }

        let group = document.api_version().rsplit_once('/').map_or("", |(group, _)| group);
        match all_kinds().find(|gvr| gvr.group == group && gvr.kind == document.kind()) {
            Some(gvr) => return self.insert(gvr, document),
            None => *self.unused.entry(document.kind().into()).or_default() += 1,
        }
        Ok(())
    }

    fn insert(&mut self, gvr: &Gvr, mut object: Document) -> Result<(), String> {
        self.count += 1;
        if self.count > MAX_OBJECTS {
            return Err(format!("more than {MAX_OBJECTS} objects; save a part of them to a file"));
        }
        object.set_kind(gvr.kind);
        object.set_api_version(format!("{}/{}", gvr.group, gvr.version).trim_start_matches('/'));
        let metadata = object.metadata_mut();
        *metadata.managed_fields_mut() = List::default();
        if gvr.namespaced && metadata.namespace().is_empty() {
            metadata.set_namespace("default");
        }
        if metadata.uid().is_empty() {
            metadata.set_uid(format!("object-{}", self.count));
        }

        let name = metadata.name().to_string();
        if name.is_empty() {
            return Err(format!("a {} has no metadata.name", gvr.kind));
        }
        let namespace = if gvr.namespaced { metadata.namespace().to_string() } else { String::new() };
        match self.by_kind.entry((gvr.group, gvr.kind)).or_default().insert((namespace, name.clone()), object.into()) {
            Some(_) => Err(format!("{} {name:?} is there twice", gvr.kind)),
            None => Ok(()),
        }
    }

    /// Adds an object of a cluster in place of an earlier one with its name.
    pub fn replace(&mut self, gvr: &Gvr, object: Value) -> Result<(), String> {
        let object = Document::from(object);
        let key = (object.metadata().namespace().to_string(), object.metadata().name().to_string());
        let replaced = self.by_kind.get_mut(&(gvr.group, gvr.kind)).and_then(|objects| objects.remove(&key));
        self.count -= usize::from(replaced.is_some());
        self.insert(gvr, object)
    }

    pub fn has_only(&self, kinds: &[Gvr]) -> bool {
        self.unused.is_empty() && kinds.iter().flat_map(|gvr| self.of(gvr)).count() == self.count
    }

    /// Returns the objects of a kind, by namespace and name.
    pub fn of<'a>(&'a self, gvr: &Gvr) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.by_kind.get(&(gvr.group, gvr.kind)).into_iter().flat_map(BTreeMap::values)
    }

    pub fn get(&self, gvr: &Gvr, namespace: &str, name: &str) -> Option<&Value> {
        self.by_kind.get(&(gvr.group, gvr.kind))?.get(&(namespace.into(), name.into()))
    }

    /// Gives all objects but pods and their claims to a scheduler.
    pub fn add_to(&self, model: &mut Model) -> Result<(), String> {
        model.gpu_sharing.is_virtual = true;
        for (gvr, apply) in FIXED_KINDS {
            for object in self.of(gvr) {
                apply(model, [None, Some(&object.to_string())], 0).map_err(|error| invalid(object, &error))?;
            }
        }
        Ok(())
    }
}
