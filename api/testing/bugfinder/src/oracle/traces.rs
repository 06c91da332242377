//! What a spec may leave behind. The same spec must give the same state, apart from these records of the past.

use super::fields;
use super::names::{HASH_LABELS, ObjectName, is_custom_group, words};
use super::observation::Lifetime;
use super::view::{Identity, View};

/// Revisions, work that was done once, and data that Kubernetes keeps on purpose. An attachment follows its pod.
const RECORDS: [&str; 5] =
    ["ControllerRevision", "Job", "PersistentVolume", "PersistentVolumeClaim", "VolumeAttachment"];

const KEEP_WORDS: [&str; 6] = ["keep", "kept", "retain", "retained", "preserve", "orphan"];

/// Whether the object may be absent after a missed spec.
pub(super) fn is_record(lifetime: &Lifetime) -> bool {
    RECORDS.contains(&lifetime.name.kind.as_str()) || lifetime.parents.iter().any(|parent| parent.kind == "Job")
}

/// Whether a label or an annotation asks to keep its object, as `helm.sh/resource-policy: keep` does.
pub(crate) fn is_keep_marker(key: &str, value: &str) -> bool {
    let means_keep = |word: &str| KEEP_WORDS.iter().any(|keep| word.eq_ignore_ascii_case(keep));
    means_keep(value) || value == "true" && words(key).any(means_keep)
}

/// Whether the clean runs keep an object on purpose: it is marked, its owner has released it, or it holds data.
pub(super) fn is_kept(identity: &Identity, clean: &[View]) -> bool {
    let objects = Vec::from_iter(clean.iter().flat_map(|view| &view.group(identity).live));
    if clean.iter().any(|view| is_made_for_latest_spec(identity, view)) {
        return false;
    }
    let follows_deletion = clean.iter().all(|view| has_custom_deletion_after(0, view));

    objects.iter().all(|(lifetime, fields)| {
        let has_owner = fields.keys().any(|path| path.starts_with("metadata.ownerReferences"));
        let is_marked = fields.iter().any(|(path, values)| {
            let key = path.strip_prefix("metadata.annotations.").or(path.strip_prefix("metadata.labels."));
            key.is_some_and(|key| values.iter().any(|value| is_keep_marker(key, value)))
        });
        let has_random_data = || {
            let mut paths = objects.iter().flat_map(|(_, other)| fields::differing(fields, other));
            paths.any(|path| path.starts_with("data."))
        };
        let holds_data = match &*lifetime.name.kind {
            "Secret" => !has_owner || has_random_data(),
            "ConfigMap" => !has_owner && follows_deletion,
            "Namespace" | "CustomResourceDefinition" => !has_owner,
            kind => kind.ends_with("Snapshot") || kind.ends_with("Backup"),
        };
        is_marked || holds_data || !has_owner && !lifetime.parents.is_empty()
    })
}

/// Whether the newest step has created the object, other than as the last backup of a deleted custom resource.
fn is_made_for_latest_spec(identity: &Identity, view: &View) -> bool {
    let earlier = view.run.checkpoints.iter().take_while(|checkpoint| checkpoint.step != view.checkpoint.step);
    let start = earlier.last().map_or(0, |checkpoint| checkpoint.changes);
    view.group(identity).creations.iter().any(|change| *change > start) && !has_custom_deletion_after(start, view)
}

fn has_custom_deletion_after(change: u64, view: &View) -> bool {
    let custom = view.groups.iter().filter(|(identity, _)| is_custom_group(&identity.name.group));
    custom.flat_map(|(_, group)| &group.deletions).any(|deletion| *deletion > change)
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
