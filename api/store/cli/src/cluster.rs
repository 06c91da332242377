//! `kelson-store cluster`: members with automatic membership, as the Helm chart runs them.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use kelson_etcd::membership::Peers;
use kelson_etcd::{PeerDial, PeerTls};
use kelson_process::interval;
use kelson_snapshot::file::Sum;
use kelson_store::Restore;
use tokio::time::sleep;

use crate::snapshot::{PointOptions, restore_from};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Clients may have seen revisions that a backup lacks. etcd's manual recommends this distance.
const REVISION_BUMP: u64 = 1_000_000_000;

#[derive(Args)]
pub struct RunOptions {
    /// Begin a new cluster with this snapshot, or with --key-file this continuous backup. It is not used while any
    /// member has data.
    #[arg(long, value_name = "LOCATION")]
    restore_from: Option<PathBuf>,
    /// File with the key of the continuous backup.
    #[arg(long, value_name = "FILE", requires = "restore_from")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    point: PointOptions,
    /// etcd's flags. --initial-cluster lists all members, and --initial-cluster-state=existing forbids a new cluster.
    #[arg(last = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

/// The variables are those of a member, so that the commands need no flags in its container.
#[derive(Args)]
struct PeerConnection {
    /// A certificate that the members accept from each other.
    #[arg(long, env = "ETCD_PEER_CERT_FILE", value_name = "FILE")]
    #[arg(requires_all = ["peer_key_file", "peer_trusted_ca_file"])]
    peer_cert_file: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long, env = "ETCD_PEER_KEY_FILE", value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// CA of the members' certificates.
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE", value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Time to wait for the result.
    #[arg(long, default_value = "1m", value_name = "DURATION", value_parser = interval::parse_positive)]
    timeout: Duration,
}

#[derive(Args)]
pub struct WaitOptions {
    /// The members to ask.
    #[arg(long, env = "ETCD_INITIAL_CLUSTER", value_name = "NAME=URL,...")]
    members: String,
    #[command(flatten)]
    connection: PeerConnection,
}

#[derive(Args)]
pub struct ShrinkOptions {
    /// The members to keep.
    #[arg(long, value_name = "NAME=URL,...")]
    to: String,
    /// Contact the cluster only if the variable ETCD_INITIAL_CLUSTER lists a member that is not kept.
    #[arg(long)]
    if_needed: bool,
    #[command(flatten)]
    connection: PeerConnection,
}

#[derive(Args)]
pub struct RecoverOptions {
    /// The peer URL of the member that still has data.
    #[arg(long, env = "ETCD_INITIAL_ADVERTISE_PEER_URLS", value_name = "URL")]
    peer_url: String,
    #[command(flatten)]
    connection: PeerConnection,
}

impl PeerConnection {
    fn to(&self, urls: Vec<String>) -> Result<Peers> {
        let identity = self.peer_cert_file.clone().zip(self.peer_key_file.clone());
        let tls = self.peer_trusted_ca_file.clone().map(|file| PeerTls { identity, authority: Some(file) });
        Ok(Peers::new(Arc::new(PeerDial::new(tls)?), urls))
    }
}

/// Runs a member, which has a runtime and a log of its own.
pub fn run(program: &str, options: RunOptions) -> ExitCode {
    let RunOptions { restore_from: location, key_file, point, flags } = options;
    let restore = location.map(|location| -> Restore {
        Box::new(move |config| {
            let (location, key_file, point) = (location.clone(), key_file.clone(), point.clone());
            Box::pin(async move {
                let restored = restore_from(location, key_file, &point, Sum::Needed, config, REVISION_BUMP).await;
                restored.map_err(|error| format!("--restore-from: {error:#}"))
            })
        })
    });
    kelson_store::with_automatic_membership(program, &flags, kelson_allocator::use_small_pages, restore)
}

pub async fn wait(WaitOptions { members, connection }: WaitOptions) -> Result<()> {
    let urls = kelson_store::peer_urls(&members).map_err(|why| anyhow!("--members: {why}"))?;
    let peers = connection.to(urls.clone())?;
    let started = Instant::now();
    loop {
        for url in &urls {
            if peers.is_healthy(url).await {
                println!("the cluster has a quorum");
                return Ok(());
            }
        }
        ensure!(started.elapsed() < connection.timeout, "the cluster has no quorum yet: see the logs of its members");
        sleep(RETRY_INTERVAL).await;
    }
}

pub async fn shrink(options: ShrinkOptions) -> Result<()> {
    let urls = |list: &str, flag: &str| kelson_store::peer_urls(list).map_err(|why| anyhow!("{flag}: {why}"));
    let keep = urls(&options.to, "--to")?;
    ensure!(!keep.is_empty(), "--to names no member");
    let previous = std::env::var("ETCD_INITIAL_CLUSTER").unwrap_or_default();
    if options.if_needed && urls(&previous, "ETCD_INITIAL_CLUSTER")?.iter().all(|url| keep.contains(url)) {
        println!("no member has to be removed");
        return Ok(());
    }

    let peers = options.connection.to(keep)?;
    let started = Instant::now();
    while let Err(error) = peers.shrink().await {
        if started.elapsed() > options.connection.timeout {
            return Err(error).context("cannot remove the other members, so keep them running");
        }
        sleep(RETRY_INTERVAL).await;
    }
    println!("the other members are removed; stop them within 10 minutes, or they join again");
    Ok(())
}

pub async fn recover(RecoverOptions { peer_url, connection }: RecoverOptions) -> Result<()> {
    let peers = connection.to(vec![peer_url.clone()])?;
    peers.recover(&peer_url).await?;
    let started = Instant::now();
    while !peers.is_healthy(&peer_url).await {
        ensure!(started.elapsed() < connection.timeout, "the member has not started again yet: see its log");
        sleep(RETRY_INTERVAL).await;
    }
    println!("the cluster continues with the data of {peer_url}");
    Ok(())
}
