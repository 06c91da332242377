//! Resources that the scheduler watches.

use kelson_wire::kube::Gvr;

const fn namespaced(group: &'static str, version: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version, resource, kind, namespaced: true }
}

const fn cluster_wide(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: false }
}

pub const BUDGETS: Gvr = namespaced("policy", "v1", "poddisruptionbudgets", "PodDisruptionBudget");
pub const REPLICATION_CONTROLLERS: Gvr = namespaced("", "v1", "replicationcontrollers", "ReplicationController");
pub const STATEFUL_SETS: Gvr = namespaced("apps", "v1", "statefulsets", "StatefulSet");
pub const CLAIMS: Gvr = namespaced("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim");
pub const VOLUMES: Gvr = cluster_wide("", "persistentvolumes", "PersistentVolume");
pub const STORAGE_CLASSES: Gvr = cluster_wide("storage.k8s.io", "storageclasses", "StorageClass");
pub const CSI_DRIVERS: Gvr = cluster_wide("storage.k8s.io", "csidrivers", "CSIDriver");
pub const CSI_NODES: Gvr = cluster_wide("storage.k8s.io", "csinodes", "CSINode");
pub const CAPACITIES: Gvr = namespaced("storage.k8s.io", "v1", "csistoragecapacities", "CSIStorageCapacity");
pub const ATTACHMENTS: Gvr = cluster_wide("storage.k8s.io", "volumeattachments", "VolumeAttachment");
pub const RESOURCE_CLAIMS: Gvr = namespaced("resource.k8s.io", "v1", "resourceclaims", "ResourceClaim");
pub const RESOURCE_SLICES: Gvr = cluster_wide("resource.k8s.io", "resourceslices", "ResourceSlice");
pub const DEVICE_CLASSES: Gvr = cluster_wide("resource.k8s.io", "deviceclasses", "DeviceClass");
pub const DEVICE_TAINT_RULES: Gvr = cluster_wide("resource.k8s.io", "devicetaintrules", "DeviceTaintRule");
pub const WORKLOAD_GROUPS: Gvr = namespaced("scheduling.k8s.io", "v1beta1", "podgroups", "PodGroup");
pub const TOPOLOGIES: Gvr = Gvr { version: "v1alpha1", ..cluster_wide("kai.scheduler", "topologies", "Topology") };
pub const POD_GROUPS: Gvr = namespaced("scheduling.x-k8s.io", "v1alpha1", "podgroups", "PodGroup");
pub const QUEUES: Gvr = Gvr { version: "v2", ..cluster_wide("scheduling.run.ai", "queues", "Queue") };
pub const QUEUED_GROUPS: Gvr = namespaced("scheduling.run.ai", "v2alpha2", "podgroups", "PodGroup");
pub const PRIORITY_CLASSES: Gvr = cluster_wide("scheduling.k8s.io", "priorityclasses", "PriorityClass");
pub const JOBS: Gvr = namespaced("batch", "v1", "jobs", "Job");
