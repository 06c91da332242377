//! Creates a cluster that is ready for tests, for `kelson cluster create` and `kind`.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kelson_clusters::cluster::version::Version;
use kelson_clusters::test_cluster::TestProfile;
use kelson_commands::region::{ClusterConfig, Clusters, node_count, plain_version};
use kelson_kubectl::kubeconfig::{self, SearchPath};
use kelson_kubectl::manifest::{self, Manifest};
use kelson_process::progress::{self, Progress};
use kelson_process::{listen, shutdown};
use serde_json::Value;

use crate::component_flags::FlaggedSettings;
use crate::images::{self, ImageSource};
use crate::node_programs;

/// Time between two counts of the nodes of a new cluster, and the time that each node adds: a count lists all of them.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
const COUNT_INTERVAL_PER_NODE: Duration = Duration::from_millis(2);

/// What is to be created. All files are read and checked before anything starts.
pub struct Creation {
    name: String,
    document: Value,
    profile: TestProfile,
    images: Vec<PathBuf>,
    manifests: Vec<Manifest>,
    kubeconfig: Option<PathBuf>,
    replaces_context: bool,
    is_retained: bool,
    begun: Instant,
}

/// The settings of the simulation, and the objects of the files.
fn read_manifests(config: &ClusterConfig) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    if let Some(section) = &config.setup.simulation {
        let object = kelson_nodesim::simulation_config_map(section).map_err(anyhow::Error::msg)?;
        manifests.push(Manifest { file: "simulation".into(), object });
    }
    for path in &config.file.manifests {
        let read = manifest::read(path)?;
        ensure!(!read.is_empty(), "{} has no objects", path.display());
        manifests.extend(read);
    }
    Ok(manifests)
}

impl Creation {
    /// A cluster without a context. `is_retained`: it stays if it refuses an image or a manifest.
    pub fn new(name: &str, mut config: ClusterConfig, is_retained: bool) -> Result<Creation> {
        let begun = Instant::now();
        // Mistakes in the file come before what the machine lacks.
        config.document()?;
        kelson_vm::check_profile(&config.profile)?;
        let manifests = read_manifests(&config)?;
        for archive in &config.setup.images {
            ensure!(archive.is_file(), "the archive of images {} does not exist", archive.display());
        }

        let asked = config.file.kubernetes_version.as_deref().map_or("", plain_version);
        let mut version = Version::resolve_for_tests(asked)?;
        if config.profile.has_real_nodes() {
            version = node_programs::choose(&mut config.profile, asked)?;
            config.file.kubernetes_version = Some(version.to_string());
        }
        let idle = FlaggedSettings::read(&config.profile, version.1)?.idle_gates();
        if !idle.is_empty() {
            eprintln!("warning: only the kubelet and kube-proxy of real nodes follow these gates: {}", idle.join(", "));
        }

        Ok(Creation {
            name: name.into(),
            document: config.document()?,
            profile: config.profile,
            images: config.setup.images,
            manifests,
            kubeconfig: None,
            replaces_context: false,
            is_retained,
            begun,
        })
    }

    /// Gives the cluster a context in this kubeconfig, or else in the user's.
    pub fn with_context_in(mut self, file: Option<&Path>) -> Result<Creation> {
        let search = SearchPath::new(file);
        self.kubeconfig = search.destination().map(PathBuf::from);
        if self.kubeconfig.is_some() {
            // An entry hides those of the same name in later files.
            for searched in search.files() {
                self.replaces_context |= kubeconfig::check_name(searched, &self.name)?;
            }
        } else {
            tracing::warn!("no context is added, because neither HOME nor KUBECONFIG names a place");
        }
        Ok(self)
    }

    /// Creates the cluster. Returns what to say about it.
    pub async fn run(&self, clusters: &Clusters<'_>) -> Result<String> {
        let name = &self.name;
        let stop = shutdown::token()?;
        let ended = stop.run_until_cancelled(self.create(clusters)).await;
        let delete = clusters.command(&format!("delete {name}"));
        ended.with_context(|| format!("interrupted; {name} may run in the background: {delete}"))?
    }

    async fn create(&self, clusters: &Clusters<'_>) -> Result<String> {
        let name = &self.name;
        let nodes = node_count(&self.document);
        ensure!(clusters.find(name).await?.is_none(), "the cluster {name} already exists");
        self.check_sockets(clusters).await?;
        eprintln!("starting the control plane and {}", progress::count(nodes, "node"));
        let mut progress = Progress::new("nodes", nodes);
        let created = tokio::select! {
            created = clusters.create_for_tests(name, &self.document, &self.profile) => created,
            never = self.count_nodes(clusters, nodes, &mut progress) => match never {},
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
            eprintln!(
                "the context {name} belonged to another cluster; the subcommand `credentials` on that cluster brings it back"
            );
        }
        Ok(ready_line(clusters, name, self.begun, self.kubeconfig.as_deref()))
    }

    /// Shows the number of registered nodes. Errors are those of a control plane that does not run yet.
    async fn count_nodes(&self, clusters: &Clusters<'_>, total: u64, progress: &mut Progress) -> Infallible {
        loop {
            tokio::time::sleep(COUNT_INTERVAL + COUNT_INTERVAL_PER_NODE * u32::try_from(total).unwrap_or(0)).await;
            if let Ok(access) = clusters.access(&self.name).await
                && let Ok(count) = access.node_count().await
            {
                progress.set(count.min(total));
            }
        }
    }

    /// The region would retry a port that is taken for half a minute.
    async fn check_sockets(&self, clusters: &Clusters<'_>) -> Result<()> {
        let ip = self.profile.api_server_address.unwrap_or(Ipv4Addr::LOCALHOST);
        listen::on((ip, 0).into(), "apiServerAddress")?;
        let api = self.profile.api_server_port.map(|port| (ip, port.get()).into());
        let _held = api.map(|address| listen::on(address, "apiServerPort")).transpose()?;
        if self.profile.has_real_nodes() {
            kelson_vm::check_sockets(&self.profile, &clusters.session.folder.join("clusters")).await?;
        }
        Ok(())
    }

    /// The context comes last, so that a failure leaves the kubeconfig as it is.
    async fn prepare(&self, clusters: &Clusters<'_>) -> Result<()> {
        for archive in &self.images {
            let loaded = images::load(clusters, &self.name, &ImageSource::Archive(archive.clone()), &[]).await;
            eprintln!("loaded {}", loaded.with_context(|| archive.display().to_string())?.images.join(", "));
        }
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
pub fn ready_line(clusters: &Clusters<'_>, name: &str, begun: Instant, kubeconfig: Option<&Path>) -> String {
    let ready = format!("{name} is ready after {:.1} s", begun.elapsed().as_secs_f32());
    match kubeconfig {
        Some(file) => format!("{ready}; it is the current context in {}", file.display()),
        None => format!("{ready}; reach it with: {}", clusters.command(&format!("credentials {name}"))),
    }
}
