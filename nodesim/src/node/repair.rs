//! Finds what others have changed in the parts of a Node that its kubelet owns.
//!
//! Only events of the watch are compared, so a Node that stays as it is costs no timer and no call.

use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::quantity;
use serde_json::{Map, Value, json};

use super::{ClusterSettings, Node};
use crate::plan::resources::{GPU, ResourceAmounts};
use crate::{Millis, view};

/// Labels that a kubelet restores at any time.
const KEPT_LABELS: [&str; 2] = ["kubernetes.io/os", "kubernetes.io/arch"];
/// Those that it restores when it starts.
const BOOT_LABELS: [&str; 3] = ["kubernetes.io/hostname", "beta.kubernetes.io/os", "beta.kubernetes.io/arch"];

/// What the next report has beside the complete status.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct NodeRepair {
    labels: StringMap,
    /// Changes of extended resources, whose allocatable amount follows the capacity that others advertise.
    allocatable: Map<String, Value>,
    /// The conditions that have another status in the API, in the order of [`Node::transitions`].
    conditions: [bool; 4],
    has_other_addresses: bool,
}

impl NodeRepair {
    /// Returns the strategic merge patch for the complete status of a node.
    pub fn patch(self, mut status: Value) -> Value {
        if let Some(Value::Object(allocatable)) = status.get_mut("allocatable") {
            allocatable.extend(self.allocatable);
        }
        if let Some(Value::Array(addresses)) = status.get_mut("addresses").filter(|_| self.has_other_addresses) {
            addresses.push(json!({"$patch": "replace"}));
        }
        json!({"metadata": {"labels": self.labels}, "status": status})
    }
}

impl Node {
    /// Compares a status of the API and the known labels with the agent's own.
    pub(super) fn compare(&mut self, status: &view::NodeStatus, settings: &ClusterSettings) {
        self.note_advertised(&status.capacity);
        self.volumes.is_listed = !status.volumes_in_use.is_empty();

        let conditions = [
            ("MemoryPressure", self.health.memory.is_reported()),
            ("DiskPressure", self.health.disk.is_reported()),
            ("PIDPressure", false),
            ("Ready", self.has_network()),
        ];
        let addresses = status.addresses.iter().map(|entry| (entry.r#type.as_str(), entry.address.as_str()));
        let repair = NodeRepair {
            labels: self.changed_labels(&KEPT_LABELS, settings),
            allocatable: self.extended_resources(status),
            conditions: conditions.map(|(kind, holds)| !status.has_condition(kind, holds)),
            has_other_addresses: addresses.ne([("InternalIP", &*settings.address), ("Hostname", &*self.name)]),
        };

        let agrees = repair == NodeRepair::default()
            && self.has_amounts(&status.capacity, self.capacity())
            && self.has_amounts(&status.allocatable, self.allocatable())
            && self.has_info(&status.node_info)
            && (settings.port == 0 || status.daemon_endpoints.kubelet_endpoint.port == i64::from(settings.port))
            && (!self.volumes.is_reported || status.volumes_in_use == self.volumes.in_use());
        self.repair = (!agrees).then(|| Box::new(repair));
    }

    /// Adds the labels that a kubelet sets at its start to the next report.
    pub fn restore_labels(&mut self, settings: &ClusterSettings) {
        let labels = self.changed_labels(&BOOT_LABELS, settings);
        self.repair.get_or_insert_default().labels.extend(labels);
    }

    /// Takes the repair for a report. If that is refused, the next one is a plain report, whose event is compared.
    pub fn begin_repair(&mut self, now: Millis) -> Option<Box<NodeRepair>> {
        let repair = self.repair.take()?;
        for (since, _) in self.transitions.iter_mut().zip(repair.conditions).filter(|(_, differs)| *differs) {
            *since = now;
        }
        Some(repair)
    }

    /// The agent's values of those of these labels that the API does not have.
    fn changed_labels(&self, keys: &[&str], settings: &ClusterSettings) -> StringMap {
        let Some(present) = &self.labels else { return StringMap::new() };
        let own = self.default_labels(settings).into_iter().filter(|(key, _)| keys.contains(key));
        let changed = own.filter(|(key, value)| present.get(*key).is_none_or(|present| present != value));
        changed.map(|(key, value)| (key.to_owned(), value.into_owned())).collect()
    }

    /// Whether a resource is left to other clients.
    fn is_extended(&self, name: &str) -> bool {
        name.contains('/') && (name != GPU || self.size.gpus == 0)
    }

    /// Records the extended resources of the capacity for the admission of pods.
    fn note_advertised(&mut self, capacity: &StringMap) {
        let extended = capacity.iter().filter(|(name, _)| self.is_extended(name));
        let amounts: Vec<(&str, i64)> =
            extended.filter_map(|(name, amount)| Some((name.as_str(), quantity::units(amount)?))).collect();
        if !amounts.is_empty() || self.extended.is_some() {
            self.extended.get_or_insert_default().advertise(&amounts);
        }
    }

    fn extended_resources(&self, status: &view::NodeStatus) -> Map<String, Value> {
        let names = status.capacity.keys().chain(status.allocatable.keys());
        let extended = names.filter(|name| self.is_extended(name));
        let changed = extended.filter(|name| status.capacity.get(*name) != status.allocatable.get(*name));
        changed.map(|name| (name.clone(), json!(status.capacity.get(name)))).collect()
    }

    /// Amounts are compared as numbers, because the API server rewrites their units.
    fn has_amounts(&self, reported: &StringMap, own: ResourceAmounts) -> bool {
        let units = |name: &str| quantity::units(reported.get(name)?);
        let whole_kibibytes = |bytes: i64| Some(bytes / 1024 * 1024);
        reported.get("cpu").and_then(|cpu| quantity::millis(cpu)) == Some(own.cpu)
            && units("memory") == whole_kibibytes(own.memory)
            && units("ephemeral-storage") == whole_kibibytes(own.storage)
            && units("pods") == Some(self.class.max_pods.into())
            && (own.gpus == 0 || units(GPU) == Some(own.gpus))
    }

    fn has_info(&self, info: &view::NodeInfo) -> bool {
        info.kubelet_version.strip_prefix('v') == Some(&self.class.kubelet_version)
            && info.kernel_version == self.class.kernel_version
            && info.os_image == self.class.os_image
            && info.operating_system == self.class.os
            && info.architecture == self.size.arch
    }
}
