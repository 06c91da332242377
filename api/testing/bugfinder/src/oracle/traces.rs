//! What a spec may leave behind. The same spec must give the same state, apart from these records of the past.

use super::fields;
use super::names::{HASH_LABELS, ObjectName, is_custom_group};
use super::observation::Lifetime;
use super::view::{Identity, View};

/// Revisions, work that was done once, and data that Kubernetes keeps on purpose. An attachment follows its pod.
const RECORDS: [&str; 5] =
    ["ControllerRevision", "Job", "PersistentVolume", "PersistentVolumeClaim", "VolumeAttachment"];

/// Whether the object may be absent after a missed spec.
pub(super) fn is_record(lifetime: &Lifetime) -> bool {
    RECORDS.contains(&lifetime.name.kind.as_str()) || lifetime.parents.iter().any(|parent| parent.kind == "Job")
}

/// Whether a change of a pod template replaces the object.
pub(super) fn is_replica(object: &ObjectName) -> bool {
    object.is_core("Pod") || object.kind == "ReplicaSet"
}

/// Whether a field may have these two values after a missed spec.
pub(super) fn is_trace(object: &ObjectName, path: &str, values: [Option<&Vec<String>>; 2]) -> bool {
    if let Some(field) = path.strip_prefix("status.") {
        let is_verdict = field == "phase" || field.starts_with("conditions[") && field.ends_with("].status");
        return !is_verdict || values.contains(&None);
    }
    // A volume cannot shrink.
    if object.kind.starts_with("PersistentVolume") {
        return path.ends_with(".storage") || path.starts_with("metadata.annotations.");
    }
    // The hash of a pod template covers the traces in it.
    if HASH_LABELS.iter().any(|label| path.ends_with(label)) || is_replica(object) && path.starts_with("metadata.owner")
    {
        return true;
    }

    // A value that varies between clean runs has no lines left.
    let is_stamp = |value: &String| value.is_empty() || value.contains("<time>") || value.parse::<u64>().is_ok();
    let is_metadata = path.contains("metadata.annotations.") || path.contains("metadata.labels.");
    is_metadata && values.into_iter().flatten().flatten().all(is_stamp)
}

/// Whether a claim or a Secret has stayed while the step replaced the pod that mounts it, or a custom resource.
pub(super) fn has_outlived_its_user(run: &View, identity: &Identity) -> bool {
    let is_claim = identity.name.is_core("PersistentVolumeClaim");
    if !is_claim && !identity.name.is_core("Secret") {
        return false;
    }

    let mounts = |pod: &fields::Fields| {
        pod.iter().any(|(path, values)| path.ends_with(".claimName") && values.contains(&identity.name.name))
    };
    run.groups.iter().any(|(other, group)| {
        let is_replaced = !run.step_deletions(other).is_empty() && run.survivors(other) < group.live.len();
        let is_user = is_claim && other.name.is_core("Pod") && group.live.iter().any(|(_, pod)| mounts(pod));
        is_replaced && (is_user || is_custom_group(&other.name.group))
    })
}
