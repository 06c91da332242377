//! Volume claims of the pods of a StatefulSet, and their owners.

use kelson_objects::Object;
use kelson_objects::core::PersistentVolumeClaim;
use kelson_wire::kube::{Gvr, ObjectMeta, OwnerReference};
use serde_json::Value;

use crate::view::StatefulSet;

/// Returns the volume claims of a pod by volume name.
pub(super) fn claims(set: &StatefulSet, ordinal: i64) -> Vec<(String, PersistentVolumeClaim)> {
    let Value::Array(templates) = set.spec.volume_claim_templates.value() else { return Vec::new() };
    let claim = |template: Value| {
        let mut claim = PersistentVolumeClaim::from(template);
        let volume = Some(claim.metadata().name()).filter(|name| !name.is_empty())?.to_string();
        claim.set_api_version(Gvr::VOLUME_CLAIMS.api_version());
        claim.set_kind(Gvr::VOLUME_CLAIMS.kind);
        let metadata = claim.metadata_mut();
        metadata.set_name(format!("{volume}-{}-{ordinal}", set.metadata.name));
        metadata.set_namespace(&*set.metadata.namespace);
        for (label, value) in &set.spec.selector.match_labels {
            metadata.labels_mut().insert(label, value.as_str());
        }
        if let Some(fields) = claim.json_mut().as_object_mut() {
            fields.remove("status");
        }
        Some((volume, claim))
    };
    templates.into_iter().filter_map(claim).collect()
}

