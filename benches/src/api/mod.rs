//! `kelson bench api`: the API server beside a kube-apiserver, on the same work in one run.
//!
//! Both are processes under the name and with the flags of kube-apiserver, each on a store of its own, driven by one
//! load generator. CPU and memory are the kernel's accounting of the API server's process alone.

mod control_plane;
mod load;
mod measure;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

pub use self::control_plane::IssueCredentials;
use self::control_plane::{Programs, Side};
use self::measure::{Sizes, WORKLOADS};
use crate::report::comparison::{Comparison, Report};
use crate::report::figures::Figures;

/// Options of `kelson bench api`.
#[derive(Args)]
pub struct ApiBench {
    /// A kube-apiserver to compare with; without it, our side alone is measured.
    #[arg(long, value_name = "BINARY")]
    peer: Option<PathBuf>,
    /// The kelson to measure [default: this program].
    #[arg(long, value_name = "BINARY")]
    server: Option<PathBuf>,
    /// An etcd for both API servers [default: the store of this program].
    #[arg(long, value_name = "BINARY")]
    etcd: Option<PathBuf>,
    /// Pods in the cluster.
    #[arg(long, default_value_t = 5_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pods: u32,
    /// Watches of all pods.
    #[arg(long, default_value_t = 200, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    watchers: u32,
    /// Seconds of each workload.
    #[arg(long, default_value_t = 5, value_name = "S", value_parser = clap::value_parser!(u32).range(1..=3_600))]
    seconds: u32,
    /// How often the sides take turns.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    alternations: u32,
    /// How to print the result.
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
}

/// How to print the result.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Table,
    Json,
}

/// Runs the comparison and prints it. `stop` interrupts it.
///
/// # Errors
/// If a server cannot be started or misbehaves; nothing is printed then.
pub async fn run(options: ApiBench, credentials: IssueCredentials, stop: CancellationToken) -> Result<()> {
    compare(options, credentials, stop).await
}

/// Boxed, so that only this crate compiles it.
#[inline(never)]
fn compare(
    options: ApiBench,
    credentials: IssueCredentials,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let own = std::env::current_exe().context("this program's path")?;
        let store = options.etcd.clone().unwrap_or_else(|| own.clone());
        let ours = Side::new("kelson", options.server.as_deref().unwrap_or(&own), &store).context("--server")?;
        let peer =
            options.peer.as_deref().map(|program| Side::new("kube-apiserver", program, &store).context("--peer"));
        let sides: Vec<Side> = [Some(ours), peer.transpose()?].into_iter().flatten().collect();
        let sizes = Sizes {
            pods: options.pods,
            watchers: options.watchers as usize,
            time: Duration::from_secs(options.seconds.into()),
        };
        let mut found: Vec<Vec<Vec<Figures>>> = vec![vec![Vec::new(); sides.len()]; WORKLOADS.len()];
        for turn in 1..=options.alternations {
            for (at, side) in sides.iter().enumerate() {
                eprintln!("{} {turn}/{}", side.name, options.alternations);
                let programs = Programs::start(side, credentials).await.with_context(|| side.name.to_owned())?;
                let measured = tokio::select! {
                    measured = measure::all(&programs, sizes) => measured.with_context(|| side.name.to_owned())?,
                    () = stop.cancelled() => anyhow::bail!("interrupted"),
                };
                for (runs, figures) in found.iter_mut().zip(measured) {
                    runs[at].push(figures);
                }
                programs.end().await.with_context(|| side.name.to_owned())?;
            }
        }
        let comparisons =
            WORKLOADS.into_iter().zip(found).map(|((name, about), sides)| Comparison { name, about, sides });
        let report = Report {
            sides: sides.iter().map(|side| (side.name.to_owned(), side.version.clone())).collect(),
            comparisons: comparisons.collect(),
        };
        match options.output {
            Format::Json => println!("{}", serde_json::to_string_pretty(&report.json())?),
            Format::Table => println!("{}", report.table()),
        }
        Ok(())
    })
}
