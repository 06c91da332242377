//! The requests of the grouper: PodGroups, and the annotations that name them on pods.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::meta::ObjectMeta;
use kelson_objects::{Map, Object, json_object};
use kelson_wire::kube::{ApiError, Client, Gvr, PatchKind};
use serde_json::Value;

use crate::grouper::terms::{self, NODE_POOL, QUEUE};
use crate::grouper::workload::Workload;
use crate::kinds::QUEUED_GROUPS;

pub const INSTALL: &str = "run `kelson scheduler --print-crds | kubectl apply -f -`, or upgrade the chart";
/// Number of attempts to write a PodGroup that others change too.
const MAX_ATTEMPTS: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(30);
/// Fields of the spec that follow from the workload alone.
const DERIVED_FIELDS: [&str; 7] = [
    "minMember",
    "minSubGroup",
    "subGroups",
    "priorityClassName",
    "preemptibility",
    "stalenessGracePeriod",
    "preemptionDelay",
];
const TOPOLOGY_TERMS: [&str; 3] = [terms::TOPOLOGY, terms::REQUIRED_LEVEL, terms::PREFERRED_LEVEL];

#[json_object]
pub struct PodGroup {
    metadata: ObjectMeta,
    spec: Map<Value>,
}

#[json_object]
struct Generation {
    generation: i64,
}

/// A version of the spec of a PodGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub uid: Arc<str>,
    pub generation: i64,
}

/// Why a write has failed.
#[derive(Clone, Debug)]
pub struct WriteError {
    /// With the remedy.
    pub message: Arc<str>,
    pub is_forbidden: bool,
}

impl WriteError {
    fn new(what: &str, error: &ApiError) -> WriteError {
        let remedy = match error.code() {
            403 | 404 => INSTALL,
            422 => "correct the workload, or upgrade the CRD of PodGroups",
            _ => "the scheduler tries again",
        };
        WriteError { message: format!("cannot {what}: {error}; {remedy}.").into(), is_forbidden: error.code() == 403 }
    }

    fn other(message: String) -> WriteError {
        WriteError { message: message.into(), is_forbidden: false }
    }
}

async fn in_time<T>(request: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    let answer = tokio::time::timeout(TIMEOUT, request).await;
    answer.unwrap_or_else(|_| Err(ApiError::Transport("the request timed out".into())))
}

/// Creates or updates a PodGroup. `is_running`: some of its pods have nodes.
pub async fn apply_group(client: &Client, desired: &PodGroup, is_running: bool) -> Result<Version, WriteError> {
    let name = desired.metadata().name();
    let mut attempts = 1;
    let (sent, stored) = loop {
        match in_time(write_group(client, desired, is_running)).await {
            Err(error) if error.code() == 409 && attempts < MAX_ATTEMPTS => attempts += 1,
            answer => break answer.map_err(|error| WriteError::new(&format!("write the PodGroup {name}"), &error))?,
        }
    };

    // An API server drops the fields that its CRD lacks, without an error.
    if let Some(field) = sent.spec().keys().find(|field| !stored.spec().contains_key(field)) {
        let message = format!("the cluster's CRD of PodGroups lacks spec.{field}; upgrade it: {INSTALL}.");
        return Err(WriteError::other(message));
    }
    let generation = Generation::of(stored.metadata().json()).generation();
    Ok(Version { uid: stored.metadata().uid().into(), generation })
}

/// Returns what was sent, and what the API server has.
async fn write_group(client: &Client, desired: &PodGroup, is_running: bool) -> Result<(PodGroup, PodGroup), ApiError> {
    let namespace = desired.metadata().namespace();
    let name = desired.metadata().name();
    let existing: PodGroup = match client.get(&QUEUED_GROUPS, namespace, name).await {
        Err(error) if error.is_not_found() => {
            return Ok((desired.clone(), client.create(&QUEUED_GROUPS, namespace, desired).await?));
        }
        answer => answer?,
    };
    let merged = merge(&existing, desired, is_running);
    if merged == existing {
        return Ok((merged, existing));
    }
    let stored = client.update(&QUEUED_GROUPS, namespace, name, "", &merged).await?;
    Ok((merged, stored))
}

/// Returns an existing PodGroup with the terms of its workload. What others have set on it stays.
pub fn merge(existing: &PodGroup, desired: &PodGroup, is_running: bool) -> PodGroup {
    let mut merged = existing.clone();
    let old_annotations = existing.metadata().annotations();
    if !old_annotations.contains_key(terms::TOP_OWNER) {
        return merged;
    }

    let mut fields = DERIVED_FIELDS.to_vec();
    let mut labels = vec![terms::PRIORITY_CLASS, terms::PREEMPTIBILITY];
    // An edit does not take running pods out of their queue's limit.
    let may_move = |is_set: bool| !is_running || !is_set;
    if desired.spec().contains_key("queue") && may_move(existing.spec().contains_key("queue")) {
        fields.push("queue");
        labels.push(QUEUE);
    }
    if !is_running {
        labels.push(NODE_POOL);
    }
    // Another component may have assigned a topology to a workload that names none.
    let had_topology = TOPOLOGY_TERMS.iter().any(|key| old_annotations.contains_key(key));
    if had_topology || desired.spec().contains_key("topologyConstraint") {
        fields.push("topologyConstraint");
    }
    for field in fields {
        match desired.spec().get(field) {
            Some(value) => merged.spec_mut().insert(field, value.clone()),
            None => drop(merged.spec_mut().remove(field)),
        }
    }

    for key in labels.iter().filter(|key| existing.metadata().labels().contains_key(key)) {
        merged.metadata_mut().labels_mut().remove(key);
    }
    for (key, value) in desired.metadata().labels().iter() {
        if labels.contains(&key) || !matches!(key, QUEUE | NODE_POOL) {
            merged.metadata_mut().labels_mut().insert(key, value);
        }
    }
    let annotations = merged.metadata_mut().annotations_mut();
    for key in TOPOLOGY_TERMS {
        annotations.remove(key);
    }
    for (key, value) in desired.metadata().annotations().iter() {
        annotations.insert(key, value);
    }
    *merged.metadata_mut().owner_references_mut() = desired.metadata().owner_references().clone();
    merged
}

/// Makes a pod a member of the PodGroup `group`. A pod that is gone is no error.
pub async fn patch_pod(
    client: &Client,
    namespace: &str,
    name: &str,
    group: &str,
    patch: &Value,
) -> Result<(), WriteError> {
    match in_time(client.patch::<Workload>(&Gvr::PODS, namespace, name, "", PatchKind::Merge, patch)).await {
        Ok(pod) if pod.annotation(terms::POD_GROUP) == Some(group) => Ok(()),
        Ok(_) => Err(WriteError::other(format!("admission removes the annotation {}; allow it.", terms::POD_GROUP))),
        Err(error) if error.is_gone() => Ok(()),
        Err(error) => Err(WriteError::new(&format!("name the PodGroup {group} on its pods"), &error)),
    }
}
