//! `kelson server import-snapshot` and `export-snapshot`.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use clap::builder::PossibleValuesParser;
use kelson_common::cidr::IpNet;
use kelson_common::umask;
use kelson_kube::KubernetesVersion;
use kelson_node::discovery::ALL_PARTS;
use kelson_node::dns::ClusterDomain;
use kelson_process::store_quota;
use kelson_server::{DataDir, ExportFolder, ImportOptions};

use super::backup::{SourceFlags, with_histories};
use super::component_flags;
use super::keys::CaFiles;
use super::run::range;

#[derive(Args)]
pub struct ImportFlags {
    /// A snapshot file from `etcdctl snapshot save`.
    #[arg(value_name = "FILE")]
    snapshot: PathBuf,
    /// Directory with ca.crt, ca.key and sa.key, such as /etc/kubernetes/pki. With it, kubeconfigs and tokens stay
    /// valid.
    #[arg(long, value_name = "DIR")]
    pki_dir: Option<PathBuf>,
    #[command(flatten)]
    ca: CaFiles,
    /// The EncryptionConfiguration that kube-apiserver used for the snapshot's data.
    #[arg(long, value_name = "FILE")]
    encryption_provider_config: Option<PathBuf>,
    /// Store encrypted objects other than Secrets in clear text.
    #[arg(long)]
    allow_unencrypted: bool,
    /// Skip this etcd key, or all keys under it if it ends with a slash.
    #[arg(long, value_name = "KEY")]
    discard: Vec<String>,
    /// Accept a file without a valid checksum, such as a copy of etcd's member/snap/db.
    #[arg(long)]
    skip_hash_check: bool,
    /// Check the snapshot and print the settings, but write nothing.
    #[arg(long)]
    dry_run: bool,
    /// The cluster's Kubernetes version [default: that of kubeadm's configuration in the snapshot, or of an export].
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<KubernetesVersion>,
    /// Pod CIDR [default: from kubeadm's configuration or an export, or else as in a new cluster].
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = range)]
    cluster_cidr: Vec<IpNet>,
    /// Service CIDR [default: from the snapshot].
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = range)]
    service_cidr: Vec<IpNet>,
    /// Cluster DNS domain [default: that of kubeadm's configuration, of an export or of CoreDNS, or cluster.local].
    #[arg(long, value_name = "DOMAIN")]
    cluster_domain: Option<ClusterDomain>,
    /// Component to disable, in addition to those that the cluster already provides.
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = PossibleValuesParser::new(ALL_PARTS))]
    disable: Vec<String>,
    /// The quota that the server will start with, which the uncompressed objects must fit [default: 8Gi].
    #[arg(long, value_name = "SIZE", value_parser = store_quota::parse)]
    store_quota: Option<i64>,
    /// kube-apiserver flag that the server will start with, for the checks.
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_apiserver_arg: Vec<String>,
    /// The same for kube-controller-manager.
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_controller_manager_arg: Vec<String>,
}

impl ImportFlags {
    fn options(self) -> Result<ImportOptions> {
        let mut options = ImportOptions::default();
        options.ca = self.ca.load()?;
        options.snapshot = self.snapshot;
        options.pki_dir = self.pki_dir;
        options.encryption_config = self.encryption_provider_config;
        options.allows_unencrypted = self.allow_unencrypted;
        options.discarded = self.discard;
        options.skips_hash_check = self.skip_hash_check;
        options.store_quota_bytes = self.store_quota;
        options.is_dry_run = self.dry_run;
        options.version = self.kubernetes_version;
        options.pod_ranges = self.cluster_cidr;
        options.service_ranges = self.service_cidr;
        options.cluster_domain = self.cluster_domain;
        options.disabled = self.disable;
        options.disabled.sort();
        options.disabled.dedup();

        // The components do not know the flags that a server reads itself.
        options.api_flags = self.kube_apiserver_arg;
        options.controller_flags = self.kube_controller_manager_arg;
        component_flags::take_implied(&mut options.api_flags)?;
        component_flags::take_switch(&mut options.controller_flags, "use-service-account-credentials")?;
        component_flags::take_port(&mut options.controller_flags)?;
        Ok(options)
    }
}

/// `kelson server import-snapshot`.
pub async fn import(flags: ImportFlags, dir: &DataDir) -> Result<()> {
    umask::set_private();
    let is_dry_run = flags.dry_run;
    let report = kelson_server::import_snapshot(dir, flags.options()?).await?;

    let verb = if is_dry_run { "would import" } else { "imported" };
    println!("{verb} {} objects ({} keys discarded), with these settings:", report.objects, report.discarded);
    report.settings.iter().for_each(|(flag, value)| println!("  {flag}: {value}"));
    report.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    if !is_dry_run {
        println!("start this server, with --tls-san for the names under which clients have reached the cluster");
    }
    Ok(())
}

#[derive(Args)]
#[command(mut_arg("source", |source| source.help(EXPORTED_BACKUP)))]
pub struct ExportFlags {
    /// The new directory for the snapshot and the cluster's keys.
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    #[command(flatten)]
    backup: SourceFlags,
}

const EXPORTED_BACKUP: &str =
    "A backup's file or name, or a location whose newest backup is taken [default: a new backup of the running server]";

/// `kelson server export-snapshot`.
pub async fn export(flags: ExportFlags, dir: &DataDir) -> Result<()> {
    umask::set_private();
    let folder = ExportFolder::create(&flags.folder)?;
    let choice = flags.backup.named_or_new(dir).await?;
    let name = folder.fill(dir, &choice).await.map_err(with_histories)?;
    println!("exported {name} to {}", flags.folder.display());
    println!("the folder has the cluster's keys in clear text: keep it secret");
    Ok(())
}
