//! What the administrator decides about an import.

use std::path::PathBuf;

use kelson_common::cidr::IpNet;
use kelson_kube::KubernetesVersion;
use kelson_node::dns::ClusterDomain;

use crate::keys::CustomCa;

/// The flags of `kelson server import-snapshot`. A setting that is absent comes from the snapshot.
#[derive(Default)]
#[non_exhaustive]
pub struct ImportOptions {
    pub snapshot: PathBuf,
    pub skips_hash_check: bool,
    /// The EncryptionConfiguration of the earlier API servers.
    pub encryption_config: Option<PathBuf>,
    /// Whether encrypted objects other than Secrets may be stored in clear text.
    pub allows_unencrypted: bool,
    /// A folder with kubeadm's `ca.crt`, `ca.key`, `sa.key` and `sa.pub`.
    pub pki_dir: Option<PathBuf>,
    /// Takes the place of the CA in that folder.
    pub ca: Option<CustomCa>,
    /// The keys to leave out. One that ends with a slash stands for all below it.
    pub discarded: Vec<String>,
    pub version: Option<KubernetesVersion>,
    pub pod_ranges: Vec<IpNet>,
    pub service_ranges: Vec<IpNet>,
    pub cluster_domain: Option<ClusterDomain>,
    /// The server's `--disable`, sorted.
    pub disabled: Vec<String>,
    /// The flags that the server will give to its components, each as `NAME=VALUE`.
    pub api_flags: Vec<String>,
    pub controller_flags: Vec<String>,
    /// The quota in bytes that the server will start with; `None` for the default.
    pub store_quota_bytes: Option<i64>,
    pub is_dry_run: bool,
}
