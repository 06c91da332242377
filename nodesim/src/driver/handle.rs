//! The public handle of a simulator: progress, failures of nodes, and the provider of VMs.

use std::sync::Arc;

use super::metrics;
use super::shared::SimulatorState;
use crate::agents::Counts;
use crate::node::Mode;
use crate::vm::class::{NodeClass, VmOptions};
use crate::vm::provider::{Provider, ProviderError, Vm, VmRequest};
use crate::vm::size::VmSize;

/// Progress of the agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Number of VMs.
    pub nodes: usize,
    /// Number of VMs with a known Node object.
    pub registered: usize,
    /// Number of VMs whose node is ready in the API.
    pub ready: usize,
    /// Number of running pods.
    pub pods_running: usize,
    /// Number of pods that were rejected by their node.
    pub pods_refused: u64,
}

/// Handle to observe and control a simulator. Clones refer to the same simulator.
///
/// After a restart, create VMs that the [`Provider`] had created again before
/// [`Simulator::run`](crate::Simulator::run). Pods are adopted only if their VM exists when pods are listed.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<SimulatorState>,
}

impl Handle {
    /// Returns the progress of the agents.
    pub fn progress(&self) -> Progress {
        let core = self.shared.core.lock();
        let Counts { registered, ready, pods_running, ref rejections, .. } = core.agents.counts;
        let pods_refused = rejections.values().sum();
        Progress { nodes: core.agents.names.len(), registered, ready, pods_running, pods_refused }
    }

    /// Whether clients of the API reach the pods of an earlier process: these are adopted, with the objects that they
    /// refer to, and each node has reported its kubelet's address. Nodes that are down or cannot report do not count.
    pub fn has_started(&self) -> bool {
        self.shared.core.lock().agents.has_started()
    }

    /// Crashes a node: it sends no heartbeats and its pods do not change until [`Handle::resume`].
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn crash(&self, node: &str) -> Result<(), ProviderError> {
        self.set_mode(node, Mode::Crashed)
    }

    /// Disconnects a node from the API server. Its pods continue to run, but nothing is reported until
    /// [`Handle::resume`].
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn partition(&self, node: &str) -> Result<(), ProviderError> {
        self.set_mode(node, Mode::Partitioned)
    }

    /// Ends a crash or a partition. The agent then processes all missed updates.
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn resume(&self, node: &str) -> Result<(), ProviderError> {
        self.set_mode(node, Mode::Up)
    }

    /// Creates a VM whose node registers as `class` says; the size need not be in the catalogue.
    ///
    /// # Errors
    /// If the name is taken or invalid, or the quota used up.
    pub fn create_node(
        &self,
        name: &str,
        size: &'static VmSize,
        class: Arc<NodeClass>,
        zone: &str,
    ) -> Result<Vm, ProviderError> {
        self.create_node_with(name, size, class, zone, VmOptions::default())
    }

    /// Like [`Handle::create_node`], for a VM that boots with other options than the defaults.
    ///
    /// # Errors
    /// If the name is taken or invalid, or the quota used up.
    pub fn create_node_with(
        &self,
        name: &str,
        size: &'static VmSize,
        class: Arc<NodeClass>,
        zone: &str,
        options: VmOptions,
    ) -> Result<Vm, ProviderError> {
        let created = self.shared.update_agents(|agents, now| {
            agents.create_node(name, size, class, zone, now).inspect(|_| agents.set_options(name, options))
        });
        created.unwrap_or_else(|| Err(ProviderError::NotFound(name.into())))
    }

    /// Changes how a node registers after a deletion of its Node. The present Node stays as it is.
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn set_class(&self, name: &str, class: Arc<NodeClass>) -> Result<(), ProviderError> {
        self.shared.update_agents(|agents, _| agents.set_class(name, class)).unwrap_or(Ok(()))
    }

    /// Sets `allowedUnsafeSysctls` for the new pods of a pool: names, and prefixes that end with `*`.
    pub fn allow_sysctls(&self, pool: &str, patterns: Vec<String>) {
        self.shared.core.lock().agents.allow_sysctls(pool, patterns);
    }

    fn set_mode(&self, node: &str, mode: Mode) -> Result<(), ProviderError> {
        self.shared.update_agents(|agents, now| agents.set_mode(node, mode, now)).unwrap_or(Ok(()))
    }

    /// Returns metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        metrics::render(&self.shared)
    }
}

#[async_trait::async_trait]
impl Provider for Handle {
    async fn create(&self, request: VmRequest) -> Result<Vm, ProviderError> {
        let created = self.shared.update_agents(|agents, now| agents.create_vm(&request, now));
        created.unwrap_or(Err(ProviderError::NotFound(request.name)))
    }

    async fn delete(&self, name: &str) -> Result<(), ProviderError> {
        self.shared.update_agents(|agents, _| agents.delete_vm(name)).unwrap_or(Ok(()))
    }

    async fn list(&self) -> Vec<Vm> {
        self.shared.core.lock().agents.vms()
    }
}
