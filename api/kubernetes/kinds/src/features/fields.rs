//! Fields that exist only while their feature is on.
//!
//! While it is off, a written object loses them, unless the object that it replaces has one of them.

use std::sync::LazyLock;

use kelson_tree::{Fact, Value};
use rustc_hash::FxHashMap;

use super::gates::FeatureGates;
use super::paths::{Groups, PathTree};
use super::table::Gate;
use crate::defaults::disabled::remove_image_volumes;
use crate::defaults::edit::count_change;
use crate::marks::Marks;

/// The fields of one feature in one kind. Paths are those of [`PathTree`].
struct GatedFields {
    /// `None` for a feature that is not implemented: it stays off, whatever its gate says.
    gate: Option<Gate>,
    /// The first and the last minor version that drop them.
    since: u32,
    until: u32,
    /// A kind, [`POD_SPEC`] or [`CLAIM_SPEC`].
    within: &'static str,
    paths: &'static [&'static str],
}

/// The spec of a pod or of a pod template, in any kind.
const POD_SPEC: &str = "PodSpec";
/// The spec of a ResourceClaim or of its template.
const CLAIM_SPEC: &str = "ResourceClaimSpec";

/// In a path: the three lists of containers, and those of their statuses.
const ABBREVIATIONS: [(&str, &str); 2] = [
    ("CONTAINERS", "containers|initContainers|ephemeralContainers"),
    ("STATUSES", "containerStatuses|initContainerStatuses|ephemeralContainerStatuses"),
];

