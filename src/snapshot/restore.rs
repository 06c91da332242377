//! `kelson snapshot restore`.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::Args;
use kelson_bolt::Db;
use kelson_common::umask;
use kelson_etcd::backup::{self, Restored};
use kelson_raft::{Config, DataImport};
use tokio::task::spawn_blocking;

use super::continuous::PointOptions;
use super::file::{self, Sum};
use super::target::TargetMember;
use crate::progress::Progress;

#[derive(Args)]
pub struct RestoreOptions {
    /// The snapshot, or with --key-file the folder or s3:// URL of a continuous backup.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// File with the key of the continuous backup.
    #[arg(long, value_name = "FILE", conflicts_with = "skip_hash_check")]
    pub key_file: Option<PathBuf>,
    #[command(flatten)]
    pub point: PointOptions,
    #[command(flatten)]
    pub target: TargetMember,
    /// Take the file without a checksum, as a copy of an etcd's `member/snap/db` has none.
    // With a value too, as etcdutl's switches: --skip-hash-check=true.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t, default_missing_value = "true", hide_default_value = true)]
    pub skip_hash_check: bool,
    /// Begin so many revisions later than the snapshot: no client that has seen newer ones meets them again.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub bump_revision: u64,
    /// Make all history before the revision after the bump unreadable, so that watches notice.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t, default_missing_value = "true", hide_default_value = true)]
    pub mark_compacted: bool,
    /// Memory that bbolt maps at first; there is no bbolt, and it changes nothing.
    #[arg(long, value_name = "BYTES", hide = true)]
    pub initial_memory_map_size: Option<u64>,
}

/// Checks the snapshot and makes a data directory of it.
pub async fn run(options: RestoreOptions) -> Result<()> {
    if (options.bump_revision > 0) != options.mark_compacted {
        bail!("--bump-revision N and --mark-compacted need each other");
    }
    if options.initial_memory_map_size.is_some() {
        eprintln!("--initial-memory-map-size has no effect: there is no bbolt here");
    }
    let config = options.target.config()?;
    let location = options.file.to_string_lossy();
    if let Some(key_file) = &options.key_file {
        umask::set_private();
        let directory = DataImport::begin(config).context("--data-dir")?;
        let db = Db::of(options.point.extract(&location, key_file).await?.file, &options.file)?;
        return spawn_blocking(move || import(&db, directory, options.bump_revision)).await?;
    }
    if options.file.is_dir() || location.starts_with("s3://") {
        bail!("{location} is no snapshot file: a continuous backup needs --key-file");
    }
    let sum = if options.skip_hash_check { Sum::Ignored } else { Sum::Needed };
    spawn_blocking(move || into(&file::open(&options.file, sum)?, config, options.bump_revision)).await?
}

/// Makes a data directory of a backend file, and says what is in it.
pub fn into(db: &Db, config: Config, bump: u64) -> Result<()> {
    umask::set_private();
    import(db, DataImport::begin(config).context("--data-dir")?, bump)
}

/// Fills a new data dir from `db`, and reports what it holds.
pub fn import(db: &Db, founding: DataImport, bump: u64) -> Result<()> {
    let folder = founding.path();
    let mut progress = Progress::bytes("restoring", db.size());
    let restored = backup::restore(db, founding, bump, |bytes| progress.set(bytes))?;
    progress.finish();
    report(&restored, &folder);
    Ok(())
}

/// Prints what a data directory holds now.
pub fn report(restored: &Restored, folder: &std::path::Path) {
    let Restored { revision, compacted, writes, leases, users, roles, alarms } = restored;
    let history = if *compacted > 0 { format!("history since {compacted}") } else { "all of its history".to_owned() };
    println!(
        "{} holds revision {revision} with {history}: {writes} writes, {leases} leases, {users} users, {roles} roles",
        folder.display()
    );
    if *alarms > 0 {
        println!("{alarms} alarms stand, as in the store that this came from; `etcdctl alarm disarm` ends them");
    }
}
