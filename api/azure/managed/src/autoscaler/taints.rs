//! The taints by which the autoscaler keeps pods from nodes that are to go.

use std::time::UNIX_EPOCH;

use kelson_wire::kube::{Client, Gvr, ObjectMeta, PatchKind};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::cluster::kubernetes::failed;
use crate::error::ArmResult;

/// Taint of a node that is being drained. The node is cordoned for as long as it has it.
pub const TO_BE_DELETED: &str = "ToBeDeletedByClusterAutoscaler";
/// Taint of an unneeded node, with the effect `PreferNoSchedule`.
pub const DELETION_CANDIDATE: &str = "DeletionCandidateOfClusterAutoscaler";
/// Most attempts to change a node that others change at the same time.
const MAX_ATTEMPTS: usize = 5;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Tainted {
    metadata: ObjectMeta,
    spec: Taints,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Taints {
    /// The taints of others are written back with all their fields.
    taints: Vec<Value>,
}

/// Adds or removes one of the two taints. A node that is gone is no error.
pub async fn set(client: &Client, node: &str, key: &str, is_wanted: bool) -> ArmResult<()> {
    let mut attempts = 1;
    loop {
        let Tainted { metadata, spec: Taints { mut taints } } = match client.get(&Gvr::NODES, "", node).await {
            Err(error) if error.is_not_found() => return Ok(()),
            found => found.map_err(failed)?,
        };
        if taints.iter().any(|taint| taint["key"] == key) == is_wanted {
            return Ok(());
        }

        taints.retain(|taint| taint["key"] != key);
        if is_wanted {
            let effect = if key == TO_BE_DELETED { "NoSchedule" } else { "PreferNoSchedule" };
            let since = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string();
            taints.push(json!({"key": key, "value": since, "effect": effect}));
        }
        let mut patch =
            json!({"metadata": {"resourceVersion": &*metadata.resource_version}, "spec": {"taints": taints}});
        if key == TO_BE_DELETED {
            patch["spec"]["unschedulable"] = is_wanted.into();
        }

        match client.patch::<IgnoredAny>(&Gvr::NODES, "", node, "", PatchKind::Merge, &patch).await {
            Err(error) if error.is_conflict() && attempts < MAX_ATTEMPTS => attempts += 1,
            Err(error) if !error.is_not_found() => return Err(failed(error)),
            _ => return Ok(()),
        }
    }
}
