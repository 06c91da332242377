//! Builds an observation from the changes of stored objects. Callers pass the time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kelson_objects::Object;
use kelson_objects::meta::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use super::fields::{self, DELETION, Fields};
use super::finding::FindingKind;
use super::ignore::Ignore;
use super::mask::mask;
use super::names::{self, ObjectName};
use super::observation::{Checkpoint, LastChanges, LastState, Lifetime, ObjectChange, Observation, StepEnd};
use super::relations;
use crate::faults::LEADER_ANNOTATION;

/// Most objects that a run may create or change. One more is an error.
const MAX_LIFETIMES: usize = 50_000;
/// Of these, the first so many keep their state from before their deletion.
const MAX_LAST_STATES: usize = 2_000;
/// Most names that are remembered, including those of ignored objects.
const MAX_NAMES: usize = 200_000;

/// Newest changes that are kept to explain endless writes, and the most fields that each names.
const MAX_RECENT: usize = 2_000;
const MAX_EFFECTS: usize = 4;

/// Groups and kinds that record activity or allocations.
const UNCOMPARED: &[(&str, &str)] = &[
    ("", "Event"),
    ("", "RangeAllocation"),
    ("", "ServiceNodePort"),
    ("events.k8s.io", "Event"),
    ("coordination.k8s.io", "Lease"),
    ("coordination.k8s.io", "LeaseCandidate"),
    ("networking.k8s.io", "IPAddress"),
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    api_version: String,
    kind: String,
    metadata: Value,
}

struct StoredObject {
    name: ObjectName,
    metadata: ObjectMeta,
    text: Bytes,
}

/// An existing object that the run has changed.
struct ChangedObject {
    lifetime: usize,
    fields: Fields,
    changes: LastChanges,
}

pub(super) struct History {
    pub observation: Observation,
    pub last_change: Instant,
    /// The same without changes of times, with which an idle operator shows that it lives.
    pub last_progress: Instant,
    /// The namespace and name of each object that has existed.
    names: BTreeSet<(String, String)>,
    /// Both maps have the keys of the store.
    unchanged: BTreeMap<Bytes, StoredObject>,
    changed: BTreeMap<Bytes, ChangedObject>,
    changes: u64,
    /// The newest change before the current step.
    step_start: u64,
    recent: VecDeque<(Instant, ObjectChange)>,
    /// The start of the run, and the time of each checkpoint.
    step_starts: Vec<Instant>,
}

impl History {
    pub fn new(rules: &[Ignore], now: Instant) -> History {
        History {
            observation: Observation { rules: rules.to_vec(), ..Observation::default() },
            last_change: now,
            last_progress: now,
            names: BTreeSet::new(),
            unchanged: BTreeMap::new(),
            changed: BTreeMap::new(),
            changes: 0,
            step_start: 0,
            recent: VecDeque::new(),
            step_starts: vec![now],
        }
    }

    /// Adds an object that exists at the start.
    pub fn load(&mut self, key: Bytes, value: &Bytes) {
        if let Some(object) = self.read(value) {
            self.observation.initial.insert(object.name.clone());
            self.unchanged.insert(key, object);
        }
    }

