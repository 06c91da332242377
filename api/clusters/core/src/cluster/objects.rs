//! Names and resources of the system objects of a cluster.

use kelson_wire::kube::Gvr;

pub const NAMESPACE: &str = "kube-system";
/// The CSI drivers of AKS. The simulated driver of a cluster serves their storage classes.
pub const PROVISIONERS: [&str; 3] = ["disk.csi.azure.com", "file.csi.azure.com", "blob.csi.azure.com"];
/// Name of the CSI driver whose volumes hold the secrets of key vaults.
pub const SECRETS_STORE_DRIVER: &str = "secrets-store.csi.k8s.io";

pub const fn namespaced(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: true }
}

pub const fn cluster_scoped(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: false }
}
