//! The flags `--backup-*`, and the commands of `kelson server` that list and restore backups.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use clap::Args;
use kelson_backup::{BackupSource, Repository};
use kelson_common::cron::CronSchedule;
use kelson_common::umask;
use kelson_server::{AdminClient, BackupSettings, DataDir};
use kelson_wire::kube::timestamp;
use serde_json::json;

use crate::output::{self, OutputFormat};

#[derive(Args)]
pub struct BackupLocation {
    /// A folder, or s3://BUCKET/PREFIX?endpoint=URL&region=NAME with keys in AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY [default: backups in the data directory].
    #[arg(long, value_name = "LOCATION")]
    backup_location: Option<String>,
}

impl BackupLocation {
    fn or_default(&self, dir: &DataDir) -> String {
        self.backup_location.clone().unwrap_or_else(|| dir.backups().to_string_lossy().into())
    }

    fn repository(&self, dir: &DataDir) -> Result<Repository> {
        Repository::new(&self.or_default(dir)).context("--backup-location")
    }
}

#[derive(Args)]
pub struct BackupFlags {
    #[command(flatten)]
    location: BackupLocation,
    /// When this server makes a backup: a cron schedule in UTC, `@every 6h`, or `never`.
    #[arg(long, default_value = "0 */12 * * *", value_name = "SCHEDULE")]
    backup_schedule: String,
    /// Number of this server's backups to keep.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    backup_retention: u16,
}

impl BackupFlags {
    pub fn settings(&self, dir: &DataDir) -> Result<BackupSettings> {
        let schedule = (self.backup_schedule != "never").then(|| CronSchedule::parse(&self.backup_schedule));
        Ok(BackupSettings {
            repository: Arc::new(self.location.repository(dir)?),
            schedule: schedule.transpose().context("--backup-schedule")?,
            retention: self.backup_retention.into(),
        })
    }
}

#[derive(Args)]
pub struct RestoreFlags {
    /// A backup file, or a location whose newest backup is taken [default: --backup-location].
    #[arg(value_name = "BACKUP")]
    source: Option<String>,
    #[command(flatten)]
    location: BackupLocation,
    /// What `kelson server token` printed at the time of the backup [default: the token in the data directory].
    #[arg(long, env = "KELSON_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    token: Option<String>,
    /// File with that token. It has priority over --token.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Delete the cluster's data in the data directory, once the backup is verified.
    #[arg(long)]
    replace: bool,
}

/// `kelson server restore`.
pub async fn restore(flags: RestoreFlags, dir: &DataDir) -> Result<()> {
    umask::set_private();
    let token = match (flags.token_file, flags.token) {
        (Some(file), _) => std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?,
        (None, Some(token)) => token,
        (None, None) => {
            AdminClient(dir.clone()).token().ok().context("a backup needs its server token: set --token")?
        }
    };
    let source = BackupSource::new(&flags.source.unwrap_or_else(|| flags.location.or_default(dir)))?;
    let name = kelson_server::restore(dir, &source, &token.parse()?, flags.replace).await?;
    println!("restored {name}\nstart this server; on the others, delete store/ and member.json, and join again");
    Ok(())
}

/// `kelson server backups`.
pub async fn list(location: &BackupLocation, dir: &DataDir, format: OutputFormat) -> Result<()> {
    let mut table = output::table(["NAME", "TIME", "BYTES"]);
    let mut listed = Vec::new();
    for backup in location.repository(dir)?.list().await? {
        let time = timestamp::from_unix(backup.name.time, 0).map(timestamp::format).unwrap_or_default();
        let name = backup.name.to_string();
        let bytes = backup.bytes;
        listed.push(json!({"name": name, "server": backup.name.server, "time": time, "bytes": bytes}));
        table.add_row([name, time, bytes.to_string()]);
    }
    output::print(&listed.into(), table, format)
}
