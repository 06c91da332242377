//! Creates a cluster that is ready for tests, for `kelson cluster create` and `kind`.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use kelson_clusters::cluster::version::Version;
use kelson_clusters::test_cluster::TestProfile;
use kelson_kubectl::kubeconfig::{self, SearchPath};
use kelson_kubectl::manifest::{self, Manifest};
use kelson_process::progress::{self, Progress};
use kelson_process::{listen, shutdown};
use kelson_region_client::{ClusterConfig, Clusters, node_count, plain_version};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::component_flags::FlaggedSettings;
use crate::images::{self, ImageSource};
use crate::{downloads, node_programs, sudo};

/// Time between two counts of the nodes of a new cluster, and the time that each node adds: a count lists all of them.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
const COUNT_INTERVAL_PER_NODE: Duration = Duration::from_millis(2);

/// What is to be created. All files are read and checked before anything starts.
#[derive(Serialize, Deserialize)]
pub struct Creation {
    name: String,
    document: Value,
    profile: TestProfile,
    /// The profile's folders of programs that are in the caller's cache.
    cached_programs: Vec<PathBuf>,
    images: Vec<PathBuf>,
    /// Each object with its file.
    manifests: Vec<(PathBuf, Value)>,
    kubeconfig: Option<PathBuf>,
    replaces_context: bool,
    is_retained: bool,
    #[serde(skip, default = "Instant::now")]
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
        let read = manifest::read(path).map_err(|error| match path.is_file() && ClusterConfig::read(path).is_ok() {
            true => anyhow!("{error:#}; if this is a cluster file, pass it only with --config"),
            false => error,
        })?;
        ensure!(!read.is_empty(), "{} has no objects", path.display());
        manifests.extend(read);
    }
    Ok(manifests)
}

/// Leaves the mounts out whose source only root can see or create. [`Creation::check_profile`] has them.
fn check_as_caller(profile: &TestProfile) -> Result<()> {
    let mut reachable = profile.clone();
    for pool in reachable.pools.values_mut() {
        pool.mounts.retain(|mount| !sudo::is_out_of_reach(&mount.host_path));
    }
    kelson_vm::check_profile(&reachable)
}

impl Creation {
    /// A cluster without a context. `is_retained`: it stays if it refuses an image or a manifest.
    pub fn new(name: &str, mut config: ClusterConfig, is_retained: bool) -> Result<Creation> {
        let begun = Instant::now();
        // Mistakes in the file come before what the machine lacks.
        config.document()?;
        check_as_caller(&config.profile)?;
        let manifests = read_manifests(&config)?;
        for archive in &config.setup.images {
            ensure!(archive.is_file(), "the archive of images {} does not exist", archive.display());
        }

        let requested = config.kubernetes_version();
        let asked = requested.as_deref().map_or("", plain_version);
        let mut version = Version::resolve_for_tests(asked)?;
        if config.profile.has_real_nodes() {
            version = node_programs::choose(&mut config.profile, asked)?;
            config.file.kubernetes_version = Some(version.to_string());
        }
        let idle = FlaggedSettings::read(&config.profile, version.1)?.idle_gates();
        if !idle.is_empty() {
            eprintln!("warning: only the kubelet and kube-proxy of real nodes follow these gates: {}", idle.join(", "));
        }

        let mut cached_programs = config.profile.program_dirs.clone();
        cached_programs.retain(|folder| downloads::is_cached(folder));
        Ok(Creation {
            name: name.into(),
            document: config.document()?,
            profile: config.profile,
            cached_programs,
            images: config.setup.images,
            manifests: manifests.into_iter().map(|manifest| (manifest.file, manifest.object)).collect(),
            kubeconfig: None,
            replaces_context: false,
            is_retained,
            begun,
        })
    }

    /// What the caller has prepared, if this process runs for [`Creation::run_as_root`].
    pub fn handed_over() -> Result<Option<Creation>> {
        Ok(sudo::work()?.map(|work| serde_json::from_slice(&work)).transpose()?)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn profile(&self) -> &TestProfile {
        &self.profile
    }

    /// Repeats the checks of the profile, with the rights of this process.
    pub fn check_profile(&self) -> Result<()> {
        kelson_vm::check_profile(&self.profile)
    }

    /// Whether the caller lacks the rights to create it.
    pub fn needs_sudo(&self) -> bool {
        self.profile.has_real_nodes() && !sudo::is_root()
    }

    /// Runs `kelson ARGUMENTS` as root. That command takes the cluster from [`Creation::handed_over`], because files
    /// such as standard input can be read only once.
    pub async fn run_as_root(&self, group: &str, arguments: &[impl AsRef<OsStr>]) -> Result<()> {
        let name = &self.name;
        let is_taken = sudo::own_names(group).await.iter().any(|own| own.eq_ignore_ascii_case(name));
        ensure!(!is_taken, "the cluster {name} already exists, with simulated nodes");

        eprintln!("starting the cluster as root, with sudo");
        sudo::create(arguments, &serde_json::to_vec(self)?).await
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
        ensure!(
            clusters.find(name).await?.is_none(),
            "the cluster {name} already exists; choose another name, or delete it first: {}",
            clusters.command(&format!("delete {name}"))
        );
        let document = sudo::owner::with_creator(self.document.clone());
        let mut profile = self.profile.clone();
        if !clusters.is_remote() {
            self.check_sockets(clusters).await?;
            for folder in profile.program_dirs.iter_mut().filter(|folder| self.cached_programs.contains(folder)) {
                let copied = downloads::copy_to_region(folder, &clusters.session.folder);
                *folder = copied.with_context(|| format!("cannot copy {} to the data dir", folder.display()))?;
            }
        }
        eprintln!("starting the control plane and {}", progress::count(nodes, "node"));
        let mut progress = Progress::new("nodes", nodes);
        let created = tokio::select! {
            created = clusters.create_for_tests(name, &document, &profile) => created,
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
        let manifests: Vec<Manifest> =
            self.manifests.iter().cloned().map(|(file, object)| Manifest { file, object }).collect();
        clusters.access(&self.name).await?.prepare(&manifests).await?;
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