const fn gated(gate: Gate, within: &'static str, paths: &'static [&'static str]) -> GatedFields {
    GatedFields { gate: Some(gate), since: 0, until: u32::MAX, within, paths }
}

const fn off(within: &'static str, paths: &'static [&'static str]) -> GatedFields {
    GatedFields { gate: None, since: 0, until: u32::MAX, within, paths }
}

impl GatedFields {
    const fn since(self, since: u32) -> GatedFields {
        GatedFields { since, ..self }
    }

    const fn until(self, until: u32) -> GatedFields {
        GatedFields { until, ..self }
    }

    fn are_dropped(&self, gates: &FeatureGates) -> bool {
        self.gate.is_none_or(|gate| !gates.is_on(gate)) && (self.since..=self.until).contains(&gates.emulated_minor())
    }
}

#[rustfmt::skip]
const GATED: &[GatedFields] = {
    use Gate::*;
    &[
        gated(ClusterTrustBundleProjection, POD_SPEC, &["volumes.*.projected.sources.*.clusterTrustBundle"]),
        gated(ContainerRestartRules, POD_SPEC, &["CONTAINERS.*.restartPolicyRules"]),
        gated(DynamicResourceAllocation, POD_SPEC, &["resourceClaims", "CONTAINERS.*.resources.claims"]),
        gated(EnvFiles, POD_SPEC, &["CONTAINERS.*.env.*.valueFrom.fileKeyRef"]),
        gated(GenericWorkload, POD_SPEC, &["schedulingGroup"]),
        gated(HostnameOverride, POD_SPEC, &["hostnameOverride"]),
        gated(ImageVolume, POD_SPEC, &["volumes.*.image"]),
        gated(MatchLabelKeysInPodTopologySpread, POD_SPEC, &["topologySpreadConstraints.*.matchLabelKeys"]),
        gated(PodCertificateRequest, POD_SPEC, &["volumes.*.projected.sources.*.podCertificate"]),
        gated(PodLevelResources, POD_SPEC, &["resources"]),
        gated(SELinuxChangePolicy, POD_SPEC, &["securityContext.seLinuxChangePolicy"]),
        gated(SupplementalGroupsPolicy, POD_SPEC, &["securityContext.supplementalGroupsPolicy"]),
        gated(UserNamespacesSupport, POD_SPEC, &["hostUsers"]),
        gated(DRAExtendedResource, "Pod", &["status.extendedResourceClaimStatus"]),
        gated(PodObservedGenerationTracking, "Pod",
            &["status.observedGeneration", "status.conditions.*.observedGeneration"]),
        gated(DynamicResourceAllocation, "Pod", &["spec.resourceClaims", "status.resourceClaimStatuses"]),
        gated(InPlacePodLevelResourcesVerticalScaling, "Pod", &["status.allocatedResources|resources"]),
        gated(ResourceHealthStatus, "Pod", &["status.STATUSES.*.allocatedResourcesStatus"]),
        gated(ResourceHealthStatusMessage, "Pod",
            &["status.STATUSES.*.allocatedResourcesStatus.*.resources.*.message"]),
        gated(PreferSameTrafficDistribution, "EndpointSlice", &["endpoints.*.hints.forNodes"]),
        gated(MaxUnavailableStatefulSet, "StatefulSet", &["spec.updateStrategy.rollingUpdate.maxUnavailable"]),
        gated(DeploymentReplicaSetTerminatingReplicas, "Deployment", &["status.terminatingReplicas"]),
        gated(DeploymentReplicaSetTerminatingReplicas, "ReplicaSet", &["status.terminatingReplicas"]),
        gated(JobManagedBy, "Job", &["spec.managedBy"]),
        gated(JobPodReplacementPolicy, "Job", &["spec.podReplacementPolicy"]),
        gated(HPAConfigurableTolerance, "HorizontalPodAutoscaler", &["spec.behavior.scaleUp|scaleDown.tolerance"]),
        gated(KubeletInUserNamespace, "Node", &["status.nodeInfo.runningInUserNamespace"]),
        gated(NodeDeclaredFeatures, "Node", &["status.declaredFeatures"]),
        gated(VolumeAttributesClass, "PersistentVolume", &["spec.volumeAttributesClassName"]),
        gated(VolumeAttributesClass, "PersistentVolumeClaim",
            &["spec.volumeAttributesClassName", "status.currentVolumeAttributesClassName|modifyVolumeStatus"]),
        gated(CSIServiceAccountTokenSecrets, "CSIDriver", &["spec.serviceAccountTokenInSecrets"]),
        gated(MutableCSINodeAllocatableCount, "CSIDriver", &["spec.nodeAllocatableUpdatePeriodSeconds"]),
        gated(SELinuxMountReadWriteOncePod, "CSIDriver", &["spec.seLinuxMount"]),
        gated(PodGroupPreemptionPolicy, "PodGroup", &["spec.preemptionPolicy"]),
        gated(PodGroupPreemptionPolicy, "Workload", &["spec.podGroupTemplates.*.preemptionPolicy"]),
        gated(TopologyAwareWorkloadScheduling, "PodGroup", &["spec.schedulingConstraints"]),
        gated(TopologyAwareWorkloadScheduling, "Workload", &["spec.podGroupTemplates.*.schedulingConstraints"]),
        gated(DRAWorkloadResourceClaims, "PodGroup", &["spec.resourceClaims", "status.resourceClaimStatuses"]),
        gated(DRAWorkloadResourceClaims, "Workload", &["spec.podGroupTemplates.*.resourceClaims"]),
        gated(VolumeLimitScaling, "CSIDriver", &["spec.preventPodSchedulingIfMissing"]),
        gated(MutableCSINodeAllocatableCount, "VolumeAttachment", &["status.attachError|detachError.errorCode"]),
        gated(DRAExtendedResource, "DeviceClass", &["spec.extendedResourceName"]),
        gated(DRAAdminAccess, CLAIM_SPEC, &["devices.requests.*.exactly.adminAccess"]),
        gated(DRAConsumableCapacity, CLAIM_SPEC, &["devices.constraints.*.distinctAttribute"]).since(35),
        gated(DRAConsumableCapacity, CLAIM_SPEC,
            &["devices.requests.*.exactly.capacity", "devices.requests.*.firstAvailable.*.capacity"]),
        gated(DRADeviceTaints, CLAIM_SPEC,
            &["devices.requests.*.exactly.tolerations", "devices.requests.*.firstAvailable.*.tolerations"]).since(35),
        gated(DRAPrioritizedList, CLAIM_SPEC, &["devices.requests.*.firstAvailable"]),
        gated(DRADeviceBindingConditions, "ResourceClaim", &["status.allocation.allocationTimestamp"]).until(34),
        gated(DRADeviceBindingConditions, "ResourceClaim",
            &["status.allocation.devices.results.*.bindingConditions|bindingFailureConditions"]),
        gated(DRAConsumableCapacity, "ResourceClaim",
            &["status.allocation.devices.results.*.shareID|consumedCapacity", "status.devices.*.shareID"]),
        gated(DRAResourceClaimDeviceStatus, "ResourceClaim", &["status.devices"]),
        gated(DRAConsumableCapacity, "ResourceSlice",
            &["spec.devices.*.allowMultipleAllocations", "spec.devices.*.capacity.*.requestPolicy"]),
        gated(DRADeviceBindingConditions, "ResourceSlice",
            &["spec.devices.*.bindsToNode|bindingConditions|bindingFailureConditions"]),
        gated(DRADeviceTaints, "ResourceSlice", &["spec.devices.*.taints"]),
        gated(DRAPartitionableDevices, "ResourceSlice", &["spec.sharedCounters|perDeviceNodeSelection",
            "spec.devices.*.consumesCounters|nodeName|nodeSelector|allNodes"]),

        off(POD_SPEC, &["evictionResponders"]),
        off(POD_SPEC, &["workloadRef"]),
        off(POD_SPEC, &["volumes.*.emptyDir.mode"]),
        off(POD_SPEC, &["volumes.*.configMap|downwardAPI|projected|secret.defaultUser",
            "volumes.*.configMap|downwardAPI|secret.items.*.user",
            "volumes.*.projected.sources.*.*.user", "volumes.*.projected.sources.*.*.items.*.user"]),
        off(POD_SPEC, &["CONTAINERS.*.volumeMounts.*.bindMountOptions"]),
        off(POD_SPEC, &["CONTAINERS.*.livenessProbe|readinessProbe|startupProbe.grpc.mode"]),
        off(POD_SPEC, &["CONTAINERS.*.livenessProbe|readinessProbe|startupProbe.httpGet.protocol",
            "CONTAINERS.*.lifecycle.*.httpGet.protocol"]),
        off("Pod", &["status.nodeAllocatableResourceClaimStatuses"]),
        off("Pod", &["status.volumeHealth"]),
        off("Pod", &["status.STATUSES.*.volumeMounts.*.volumeStatus"]),
        off("Job", &["spec.scheduling"]),
        off("CronJob", &["spec.jobTemplate.spec.scheduling"]),
        off("Node", &["spec.podPreemptionPolicy"]),
        off("CSINode", &["status.storageHealth"]),
        off("PersistentVolumeClaim", &["status.healthStatus"]),
        off(CLAIM_SPEC, &["devices.requests.*.exactly.derivedAttributes",
            "devices.requests.*.firstAvailable.*.derivedAttributes"]),
        off("ResourceClaim", &["status.allocation.devices.results.*.skipNodeOperations"]),
        off("ResourceSlice", &["spec.partitionTypeAttribute"]),
        off("ResourceSlice", &["spec.skipNodeOperations"]),
        off("ResourceSlice", &["spec.devices.*.attributes.*.bools|ints|strings|versions"]),
        off("ResourceSlice", &["spec.devices.*.consumesCounters.*.compatibilityGroups"]),
        off("ResourceSlice", &["spec.devices.*.nodeAllocatableResourceMappings|nodeAllocatableResources"]),
        off("PodGroup", &["spec.parentCompositePodGroupName"]),
        off("Workload", &["spec.compositePodGroupTemplates"]),
    ]
};

pub(super) fn has_fields(feature: Gate) -> bool {
    GATED.iter().any(|fields| fields.gate == Some(feature))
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

/// The gated fields of one kind. The position of a row is its group in the tree.
#[derive(Default)]
struct KindFields {
    rows: Vec<&'static GatedFields>,
    tree: PathTree,
}

static BY_KIND: LazyLock<FxHashMap<&str, KindFields>> = LazyLock::new(|| {
    let kinds = crate::schema::types().iter().filter(|ty| ty.is_kind).map(|ty| (ty.name, KindFields::of(ty.name)));
    kinds.filter(|(_, fields)| !fields.rows.is_empty()).collect()
});

impl KindFields {
    fn of(kind: &str) -> KindFields {
        let expand = |key| ABBREVIATIONS.iter().find(|(short, _)| *short == key).map_or(key, |(_, keys)| *keys);
        let mut fields = KindFields::default();
        for row in GATED {
            let Some(pointer) = position(row.within, kind) else { continue };
            for path in row.paths {
                let keys: Vec<&str> = pointer.split('/').skip(1).chain(path.split('.').map(expand)).collect();
                fields.tree.insert(&keys, 1 << fields.rows.len());
            }
            fields.rows.push(row);
        }
        fields
    }

    fn select(&self, is_wanted: impl Fn(&GatedFields) -> bool) -> Groups {
        self.rows.iter().enumerate().fold(0, |groups, (at, row)| groups | Groups::from(is_wanted(row)) << at)
    }
}

/// Removes the fields of disabled features from an object of a built-in kind. `old` is the object that it replaces.
pub fn drop_disabled_fields(kind: &str, new: &mut Value, old: Option<&Value>) {
    let Some(fields) = BY_KIND.get(kind) else { return };
    let gates = FeatureGates::current();
    let written = fields.tree.used(new, fields.select(|row| row.are_dropped(&gates)), Some(Marks::new(Fact::Ungated)));
    if written == 0 {
        return;
    }
    let dropped = written & !old.map_or(0, |old| fields.tree.used(old, written, None));
    if dropped == 0 {
        return;
    }

    // These kinds count their generation before they lose fields.
    match (kind, new.as_object_mut().zip(old)) {
        ("EndpointSlice", Some((new, old))) => count_change(new, old, "endpoints"),
        ("ResourceSlice", Some((new, old))) => count_change(new, old, "spec"),
        _ => {}
    }
    if dropped & fields.select(|row| row.gate == Some(Gate::ImageVolume)) != 0
        && let Some(Value::Object(spec)) = position(POD_SPEC, kind).and_then(|pointer| new.pointer_mut(pointer))
    {
        remove_image_volumes(spec);
    }
    fields.tree.remove(new, dropped);
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn each_row_names_fields_of_the_schema() {
        use crate::schema::{Extreme, sample, types};
        for (kind, fields) in &*BY_KIND {
            let mut used = 0;
            for (minor, _) in crate::versions::RELEASES {
                let gates = FeatureGates::new(*minor, &[].into()).unwrap();
                for ty in types().iter().filter(|ty| ty.name == *kind) {
                    used |= fields.tree.used(&gates.sync_scope(|| sample(ty, Extreme::Largest)), Groups::MAX, None);
                }
            }
            assert_eq!(used, fields.select(|_| true), "{kind}");
        }
    }

    #[test]
    fn a_disabled_field_stays_only_where_it_is_in_use() {
        let job = |container: Value| json!({"spec": {"template": {"spec": {"initContainers": [container]}}}});
        let with = job(json!({"name": "a", "restartPolicyRules": [{}]}));
        let without = job(json!({"name": "a"}));
        let written = |old: Option<&Value>| {
            let mut new = with.clone();
            let gates = FeatureGates::DEFAULT.with_gate(Gate::ContainerRestartRules, false);
            gates.sync_scope(|| drop_disabled_fields("Job", &mut new, old));
            new
        };
        assert_eq!([written(None), written(Some(&without))], [without.clone(), without.clone()]);
        assert_eq!(written(Some(&with)), with);
    }
}