    /// A write that changes no field, or only ignored ones, leaves no trace.
    pub fn put(&mut self, key: Bytes, value: &Bytes, now: Instant) -> anyhow::Result<()> {
        let Some(object) = self.read(value) else { return Ok(()) };
        let fields = self.fields_of(&object);
        if self.unchanged.get(&key).is_some_and(|old| self.fields_of(old) == fields) {
            return Ok(());
        }
        anyhow::ensure!(
            self.observation.lifetimes.len() < MAX_LIFETIMES,
            "the run changed more than {MAX_LIFETIMES} objects; use a smaller scenario, or ignore the kind {}",
            object.name.kind
        );

        let is_deleted = fields.contains_key(DELETION);
        let old = self.take(&key);
        if let Some(old) = old.as_ref().filter(|_| is_deleted) {
            self.keep_last_state(old);
        }

        let number = self.changes + 1;
        let mut changes = LastChanges { content: number, status: number };
        let mut is_progress = true;
        let change = match old {
            Some(old) => {
                let paths = progress(&old.fields, &fields);
                let newest = |is_part: fn(&str) -> bool| paths.iter().any(|path| is_part(path)).then_some(number);
                changes.content = newest(is_content).unwrap_or(old.changes.content);
                changes.status = newest(is_status).unwrap_or(old.changes.status);
                is_progress = !paths.is_empty();
                ObjectChange { lifetime: old.lifetime, effects: effects(&old.fields, &fields) }
            }
            None => ObjectChange { lifetime: self.begin(&object, &fields), effects: vec!["created".to_owned()] },
        };

        let lifetime = change.lifetime;
        if !change.effects.is_empty() {
            self.observation.lifetimes[lifetime].parents.extend(parents(&object, &fields));
            if self.record(change, is_deleted, now) && is_progress {
                self.last_progress = now;
            }
        }
        self.changed.insert(key, ChangedObject { lifetime, fields, changes });
        Ok(())
    }

    pub fn delete(&mut self, key: &Bytes, now: Instant) {
        if let Some(old) = self.take(key) {
            self.keep_last_state(&old);
            let change = ObjectChange { lifetime: old.lifetime, effects: vec!["deleted".to_owned()] };
            if self.record(change, true, now) {
                self.last_progress = now;
            }
        }
    }

    /// Whether an object of any kind has had this name, in the namespace or without one.
    pub fn has_seen(&self, namespace: &str, name: &str) -> bool {
        let is_known = |namespace: &str| self.names.contains(&(namespace.to_owned(), name.to_owned()));
        is_known(namespace) || is_known("") || self.names.len() == MAX_NAMES
    }

    /// Whether a deleted object still exists. A pod ends without the operator, unless it has a finalizer.
    pub fn is_finalizing(&self) -> bool {
        self.changed.values().any(|ChangedObject { lifetime, fields, .. }| {
            let is_pod = self.observation.lifetimes[*lifetime].name.is_core("Pod");
            fields.contains_key(DELETION) && (!is_pod || fields.contains_key("metadata.finalizers"))
        })
    }

    /// Keeps the state of an object that is about to be deleted, if no checkpoint has it.
    fn keep_last_state(&mut self, old: &ChangedObject) {
        let Observation { lifetimes, nodes, .. } = &mut self.observation;
        let lifetime = &mut lifetimes[old.lifetime];
        let is_transient = lifetime.initial.is_none() && lifetime.first_change > self.step_start;
        if !is_transient || lifetime.deletion.is_some() || old.lifetime >= MAX_LAST_STATES {
            return;
        }

        // The cluster completes these two kinds at its own pace.
        let has_content = !lifetime.name.is_core("Pod") && !lifetime.name.is_core("PersistentVolumeClaim");
        let mut content = fields::normalize(&lifetime.name, &old.fields, nodes);
        let status = content.extract_if(.., |path, _| is_status(path)).collect();
        content.retain(|path, _| has_content && is_content(path));
        lifetime.last_state = Some(LastState { content, status, changes: old.changes });
    }

    pub fn checkpoint(&mut self, step: &str, end: StepEnd, now: Instant) {
        let existing = Vec::from_iter(self.changed.values().map(|object| (object.lifetime, &object.fields)));
        let values = relations::track(&existing, &self.observation);
        let Observation { lifetimes, nodes, checkpoints, .. } = &mut self.observation;
        let objects = existing
            .iter()
            .map(|(lifetime, fields)| (*lifetime, fields::normalize(&lifetimes[*lifetime].name, fields, nodes)));

        let start = self.step_starts[checkpoints.len()];
        let middle = start + now.duration_since(start) / 2;
        let late = self.recent.iter().filter(|(at, _)| end != StepEnd::Settled && *at >= middle);
        let late_changes = late.map(|(_, change)| change.clone()).collect();

        let step = step.to_owned();
        let objects = objects.collect();
        checkpoints.push(Checkpoint { step, end, changes: self.changes, objects, values, late_changes });
        self.step_starts.push(now);
    }

