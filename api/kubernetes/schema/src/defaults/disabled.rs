//! Removes the fields of pods whose features are off in Kubernetes 1.36.
//!
//! An object that has such a field already may keep it.

use serde_json::{Map, Value};

use super::edit::items_mut;
use crate::features::{self, Feature};
use crate::validate::read::{child, list};

const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];
const CONTAINER_STATUSES: [&str; 3] = ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"];
/// Sources of projected volumes that a gate can enable.
const PROJECTIONS: [(&str, Feature); 2] =
    [("clusterTrustBundle", Feature::ClusterTrustBundleProjection), ("podCertificate", Feature::PodCertificateRequest)];

/// The spec of a pod or of a template; `old` is null for a new object.
pub(crate) fn from_pod_spec(spec: &mut Map<String, Value>, old: &Value) {
    if old.get("schedulingGroup").is_none() {
        spec.remove("schedulingGroup");
    }
    for (name, feature) in PROJECTIONS {
        let mut sources = list(old, "volumes").iter().flat_map(|volume| list(&volume["projected"], "sources"));
        if sources.all(|source| source.get(name).is_none()) && !features::enabled(feature) {
            let projections =
                items_mut(spec, "volumes").filter_map(|volume| volume.get_mut("projected")?.as_object_mut());
            projections.flat_map(|projection| items_mut(projection, "sources")).for_each(|one| drop(one.remove(name)));
        }
    }
    let mut old_containers = CONTAINERS.iter().flat_map(|name| list(old, name));
    if old_containers.all(|container| child(container, "lifecycle").get("stopSignal").is_none()) {
        for name in CONTAINERS {
            items_mut(spec, name).for_each(remove_stop_signal);
        }
    }
}

fn remove_stop_signal(container: &mut Map<String, Value>) {
    if let Some(Value::Object(lifecycle)) = container.get_mut("lifecycle")
        && lifecycle.remove("stopSignal").is_some()
        && lifecycle.is_empty()
    {
        container.remove("lifecycle");
    }
}

/// The status of a pod.
pub(crate) fn from_pod_status(status: &mut Map<String, Value>, old: &Value) {
    if old.get("nodeAllocatableResourceClaimStatuses").is_none() {
        status.remove("nodeAllocatableResourceClaimStatuses");
    }
    let old_containers = CONTAINER_STATUSES.iter().flat_map(|name| list(old, name));
    if old_containers.flat_map(|one| list(one, "volumeMounts")).all(|mount| mount.get("volumeStatus").is_none()) {
        for name in CONTAINER_STATUSES {
            let mounts = items_mut(status, name).flat_map(|container| items_mut(container, "volumeMounts"));
            mounts.for_each(|mount| drop(mount.remove("volumeStatus")));
        }
    }
}
