//! The commands for a running `kelson migrate --follow`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use kelson_follow::migration::{self, CutOverReport};

use crate::output::{self, OutputFormat};
use crate::{interval, progress};

#[derive(Subcommand)]
pub enum FollowCommand {
    /// The phase and the lag of a member that follows an etcd.
    Status(RunningMember),
    /// Compare the copy with etcd, stop etcd's writes, and serve in its place. etcd loses its members and its quorum.
    CutOver {
        #[command(flatten)]
        member: RunningMember,
        /// Let etcd go on if its last changes are not copied and compared within this time.
        #[arg(long, default_value = "1500ms", value_name = "DURATION", value_parser = interval::parse_positive)]
        max_pause: Duration,
        /// Leave etcd its members. It refuses writes, but answers reads with old data until you stop it.
        #[arg(long)]
        keep_etcd: bool,
        /// Complete an interrupted cut-over although etcd does not answer. Writes that it has taken since are lost.
        #[arg(long, conflicts_with_all = ["keep_etcd", "max_pause"])]
        etcd_is_gone: bool,
    },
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
        FollowCommand::CutOver { member, max_pause, keep_etcd, etcd_is_gone } => {
            let work = migration::cut_over(&member.data_dir, max_pause, keep_etcd, etcd_is_gone);
            let report = progress::during("comparing and cutting over", work).await?;
            let CutOverReport { revision, compared_keys, pause_seconds, .. } = report;
            let keys = progress::count(compared_keys, "key");
            let next = report.warning.as_deref().unwrap_or("etcd has no quorum any more: stop its members");
            let text = format!(
                "Kelson serves from revision {revision}: compared {keys}, paused for {pause_seconds:.2} s\n{next}"
            );
            output::print(&serde_json::to_value(&report)?, text, member.output)
        }
    }
}

async fn status(member: RunningMember) -> Result<()> {
    let status = migration::status(&member.data_dir).await?;
    let document = serde_json::to_value(&status)?;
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
    output::print(&document, format!("{table}{error}"), member.output)
}