    /// Replaces the newest checkpoint.
    pub fn retake(&mut self, end: StepEnd, now: Instant) {
        if let Some(old) = self.discard() {
            self.checkpoint(&old.step, end, now);
        }
    }

    /// Removes the newest checkpoint.
    pub fn discard(&mut self) -> Option<Checkpoint> {
        let old = self.observation.checkpoints.pop()?;
        self.step_starts.pop();
        Some(old)
    }

    /// Makes the newest checkpoint final.
    pub fn begin_step(&mut self) {
        self.step_start = self.observation.checkpoints.last().map_or(0, |checkpoint| checkpoint.changes);
    }

    /// `None` for ignored objects, and for records of the API server that are no objects. Generated names, nodes and
    /// Secrets are noted even if they are ignored, because other objects refer to them.
    fn read(&mut self, value: &Bytes) -> Option<StoredObject> {
        let text = kelson_schema::protobuf::stored_json(value).ok()?;
        let header: Header = serde_json::from_slice(&text).ok()?;
        let group = header.api_version.split_once('/').map_or("", |(group, _)| group);
        let metadata = ObjectMeta::of(&header.metadata);
        if self.names.len() < MAX_NAMES {
            self.names.insert((metadata.namespace().to_owned(), metadata.name().to_owned()));
        }
        let is_leader_lock = metadata.annotations().get(LEADER_ANNOTATION).is_some();
        if metadata.name().is_empty() || is_leader_lock || UNCOMPARED.contains(&(group, &header.kind)) {
            return None;
        }

        let name = ObjectName {
            kind: header.kind,
            group: group.to_owned(),
            namespace: metadata.namespace().to_owned(),
            name: metadata.name().to_owned(),
        };
        let Observation { generated, nodes, secrets, rules, used_rules, .. } = &mut self.observation;
        used_rules.extend((0..rules.len()).filter(|index| rules[*index].selects(&name)));
        generated.extend(names::generated_words(metadata));
        if name.is_core("Node") {
            nodes.insert(name.name.clone());
        }
        if name.is_core("Secret") {
            for encoded in secret_values(&mut fields::flatten(&serde_json::from_slice(&text).ok()?)) {
                let plain = decode(encoded);
                secrets.insert_exact(encoded);
                secrets.insert(&plain);
                let masked = mask(&plain, nodes);
                if masked != plain {
                    secrets.insert(&masked);
                }
            }
        }

        // Each fork's API server publishes its own port.
        let is_own_address =
            name.kind.starts_with("Endpoint") && name.namespace == "default" && name.name == "kubernetes";
        let is_ignored = is_own_address || rules.iter().any(|rule| rule.covers_object(&name));
        (!is_ignored).then(|| StoredObject { name, metadata: header.metadata.into(), text })
    }

    fn fields_of(&self, object: &StoredObject) -> Fields {
        let mut fields = fields::flatten(&serde_json::from_slice(&object.text).unwrap_or_default());
        if object.name.is_core("Secret") {
            secret_values(&mut fields).for_each(|value| *value = decode(value));
        }
        if object.name.is_core("Node") {
            fields.retain(|path, _| !path.starts_with("status."));
        }

        let is_ignored = |path: &str| self.observation.rules.iter().any(|rule| rule.covers_field(&object.name, path));
        fields.retain(|path, _| path == DELETION || !is_ignored(&fields::without_positions(path)));
        fields
    }

