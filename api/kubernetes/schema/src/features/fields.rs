//! Fields that exist only while their feature is on.
//!
//! While it is off, a written object loses them, unless the object that it replaces has one of them.

use serde_json::Value;

use super::gates::FeatureGates;
use super::table::Feature;

/// The fields of one feature in one kind. In a path, `*` is each item of a list, and `a|b` stands for both keys.
struct GatedFields {
    feature: Feature,
    /// A kind, [`POD_SPEC`] or [`CLAIM_SPEC`].
    within: &'static str,
    paths: &'static [&'static str],
}

/// The spec of a pod or of a pod template, in any kind.
const POD_SPEC: &str = "PodSpec";
/// The spec of a ResourceClaim or of its template.
const CLAIM_SPEC: &str = "ResourceClaimSpec";

const fn gated(feature: Feature, within: &'static str, paths: &'static [&'static str]) -> GatedFields {
    GatedFields { feature, within, paths }
}

#[rustfmt::skip]
const GATED: &[GatedFields] = {
    use Feature::*;
    &[
        gated(ContainerRestartRules, POD_SPEC, &["containers|initContainers|ephemeralContainers.*.restartPolicyRules"]),
        gated(EnvFiles, POD_SPEC, &["containers|initContainers|ephemeralContainers.*.env.*.valueFrom.fileKeyRef"]),
        gated(HostnameOverride, POD_SPEC, &["hostnameOverride"]),
        gated(ImageVolume, POD_SPEC, &["volumes.*.image"]),
        gated(MatchLabelKeysInPodTopologySpread, POD_SPEC, &["topologySpreadConstraints.*.matchLabelKeys"]),
        gated(PodLevelResources, POD_SPEC, &["resources"]),
        gated(SELinuxChangePolicy, POD_SPEC, &["securityContext.seLinuxChangePolicy"]),
        gated(SupplementalGroupsPolicy, POD_SPEC, &["securityContext.supplementalGroupsPolicy"]),
        gated(UserNamespacesSupport, POD_SPEC, &["hostUsers"]),
        gated(DRAExtendedResource, "Pod", &["status.extendedResourceClaimStatus"]),
        gated(PodObservedGenerationTracking, "Pod",
            &["status.observedGeneration", "status.conditions.*.observedGeneration"]),
        gated(ResourceHealthStatus, "Pod",
            &["status.containerStatuses|initContainerStatuses|ephemeralContainerStatuses.*.allocatedResourcesStatus"]),
        gated(DeploymentReplicaSetTerminatingReplicas, "Deployment", &["status.terminatingReplicas"]),
        gated(DeploymentReplicaSetTerminatingReplicas, "ReplicaSet", &["status.terminatingReplicas"]),
        gated(JobManagedBy, "Job", &["spec.managedBy"]),
        gated(JobPodReplacementPolicy, "Job", &["spec.podReplacementPolicy"]),
        gated(HPAConfigurableTolerance, "HorizontalPodAutoscaler", &["spec.behavior.scaleUp|scaleDown.tolerance"]),
        gated(NodeDeclaredFeatures, "Node", &["status.declaredFeatures"]),
        gated(VolumeAttributesClass, "PersistentVolume", &["spec.volumeAttributesClassName"]),
        gated(VolumeAttributesClass, "PersistentVolumeClaim",
            &["spec.volumeAttributesClassName", "status.currentVolumeAttributesClassName|modifyVolumeStatus"]),
        gated(CSIServiceAccountTokenSecrets, "CSIDriver", &["spec.serviceAccountTokenInSecrets"]),
        gated(MutableCSINodeAllocatableCount, "CSIDriver", &["spec.nodeAllocatableUpdatePeriodSeconds"]),
        gated(SELinuxMountReadWriteOncePod, "CSIDriver", &["spec.seLinuxMount"]),
        gated(DRAExtendedResource, "DeviceClass", &["spec.extendedResourceName"]),
        gated(DRAAdminAccess, CLAIM_SPEC, &["devices.requests.*.exactly.adminAccess"]),
        gated(DRAConsumableCapacity, CLAIM_SPEC, &["devices.constraints.*.distinctAttribute",
            "devices.requests.*.exactly.capacity", "devices.requests.*.firstAvailable.*.capacity"]),
        gated(DRADeviceTaints, CLAIM_SPEC,
            &["devices.requests.*.exactly.tolerations", "devices.requests.*.firstAvailable.*.tolerations"]),
        gated(DRAPrioritizedList, CLAIM_SPEC, &["devices.requests.*.firstAvailable"]),
        gated(DRADeviceBindingConditions, "ResourceClaim", &["status.allocation.allocationTimestamp",
            "status.allocation.devices.results.*.bindingConditions|bindingFailureConditions"]),
        gated(DRAResourceClaimDeviceStatus, "ResourceClaim", &["status.devices"]),
        gated(DRAConsumableCapacity, "ResourceSlice",
            &["spec.devices.*.allowMultipleAllocations", "spec.devices.*.capacity.*.requestPolicy"]),
        gated(DRADeviceBindingConditions, "ResourceSlice",
            &["spec.devices.*.bindsToNode|bindingConditions|bindingFailureConditions"]),
        gated(DRADeviceTaints, "ResourceSlice", &["spec.devices.*.taints"]),
        gated(DRAPartitionableDevices, "ResourceSlice", &["spec.sharedCounters|perDeviceNodeSelection",
            "spec.devices.*.consumesCounters|nodeName|nodeSelector|allNodes"]),
    ]
};

pub(super) fn has_fields(feature: Feature) -> bool {
    GATED.iter().any(|fields| fields.feature == feature)
}

/// The JSON pointer of a structure in a kind.
fn position(within: &str, kind: &str) -> Option<&'static str> {
    Some(match (within, kind) {
        (POD_SPEC, "Pod") | (CLAIM_SPEC, "ResourceClaim") => "/spec",
        (POD_SPEC, "PodTemplate") => "/template/spec",
        (POD_SPEC, "CronJob") => "/spec/jobTemplate/spec/template/spec",
        (POD_SPEC, "DaemonSet" | "Deployment" | "Job" | "ReplicaSet" | "ReplicationController" | "StatefulSet") => {
            "/spec/template/spec"
        }
        (CLAIM_SPEC, "ResourceClaimTemplate") => "/spec/spec",
        _ if within == kind => "",
        _ => return None,
    })
}

