//! `kelson migrate`: a data directory from an etcd.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{ArgGroup, Args};
use kelson_snapshot::migrate::{from_directory, from_running_with};
use tokio::task::block_in_place;

use super::connection::ConnectionOptions;
use super::follow::{self, FollowCommand};
use super::target::TargetMember;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group = ArgGroup::new("member").args(["follow", "to"]))]
pub struct MigrateOptions {
    #[command(subcommand)]
    command: Option<FollowCommand>,
    /// Run a member that follows the etcd and relays clients to it, until `kelson migrate cut-over`.
    #[arg(long, conflicts_with = "from_wal_dir")]
    pub follow: bool,
    /// The source etcd: one or more endpoints, tried in order, or the data directory of a stopped etcd.
    #[arg(long, required_unless_present = "to", value_name = "URL|DIR", value_delimiter = ',')]
    pub from: Vec<String>,
    /// Run an existing member so that `kelson migrate back` can make it relay to the etcd at these endpoints.
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["from", "from_wal_dir", "discard_v2_keys"])]
    to: Vec<String>,
    /// The `--wal-dir` of the stopped etcd, if it had one.
    #[arg(long, value_name = "DIR")]
    pub from_wal_dir: Option<PathBuf>,
    /// Continue even if etcd has v2 API keys, which are not copied.
    #[arg(long, conflicts_with = "follow")]
    pub discard_v2_keys: bool,
    /// If the user may not take a snapshot, copy only keys and leases. The copy then has authentication disabled.
    #[arg(long, conflicts_with_all = ["follow", "to"])]
    discard_auth: bool,
    #[command(flatten)]
    pub connection: ConnectionOptions,
    #[command(flatten)]
    pub target: TargetMember,
    /// With --follow or --to: the flags of `kelson store` for this member.
    #[arg(last = true, requires = "member", value_name = "FLAGS")]
    store_flags: Vec<String>,
}

impl MigrateOptions {
    /// Whether the command is a member of a store.
    pub fn runs_member(&self) -> bool {
        self.follow || !self.to.is_empty()
    }

    /// Runs `kelson migrate --follow` or `--to`. The member has a runtime and a log of its own.
    pub fn run_member(&self, program: &str) -> Result<ExitCode> {
        let source = match self.follow {
            true => self.connection.to(&self.from, "--from").source()?,
            false => self.connection.to(&self.to, "--to").source()?.into_target(),
        };
        let flags = [self.target.store_flags(), self.store_flags.clone()].concat();
        Ok(kelson_store::follow(program, &flags, kelson_allocator::use_small_pages, &source))
    }
}

/// Runs `kelson migrate`.
pub async fn run(options: MigrateOptions) -> Result<()> {
    if let Some(command) = options.command {
        return follow::run(command).await;
    }
    let config = options.target.config()?;
    kelson_common::umask::set_private();
    if let [from] = &options.from[..]
        && Path::new(from).is_dir()
    {
        let wal_dir = options.from_wal_dir.as_deref();
        return block_in_place(|| from_directory(from.as_ref(), wal_dir, config, options.discard_v2_keys));
    }
    let etcd = options.connection.to(&options.from, "--from");
    from_running_with(&etcd, config, options.discard_v2_keys, options.discard_auth).await
}
