//! `kelson cluster create`: a cluster that is ready for tests, from flags or a file.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use kelson_client::kubeconfig::{self, SearchPath};
use kelson_client::manifest::{self, Manifest};
use kelson_client::region::{ClusterFile, Clusters, PoolEntry, Tier, node_count};
use serde_json::Value;

use super::names;
use crate::progress::{self, Progress};
use crate::shutdown;

/// Time between two counts of the nodes of a new cluster, and the time that each node adds: a count lists all of them.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
const COUNT_INTERVAL_PER_NODE: Duration = Duration::from_millis(2);

#[derive(Args)]
pub struct Create {
    /// Name of the cluster and of its context.
    #[arg(value_parser = names::parse)]
    pub name: String,
    /// File with pools, version and manifests of the cluster, - for standard input. Flags override it.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Manifests to apply after those of --config: a file or a folder.
    #[arg(long, short = 'f', value_name = "PATH")]
    filename: Vec<PathBuf>,
    /// Region whose VM sizes and prices apply [default: westus2].
    #[arg(long, short = 'l', value_name = "NAME")]
    location: Option<String>,
    /// Number of nodes of the first pool [default: 3].
    #[arg(long, visible_alias = "nodes", value_name = "N")]
    node_count: Option<u32>,
    /// VM size of the first pool [default: chosen by the region].
    #[arg(long, value_name = "SIZE")]
    node_vm_size: Option<String>,
    /// Kubernetes version, such as 1.35 or 1.35.0 [default: chosen by the region].
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<String>,
    /// The control plane has one member in the free tier, and three in the others [default: free].
    #[arg(long, value_parser = tier_parser())]
    tier: Option<Tier>,
    /// The kubeconfig that gets the context [default: the first file of $KUBECONFIG that exists, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Change no kubeconfig.
    #[arg(long, conflicts_with = "kubeconfig")]
    no_context: bool,
    /// Keep the cluster if it refuses a manifest.
    #[arg(long)]
    retain: bool,
}

/// What is to be created. All files are read and checked before anything starts.
pub struct Creation {
    name: String,
    document: Value,
    manifests: Vec<Manifest>,
    kubeconfig: Option<PathBuf>,
    replaces_context: bool,
    is_retained: bool,
    begun: Instant,
}

/// The parser of a tier on the command line.
pub fn tier_parser() -> impl TypedValueParser<Value = Tier> {
    PossibleValuesParser::new(Tier::NAMES).try_map(|name| name.parse::<Tier>())
}

impl Creation {
    /// Reads the files that the flags name.
    pub fn read(flags: Create) -> Result<Creation> {
        let begun = Instant::now();
        let mut file = flags.config.as_deref().map(ClusterFile::read).transpose()?.unwrap_or_default();
        file.location = flags.location.or(file.location);
        file.kubernetes_version = flags.kubernetes_version.or(file.kubernetes_version);
        file.tier = flags.tier.or(file.tier);
        if file.pools.is_empty() {
            file.pools.push(PoolEntry::default());
        }
        let first = &mut file.pools[0];
        first.nodes = flags.node_count.or(first.nodes);
        first.vm_size = flags.node_vm_size.or(first.vm_size.take());
        let mut manifests = Vec::new();
        for path in file.manifests.iter().chain(&flags.filename) {
            let read = manifest::read(path)?;
            ensure!(!read.is_empty(), "{} has no objects", path.display());
            manifests.extend(read);
        }
        let search = SearchPath::new(flags.kubeconfig.as_deref());
        let kubeconfig = search.destination().filter(|_| !flags.no_context).map(PathBuf::from);
        let mut replaces_context = false;
        if kubeconfig.is_some() {
            // An entry hides those of the same name in later files.
            for searched in search.files() {
                replaces_context |= kubeconfig::check_name(searched, &flags.name)?;
            }
        } else if !flags.no_context {
            tracing::warn!("no context is added, because neither HOME nor KUBECONFIG names a place");
        }
        let document = file.document()?;
        let is_retained = flags.retain;
        Ok(Creation { name: flags.name, document, manifests, kubeconfig, replaces_context, is_retained, begun })
    }

    /// Creates the cluster. Returns what to say about it.
    pub async fn run(&self, clusters: &Clusters<'_>) -> Result<String> {
        let name = &self.name;
        let stop = shutdown::token()?;
        let ended = stop.run_until_cancelled(self.create(clusters)).await;
        ended.with_context(|| format!("interrupted; {name} may run in the background: kelson cluster delete {name}"))?
    }

    async fn create(&self, clusters: &Clusters<'_>) -> Result<String> {
        let name = &self.name;
        let nodes = node_count(&self.document);
        ensure!(clusters.find(name).await?.is_none(), "the cluster {name} already exists");
        eprintln!("starting the control plane and {}", progress::count(nodes, "node"));
        let mut progress = Progress::new("nodes", nodes);
        let created = tokio::select! {
            created = clusters.create(name, &self.document) => created,
            never = count_nodes(clusters, name, nodes, &mut progress) => match never {},
        };
        progress.finish();
        created?;
        if let Err(error) = self.prepare(clusters).await {
            if self.is_retained {
                return Err(error.context(format!("the cluster {name} is kept")));
            }
            eprintln!("deleting the cluster again; --retain would keep it");
            clusters.delete(name, &SearchPath::new(self.kubeconfig.as_deref())).await?;
            return Err(error);
        }
        if self.replaces_context {
            eprintln!("the context {name} belonged to another cluster; `kelson cluster credentials` brings it back");
        }
        Ok(ready_line(name, self.begun, self.kubeconfig.as_deref()))
    }

    /// The context comes last, so that a failure leaves the kubeconfig as it is.
    async fn prepare(&self, clusters: &Clusters<'_>) -> Result<()> {
        if !self.manifests.is_empty() {
            eprintln!("applying {}", progress::count(self.manifests.len() as u64, "object"));
        }
        clusters.access(&self.name).await?.prepare(&self.manifests).await?;
        match &self.kubeconfig {
            Some(file) => clusters.add_context(&self.name, file).await,
            None => Ok(()),
        }
    }
}

/// Says how long a new cluster took, and how to reach it. `kubeconfig`: the file with its context.
pub fn ready_line(name: &str, begun: Instant, kubeconfig: Option<&Path>) -> String {
    let ready = format!("{name} is ready after {:.1} s", begun.elapsed().as_secs_f32());
    match kubeconfig {
        Some(file) => format!("{ready}; it is the current context in {}", file.display()),
        None => format!("{ready}; reach it with: kelson cluster credentials {name}"),
    }
}

/// Shows the number of registered nodes. Errors are those of a control plane that does not run yet.
async fn count_nodes(
    clusters: &Clusters<'_>,
    name: &str,
    total: u64,
    progress: &mut Progress,
) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(COUNT_INTERVAL + COUNT_INTERVAL_PER_NODE * u32::try_from(total).unwrap_or(0)).await;
        if let Ok(access) = clusters.access(name).await
            && let Ok(count) = access.node_count().await
        {
            progress.set(count.min(total));
        }
    }
}
