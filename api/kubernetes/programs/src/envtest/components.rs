//! Controllers, scheduler and simulated nodes in the process of the `kube-apiserver` that envtest starts.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use kelson_common::tasks::Tasks;
use kelson_controllers::{Error, PrivateKeyPem};
use kelson_kube::pki::{Authority, Identity};
use kelson_kube::{FeatureGates, Gateway, KubeletClient, KubernetesVersion, User};
use kelson_nodesim::{KubeletConfig, Simulator};
use kelson_wire::kube::Client;

use super::selection::{Selection, VARIABLE};
use super::version::Version;
use crate::certificates::SIMULATED_NODES;
use crate::components::{KUBELET_CONNECTIONS, controller_accounts, run_scheduler};
use crate::features;

/// Longest wait for the nodes before the API server serves. envtest waits for 20 s.
const NODES_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What `KELSON_ENVTEST` asks for.
pub struct Components {
    controllers: Option<kelson_controllers::Config>,
    /// Further groups of the controllers' accounts.
    account_groups: &'static [&'static str],
    has_scheduler: bool,
    nodes: Option<kelson_nodesim::Config>,
    gates: FeatureGates,
    kubelet_version: String,
}

impl Components {
    /// Reads the variable, and adds to the API server's settings the version of its directory and what simulated
    /// nodes need. `serving` is its certificate. `None` if the variable selects nothing.
    ///
    /// # Errors
    /// If the variable has an unknown name.
    pub fn from_environment(config: &mut kelson_kube::Config, serving: &Identity) -> Result<Option<Components>> {
        if let Some(version) = Version::of_program().filter(|own| own.minor >= config.features.emulated_minor()) {
            config.version = (version.major, version.minor, version.patch);
        }

        let list = std::env::var_os(VARIABLE).unwrap_or_default();
        let selection = Selection::parse(&list.to_string_lossy()).context(VARIABLE)?;
        if selection == Selection::default() {
            return Ok(None);
        }
        tracing::warn!("{VARIABLE}={} runs further components in this process", list.display());
        let has_nodes = selection.nodes > 0;
        let controllers = (!selection.controllers.is_empty()).then(|| kelson_controllers::Config {
            simulated_storage: has_nodes && selection.controllers.iter().any(|name| name == "*"),
            controllers: selection.controllers,
            root_ca_pem: serving.certificate.clone(),
            // A trust bundle takes only authorities, and envtest passes only the server's own certificate.
            cluster_trust_bundle: false,
            service_account_key: config.authentication.signing_key.clone().map(PrivateKeyPem),
            ..kelson_controllers::Config::default()
        });
        let nodes = has_nodes.then(|| nodes_config(selection.nodes, config)).transpose()?;
        let gates = config.features;
        let (major, minor, patch) = config.version;
        let emulated = KubernetesVersion::of_minor(gates.emulated_minor()).filter(|emulated| emulated.minor != minor);
        let kubelet_version = emulated.map_or(format!("{major}.{minor}.{patch}"), |emulated| emulated.to_string());
        // Only RBAC has default roles for the accounts. With it, a policy that exempts administrators applies to them.
        let has_rbac = config.authorization_file.is_none()
            && config.authorization_modes.contains(&kelson_kube::AuthorizationMode::Rbac);
        let account_groups: &[&str] = if has_rbac { &[] } else { &["system:masters"] };
        Ok(Some(Components {
            controllers,
            account_groups,
            has_scheduler: selection.has_scheduler,
            nodes,
            gates,
            kubelet_version,
        }))
    }

    /// Starts them as some of `tasks`, and waits until the nodes are Ready.
    ///
    /// # Errors
    /// If the simulated kubelets get no port.
    pub async fn start(self, gateway: &Gateway, tasks: &mut Tasks) -> Result<()> {
        // The group needs no roles, so a suite finds only the default ones, and may choose any authorization mode.
        let client = |user: &str, manager: &str| {
            let transport = gateway.transport(User::new(user, &["system:masters", "system:authenticated"]));
            Client::new(transport, user).with_field_manager(manager)
        };
        if let Some(config) = self.controllers {
            let client = client("system:kube-controller-manager", "kube-controller-manager");
            let features = features::controller_features(self.gates);
            let accounts = controller_accounts(gateway, self.account_groups);
            let running = kelson_controllers::run_in_process(client, accounts, config, features, tasks.token());
            start_task(tasks, "controllers", running);
        }
        if self.has_scheduler {
            let client = client("system:kube-scheduler", "kube-scheduler");
            let features = features::scheduler_features(self.gates);
            let settings = kelson_scheduler::Settings::default().with_features(features);
            start_task(tasks, "scheduler", run_scheduler(client, settings, tasks.token()));
        }
        let Some(config) = self.nodes else { return Ok(()) };
        let total = config.nodes;
        let (simulator, nodes) = Simulator::new(client(SIMULATED_NODES, "kubelet"), config).await?;
        let simulator =
            simulator.with_gates(features::kubelet_gates(self.gates)).with_kubelet_version(&self.kubelet_version);
        start_task(tasks, "nodesim", simulator.run(tasks.token()).map(Ok));
        let deadline = tokio::time::Instant::now() + NODES_TIMEOUT;
        while nodes.progress().ready < total && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Starts a task that is dropped at the end, because the store may be gone by then.
fn start_task(tasks: &mut Tasks, name: &'static str, task: impl Future<Output = Result<(), Error>> + Send + 'static) {
    let token = tasks.token();
    tasks.start(name, async move { token.run_until_cancelled(task).await.unwrap_or(Ok(())) });
}

/// The nodes serve logs, `exec` and metrics, unless the suite has given the API server kubelets of its own.
fn nodes_config(nodes: u32, config: &mut kelson_kube::Config) -> Result<kelson_nodesim::Config> {
    let mut settings = kelson_nodesim::Config { nodes: nodes as usize, ..kelson_nodesim::Config::default() };
    let is_default = |client: &KubeletClient| client.identity.certificate.is_empty() && client.authority.is_empty();
    if config.kubelet_client.as_ref().is_none_or(is_default) {
        let authority = Authority::ephemeral()?;
        let server = authority.kubelet("kubelet", "simulated", &["127.0.0.1"])?;
        let identity = authority.client("client", "kube-apiserver-kubelet-client", &["system:masters"])?;
        config.kubelet_client = Some(KubeletClient { identity, authority: authority.certificate().into() });
        (config.pods_through_kubelets, config.resource_metrics) = (true, true);
        settings.kubelet = Some(KubeletConfig {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            cert_pem: server.certificate.into(),
            key_pem: server.key.into(),
            client_ca_pem: authority.certificate().into(),
            max_connections: KUBELET_CONNECTIONS,
        });
    }
    Ok(settings)
}
