//! The commands for a running `kelson migrate --follow`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use kelson_follow::migration::{self, CutOver, CutOverReport};
use kelson_process::{interval, progress};

use crate::output::{self, OutputFormat};

#[derive(Subcommand)]
pub enum FollowCommand {
    /// Show the phase and the lag of a member that follows an etcd. Fails if the copy has diverged or is stuck.
    Status(RunningMember),
    /// Compare the copy with etcd, stop etcd's writes, and serve in its place. etcd loses its members and its quorum.
    CutOver(CutOverFlags),
}

#[derive(Args)]
pub struct CutOverFlags {
    #[command(flatten)]
    member: RunningMember,
    /// Let etcd go on if its last changes are not copied and compared within this time.
    #[arg(long, default_value = "1500ms", value_name = "DURATION", value_parser = interval::parse_positive)]
    max_pause: Duration,
    /// Leave etcd its members. It refuses writes, but answers reads with old data until you stop it.
    #[arg(long)]
    keep_etcd: bool,
    /// Complete an interrupted cut-over although etcd does not answer. Writes that it has taken since are lost.
    #[arg(long, conflicts_with_all = ["keep_etcd", "max_pause", "ignore_clients", "ignore_settings", "discard_v2_keys"])]
    etcd_is_gone: bool,
    /// Go on although clients are connected to etcd itself, or may be. They lose their store.
    #[arg(long)]
    ignore_clients: bool,
    /// Go on although the new members have lower limits or less access control than etcd.
    #[arg(long)]
    ignore_settings: bool,
    /// Go on although etcd has keys of the API v2. They are not copied.
    #[arg(long)]
    discard_v2_keys: bool,
}

#[derive(Args)]
pub struct RunningMember {
    /// The data directory of the member on this machine.
    #[arg(long, default_value = "default.etcd", value_name = "DIR")]
    data_dir: PathBuf,
    /// How to print the result.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
}

pub async fn run(command: FollowCommand) -> Result<()> {
    match command {
        FollowCommand::Status(member) => status(member).await,
        FollowCommand::CutOver(flags) => {
            let mut request = CutOver::default();
            request.max_pause = flags.max_pause;
            request.keeps_etcd = flags.keep_etcd;
            request.is_etcd_gone = flags.etcd_is_gone;
            request.ignores_clients = flags.ignore_clients;
            request.ignores_settings = flags.ignore_settings;
            request.discards_v2_keys = flags.discard_v2_keys;

            let work = request.run(&flags.member.data_dir);
            let report = progress::during("comparing and cutting over", work).await?;
            let CutOverReport { revision, compared_keys, pause_seconds, .. } = report;
            let keys = progress::count(compared_keys, "key");
            let next = report.warning.as_deref().unwrap_or("etcd has no quorum any more: stop its members");
            let text = format!(
                "Kelson serves from revision {revision}: compared {keys}, paused for {pause_seconds:.2} s\n{next}"
            );
            let text = [&[text][..], &report.notes].concat().join("\n");
            output::print(&serde_json::to_value(&report)?, text, flags.member.output)
        }
    }
}

async fn status(member: RunningMember) -> Result<()> {
    let status = migration::status(&member.data_dir).await?;
    let document = serde_json::to_value(&status)?;
    let has_failed = status.has_failed();
    let mut table = output::table(["PHASE", "COORDINATOR", "REVISION", "BEHIND", "LAG", "VOTERS", "RELAYED"]);
    table.add_row([
        status.phase,
        status.coordinator,
        status.revision.to_string(),
        status.etcd_revision.map_or("-".into(), |etcd| (etcd - status.revision).to_string()),
        status.lag_seconds.map_or("-".into(), |lag| format!("{lag:.1} s")),
        format!("{}/{}", status.voters, status.members),
        status.relayed_connections.to_string(),
    ]);
    let error = status.error.map(|error| format!("\n{error}")).unwrap_or_default();
    output::print(&document, format!("{table}{error}"), member.output)?;
    ensure!(!has_failed, "the copy is not ready for a cut-over");
    Ok(())
}
