//! The cluster of one run: the components of `kelson dev` on a store in memory.

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use kelson_bugfinder::check::Fork;
use kelson_bugfinder::faults::Injector;
use kelson_bugfinder::scenario::{Manifests, Scenario};
use kelson_common::tasks::Tasks;
use kelson_common::yaml;
use kelson_etcd::{LocalStore, ServerOptions};
use kelson_kube::{FeatureGates, Gateway, KubernetesVersion, User};
use kelson_kubectl::manifest::{self, Manifest};
use kelson_nodesim::Simulator;
use kelson_objects::{Object, kubeconfig};
use kelson_programs::certificates::{Certificates, SIMULATED_NODES};
use kelson_programs::{components, standalone};
use kelson_raft::{Config, Data, Node};
use kelson_wire::kube::{Client, Transport};
use kelson_wire::store::Store;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::process::Command;

use super::processes::{self, Output, ProcessGroup};
use super::record::WriteRecorder;
use super::{add_ons, apply, hints, home, http_proxy, kustomize, state};

/// The users of the steps and of an operator without a pod. Both have all rights.
pub(super) const ADMIN: &str = "kelson-scenario";
pub(super) const OPERATOR: &str = "kelson-operator";
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const NODES_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Lines of output in the error of a command.
const OUTPUT_LINES: usize = 10;

pub(super) struct Cluster {
    /// The folder of the run.
    pub folder: PathBuf,
    pub recorder: Arc<WriteRecorder>,
    is_setup: bool,
    scenario_folder: PathBuf,
    store: Arc<dyn Store>,
    injector: Injector,
    gates: FeatureGates,
    gateway: Gateway,
    certificates: Certificates,
    transport: Arc<dyn Transport>,
    admin: Client,
    /// The process group of the step's command.
    command: Cell<Option<u32>>,
}

impl Cluster {
    /// Starts all components as `tasks`, on the state in a file or from nothing. The keys are beside `folder`.
    pub async fn start(scenario: &Scenario, folder: &Path, state: Option<&Path>, tasks: &mut Tasks) -> Result<Cluster> {
        let node = Node::open(Config::new("default", Data::Memory)).await?;
        let store = Arc::new(LocalStore::new(node, ServerOptions::default().max_request_bytes));
        if let Some(file) = state {
            state::restore(&*store, file).await?;
        }

        let listener = TcpListener::bind(ANY_PORT).await.context("cannot listen on the loopback device")?;
        let address = listener.local_addr()?;
        let certificates = Certificates::open(&folder.with_file_name("pki"), address)?;
        let wanted = scenario.kubernetes_version.as_deref().map(str::parse).transpose()?;
        let version = KubernetesVersion::of_cluster(&*store, wanted).await?;
        let gates = FeatureGates::new(version.minor, &[].into())?;
        let config = kelson_kube::Config {
            version: version.numbers(),
            features: gates,
            ..components::gateway_config(&certificates, address)?
        };
        let injector = Injector::new();
        let recorder = Arc::new(WriteRecorder::new(injector.interceptor()));
        let gateway = Gateway::start_with(store.clone(), config, Some(recorder.clone())).await.context("API server")?;
        let tls = certificates.server_tls(address.ip())?;
        tasks.start("API server", gateway.clone().serve(listener, tls, tasks.token()));

        let transport = gateway.transport(User::new(ADMIN, &["system:masters", "system:authenticated"]));
        let cluster = Cluster {
            folder: folder.into(),
            is_setup: state.is_none(),
            scenario_folder: scenario.folder.clone(),
            admin: Client::new(transport.clone(), "kelson-check"),
            command: Cell::new(None),
            recorder,
            store,
            injector,
            gates,
            gateway,
            certificates,
            transport,
        };
        cluster.recorder.read_with(cluster.admin.clone());
        tasks.start("hints", hints::collect(cluster.admin.clone(), folder.with_file_name(hints::FILE)));
        cluster.start_controllers(scenario, tasks)?;
        cluster.start_nodes(scenario.nodes, version, tasks).await?;
        Ok(cluster)
    }

    fn client(&self, user: &str, manager: &str) -> Client {
        let transport = self.gateway.transport(User::new(user, &["system:authenticated"]));
        Client::new(transport, user).without_managed_fields().with_field_manager(manager)
    }

    fn start_controllers(&self, scenario: &Scenario, tasks: &mut Tasks) -> Result<()> {
        let mut config = components::controllers_config(&self.certificates)?;
        config.endpoint_updates_batch_period = Duration::ZERO;
        config.controllers = scenario.controllers.clone().unwrap_or(config.controllers);
        if !config.controllers.is_empty() {
            let client = self.client("system:kube-controller-manager", "kube-controller-manager");
            let features = standalone::controller_features(self.gates);
            let accounts = components::controller_accounts(&self.gateway, &[]);
            let running = kelson_controllers::run_in_process(client, accounts, config, features, tasks.token());
            tasks.start("controllers", running);
        }

        let settings = standalone::scheduler_config(&[])?.with_features(standalone::scheduler_features(self.gates));
        let client = self.client("system:kube-scheduler", "kube-scheduler");
        tasks.start("scheduler", components::run_scheduler(client, settings, tasks.token()));
        Ok(())
    }

