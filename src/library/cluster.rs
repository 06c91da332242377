//! The test cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::time::Duration;

use anyhow::Context;
use kelson_common::file::update_private;
use kelson_embedded::{Background, ClusterSettings, EmbeddedCluster, MAX_NODES, StoreServer, wait_for_nodes};
use kelson_kube::{FeatureGates, KubernetesVersion, RuntimeConfig};
use kelson_programs::standalone::{controller_features, reads_gate, scheduler_features};
use kelson_raft::Data;
use kelson_wire::kube::Client;
use tokio_util::sync::CancellationToken;

use super::error::Error;
use super::store::{SHUTDOWN_GRACE, listen};

/// A Kubernetes cluster in this process: store, API server, controllers, scheduler and simulated nodes.
///
/// Each cluster has its own objects, ports and certificates. Dropping it, also during a panic, stops the cluster and
/// blocks until its ports are closed and its files are removed.
#[must_use = "the cluster stops when it is dropped"]
pub struct TestCluster {
    background: Background,
    access: ClusterAccess,
}

struct ClusterAccess {
    url: String,
    kubeconfig: String,
    file: PathBuf,
}

impl TestCluster {
    /// Starts a cluster with one node and the newest version of Kubernetes; see [`TestClusterBuilder::start`].
    pub fn start() -> Result<TestCluster, Error> {
        TestCluster::builder().start()
    }

    /// Begins a cluster with other settings.
    pub fn builder() -> TestClusterBuilder {
        TestClusterBuilder {
            nodes: 1,
            version: KubernetesVersion::NEWEST.to_string(),
            gates: BTreeMap::new(),
            apis: BTreeMap::new(),
            ready_timeout: Duration::from_secs(120),
        }
    }

    /// The text of an administrator's kubeconfig, with all certificates inline.
    pub fn kubeconfig(&self) -> &str {
        &self.access.kubeconfig
    }

    /// A temporary file with that text, for programs such as kubectl.
    pub fn kubeconfig_path(&self) -> &Path {
        &self.access.file
    }

    /// The URL of the API server, such as `https://127.0.0.1:40123`.
    pub fn url(&self) -> &str {
        &self.access.url
    }

    /// Stops the cluster as dropping it does, and returns [`Error::Failed`] if a component has failed since the start.
    pub fn stop(mut self) -> Result<(), Error> {
        self.background.stop().map_err(Error::of_server)
    }
}

/// Leaves out the kubeconfig, which has a private key.
impl fmt::Debug for TestCluster {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TestCluster").field("url", &self.url()).finish_non_exhaustive()
    }
}

/// The settings of a [`TestCluster`].
#[derive(Clone, Debug)]
#[must_use]
pub struct TestClusterBuilder {
    nodes: u32,
    version: String,
    gates: BTreeMap<String, bool>,
    apis: BTreeMap<String, String>,
    ready_timeout: Duration,
}

impl TestClusterBuilder {
    /// Sets the number of simulated nodes, from 0 to 1,000,000. Each has 4 CPUs and 16 GiB of memory.
    pub fn nodes(self, nodes: u32) -> Self {
        Self { nodes, ..self }
    }

    /// Sets the version of Kubernetes, such as `1.35` or `v1.35.2`.
    pub fn kubernetes_version(self, version: &str) -> Self {
        Self { version: version.into(), ..self }
    }

    /// Turns a feature gate on or off in all components.
    pub fn feature_gate(mut self, name: &str, enabled: bool) -> Self {
        self.gates.insert(name.into(), enabled);
        self
    }

    /// Turns an API version such as `scheduling.k8s.io/v1beta1` on or off, as kube-apiserver's `--runtime-config` does.
    pub fn runtime_config(mut self, api: &str, enabled: bool) -> Self {
        self.apis.insert(api.into(), enabled.to_string());
        self
    }

    /// Sets how long the start waits for the nodes and the namespace `default`. The default is two minutes.
    pub fn ready_timeout(self, ready_timeout: Duration) -> Self {
        Self { ready_timeout, ..self }
    }

    /// Starts the cluster, and blocks until all nodes are Ready and the namespace `default` accepts pods.
    ///
    /// # Errors
    /// [`Error::InvalidSetting`] before anything starts, or [`Error::NotReady`]. A failed start leaves nothing behind.
    pub fn start(self) -> Result<TestCluster, Error> {
        let (background, access) =
            Background::start(|ready, stop| self.serve(ready, stop)).map_err(Error::of_server)?;
        Ok(TestCluster { background, access })
    }

    fn parse(&self) -> Result<(KubernetesVersion, FeatureGates, RuntimeConfig), Error> {
        if self.nodes > MAX_NODES {
            return Err(Error::invalid("nodes", format!("choose at most {MAX_NODES}")));
        }
        let version: KubernetesVersion =
            self.version.parse().map_err(|why| Error::invalid("kubernetes_version", why))?;
        let gates = FeatureGates::new(version.minor, &self.gates).map_err(|why| Error::invalid("feature_gate", why))?;
        // This is no error, because a gate with an effect can require one without.
        for gate in gates.changed_gates().filter(|gate| !gate.takes_effect() && !reads_gate(gate.name())) {
            tracing::warn!("the feature gate {} has no effect", gate.name());
        }
        let apis = RuntimeConfig::parse(&self.apis).map_err(|why| Error::invalid("runtime_config", why))?;
        if let Some(api) = apis.unavailable().next() {
            return Err(Error::invalid("runtime_config", format!("Kelson cannot serve {api}: remove it")));
        }
        Ok((version, gates, apis))
    }

    async fn serve(self, ready: Sender<ClusterAccess>, stop: CancellationToken) -> anyhow::Result<()> {
        let (version, features, apis) = self.parse()?;
        let folder = tempfile::TempDir::with_prefix("kelson-").context("no temporary folder: check TMPDIR")?;
        let settings = ClusterSettings {
            nodes: self.nodes,
            version,
            pki: &folder.path().join("pki"),
            api_server: &|usual| kelson_kube::Config {
                features,
                runtime_config: apis.clone(),
                shutdown_grace: SHUTDOWN_GRACE,
                ..usual
            },
            controllers: controller_features(features),
            scheduler: kelson_scheduler::Settings::default().with_features(scheduler_features(features)),
        };
        let listener = listen(0)?;
        let store = StoreServer::start(Data::Memory, None, Default::default()).await?.with_space_management();
        let cluster = match EmbeddedCluster::start(&store, listener, settings).await {
            Ok(cluster) => cluster,
            Err(error) => return Err::<(), _>(error).and(store.stop().await),
        };

        let (url, kubeconfig) = (cluster.url.clone(), cluster.certificates.admin());
        let admin = Client::new(cluster.admin(), "kelson");
        let nodes = cluster.nodes.clone();
        let usable = async {
            kelson_kubectl::wait_for_default_namespace(&admin).await;
            wait_for_nodes(&nodes, self.nodes, Duration::MAX, &mut |_| ()).await;
        };
        let serving = async {
            let access = ClusterAccess { url, kubeconfig: kubeconfig?, file: folder.path().join("kubeconfig") };
            update_private(&access.file, &access.kubeconfig).context("cannot write the kubeconfig: check TMPDIR")?;
            tokio::time::timeout(self.ready_timeout, usable).await.map_err(|_| Error::NotReady(self.ready_timeout))?;
            ready.send(access)?;
            stop.cancelled().await;
            Ok(())
        };
        cluster.run_until(store, serving).await
    }
}
