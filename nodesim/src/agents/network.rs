//! The pod networks of nodes: their address ranges, and the plugin that some nodes wait for.

use std::sync::Arc;

use kelson_common::cidr;
use rustc_hash::FxHashMap;

use super::Agents;
use crate::Millis;
use crate::agents::queue::Slot;
use crate::config::MAX_NODES;
use crate::node::network;
use crate::plan::Plan;
use crate::plan::volumes::VolumeContent;

/// Directories of a node through which a pod can write the configuration of a CNI plugin.
const PLUGIN_DIRECTORIES: [&str; 2] = ["/etc/cni", "/etc/cni/net.d"];

/// Whether a pod is the agent of a network plugin, such as Cilium, Calico or Flannel.
pub(super) fn is_network_plugin(plan: &Plan) -> bool {
    plan.host_network
        && plan.volumes.iter().any(|volume| match &volume.content {
            VolumeContent::HostPath(path) => PLUGIN_DIRECTORIES.contains(&path.trim_end_matches('/')),
            _ => false,
        })
}

/// The first address of each Node's pod network, also of Nodes without a VM. It is kept only with a configured network:
/// elsewhere VMs do not come and go, and the index of a VM decides.
#[derive(Default)]
pub(super) struct PodNetworks {
    by_node: FxHashMap<Arc<str>, u32>,
    owners: FxHashMap<u32, Arc<str>>,
}

impl PodNetworks {
    fn claim(&mut self, node: &Arc<str>, network: u32) {
        if self.by_node.get(node) != Some(&network) {
            self.release(node);
            self.by_node.insert(node.clone(), network);
            self.owners.entry(network).or_insert_with(|| node.clone());
        }
    }

    pub fn release(&mut self, node: &str) {
        if let Some(network) = self.by_node.remove(node)
            && self.is_free_for(node, network)
        {
            self.owners.remove(&network);
        }
    }

    fn is_free_for(&self, node: &str, network: u32) -> bool {
        self.owners.get(&network).is_none_or(|owner| **owner == *node)
    }
}

impl Agents {
    /// Records the pod network that a Node has in the API.
    pub(super) fn note_pod_network(&mut self, node: &Arc<str>, pod_cidr: &str) {
        if self.settings.pod_network.is_some()
            && let Some(range) = cidr::parse_ipv4(pod_cidr)
        {
            self.pod_networks.claim(node, range.addr().to_bits());
        }
    }

    /// Gives a node that is about to register a pod network that no other Node has.
    pub(super) fn choose_pod_network(&mut self, slot: Slot) {
        let Some((base, prefix)) = self.settings.pod_network else { return };
        let Some(node) = self.nodes.get_mut(slot).filter(|node| !node.exists) else { return };
        let is_configured = |first: u32| (first ^ base.to_bits()).leading_zeros() >= u32::from(prefix);
        let is_free = |first: u32| self.pod_networks.is_free_for(&node.name, first);
        let capacity = self.capacity.max(1 << 12);
        let mut all = (0..).take(MAX_NODES).map(|index| network(index, capacity, Some((base, prefix))));

        let chosen = match self.pod_networks.by_node.get(&node.name).copied() {
            // Its Node is older than the VM.
            Some(first) if is_configured(first) => Some((first, node.prefix)),
            // The range has changed, and the watch may not have reported the deletion of that Node yet.
            Some(first) => all
                .take_while(|(other, _)| is_configured(*other))
                .find(|(other, _)| is_free(*other))
                .or(Some((first, node.prefix))),
            None if is_free(node.network) => None,
            None => all.find(|(other, _)| is_free(*other)),
        };
        if let Some(chosen) = chosen {
            (node.network, node.prefix) = chosen;
        }
        self.pod_networks.claim(&node.name, node.network);
    }

    /// Makes a node ready, and starts the pods that wait for its network. The plugin's files outlast its pod.
    pub(super) fn install_network_plugin(&mut self, slot: Slot, now: Millis) {
        let Some(node) = self.nodes.get_mut(slot).filter(|node| !node.has_network()) else { return };
        node.plugin_installed = Some(now);
        node.stale = true;
        if self.started {
            self.queue_node_update(slot);
        }

        for pod in self.pods_on(slot) {
            self.sync_pod(pod, now);
        }
    }
}
