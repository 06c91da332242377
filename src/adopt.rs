//! The flags of `kelson adopt`.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use kelson_install::Destination;
use kelson_install::adopt::{self, AdoptOptions, Risk};
use kelson_process::interval;

use crate::ssh::{SshFlags, named_destination};

#[derive(Args)]
pub struct AdoptFlags {
    /// Any control plane machine [default: this one].
    #[arg(value_name = "[USER@]HOST")]
    machine: Option<Destination>,
    /// Rehearse on a copy of the data and print the report, without changing anything.
    #[arg(long, conflicts_with = "revert")]
    dry_run: bool,
    /// Revert to etcd and the upstream components, keeping all writes.
    #[arg(long)]
    revert: bool,
    /// Timeout for each step: a pod becoming ready, the rehearsal, and the copy of etcd.
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = interval::parse_positive)]
    ready_timeout: Duration,
    /// Abort the cut-over if it pauses writes for longer than this.
    #[arg(long, default_value = "1500ms", value_name = "DURATION", value_parser = interval::parse_positive)]
    max_pause: Duration,
    /// Cut over even if etcd has clients other than the API servers. They get errors until the store takes its port.
    #[arg(long, conflicts_with = "revert")]
    ignore_clients: bool,
    /// Continue despite these blockers of the report: disruption, managed or unrehearsed.
    #[arg(long, value_name = "RISK", value_delimiter = ',', conflicts_with = "revert")]
    accept: Vec<Risk>,
    /// SSH address of a machine [default: the address of its etcd member].
    #[arg(long, value_name = "NAME=[USER@]HOST", value_parser = named_destination)]
    host: Vec<(String, Destination)>,
    #[command(flatten)]
    ssh: SshFlags,
    /// One operation on this machine: started by `kelson adopt`.
    #[arg(long, hide = true, value_name = "REQUEST")]
    on_machine: Option<String>,
}

pub async fn run(flags: AdoptFlags) -> Result<()> {
    let AdoptFlags {
        machine,
        dry_run,
        revert,
        ready_timeout,
        max_pause,
        ignore_clients,
        accept,
        host,
        ssh,
        on_machine,
    } = flags;
    if let Some(request) = on_machine {
        return adopt::on_machine(request).await;
    }
    let ssh = ssh.into();
    let options = AdoptOptions { machine, dry_run, revert, ready_timeout, max_pause, ignore_clients, host, ssh };
    adopt::run_accepting(options, accept).await
}