/// Removes the fields of disabled features from an object of a built-in kind. `old` is the object that it replaces.
pub fn drop_disabled_fields(kind: &str, new: &mut Value, old: Option<&Value>) {
    let gates = FeatureGates::current();
    if gates == FeatureGates::DEFAULT {
        return;
    }
    for fields in GATED.iter().filter(|fields| !gates.enabled(fields.feature)) {
        let Some(pointer) = position(fields.within, kind) else { continue };
        let old = old.and_then(|old| old.pointer(pointer));
        let is_used = old.is_some_and(|old| fields.paths.iter().any(|path| contains(old, path)));
        if let Some(new) = new.pointer_mut(pointer).filter(|_| !is_used) {
            fields.paths.iter().for_each(|path| remove(new, path));
        }
    }
}

fn contains(value: &Value, path: &str) -> bool {
    match (path.split_once('.'), value) {
        (None, _) => path.split('|').any(|key| value.get(key).is_some()),
        (Some(("*", rest)), Value::Array(items)) => items.iter().any(|item| contains(item, rest)),
        (Some(("*", rest)), Value::Object(map)) => map.values().any(|item| contains(item, rest)),
        (Some((keys, rest)), _) => keys.split('|').filter_map(|key| value.get(key)).any(|next| contains(next, rest)),
    }
}

fn remove(value: &mut Value, path: &str) {
    match (path.split_once('.'), value) {
        (None, Value::Object(map)) => map.retain(|key, _| path.split('|').all(|gated| gated != key)),
        (Some(("*", rest)), Value::Array(items)) => items.iter_mut().for_each(|item| remove(item, rest)),
        (Some((keys, rest)), Value::Object(map)) => {
            let named = map.iter_mut().filter(|(key, _)| keys.split('|').any(|one| one == "*" || one == *key));
            named.for_each(|(_, next)| remove(next, rest));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_features_that_are_on_by_default_have_fields_here() {
        assert!(GATED.iter().all(|fields| FeatureGates::DEFAULT.enabled(fields.feature)));
    }

    #[test]
    fn a_disabled_field_stays_only_where_it_is_in_use() {
        let job = |container: Value| json!({"spec": {"template": {"spec": {"initContainers": [container]}}}});
        let with = job(json!({"name": "a", "restartPolicyRules": [{}]}));
        let without = job(json!({"name": "a"}));
        let written = |old: Option<&Value>| {
            let mut new = with.clone();
            let gates = FeatureGates::DEFAULT.with(Feature::ContainerRestartRules, false);
            gates.sync_scope(|| drop_disabled_fields("Job", &mut new, old));
            new
        };
        assert_eq!([written(None), written(Some(&without))], [without.clone(), without.clone()]);
        assert_eq!(written(Some(&with)), with);
    }
}
