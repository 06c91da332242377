//! `kelson server`: a server of a cluster on your own machines, and the commands that manage the servers.

mod backup;
mod component_flags;
pub mod config_file;
mod etcd_snapshot;
mod keys;
mod log;
mod run;
mod upgrade;

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use kelson_server::{AdminClient, ClusterStatus, DataDir};

use crate::output::{self, OutputFormat};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Server {
    #[command(subcommand)]
    command: Option<ServerCommand>,
    /// YAML configuration file with these flags as keys. The command line takes precedence [default:
    /// /etc/kelson/server.yaml].
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where the server keeps the store, the keys and its node.
    #[arg(long, global = true, default_value = "/var/lib/kelson/server", value_name = "DIR")]
    data_dir: PathBuf,
    /// Log format. With json, each line is an object in Kubernetes' structured logging format.
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    pub logging_format: log::LogFormat,
    #[command(flatten)]
    flags: run::ServerFlags,
}

/// Commands that run on a server.
#[derive(Subcommand)]
enum ServerCommand {
    /// Print the server join token, which is also needed to restore backups.
    Token,
    /// List the servers with their roles, versions and readiness.
    List {
        #[arg(long, short = 'o', value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Remove another server from the cluster, and delete its Node.
    Remove {
        #[arg(value_name = "NAME")]
        server: String,
    },
    /// Show the CA and the keys of service accounts, and what still needs an earlier key.
    Keys {
        #[arg(long, short = 'o', value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Rotate the CAs, the Secret encryption key, the service account key or the server token while the cluster runs.
    Rotate(keys::RotateFlags),
    /// Retire old service account keys once nothing is known to use their tokens.
    RetireKeys(keys::RetireFlags),
    /// Install a custom CA for a new cluster, before its first server starts.
    ImportCa(keys::CaFiles),
    /// Upgrade all servers and then all workers over SSH, one at a time and with drains. Stops at the first failure.
    Upgrade(Box<upgrade::UpgradeFlags>),
    /// Check this server's backups, manifests and other background tasks. Fails if one cannot succeed.
    Health,
    /// Print or change the log filter of the running server, until it restarts.
    LogLevel(log::LevelFlags),
    /// Create a backup now, and print its name.
    Backup,
    /// List the backups at a location.
    Backups {
        #[command(flatten)]
        location: backup::BackupLocation,
        #[arg(long, short = 'o', value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Verify a backup by restoring it into a temporary directory in TMPDIR. The server can keep running.
    VerifyBackup(backup::SourceFlags),
    /// Restore a cluster's first server from a backup, after all servers are lost or stopped.
    Restore(backup::RestoreFlags),
    /// Initialize a cluster's first server from another cluster's etcd snapshot.
    ImportSnapshot(Box<etcd_snapshot::ImportFlags>),
    /// Write a snapshot for etcd, with the keys that kube-apiserver needs to serve it.
    ExportSnapshot(etcd_snapshot::ExportFlags),
    /// Recover from permanent quorum loss by making this stopped server the only member.
    Reset {
        /// Do not keep a copy of the store, to save disk space. The reset then cannot be reverted.
        #[arg(long)]
        no_copy: bool,
    },
    /// Undo a restore or a reset on this stopped server.
    Revert {
        /// The directory store/replaced-TIME that the command has printed.
        folder: PathBuf,
    },
    /// Repair the certificates and the kubeconfig of this stopped server: expired, not yet valid, missing or damaged.
    RepairCertificates(keys::CaFiles),
}

/// `kelson server`.
pub async fn run(server: Server) -> Result<()> {
    let dir = DataDir::new(std::path::absolute(&server.data_dir).context("--data-dir")?);
    let admin = AdminClient(dir.clone());
    match server.command {
        None => return run::run(server.flags, dir).await,
        Some(ServerCommand::Token) => println!("{}", admin.token()?),
        Some(ServerCommand::List { output: OutputFormat::Json }) => output::print_json(&admin.status().await?)?,
        Some(ServerCommand::List { output: OutputFormat::Table }) => print_servers(admin.status().await?),
        Some(ServerCommand::Remove { server }) => {
            admin.remove(&server).await?;
            println!("removed {server}");
        }
        Some(ServerCommand::Keys { output }) => keys::list(&admin, output).await?,
        Some(ServerCommand::Rotate(flags)) => keys::rotate(&admin, flags).await?,
        Some(ServerCommand::RetireKeys(flags)) => keys::retire(&admin, flags).await?,
        Some(ServerCommand::ImportCa(files)) => keys::import_ca(&dir, &files)?,
        Some(ServerCommand::Upgrade(flags)) => {
            let empty_dirs = flags.empty_dirs();
            Box::pin(kelson_install::upgrade::run_with((*flags).into(), empty_dirs, &dir)).await?;
        }
        Some(ServerCommand::Backup) => println!("{}", admin.back_up().await?),
        Some(ServerCommand::Backups { location, output }) => backup::list(&location, &dir, output).await?,
        Some(ServerCommand::Restore(flags)) => backup::restore(flags, &dir).await?,
        Some(ServerCommand::ImportSnapshot(flags)) => etcd_snapshot::import(*flags, &dir).await?,
        Some(ServerCommand::ExportSnapshot(flags)) => etcd_snapshot::export(flags, &dir).await?,
        Some(ServerCommand::VerifyBackup(flags)) => backup::verify(flags, &dir).await?,
        Some(ServerCommand::Reset { no_copy }) => backup::reset(&dir, !no_copy).await?,
        Some(ServerCommand::Revert { folder }) => backup::revert(&folder, &dir)?,
        Some(ServerCommand::Health) => admin.health().await?.iter().for_each(|task| println!("{task}: ok")),
        Some(ServerCommand::LogLevel(flags)) => log::level(&admin, flags).await?,
        Some(ServerCommand::RepairCertificates(files)) => keys::repair_certificates(&dir, &files).await?,
    }
    Ok(())
}

fn print_servers(status: ClusterStatus) {
    let mut table = output::table(["NAME", "ROLE", "READY", "URL", "VERSION", "CERTIFICATES UNTIL"]);
    for server in status.servers {
        let ready = if server.ready { "yes" } else { "no" }.to_string();
        // A custom CA can end before the certificates that it has signed. Both times are in UTC, and sort as text.
        let end = server.certificates_expire.min(status.ca_expires.clone());
        table.add_row([server.name, server.role, ready, server.url, server.version, end]);
    }
    println!("{table}");
    status.rotation.iter().for_each(keys::print_rotation);
}
