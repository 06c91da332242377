//! VM operations of the provider: creation, deletion and simulated failures.

use std::sync::Arc;

use crate::Millis;
use crate::agents::Agents;
use crate::config::MAX_NODES;
use crate::node::{Mode, Node};
use crate::view;
use crate::vm::class::{NodeClass, VmOptions};
use crate::vm::features::{DeclaredFeatures, GateLookup};
use crate::vm::provider::{ProviderError, Vm, VmRequest};
use crate::vm::size::{self, VmSize};

impl Agents {
    /// Crashes, disconnects or resumes an agent.
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn set_mode(&mut self, name: &str, mode: Mode, now: Millis) -> Result<(), ProviderError> {
        let slot = *self.names.get(name).ok_or_else(|| ProviderError::NotFound(name.into()))?;
        let Some(node) = self.nodes.get_mut(slot) else { return Ok(()) };
        let before = std::mem::replace(&mut node.mode, mode);
        if mode != Mode::Up || before == Mode::Up {
            return Ok(());
        }
        node.stale = true;
        // The lease in the API may have changed in the meantime.
        node.lease.version = "".into();
        self.queue_node_update(slot);
        self.queue_lease_renewal(slot);
        for pod in self.pods_on(slot) {
            let key = self.pods.get(pod).map(|pod| pod.key.clone());
            match key.as_ref().and_then(|key| self.deferred_updates.remove(key)) {
                Some(Some(pod)) => self.pod_updated(now, pod),
                Some(None) => self.drop_pod(pod),
                None => self.sync_pod(pod, now),
            }
        }
        let bound = |pod: &Option<Box<view::Pod>>| pod.as_ref().is_some_and(|pod| pod.spec.node_name == name);
        let deferred: Vec<_> = self.deferred_updates.extract_if(|_, pod| bound(pod)).collect();
        for pod in deferred.into_iter().filter_map(|(_, pod)| pod) {
            self.pod_updated(now, pod);
        }
        Ok(())
    }

    /// Creates a VM.
    ///
    /// # Errors
    /// See [`crate::Provider::create`].
    pub fn create_vm(&mut self, request: &VmRequest, now: Millis) -> Result<Vm, ProviderError> {
        let size = size::find(&request.size).ok_or_else(|| ProviderError::UnknownSize(request.size.clone()))?;
        let class = self.class_of(&request.pool);
        self.create_node(&request.name, size, class, &request.zone, now)
    }

    /// Creates a VM whose node registers as `class` says.
    ///
    /// # Errors
    /// If the name is taken or invalid, or the quota used up.
    pub fn create_node(
        &mut self,
        name: &str,
        size: &'static VmSize,
        class: Arc<NodeClass>,
        zone: &str,
        now: Millis,
    ) -> Result<Vm, ProviderError> {
        // The Nodes of a forked cluster can have any DNS subdomain as their name.
        let is_label = |label: &str| {
            label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
                && (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        if name.len() > 253 || !name.split('.').all(is_label) {
            return Err(ProviderError::InvalidName(name.into()));
        }
        self.release_kwok_node(name);
        if self.names.contains_key(name) {
            return Err(ProviderError::Exists(name.into()));
        }
        if self.names.len() >= MAX_NODES {
            return Err(ProviderError::Quota(MAX_NODES));
        }
        let slot = self.add(name, size, class, zone.into(), now);
        if self.started {
            self.start_agent(slot, now);
        }
        self.nodes.get(slot).map(vm).ok_or_else(|| ProviderError::NotFound(name.into()))
    }

    /// Sets what a new VM boots with. It must come before the agent's first call.
    pub fn set_options(&mut self, name: &str, options: VmOptions) {
        if let Some(node) = self.names.get(name).and_then(|slot| self.nodes.get_mut(*slot)) {
            node.options = options;
        }
    }

    /// Changes how the node of a VM registers the next time.
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn set_class(&mut self, name: &str, class: Arc<NodeClass>) -> Result<(), ProviderError> {
        let node = self.names.get(name).and_then(|slot| self.nodes.get_mut(*slot));
        let node = node.ok_or_else(|| ProviderError::NotFound(name.into()))?;
        node.features = self.features.of(&class);
        node.set_class(class, &self.settings);
        Ok(())
    }

    /// Sets the feature gates. It must come before the first call of an agent.
    pub fn set_gates(&mut self, lookup: GateLookup) {
        self.features = DeclaredFeatures::new(lookup);
        for slot in self.names.values() {
            let Some(node) = self.nodes.get_mut(*slot) else { continue };
            node.features = self.features.of(&node.class);
        }
    }

    /// Sets the version of the VMs without a class of their own. It must come before the first call of an agent.
    pub fn set_kubelet_version(&mut self, version: &str) {
        let configured = self.nodes().next().map(|node| self.class_of(&node.class.pool));
        self.default_class.kubelet_version = version.into();
        let Some(before) = configured else { return };
        let after = self.class_of(&before.pool);
        for slot in self.names.values() {
            let Some(node) = self.nodes.get_mut(*slot).filter(|node| node.class == before) else { continue };
            node.features = self.features.of(&after);
            node.class = after.clone();
        }
    }

    /// See [`crate::Handle::allow_sysctls`].
    pub fn allow_sysctls(&mut self, pool: &str, patterns: Vec<String>) {
        if patterns.is_empty() {
            self.allowed_sysctls.remove(pool);
        } else {
            self.allowed_sysctls.insert(pool.into(), patterns);
        }
    }

    /// Deletes a VM with all its pods.
    ///
    /// # Errors
    /// Returns an error if the VM does not exist.
    pub fn delete_vm(&mut self, name: &str) -> Result<(), ProviderError> {
        let slot = self.names.remove(name).ok_or_else(|| ProviderError::NotFound(name.into()))?;
        for pod in self.pods_on(slot) {
            self.drop_pod(pod);
        }
        self.deferred_updates.retain(|_, pod| pod.as_ref().is_none_or(|pod| pod.spec.node_name != name));
        if self.nodes.get(slot).is_some_and(|node| !node.exists) {
            self.pod_networks.release(name);
        }
        self.with_node_counts(slot, |agents| {
            agents.nodes.remove(slot);
        });
        Ok(())
    }

    /// Returns all VMs, ordered by name.
    pub fn vms(&self) -> Vec<Vm> {
        let mut vms: Vec<Vm> = self.nodes().filter(|node| node.kwok.is_none()).map(vm).collect();
        vms.sort_by(|a, b| a.name.cmp(&b.name));
        vms
    }
}

fn vm(node: &Node) -> Vm {
    Vm {
        name: node.name.to_string(),
        size: node.size,
        pool: node.class.pool.clone(),
        zone: node.zone.to_string(),
        up: node.mode == Mode::Up,
    }
}
