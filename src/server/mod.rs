//! `kelson server`: a server of a cluster on your own machines, and the commands that manage the servers.

mod backup;
pub mod config_file;
mod run;
mod upgrade;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use kelson_common::umask;
use kelson_server::{AdminClient, ClusterStatus, DataDir, RotationKind, RotationStatus};

use crate::interval;
use crate::output::{self, OutputFormat};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Server {
    #[command(subcommand)]
    command: Option<ServerCommand>,
    /// YAML file whose keys are these flags; the command line has priority [default: /etc/kelson/server.yaml].
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where the server keeps the store, the keys and its node.
    #[arg(long, global = true, default_value = "/var/lib/kelson/server", value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    flags: run::ServerFlags,
}

/// Commands that run on a server.
#[derive(Subcommand)]
enum ServerCommand {
    /// Print the token with which other servers join. A restore needs it, too.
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
    /// Replace the CAs, the key that encrypts Secrets, or the token of servers, while the cluster runs.
    Rotate {
        #[arg(value_name = "WHAT", value_parser = rotation_kinds())]
        kind: RotationKind,
        /// How long to wait for the end. The servers continue after that.
        #[arg(long, default_value = "30m", value_name = "DURATION", value_parser = interval::parse)]
        timeout: Duration,
    },
    /// Upgrade all servers and then all workers over SSH, one at a time and with drains. Stops at the first failure.
    Upgrade(Box<upgrade::UpgradeFlags>),
    /// Make a backup now, and print its name.
    Backup,
    /// List the backups at a location.
    Backups {
        #[command(flatten)]
        location: backup::BackupLocation,
        #[arg(long, short = 'o', value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Make the data of a cluster's first server from a backup, after all servers are lost or stopped.
    Restore(backup::RestoreFlags),
    /// Make this stopped server the only one of its cluster, after most servers are lost for good.
    Reset,
    /// Repair the certificates and the kubeconfig of this stopped server: expired, not yet valid, missing or damaged.
    RepairCertificates,
}

fn rotation_kinds() -> impl TypedValueParser<Value = RotationKind> {
    PossibleValuesParser::new(["ca", "encryption-key", "token"]).try_map(|name| RotationKind::parse(&name).ok_or(name))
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
        Some(ServerCommand::Rotate { kind, timeout }) => {
            admin.rotate(kind, timeout, print_rotation).await?;
            println!("rotated the {}", kind.name());
        }
        Some(ServerCommand::Upgrade(flags)) => Box::pin(upgrade::run(*flags, &dir)).await?,
        Some(ServerCommand::Backup) => println!("{}", admin.back_up().await?),
        Some(ServerCommand::Backups { location, output }) => backup::list(&location, &dir, output).await?,
        Some(ServerCommand::Restore(flags)) => backup::restore(flags, &dir).await?,
        Some(ServerCommand::Reset) => {
            kelson_server::reset(&dir).await?;
            println!("this is the only server now: start it; on the others, delete store/ and member.json, and join");
        }
        Some(ServerCommand::RepairCertificates) => repair_certificates(&dir).await?,
    }
    Ok(())
}

async fn repair_certificates(dir: &DataDir) -> Result<()> {
    umask::set_private();
    let repaired = kelson_server::repair_certificates(dir).await?;

    println!("the certificates and {} are valid: start this server", dir.admin_kubeconfig().display());
    if repaired.has_renewed_cas {
        println!(
            "the CAs have new certificates for the same keys: run this command on the other servers, too; after the \
             start, copy the kubeconfig again, and let workers that stay NotReady join again with a new token"
        );
    }
    Ok(())
}

fn print_servers(status: ClusterStatus) {
    let mut table = output::table(["NAME", "ROLE", "READY", "URL", "VERSION", "CERTIFICATES UNTIL"]);
    for server in status.servers {
        let ready = if server.ready { "yes" } else { "no" }.to_string();
        table.add_row([server.name, server.role, ready, server.url, server.version, server.certificates_expire]);
    }
    println!("{table}");
    status.rotation.iter().for_each(print_rotation);
}

fn print_rotation(RotationStatus { kind, step, waits_for }: &RotationStatus) {
    let waiting = if waits_for.is_empty() { String::new() } else { format!(", waiting for {}", waits_for.join(", ")) };
    println!("rotation of the {}: step {step} of 3{waiting}", kind.name());
}
