//! The flags of `kelson server upgrade`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kelson_install::Destination;
use kelson_install::upgrade::{EmptyDirs, UpgradeOptions};
use kelson_kube::KubernetesVersion;
use kelson_process::interval;

use crate::ssh::{SshFlags, named_destination};

#[derive(Args)]
pub struct UpgradeFlags {
    /// The packages kelson and kelson-node of the new release: .deb or .tar.gz, for each architecture of the cluster.
    #[arg(value_name = "PACKAGE", required_unless_present = "to_kubernetes")]
    packages: Vec<PathBuf>,
    /// Also upgrade to this Kubernetes version, at most one minor version ahead. This cannot be undone.
    // With the name of the server's flag, it would take the value of the configuration file.
    #[arg(long, value_name = "VERSION")]
    to_kubernetes: Option<KubernetesVersion>,
    /// Check the cluster, the machines and the packages, print the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// An administrator's kubeconfig [default: $KUBECONFIG, that of this server, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Kubeconfig context to use [default: the current one].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// URL of a running server [default: from the kubeconfig, which is 127.0.0.1 on a server].
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Worker node to skip.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    skip: Vec<String>,
    /// Do not drain nodes.
    #[arg(long, conflicts_with_all = ["drain_timeout", "evict_bare_pods", "delete_emptydir_data"])]
    no_drain: bool,
    /// Also evict pods that are not managed by a controller.
    #[arg(long)]
    evict_bare_pods: bool,
    /// Also evict pods with emptyDir volumes, whose data is deleted.
    #[arg(long)]
    delete_emptydir_data: bool,
    /// Timeout for draining one node.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = interval::parse_positive)]
    drain_timeout: Duration,
    /// How long a server or a node may take to become ready.
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = interval::parse_positive)]
    ready_timeout: Duration,
    /// Skip the backup before upgrading the first server.
    #[arg(long)]
    no_backup: bool,
    /// Shell command that restarts $KELSON_SERVICE, for machines without systemd. The old process must have ended when
    /// it returns.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    restart_command: Option<String>,
    /// SSH address of a machine [default: its address in the cluster].
    #[arg(long, value_name = "NAME=[USER@]HOST", value_parser = named_destination)]
    host: Vec<(String, Destination)>,
    #[command(flatten)]
    ssh: SshFlags,
}

impl UpgradeFlags {
    pub(super) fn empty_dirs(&self) -> EmptyDirs {
        if self.delete_emptydir_data { EmptyDirs::Delete } else { EmptyDirs::Refuse }
    }
}

impl From<UpgradeFlags> for UpgradeOptions {
    fn from(flags: UpgradeFlags) -> UpgradeOptions {
        UpgradeOptions {
            packages: flags.packages,
            to_kubernetes: flags.to_kubernetes,
            dry_run: flags.dry_run,
            kubeconfig: flags.kubeconfig,
            context: flags.context,
            server: flags.server,
            skip: flags.skip,
            no_drain: flags.no_drain,
            evict_bare_pods: flags.evict_bare_pods,
            drain_timeout: flags.drain_timeout,
            ready_timeout: flags.ready_timeout,
            no_backup: flags.no_backup,
            restart_command: flags.restart_command,
            host: flags.host,
            ssh: flags.ssh.into(),
        }
    }
}
