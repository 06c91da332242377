//! The objects that a cluster of AKS has from its start: system pods and storage classes.

use kelson_clusters::profile::Profile;
use kelson_objects::core::ServiceSpec;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::storage::StorageClass;
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::Cluster;
use super::documents::ManagedClusterProperties;

pub use kelson_clusters::cluster::objects::{NAMESPACE, PROVISIONERS, cluster_scoped, namespaced};

/// What kube-proxy requests of each Linux node.
pub const KUBE_PROXY_MILLICORES: i64 = 100;
/// Annotation of the default storage class.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
/// Label of the objects that the region keeps.
pub const MANAGED_LABEL: &str = "addonmanager.kubernetes.io/mode";
/// Name of the webhook configuration of workload identity.
pub const WEBHOOK: &str = "azure-wi-webhook-mutating-webhook-configuration";

pub const WEBHOOKS: Gvr =
    cluster_scoped("admissionregistration.k8s.io", "mutatingwebhookconfigurations", "MutatingWebhookConfiguration");

/// One object that the region keeps in a cluster.
pub struct SystemObject {
    pub gvr: Gvr,
    pub body: PartialObjectMetadata,
    /// Whether an existing object is brought back to `body`. Others are only created where they are absent.
    pub is_reconciled: bool,
}

impl SystemObject {
    pub fn name(&self) -> &str {
        self.body.metadata().name()
    }

    pub fn namespace(&self) -> &str {
        Some(self.body.metadata().namespace()).filter(|own| !own.is_empty()).unwrap_or(NAMESPACE)
    }
}

pub(super) fn object(gvr: Gvr, name: &str, is_reconciled: bool, body: Value) -> SystemObject {
    let mut body = PartialObjectMetadata::from(body);
    body.set_api_version(gvr.api_version());
    body.set_kind(gvr.kind);
    body.metadata_mut().set_name(name);

    let labels = body.metadata_mut().labels_mut();
    labels.insert(MANAGED_LABEL, if is_reconciled { "Reconcile" } else { "EnsureExists" });
    labels.insert("kubernetes.io/cluster-service", "true");
    SystemObject { gvr, body, is_reconciled }
}

