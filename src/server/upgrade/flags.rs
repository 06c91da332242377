//! The flags of `kelson server upgrade`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kelson_kube::KubernetesVersion;

use crate::interval;
use crate::remote::named_destination;
use crate::remote::ssh::{Destination, SshFlags};

#[derive(Args)]
pub struct UpgradeFlags {
    /// The packages kelson and kelson-node of the new release: .deb or .tar.gz, for each architecture of the cluster.
    #[arg(value_name = "PACKAGE", required_unless_present = "to_kubernetes")]
    pub packages: Vec<PathBuf>,
    /// Also move the cluster to this Kubernetes version, at most one minor version ahead. It cannot go back.
    // With the name of the server's flag, it would take the value of the configuration file.
    #[arg(long, value_name = "VERSION")]
    pub to_kubernetes: Option<KubernetesVersion>,
    /// Check the cluster, the machines and the packages, print the plan, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// An administrator's kubeconfig [default: $KUBECONFIG, that of this server, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig [default: the current one].
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// URL of a server that runs [default: that of the kubeconfig, which is 127.0.0.1 in a server's own].
    #[arg(long, value_name = "URL")]
    pub server: Option<String>,
    /// Worker to leave as it is.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub skip: Vec<String>,
    /// Leave the pods on their nodes.
    #[arg(long, conflicts_with_all = ["drain_timeout", "evict_bare_pods"])]
    pub no_drain: bool,
    /// Also evict pods that no controller creates again.
    #[arg(long)]
    pub evict_bare_pods: bool,
    /// How long the pods of one node may take to leave.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = interval::parse_positive)]
    pub drain_timeout: Duration,
    /// How long a server or a node may take to become ready.
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = interval::parse_positive)]
    pub ready_timeout: Duration,
    /// Make no backup before the first server.
    #[arg(long)]
    pub no_backup: bool,
    /// Shell command that restarts $KELSON_SERVICE, for machines without systemd. The old process must have ended when
    /// it returns.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub restart_command: Option<String>,
    /// Where ssh reaches a machine [default: its address in the cluster].
    #[arg(long, value_name = "NAME=[USER@]HOST", value_parser = named_destination)]
    pub host: Vec<(String, Destination)>,
    #[command(flatten)]
    pub ssh: SshFlags,
}
