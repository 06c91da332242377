//! Resources that the API client has no constants for. Older API servers do not have all of them.

use kelson_wire::kube::Gvr;

const fn namespaced(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: true }
}

const fn cluster_scoped(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: false }
}

pub(crate) const STATEFUL_SETS: Gvr = namespaced("apps", "statefulsets", "StatefulSet");
pub(crate) const REPLICATION_CONTROLLERS: Gvr = namespaced("", "replicationcontrollers", "ReplicationController");
pub(crate) const POD_GROUPS: Gvr =
    Gvr { version: "v1beta1", ..namespaced("scheduling.k8s.io", "podgroups", "PodGroup") };
pub(crate) const CRON_JOBS: Gvr = namespaced("batch", "cronjobs", "CronJob");
pub(crate) const VOLUME_CLAIMS: Gvr = namespaced("", "persistentvolumeclaims", "PersistentVolumeClaim");
pub(crate) const DISRUPTION_BUDGETS: Gvr = namespaced("policy", "poddisruptionbudgets", "PodDisruptionBudget");
pub(crate) const CLUSTER_ROLES: Gvr = cluster_scoped("rbac.authorization.k8s.io", "clusterroles", "ClusterRole");
pub(crate) const CERTIFICATE_REQUESTS: Gvr =
    cluster_scoped("certificates.k8s.io", "certificatesigningrequests", "CertificateSigningRequest");
pub(crate) const SUBJECT_ACCESS_REVIEWS: Gvr =
    cluster_scoped("authorization.k8s.io", "subjectaccessreviews", "SubjectAccessReview");
pub(crate) const SERVICE_CIDRS: Gvr = cluster_scoped("networking.k8s.io", "servicecidrs", "ServiceCIDR");
pub(crate) const IP_ADDRESSES: Gvr = cluster_scoped("networking.k8s.io", "ipaddresses", "IPAddress");
pub(crate) const VOLUMES: Gvr = cluster_scoped("", "persistentvolumes", "PersistentVolume");
pub(crate) const STORAGE_CLASSES: Gvr = cluster_scoped("storage.k8s.io", "storageclasses", "StorageClass");
pub(crate) const CSI_DRIVERS: Gvr = cluster_scoped("storage.k8s.io", "csidrivers", "CSIDriver");
pub(crate) const VOLUME_ATTACHMENTS: Gvr = cluster_scoped("storage.k8s.io", "volumeattachments", "VolumeAttachment");
pub(crate) const AUTOSCALERS: Gvr =
    Gvr { version: "v2", ..namespaced("autoscaling", "horizontalpodautoscalers", "HorizontalPodAutoscaler") };
pub(crate) const RESOURCE_CLAIMS: Gvr = namespaced("resource.k8s.io", "resourceclaims", "ResourceClaim");
pub(crate) const RESOURCE_CLAIM_TEMPLATES: Gvr =
    namespaced("resource.k8s.io", "resourceclaimtemplates", "ResourceClaimTemplate");
pub(crate) const RESOURCE_SLICES: Gvr = cluster_scoped("resource.k8s.io", "resourceslices", "ResourceSlice");
pub(crate) const ATTRIBUTES_CLASSES: Gvr =
    cluster_scoped("storage.k8s.io", "volumeattributesclasses", "VolumeAttributesClass");
pub(crate) const RESOURCE_QUOTAS: Gvr = namespaced("", "resourcequotas", "ResourceQuota");
pub(crate) const CUSTOM_RESOURCE_DEFINITIONS: Gvr =
    cluster_scoped("apiextensions.k8s.io", "customresourcedefinitions", "CustomResourceDefinition");
pub(crate) const API_SERVICES: Gvr = cluster_scoped("apiregistration.k8s.io", "apiservices", "APIService");
pub(crate) const TRUST_BUNDLES: Gvr =
    cluster_scoped("certificates.k8s.io", "clustertrustbundles", "ClusterTrustBundle");
pub(crate) const POD_CERTIFICATE_REQUESTS: Gvr =
    namespaced("certificates.k8s.io", "podcertificaterequests", "PodCertificateRequest");
pub(crate) const STORAGE_MIGRATIONS: Gvr =
    cluster_scoped("storagemigration.k8s.io", "storageversionmigrations", "StorageVersionMigration");
pub(crate) const DEVICE_TAINT_RULES: Gvr = cluster_scoped("resource.k8s.io", "devicetaintrules", "DeviceTaintRule");

/// Resources with the minor version of Kubernetes in which they became stable, and their API version before it.
pub(crate) const PROMOTIONS: [(Gvr, u32, &str); 4] = [
    (TRUST_BUNDLES, 37, "v1beta1"),
    (POD_CERTIFICATE_REQUESTS, 37, "v1beta1"),
    (STORAGE_MIGRATIONS, 37, "v1beta1"),
    (DEVICE_TAINT_RULES, 37, "v1beta2"),
];