/// Returns the owner that the retention policy requires. `condemned` is the pod if it is being scaled down. `None` if
/// the claim is retained.
pub(super) fn owner(set: &StatefulSet, condemned: Option<&ObjectMeta>) -> Option<OwnerReference> {
    let policy = &set.spec.persistent_volume_claim_retention_policy;
    let reference = |api_version: String, kind: &str, owner: &ObjectMeta| OwnerReference {
        api_version,
        kind: kind.into(),
        name: owner.name.to_string(),
        uid: owner.uid.to_string(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    };
    match condemned {
        Some(pod) if policy.when_scaled == "Delete" => Some(reference("v1".into(), "Pod", pod)),
        _ if policy.when_deleted == "Delete" => {
            Some(reference(Gvr::STATEFUL_SETS.api_version(), Gvr::STATEFUL_SETS.kind, &set.metadata))
        }
        _ => None,
    }
}

/// Whether a claim goes with an earlier pod of this name, which was scaled down. A new pod must wait for a new claim.
pub(super) fn is_doomed(set: &StatefulSet, claim: &ObjectMeta, pod: &str) -> bool {
    set.spec.persistent_volume_claim_retention_policy.when_scaled == "Delete"
        && claim.owner_references.iter().any(|owner| owner.kind == "Pod" && owner.name == pod)
}

/// Whether a claim's change to this owner can wait for the turn of its pod. One that saves it from a deletion cannot.
pub(super) fn can_wait(claim: &ObjectMeta, owner: Option<&OwnerReference>) -> bool {
    owner.is_some() && claim.owner_references.iter().all(|owner| owner.kind != "Pod")
}

/// Whether another controller of a claim keeps the retention policy from deleting it.
pub(super) fn has_conflicting_controller(set: &StatefulSet, claim: &ObjectMeta, pod: &str) -> bool {
    let policy = &set.spec.persistent_volume_claim_retention_policy;
    let own = [(Gvr::STATEFUL_SETS.kind, &*set.metadata.name), ("Pod", pod)];
    (policy.when_deleted == "Delete" || policy.when_scaled == "Delete")
        && claim.controller().is_some_and(|owner| !own.contains(&(owner.kind.as_str(), owner.name.as_str())))
}

/// Returns the owner references of a claim after a change. `None` if they are correct, or belong to an earlier object
/// of the same name. A claim with another controller is left to that one.
pub(super) fn new_owners(
    claim: &ObjectMeta,
    set: &ObjectMeta,
    pod: &ObjectMeta,
    owner: Option<OwnerReference>,
) -> Option<Vec<OwnerReference>> {
    let is_set = |one: &OwnerReference| one.kind == Gvr::STATEFUL_SETS.kind && *one.name == *set.name;
    let is_pod = |one: &OwnerReference| one.kind == "Pod" && *one.name == *pod.name;
    let references = &claim.owner_references;
    let is_stale = |one: &OwnerReference| is_set(one) && *one.uid != *set.uid || is_pod(one) && *one.uid != *pod.uid;
    let is_foreign = |one: &OwnerReference| one.controller == Some(true) && !is_set(one) && !is_pod(one);
    if references.iter().any(is_stale) {
        return None;
    }
    let owner = owner.filter(|_| !references.iter().any(is_foreign));
    let (own, mut others): (Vec<_>, Vec<_>) =
        references.iter().cloned().partition(|one: &OwnerReference| is_set(one) || is_pod(one));
    let is_correct = match (own.as_slice(), &owner) {
        ([], None) => true,
        ([one], Some(owner)) => one.uid == owner.uid && one.controller == Some(true),
        _ => false,
    };
    if is_correct {
        return None;
    }
    others.extend(owner);
    Some(others)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn set(when_deleted: &str, when_scaled: &str) -> StatefulSet {
        let text = json!({
            "metadata": {"name": "db", "namespace": "n", "uid": "su"},
            "spec": {
                "selector": {"matchLabels": {"app": "db"}},
                "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"a": 1}, "status": {"phase": "Pending"}}],
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted, "whenScaled": when_scaled},
            },
        });
        serde_json::from_str(&text.to_string()).unwrap()
    }

    fn meta(name: &str, uid: &str) -> ObjectMeta {
        ObjectMeta { name: name.into(), uid: uid.into(), ..ObjectMeta::default() }
    }

    #[test]
    fn claims_are_named_by_volume_and_pod() {
        let [(volume, claim)] = <[_; 1]>::try_from(claims(&set("", ""), 3)).unwrap();
        let claim = claim.json();
        assert_eq!((volume.as_str(), &claim["metadata"]["name"]), ("data", &json!("data-db-3")));
        assert_eq!((&claim["metadata"]["labels"]["app"], &claim["status"]), (&json!("db"), &Value::Null));
        assert!(claims(&StatefulSet::default(), 0).is_empty());
    }

    #[test]
    fn the_retention_policy_sets_the_owner() {
        let pod = meta("db-1", "pu");
        let uid = |deleted: &str, scaled: &str, condemned| {
            owner(&set(deleted, scaled), condemned).map(|owner| owner.uid).unwrap_or_default()
        };
        assert_eq!((uid("Retain", "Retain", None), uid("Retain", "Retain", Some(&pod))), ("".into(), "".into()));
        assert_eq!((uid("Delete", "Retain", None), uid("Delete", "Retain", Some(&pod))), ("su".into(), "su".into()));
        assert_eq!((uid("Retain", "Delete", None), uid("Retain", "Delete", Some(&pod))), ("".into(), "pu".into()));
        assert_eq!((uid("Delete", "Delete", None), uid("Delete", "Delete", Some(&pod))), ("su".into(), "pu".into()));
    }

    #[test]
    fn a_claim_of_a_scaled_down_pod_is_not_used_again() {
        let deleting = set("Retain", "Delete");
        let pod = meta("db-1", "pu");
        let claim =
            ObjectMeta { owner_references: owner(&deleting, Some(&pod)).into_iter().collect(), ..meta("c", "cu") };
        assert!(is_doomed(&deleting, &claim, "db-1") && !is_doomed(&deleting, &claim, "db-2"));
        assert!(!is_doomed(&set("Retain", "Retain"), &claim, "db-1"));
    }

    #[test]
    fn the_claim_of_a_missing_pod_follows_the_policy_unless_it_goes_with_an_earlier_pod() {
        let set = set("Delete", "Delete");
        let missing = meta("db-1", "");
        let owned_by = |pod: Option<&ObjectMeta>| ObjectMeta {
            owner_references: owner(&set, pod).into_iter().collect(),
            ..meta("c", "cu")
        };
        assert_eq!(new_owners(&owned_by(None), &set.metadata, &missing, None), Some(Vec::new()));
        assert_eq!(new_owners(&owned_by(Some(&meta("db-1", "pu"))), &set.metadata, &missing, None), None);
    }

    #[test]
    fn a_change_that_saves_a_claim_cannot_wait() {
        let set = set("Delete", "Delete");
        let (by_set, by_pod) = (owner(&set, None), owner(&set, Some(&meta("db-1", "pu"))));
        let claim = |owner: &Option<OwnerReference>| ObjectMeta {
            owner_references: owner.iter().cloned().collect(),
            ..meta("c", "cu")
        };
        assert!(can_wait(&claim(&None), by_set.as_ref()) && can_wait(&claim(&by_set), by_pod.as_ref()));
        assert!(!can_wait(&claim(&by_set), None) && !can_wait(&claim(&by_pod), by_set.as_ref()));
    }

    #[test]
    fn owners_of_others_are_kept() {
        let set = set("Delete", "Retain");
        let pod = meta("db-1", "pu");
        let wanted = owner(&set, None);
        let mut claim = meta("data-db-1", "cu");
        let owners = new_owners(&claim, &set.metadata, &pod, wanted.clone()).unwrap();
        assert_eq!(owners, wanted.clone().into_iter().collect::<Vec<_>>());
        claim.owner_references = owners;
        assert_eq!(new_owners(&claim, &set.metadata, &pod, wanted.clone()), None);
        assert_eq!(new_owners(&claim, &set.metadata, &pod, None), Some(Vec::new()));
        claim.owner_references[0].uid = "earlier".into();
        assert_eq!(new_owners(&claim, &set.metadata, &pod, wanted.clone()), None);
        claim.owner_references[0].kind = "Database".into();
        assert_eq!(new_owners(&claim, &set.metadata, &pod, wanted), None);
    }
}