    async fn start_nodes(&self, count: u32, version: KubernetesVersion, tasks: &mut Tasks) -> Result<()> {
        let mut config = components::nodesim_config(count, ANY_PORT, &self.certificates)?;
        // Each phase of a pod must be much shorter than a quiet period.
        config.timings.pull = (10, 10);
        config.timings.report = 100;
        let (simulator, nodes) = Simulator::new(self.client(SIMULATED_NODES, "kubelet"), config).await?;
        let simulator =
            simulator.with_gates(standalone::kubelet_gates(self.gates)).with_kubelet_version(&version.to_string());
        components::start_simulator(tasks, "nodesim", simulator);

        let began = Instant::now();
        while nodes.progress().ready < count as usize {
            ensure!(
                began.elapsed() < NODES_TIMEOUT,
                "the nodes do not become ready; does a policy of the setup refuse them?"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the variables for the operator. Without rules for HTTP there is no proxy, and there are none.
    pub async fn start_http_proxy(&self, scenario: &Scenario, tasks: &mut Tasks) -> Result<Vec<(String, String)>> {
        if scenario.simulation.get("http").is_none_or(Value::is_null) {
            return Ok(Vec::new());
        }
        let socket = TcpListener::bind(ANY_PORT).await.context("cannot listen on the loopback device")?;
        let namespace = scenario.operator.namespace.as_ref().unwrap_or(&scenario.namespace);
        http_proxy::start(socket, self.transport.clone(), namespace, tasks)
    }

    async fn read_manifests(&self, path: &Path) -> Result<Vec<Manifest>> {
        if !kustomize::has_kustomization(path) {
            return manifest::read(path);
        }
        let mut manifests = kustomize::build(path, &self.folder).await?;
        add_ons::replace(&mut manifests, &self.admin).await?;
        Ok(manifests)
    }

    /// Directs a command to this cluster, whether it reads `$KUBECONFIG` or `~/.kube/config`.
    pub fn direct(&self, command: &mut Command, user: &str, namespace: &str) -> Result<()> {
        let kubeconfig = self.write_kubeconfig(user, namespace)?;
        let home = home::prepare(&self.folder, self.is_setup, &kubeconfig)
            .context("cannot create a home directory; set TMPDIR")?;
        processes::set_environment(command.env("HOME", home), &self.folder, &kubeconfig);
        Ok(())
    }

    /// The first call for a user makes its certificate.
    pub fn write_kubeconfig(&self, user: &str, namespace: &str) -> Result<PathBuf> {
        let mut config: kubeconfig::Config = yaml::decode(self.certificates.superuser(user)?.as_bytes())?;
        config.contexts_mut().iter_mut().for_each(|entry| entry.context_mut().set_namespace(namespace));

        let file = self.folder.join(format!("{user}.{namespace}.kubeconfig"));
        if !file.exists() {
            std::fs::write(&file, config.json().to_string())
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(file)
    }
}

#[async_trait(?Send)]
impl Fork for Cluster {
    fn store(&self) -> Arc<dyn Store> {
        self.store.clone()
    }

    fn injector(&self) -> &Injector {
        &self.injector
    }

    fn admin(&self) -> &Client {
        &self.admin
    }

    fn is_runnable(&self) -> bool {
        processes::is_runnable(std::process::id())
            || self.command.get().is_some_and(|id| ProcessGroup::new(id).is_runnable())
    }

    async fn apply(&self, sources: &[Manifests], namespace: &str) -> Result<()> {
        let mut manifests = Vec::new();
        for source in sources {
            match source {
                Manifests::Path(path) => manifests.extend(self.read_manifests(path).await?),
                Manifests::Inline(object) => {
                    manifests.push(Manifest { file: "scenario".into(), object: object.clone() })
                }
            }
        }
        apply::apply(self.transport.clone(), &manifests, namespace).await
    }

    async fn shell(&self, script: &str, namespace: &str) -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(&self.scenario_folder);
        self.direct(&mut command, ADMIN, namespace)?;
        let mut output = Output::default();
        let mut child = output.spawn(command)?;

        self.command.set(child.id());
        let status = child.wait().await?;
        self.command.set(None);
        if status.success() {
            return Ok(());
        }

        output.drain().await;
        let text = output.text();
        let lines = Vec::from_iter(text.lines());
        bail!("the command failed ({status}): {}", lines[lines.len().saturating_sub(OUTPUT_LINES)..].join("\n"))
    }
}
