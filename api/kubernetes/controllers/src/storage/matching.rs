//! Which volume fits a claim ("Persistent Volumes: Binding" of the Kubernetes documentation).

use std::sync::Arc;

use crate::view::{Volume, VolumeClaim};

/// Mode of claims and volumes without one.
const DEFAULT_MODE: &str = "Filesystem";

/// Whether the modes of claim and volume allow binding them at all.
pub(super) fn has_same_mode(claim: &VolumeClaim, volume: &Volume) -> bool {
    let mode = |mode: &Option<String>| mode.as_deref().unwrap_or(DEFAULT_MODE).to_string();
    mode(&claim.spec.volume_mode) == mode(&volume.spec.volume_mode)
}

fn has_same_attributes(claim: &VolumeClaim, volume: &Volume) -> bool {
    let class = |class: &Option<String>| class.clone().unwrap_or_default();
    class(&claim.spec.volume_attributes_class_name) == class(&volume.spec.volume_attributes_class_name)
}

fn has_access_modes(claim: &VolumeClaim, volume: &Volume) -> bool {
    claim.spec.access_modes.iter().all(|mode| volume.spec.access_modes.contains(mode))
}

/// Checks whether a volume can be bound to a claim that names it.
///
/// # Errors
/// Returns the first difference.
pub(super) fn check(claim: &VolumeClaim, volume: &Volume) -> Result<(), &'static str> {
    let differences = [
        (volume.metadata.is_terminating(), "the volume is marked for deletion"),
        (volume.capacity() < claim.requested(), "requested PV is too small"),
        (volume.class() != claim.class(), "storageClassName does not match"),
        (!has_same_attributes(claim, volume), "volumeAttributesClassName does not match"),
        (!has_same_mode(claim, volume), "incompatible volumeMode"),
        (!has_access_modes(claim, volume), "incompatible accessMode"),
    ];
    differences.into_iter().find(|(differs, _)| *differs).map_or(Ok(()), |(_, difference)| Err(difference))
}

/// Returns the best volume for a claim: one that is reserved for it, or else the smallest one that fits, of those with
/// the fewest access modes. `only_reserved`: the scheduler chooses among the others.
pub(super) fn find(claim: &VolumeClaim, volumes: &[Arc<Volume>], only_reserved: bool) -> Option<Arc<Volume>> {
    let fits = |volume: &&Arc<Volume>| {
        volume.capacity() >= claim.requested()
            && has_same_mode(claim, volume)
            && has_same_attributes(claim, volume)
            && has_access_modes(claim, volume)
            && !volume.metadata.is_terminating()
    };
    if let Some(reserved) = volumes.iter().find(|volume| volume.is_for(&claim.metadata) && fits(volume)) {
        return Some(reserved.clone());
    }
    if only_reserved {
        return None;
    }
    let selector = claim.spec.selector.as_ref();
    let is_free = |volume: &&Arc<Volume>| {
        volume.spec.claim_ref.is_none()
            && volume.status.phase == "Available"
            && volume.class() == claim.class()
            && selector.is_none_or(|selector| selector.matches(&volume.metadata.labels))
    };
    let free = volumes.iter().filter(is_free).filter(fits);
    free.min_by_key(|volume| (volume.spec.access_modes.len(), volume.capacity(), volume.metadata.name.clone())).cloned()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    pub(crate) fn claim(spec: Value) -> VolumeClaim {
        let mut all = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        for (name, value) in spec.as_object().unwrap() {
            all[name] = value.clone();
        }
        let metadata = json!({"name": "data", "namespace": "n", "uid": "cu"});
        serde_json::from_str(&json!({"metadata": metadata, "spec": all}).to_string()).unwrap()
    }

    pub(crate) fn volume(name: &str, size: &str, spec: Value) -> Arc<Volume> {
        let mut all = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size},
                             "persistentVolumeReclaimPolicy": "Retain"});
        for (name, value) in spec.as_object().unwrap() {
            all[name] = value.clone();
        }
        let metadata = json!({"name": name, "uid": name, "labels": {"disk": name}});
        let text = json!({"metadata": metadata, "spec": all, "status": {"phase": "Available"}});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    fn found(claim: &VolumeClaim, volumes: &[Arc<Volume>]) -> String {
        find(claim, volumes, false).map(|volume| volume.metadata.name.to_string()).unwrap_or_default()
    }

    #[test]
    fn the_smallest_volume_that_fits_is_chosen() {
        let volumes = [
            volume("tiny", "500Mi", json!({})),
            volume("large", "10Gi", json!({})),
            volume("medium", "2Gi", json!({})),
            volume("many", "1Gi", json!({"accessModes": ["ReadWriteOnce", "ReadWriteMany"]})),
            volume("block", "1Gi", json!({"volumeMode": "Block"})),
            volume("fast", "1Gi", json!({"storageClassName": "fast"})),
            volume("taken", "1Gi", json!({"claimRef": {"name": "other", "namespace": "n"}})),
        ];
        assert_eq!(found(&claim(json!({})), &volumes), "medium");
        assert_eq!(found(&claim(json!({"storageClassName": "fast"})), &volumes), "fast");
        assert_eq!(found(&claim(json!({"volumeMode": "Block"})), &volumes), "block");
        assert_eq!(found(&claim(json!({"accessModes": ["ReadWriteMany"]})), &volumes), "many");
        assert_eq!(found(&claim(json!({"selector": {"matchLabels": {"disk": "large"}}})), &volumes), "large");
        assert_eq!(found(&claim(json!({"resources": {"requests": {"storage": "1Ti"}}})), &volumes), "");
    }

    #[test]
    fn a_reserved_volume_is_preferred_and_the_scheduler_chooses_others() {
        let reserved = volume("reserved", "10Gi", json!({"claimRef": {"name": "data", "namespace": "n"}}));
        let volumes = [volume("free", "1Gi", json!({})), reserved];
        assert_eq!(found(&claim(json!({})), &volumes), "reserved");
        assert!(find(&claim(json!({})), &volumes[..1], true).is_none());
        assert!(find(&claim(json!({})), &volumes, true).is_some());
    }

    #[test]
    fn a_named_volume_must_fit() {
        let wanted = claim(json!({}));
        assert_eq!(check(&wanted, &volume("a", "1Gi", json!({}))), Ok(()));
        assert_eq!(check(&wanted, &volume("a", "1Mi", json!({}))), Err("requested PV is too small"));
        let other = volume("a", "1Gi", json!({"storageClassName": "x"}));
        assert_eq!(check(&wanted, &other), Err("storageClassName does not match"));
        let read = volume("a", "1Gi", json!({"accessModes": ["ReadOnlyMany"]}));
        assert_eq!(check(&wanted, &read), Err("incompatible accessMode"));
    }
}