/// System pods, their Services, and storage classes.
pub fn objects(cluster: &Cluster) -> Vec<SystemObject> {
    let dns_ports = json!([
        {"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53, "protocol": "TCP"},
    ]);
    let service = |name: &str, spec: Value| {
        let mut spec = ServiceSpec::from(spec);
        spec.selector_mut().insert("k8s-app", name);
        object(Gvr::SERVICES, name, false, json!({"metadata": {"labels": {"k8s-app": name}}, "spec": spec}))
    };
    let mut objects = vec![
        deployment(cluster, "coredns", "kube-dns", "coredns:v1.13.1", "70Mi"),
        service("kube-dns", json!({"clusterIP": cluster.network().dns_service_ip(), "ports": dns_ports})),
        deployment(cluster, "metrics-server", "metrics-server", "metrics-server:v0.8.0", "130Mi"),
        service("metrics-server", json!({"ports": [{"port": 443, "targetPort": 4443}]})),
        kube_proxy(cluster),
    ];
    // The default class of a plain cluster serves only simulated nodes.
    if !cluster.is_plain() || cluster.has_real_vms() {
        objects.extend(storage_classes(cluster, true));
    }
    objects
}

/// The storage classes of the drivers that `storageProfile` has on, or of those that it has off.
pub fn storage_classes(cluster: &Cluster, are_on: bool) -> Vec<SystemObject> {
    let profile = cluster.properties.storage_profile();
    let disks = (PROVISIONERS[0], profile.disk_csi_driver().enabled().unwrap_or(true));
    let files = (PROVISIONERS[1], profile.file_csi_driver().enabled().unwrap_or(true));
    let blobs = (PROVISIONERS[2], profile.blob_csi_driver().enabled().unwrap_or(false));

    let mut objects = Vec::new();
    for (names, (provisioner, is_on), sku) in [
        (&["default", "managed", "managed-csi"][..], disks, "StandardSSD_LRS"),
        (&["managed-premium", "managed-csi-premium"], disks, "Premium_LRS"),
        (&["azurefile", "azurefile-csi"], files, "Standard_LRS"),
        (&["azurefile-premium", "azurefile-csi-premium"], files, "Premium_LRS"),
        (&["azureblob-fuse-premium", "azureblob-nfs-premium"], blobs, "Premium_LRS"),
    ] {
        for name in names.iter().filter(|_| is_on == are_on) {
            let mut class = StorageClass::from(json!({
                "provisioner": provisioner, "parameters": {"skuName": sku}, "allowVolumeExpansion": true,
                "volumeBindingMode": if provisioner == disks.0 { "WaitForFirstConsumer" } else { "Immediate" },
            }));
            if *name == "default" {
                class.metadata_mut().annotations_mut().insert(DEFAULT_CLASS, "true");
            }
            objects.push(object(Gvr::STORAGE_CLASSES, name, false, class.into()));
        }
    }
    objects
}

/// Upstream's image for a plain cluster, and otherwise that of AKS. Only upstream's registry has the folder.
fn image(cluster: &Cluster, upstream_folder: &str, tagged: &str) -> String {
    if cluster.is_plain() {
        format!("registry.k8s.io/{upstream_folder}{tagged}")
    } else {
        format!("mcr.microsoft.com/oss/v2/kubernetes/{tagged}")
    }
}

/// Two replicas that prefer the nodes of system pools. Those of a plain cluster have no label to prefer.
fn deployment(cluster: &Cluster, name: &str, app: &str, tagged: &str, memory: &str) -> SystemObject {
    let labels = json!({"k8s-app": app});
    let on_system = json!({"key": "kubernetes.azure.com/mode", "operator": "In", "values": ["system"]});
    let preferred = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
        {"weight": 100, "preference": {"matchExpressions": [on_system]}},
    ]}});
    let affinity = if cluster.is_plain() { json!({}) } else { preferred };
    let reference = image(cluster, &format!("{name}/"), tagged);
    let pod = json!({
        "priorityClassName": "system-node-critical",
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "affinity": affinity,
        "tolerations": [{"key": "CriticalAddonsOnly", "operator": "Exists"}],
        "containers": [
            {"name": name, "image": reference, "resources": {"requests": {"cpu": "100m", "memory": memory}}},
        ],
    });
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": template});
    object(Gvr::DEPLOYMENTS, name, false, json!({"metadata": {"labels": labels}, "spec": spec}))
}

/// It has the version of the control plane.
fn kube_proxy(cluster: &Cluster) -> SystemObject {
    let reference = image(cluster, "", &format!("kube-proxy:v{}", cluster.target_version));
    let labels = json!({"component": "kube-proxy", "tier": "node"});
    let pod = json!({
        "priorityClassName": "system-node-critical",
        "hostNetwork": true,
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "tolerations": [{"operator": "Exists"}],
        "containers": [{
            "name": "kube-proxy", "image": reference,
            "resources": {"requests": {"cpu": format!("{KUBE_PROXY_MILLICORES}m")}},
        }],
    });
    let spec = json!({
        "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod},
        "updateStrategy": {"rollingUpdate": {"maxUnavailable": "5%"}},
    });
    object(Gvr::DAEMON_SETS, "kube-proxy", true, json!({"metadata": {"labels": labels}, "spec": spec}))
}

/// Sends all new pods of a mixed test cluster to `url`. `ca_bundle` is base64.
pub fn placement_webhook(url: &str, ca_bundle: &str) -> SystemObject {
    let webhook = json!({
        "name": "placement.kelson.dev",
        "clientConfig": {"url": url, "caBundle": ca_bundle},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
        "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30,
    });
    object(WEBHOOKS, "kelson-placement", true, json!({"webhooks": [webhook]}))
}

/// Sends new pods with the label of workload identity to `url`. `ca_bundle` is base64.
pub fn workload_identity_webhook(url: &str, ca_bundle: &str) -> SystemObject {
    let webhook = json!({
        "name": "mutation.azure-workload-identity.io",
        "clientConfig": {"url": url, "caBundle": ca_bundle},
        "objectSelector": {"matchLabels": {"azure.workload.identity/use": "true"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
        "admissionReviewVersions": ["v1"], "sideEffects": "None", "reinvocationPolicy": "IfNeeded",
    });
    object(WEBHOOKS, WEBHOOK, true, json!({"webhooks": [webhook]}))
}