    /// Removes the object that is about to change.
    fn take(&mut self, key: &Bytes) -> Option<ChangedObject> {
        let Some(object) = self.unchanged.remove(key) else { return self.changed.remove(key) };
        let fields = self.fields_of(&object);
        let lifetime = self.begin(&object, &fields);
        let initial = fields::normalize(&object.name, &fields, &self.observation.nodes);
        self.observation.lifetimes[lifetime].initial = Some(initial);
        Some(ChangedObject { lifetime, fields, changes: LastChanges::default() })
    }

    fn begin(&mut self, object: &StoredObject, fields: &Fields) -> usize {
        let parents = parents(object, fields);
        self.observation.lifetimes.push(Lifetime {
            name: object.name.clone(),
            creator: Vec::from_iter(parents.iter().map(ObjectName::to_string)).join(", "),
            parents,
            initial: None,
            first_change: self.changes + 1,
            deletion: None,
            last_state: None,
        });
        self.observation.lifetimes.len() - 1
    }

    /// Returns whether a run waits for such changes.
    fn record(&mut self, change: ObjectChange, is_deleted: bool, now: Instant) -> bool {
        self.changes += 1;
        let lifetime = &mut self.observation.lifetimes[change.lifetime];
        if is_deleted {
            lifetime.deletion.get_or_insert(self.changes);
        }
        if self.observation.rules.iter().any(|rule| rule.covers_finding(&lifetime.name, FindingKind::EndlessWrites)) {
            return false;
        }

        self.last_change = now;
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back((now, change));
        true
    }
}

fn is_status(path: &str) -> bool {
    path.starts_with("status.")
}

fn is_content(path: &str) -> bool {
    !is_status(path) && (!path.starts_with("metadata.") || path.starts_with("metadata.labels."))
}

/// The paths that differ in more than a time. The generation also grows with those.
fn progress<'a>(old: &'a Fields, new: &'a Fields) -> Vec<&'a str> {
    let masked = |fields: &Fields, path: &str| {
        let values = fields.get(path).into_iter().flatten();
        Vec::from_iter(values.map(|value| mask(value, &BTreeSet::new())))
    };
    let mut paths = fields::differing(old, new);
    paths.retain(|path| *path != "metadata.generation" && masked(old, path) != masked(new, path));
    paths
}

fn secret_values(fields: &mut Fields) -> impl Iterator<Item = &mut String> {
    fields.iter_mut().filter(|(path, _)| path.starts_with("data.")).flat_map(|(_, values)| values)
}

/// Binary values stay in base64.
fn decode(encoded: &str) -> String {
    let plain = STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    plain.unwrap_or_else(|| encoded.to_owned())
}

/// The generation does not count, because it also grows with ignored fields.
fn effects(old: &Fields, new: &Fields) -> Vec<String> {
    let changed = fields::differing(old, new).into_iter().filter(|path| *path != "metadata.generation");
    let paths = BTreeSet::from_iter(changed.map(fields::without_positions));
    paths.iter().take(MAX_EFFECTS).map(|path| format!("{path} changed")).collect()
}

fn parents(object: &StoredObject, fields: &Fields) -> BTreeSet<ObjectName> {
    let parent = |kind: &str, namespace: &str, name: &str| ObjectName {
        kind: kind.to_owned(),
        group: String::new(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    };
    let namespace = &object.name.namespace;
    let owners = object.metadata.owner_references().iter();
    let mut parents = BTreeSet::from_iter(owners.map(|owner| parent(owner.kind(), namespace, owner.name())));

    if object.name.is_core("Endpoints") {
        parents.insert(parent("Service", namespace, &object.name.name));
    }
    if object.name.is_core("PersistentVolume") {
        let claim = fields::first(fields, "spec.claimRef.namespace").zip(fields::first(fields, "spec.claimRef.name"));
        parents.extend(claim.map(|(namespace, name)| parent("PersistentVolumeClaim", namespace, name)));
    }
    parents
}
