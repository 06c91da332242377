//! VM and its agent: identity, capacity and allocated resources.

mod extended;
pub(crate) mod health;
pub(crate) mod kwok;
pub(crate) mod lease;
mod repair;
pub(crate) mod volumes;
pub(crate) mod written_files;

use std::borrow::Cow;
use std::net::Ipv4Addr;
use std::sync::Arc;

use kelson_common::cidr;
use kelson_objects::Object;
use kelson_objects::core::{self as api, NodeStatus};
use kelson_wire::kube::meta::StringMap;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Map, Value, json};

use crate::Millis;
use crate::digest::{hex64, mix};
use crate::node::extended::ExtendedResources;
use crate::node::health::Health;
use crate::node::kwok::KwokNode;
use crate::node::lease::Lease;
use crate::node::repair::NodeRepair;
use crate::node::volumes::NodeVolumes;
use crate::node::written_files::WrittenFiles;
use crate::plan::resources::{GPU, ResourceAmounts};
use crate::plan::{HostPort, Plan};
use crate::sources::SourceTable;
use crate::view;
use crate::vm::class::{NodeClass, VmOptions};
use crate::vm::size::{VmSize, allocatable_storage_bytes};

/// Maximum number of images in a node's status, which is the kubelet's default.
const MAX_IMAGES: usize = 50;
/// Most labels of a node beside those of its class.
const USUAL_LABELS: usize = 10;
const PROVIDER_PREFIX: &str =
    "azure:///subscriptions/simulated/resourceGroups/kelson/providers/Microsoft.Compute/virtualMachines/";
/// Annotation by which the API server recognizes a simulated node that has another provider ID.
const SIMULATED: &str = "kelson.dev/simulated";
/// An amount that no pods reach, and to which thresholds can be added.
const UNLIMITED: i64 = i64::MAX / 2;

/// What a kubelet reports while its container runtime has no network plugin.
pub(crate) const NO_NETWORK: &str = "container runtime network not ready: NetworkReady=false \
    reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized";

/// State of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Up,
    /// The agent runs but is disconnected from the API server.
    Partitioned,
    /// The agent is stopped.
    Crashed,
}

/// VM and its agent.
pub(crate) struct Node {
    pub name: Arc<str>,
    pub size: &'static VmSize,
    pub class: Arc<NodeClass>,
    pub options: VmOptions,
    /// Set if a client has created the Node for KWOK. There is no VM then.
    pub kwok: Option<Box<KwokNode>>,
    /// `status.declaredFeatures`.
    pub features: Arc<[&'static str]>,
    /// Time at which a pod installed the network plugin that `options` asks for.
    pub plugin_installed: Option<Millis>,
    pub zone: Arc<str>,
    pub mode: Mode,
    /// Whether the Node object is known to exist. Its uid is empty until it was observed.
    pub exists: bool,
    pub uid: Arc<str>,
    /// Whether the node is ready in the API.
    pub ready: bool,
    /// Start time of the agent, and first transition time of its conditions.
    pub booted: Millis,
    /// When the agent last changed the conditions of memory, disk, PIDs and readiness back from another status.
    transitions: [Millis; 4],
    /// Set while the Node in the API differs from the agent's.
    pub repair: Option<Box<NodeRepair>>,
    /// Whether the status must be written.
    pub stale: bool,
    pub queued: bool,
    pub in_flight: bool,
    pub attempts: u8,
    /// Whether the API has got a status, and so the address of the kubelet, from this agent.
    pub has_reported: bool,
    pub lease: Lease,
    /// Pod network.
    pub network: u32,
    pub prefix: u8,
    addresses: [u64; 4],
    pub used: ResourceAmounts,
    pub extended: Option<Box<ExtendedResources>>,
    pub pods: u32,
    pub host_ports: Vec<HostPort>,
    images: Vec<(u32, Millis)>,
    /// Labels, if they differ from those at registration.
    pub labels: Option<Box<StringMap>>,
    pub taints: Box<[view::Taint]>,
    /// IP address of the agent.
    pub address: Arc<str>,
    /// Objects that pods refer to, shared by all nodes.
    pub sources: Arc<SourceTable>,
    pub volumes: NodeVolumes,
    pub written: WrittenFiles,
    pub health: Health,
}

/// Settings that all nodes share.
#[derive(Default)]
pub(crate) struct ClusterSettings {
    pub region: Arc<str>,
    pub seed: u64,
    pub address: Arc<str>,
    /// Port of the kubelet server. 0 if there is none.
    pub port: u16,
    /// See [`Config::pod_network`](crate::Config::pod_network).
    pub pod_network: Option<(Ipv4Addr, u8)>,
}

impl Node {
    pub fn new(name: &str, size: &'static VmSize, class: Arc<NodeClass>, zone: Arc<str>) -> Node {
        Node {
            name: name.into(),
            size,
            class,
            options: VmOptions::default(),
            kwok: None,
            features: Arc::default(),
            plugin_installed: None,
            zone,
            mode: Mode::Up,
            exists: false,
            uid: "".into(),
            ready: false,
            booted: 0,
            transitions: [0; 4],
            repair: None,
            stale: false,
            queued: false,
            in_flight: false,
            attempts: 0,
            has_reported: false,
            lease: Lease::default(),
            network: 0,
            prefix: 24,
            addresses: [0; 4],
            used: ResourceAmounts::default(),
            extended: None,
            pods: 0,
            host_ports: Vec::new(),
            images: Vec::new(),
            labels: None,
            taints: Box::default(),
            address: "".into(),
            sources: Arc::default(),
            volumes: NodeVolumes::default(),
            written: WrittenFiles::default(),
            health: Health::default(),
        }
    }

    /// Whether pods outside of the host's network can start. Without that the node is not ready.
    pub fn has_network(&self) -> bool {
        !self.options.needs_network_plugin || self.plugin_installed.is_some()
    }

    fn os_disk_gib(&self) -> u32 {
        self.options.os_disk_gib.unwrap_or_else(|| self.size.os_disk_gib())
    }

    /// Changes what the node registers with the next time. The labels of its Node stay.
    pub fn set_class(&mut self, class: Arc<NodeClass>, settings: &ClusterSettings) {
        if self.exists && self.labels.is_none() {
            let labels = self.default_labels(settings).into_iter();
            let labels: StringMap = labels.map(|(key, value)| (key.to_owned(), value.into_owned())).collect();
            self.labels = Some(Box::new(labels));
        }
        self.class = class;
    }

    fn capacity(&self) -> ResourceAmounts {
        ResourceAmounts {
            cpu: i64::from(self.size.vcpus) * 1000,
            memory: self.size.memory_bytes(),
            storage: i64::from(self.os_disk_gib()) << 30,
            gpus: i64::from(self.size.gpus),
        }
    }

    /// Returns the allocatable resources. KWOK neither refuses nor evicts pods, so its nodes have no limit here.
    pub fn allocatable(&self) -> ResourceAmounts {
        if self.kwok.is_some() {
            return ResourceAmounts { cpu: UNLIMITED, memory: UNLIMITED, storage: UNLIMITED, gpus: UNLIMITED };
        }
        ResourceAmounts {
            cpu: self.size.allocatable_cpu_millis(),
            memory: self.size.allocatable_memory_bytes(self.class.max_pods) - self.class.system_memory(),
            storage: allocatable_storage_bytes(self.os_disk_gib()),
            gpus: i64::from(self.size.gpus),
        }
    }

    /// Adds the resources of a pod. [`admission`](crate::pod::admission) checks them before.
    pub fn add_pod(&mut self, plan: &Plan) {
        self.used = self.used.plus(plan.requests);
        for (name, amount) in &plan.extended_requests {
            self.extended.get_or_insert_default().add_use(name, *amount);
        }
        self.pods += 1;
        self.host_ports.extend(plan.host_ports.iter().cloned());
    }

    /// Removes the resources of a pod.
    pub fn remove_pod(&mut self, plan: &Plan, address: Option<Ipv4Addr>) {
        self.used = self.used.minus(plan.requests);
        for (name, amount) in &plan.extended_requests {
            self.extended.get_or_insert_default().add_use(name, -amount);
        }
        self.pods = self.pods.saturating_sub(1);
        for port in &plan.host_ports {
            if let Some(at) = self.host_ports.iter().position(|known| known == port) {
                self.host_ports.swap_remove(at);
            }
        }
        if let Some(bit) = address.filter(|_| !plan.host_network).and_then(|address| self.bit(address)) {
            self.addresses[bit / 64] &= !(1 << (bit % 64));
        }
    }

    /// Removes the volumes of a pod, which the node then does not report any more.
    pub fn unmount(&mut self, volumes: &mut Box<[Arc<str>]>) {
        if !volumes.is_empty() {
            self.volumes.unmount(&std::mem::take(volumes));
            self.stale = true;
        }
    }

    /// Returns a free IP address of the pod network. The first two are reserved for the network and the bridge.
    pub fn allocate_address(&mut self) -> Option<Ipv4Addr> {
        let size = 1usize << (32 - u32::from(self.prefix)).min(8);
        let bit = (2..size - 1).find(|bit| self.addresses[bit / 64] & (1 << (bit % 64)) == 0)?;
        self.addresses[bit / 64] |= 1 << (bit % 64);
        Some(Ipv4Addr::from(self.network + u32::try_from(bit).ok()?))
    }

    /// Returns the address of the bridge of the pod network. Pods in the host's network have it, because all nodes
    /// share the address of the kubelet server.
    pub fn bridge_address(&self) -> Ipv4Addr {
        Ipv4Addr::from(self.network + 1)
    }

    /// Reserves the address of an adopted pod.
    pub fn reserve_address(&mut self, address: Ipv4Addr) {
        if let Some(bit) = self.bit(address) {
            self.addresses[bit / 64] |= 1 << (bit % 64);
        }
    }

    fn bit(&self, address: Ipv4Addr) -> Option<usize> {
        let offset = u32::from(address).checked_sub(self.network)?;
        (offset < 256).then_some(offset as usize)
    }

    /// Returns the time at which an image is local. `None` if it was never pulled.
    pub fn image_ready_at(&self, image: u32) -> Option<Millis> {
        self.images.iter().find(|(known, _)| *known == image).map(|(_, ready)| *ready)
    }

    /// Records an image that is local from `ready` on. The oldest one is dropped if there are too many.
    pub fn add_image(&mut self, image: u32, ready: Millis) {
        if self.image_ready_at(image).is_none() {
            if self.images.len() >= MAX_IMAGES {
                self.images.remove(0);
            }
            self.images.push((image, ready));
        }
    }

    /// Removes the images that are not in `used`.
    pub fn remove_images(&mut self, used: &FxHashSet<u32>) {
        let before = self.images.len();
        self.images.retain(|(image, _)| used.contains(image));
        self.stale |= self.images.len() != before;
    }

    /// Returns the pod network in the format of `spec.podCIDR`.
    pub fn pod_cidr(&self) -> String {
        format!("{}/{}", Ipv4Addr::from(self.network), self.prefix)
    }

    /// Applies the pod network of the API object.
    pub fn set_pod_cidr(&mut self, cidr: &str) {
        if let Some(network) = cidr::parse_ipv4(cidr).filter(|network| (8..=30).contains(&network.prefix_len())) {
            (self.network, self.prefix) = (u32::from(network.addr()), network.prefix_len());
        }
    }

    fn default_labels<'a>(&'a self, settings: &'a ClusterSettings) -> Vec<(&'a str, Cow<'a, str>)> {
        let pool = self.class.pool.as_str();
        let mut labels: Vec<(&'a str, Cow<'a, str>)> = Vec::with_capacity(USUAL_LABELS + self.class.labels.len());
        labels.extend([
            ("kubernetes.io/hostname", self.name.as_ref().into()),
            ("kubernetes.io/os", self.class.os.as_str().into()),
            ("kubernetes.io/arch", self.size.arch.into()),
            // Kubelets still set the names from before 1.14, and many published manifests select by them.
            ("beta.kubernetes.io/os", self.class.os.as_str().into()),
            ("beta.kubernetes.io/arch", self.size.arch.into()),
        ]);
        if self.options.provider_prefix.is_none() {
            labels.extend([
                ("node.kubernetes.io/instance-type", self.size.name.into()),
                ("topology.kubernetes.io/region", settings.region.as_ref().into()),
                ("kubernetes.azure.com/agentpool", pool.into()),
                ("agentpool", pool.into()),
            ]);
        }
        if !self.zone.is_empty() {
            labels.push(("topology.kubernetes.io/zone", format!("{}-{}", settings.region, self.zone).into()));
        }
        let usual = labels.len();
        for (key, value) in &self.class.labels {
            match labels[..usual].iter_mut().find(|(known, _)| known == key) {
                Some((_, default)) => *default = value.as_str().into(),
                None => labels.push((key, value.as_str().into())),
            }
        }
        labels
    }

    /// Returns the value of a label in the API.
    pub fn label<'a>(&'a self, key: &str, settings: &'a ClusterSettings) -> Option<Cow<'a, str>> {
        match &self.labels {
            Some(labels) => labels.get(key).map(|value| value.as_str().into()),
            None => self.default_labels(settings).into_iter().find(|(known, _)| *known == key).map(|(_, value)| value),
        }
    }

    /// Applies an update of the Node object.
    pub fn update(&mut self, node: view::Node, settings: &ClusterSettings) {
        self.exists = true;
        self.ready = node.status.has_condition("Ready", true);
        if !node.spec.pod_cidr.is_empty() {
            self.set_pod_cidr(&node.spec.pod_cidr);
        }
        if let Some(kwok) = &mut self.kwok {
            **kwok = KwokNode::of(&node, settings);
            self.uid = node.metadata.uid;
            return;
        }

        self.uid = node.metadata.uid;
        let own = self.default_labels(settings);
        let labels = node.metadata.labels;
        let same =
            labels.len() == own.len() && own.iter().all(|(key, value)| labels.get(*key).is_some_and(|l| l == value));
        self.labels = (!same).then(|| Box::new(labels));
        self.compare(&node.status, settings);
        self.taints = node.spec.taints.into();
    }

    /// Returns the Node object for the registration, including its status.
    pub fn object(&self, settings: &ClusterSettings, images: &Images, now: Millis) -> Value {
        let labels = self.default_labels(settings).into_iter();
        let labels: Map<String, Value> = labels.map(|(key, value)| (key.into(), Value::from(value))).collect();
        let cidr = self.pod_cidr();
        let ipv6 = self.options.pod_ipv6(self.network.into()).map(|start| format!("{start}/{}", 96 + self.prefix));
        let cidrs: Vec<&String> = std::iter::once(&cidr).chain(&ipv6).collect();
        let mut node = json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": &*self.name},
            "spec": {
                "podCIDR": cidr,
                "podCIDRs": cidrs,
                "providerID": format!("{}{}", self.options.provider_prefix.unwrap_or(PROVIDER_PREFIX), self.name),
            },
        });
        *api::Node::of_mut(&mut node).status_mut() = self.status(settings, images, now).into();
        *api::Node::of_mut(&mut node).metadata_mut().labels_mut() = Value::Object(labels).into();
        if self.options.provider_prefix.is_some() {
            *api::Node::of_mut(&mut node).metadata_mut().annotations_mut() = json!({SIMULATED: "true"}).into();
        }
        if !self.class.taints.is_empty() {
            *api::Node::of_mut(&mut node).spec_mut().taints_mut() = json!(self.class.taints).into();
        }
        node
    }

    /// Returns the complete status.
    pub fn status(&self, settings: &ClusterSettings, images: &Images, now: Millis) -> Value {
        if let Some(kwok) = &self.kwok {
            return kwok.status(self.conditions(now), self.booted, settings);
        }

        let capacity = self.capacity();
        let allocatable = self.allocatable();
        let amounts = |cpu: String, memory: i64, storage: i64| {
            let mut amounts = Map::new();
            amounts.insert("cpu".into(), cpu.into());
            amounts.insert("memory".into(), format!("{}Ki", memory / 1024).into());
            amounts.insert("ephemeral-storage".into(), format!("{}Ki", storage / 1024).into());
            amounts.insert("hugepages-2Mi".into(), "0".into());
            amounts.insert("pods".into(), self.class.max_pods.to_string().into());
            if self.size.gpus > 0 {
                amounts.insert(GPU.into(), self.size.gpus.to_string().into());
            }
            Value::Object(amounts)
        };
        let port = if settings.port == 0 { json!({}) } else { json!({"kubeletEndpoint": {"Port": settings.port}}) };
        let addresses = json!([
            {"type": "InternalIP", "address": &*settings.address},
            {"type": "Hostname", "address": &*self.name},
        ]);
        let mut status = object_of([
            ("addresses", addresses),
            ("allocatable", amounts(format!("{}m", allocatable.cpu), allocatable.memory, allocatable.storage)),
            ("capacity", amounts(self.size.vcpus.to_string(), capacity.memory, capacity.storage)),
            ("conditions", self.conditions(now)),
            ("daemonEndpoints", port),
            // Admission lets a pod's ordinary init container be resized only on a node that declares it.
            ("declaredFeatures", json!((!self.features.is_empty()).then_some(&*self.features))),
            ("images", self.image_list(images, now)),
            ("nodeInfo", self.info(settings)),
        ]);
        if self.volumes.is_reported {
            *NodeStatus::of_mut(&mut status).volumes_in_use_mut() = json!(self.volumes.in_use()).into();
        }
        status
    }

    /// Returns the fields of the status that change with each heartbeat.
    pub fn heartbeat(&self, images: &Images, now: Millis) -> Value {
        let mut status = object_of([("conditions", self.conditions(now)), ("images", self.image_list(images, now))]);
        if self.volumes.is_reported {
            *NodeStatus::of_mut(&mut status).volumes_in_use_mut() = json!(self.volumes.in_use()).into();
        }
        object_of([("status", status)])
    }

    fn conditions(&self, now: Millis) -> Value {
        let heartbeat = format_time(now);
        let condition = |kind: &str, status: &str, reason: &str, message: &str, since: Millis| {
            json!({
                "type": kind, "status": status, "reason": reason, "message": message,
                "lastHeartbeatTime": heartbeat,
                "lastTransitionTime": format_time(since),
            })
        };
        let memory = self.health.memory;
        let disk = self.health.disk;
        let own = [memory.since, disk.since, None, self.plugin_installed];
        let [memory_since, disk_since, pids_since, ready_since] =
            std::array::from_fn(|at| own[at].unwrap_or(self.booted).max(self.transitions[at]));
        let ready = "kubelet is posting ready status";
        let of_memory = |status, reason, message| condition("MemoryPressure", status, reason, message, memory_since);
        let of_disk = |status, reason, message| condition("DiskPressure", status, reason, message, disk_since);
        Value::Array(vec![
            match memory.is_reported() {
                true => of_memory("True", "KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
                false => of_memory("False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
            },
            match disk.is_reported() {
                true => of_disk("True", "KubeletHasDiskPressure", "kubelet has disk pressure"),
                false => of_disk("False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
            },
            condition(
                "PIDPressure",
                "False",
                "KubeletHasSufficientPID",
                "kubelet has sufficient PID available",
                pids_since,
            ),
            match self.has_network() {
                true => condition("Ready", "True", "KubeletReady", ready, ready_since),
                false => condition("Ready", "False", "KubeletNotReady", NO_NETWORK, ready_since),
            },
        ])
    }

    fn info(&self, settings: &ClusterSettings) -> Value {
        let machine = hex64(mix(settings.seed, &self.name));
        let boot = hex64(mix(settings.seed.wrapping_add(u64::from(self.health.boots) + 1), &self.name));
        let uuid = |text: &str| {
            format!("{}-{}-{}-{}-{}", &text[..8], &text[8..12], &text[12..16], &text[16..20], &text[20..32])
        };
        json!({
            "machineID": &machine[..32],
            "systemUUID": uuid(&machine),
            "bootID": uuid(&boot),
            "kernelVersion": self.class.kernel_version,
            "osImage": self.class.os_image,
            "containerRuntimeVersion": "containerd://2.1.4",
            "kubeletVersion": format!("v{}", self.class.kubelet_version),
            "kubeProxyVersion": "",
            "operatingSystem": self.class.os,
            "architecture": self.size.arch,
        })
    }

    fn image_list(&self, images: &Images, now: Millis) -> Value {
        let list = self.images.iter().filter(|(_, ready)| *ready <= now).filter_map(|(image, _)| images.name(*image));
        list.map(|name| json!({"names": [crate::plan::image::normalized(name)], "sizeBytes": crate::plan::image::size_bytes(name)}))
            .collect()
    }
}

/// An object of values that are moved into it. `json!` would copy each of them.
pub(crate) fn object_of<const N: usize>(members: [(&str, Value); N]) -> Value {
    members.into_iter().collect()
}

/// Formats a time as an API timestamp.
pub(crate) fn format_time(at: Millis) -> String {
    kelson_wire::kube::timestamp::format(std::time::UNIX_EPOCH + std::time::Duration::from_millis(at))
}

/// Numbers of all known images.
#[derive(Default)]
pub(crate) struct Images {
    names: Vec<Arc<str>>,
    ids: FxHashMap<Arc<str>, u32>,
}

/// Maximum number of distinct image names.
const MAX_IMAGE_NAMES: usize = 100_000;

impl Images {
    /// Returns the number of an image. Beyond the limit all new images share one number, so they count as the same
    /// image.
    pub fn id(&mut self, image: &str) -> u32 {
        if let Some(id) = self.ids.get(image) {
            return *id;
        }
        if self.names.len() >= MAX_IMAGE_NAMES {
            return u32::MAX;
        }
        let id = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
        let name: Arc<str> = image.into();
        self.names.push(name.clone());
        self.ids.insert(name, id);
        id
    }

    pub fn name(&self, id: u32) -> Option<&str> {
        self.names.get(id as usize).map(|name| &**name)
    }
}

/// Ranges of pod networks. 10.96.0.0/12 between them is that of Services, and 10.112.0.0/12 that of real nodes.
const RANGES: [(u32, u8); 4] = [(0x0a80_0000, 9), (0x0a00_0000, 10), (0x0a40_0000, 11), (0x6440_0000, 10)];
/// Longest prefix of a pod network, for the most nodes. It leaves 13 addresses for pods.
const LONGEST_PREFIX: u8 = 28;

/// Returns the pod network of a VM by index: a /24 while there are enough, then smaller ones. `own`: the configured
/// network, which is used up first.
pub(crate) fn network(index: u32, nodes: usize, own: Option<(Ipv4Addr, u8)>) -> (u32, u8) {
    if let Some((first, prefix)) = own
        && u64::from(index) < 1 << 24u8.saturating_sub(prefix)
    {
        return (first.to_bits() + (index << 8), 24);
    }
    let count = |prefix: u8| RANGES.iter().map(|(_, length)| 1usize << (prefix - length)).sum::<usize>();
    let first = if nodes <= 1 << 15 { 24 } else { 25 };
    let prefix = (first..LONGEST_PREFIX).find(|prefix| count(*prefix) >= nodes).unwrap_or(LONGEST_PREFIX);
    let mut left = index;
    for (base, length) in RANGES {
        let count = 1u32 << (prefix - length);
        if left < count {
            return (base + (left << (32 - prefix)), prefix);
        }
        left -= count;
    }
    // If there are more VMs than networks, the last ones share one.
    (RANGES[0].0 + ((left % (1 << 15)) << (32 - prefix)), prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_do_not_overlap() {
        for (nodes, size) in [(5_000usize, 256u32), (100_000, 128), (crate::config::MAX_NODES, 16)] {
            let mut bases: Vec<u32> = (0..nodes as u32).map(|index| network(index, nodes, None).0).collect();
            bases.sort_unstable();
            assert!(bases.windows(2).all(|pair| pair[1] - pair[0] >= size));
            // 10.96.0.0/11 is reserved for Services and real nodes.
            assert!(bases.iter().all(|base| base >> 21 != 0x0a60_0000 >> 21));
        }
    }

    #[test]
    fn a_configured_network_is_used_first() {
        let own = Some((Ipv4Addr::new(10, 244, 0, 0), 23));
        let first = [0, 1, 2].map(|index| Ipv4Addr::from(network(index, 100, own).0));
        assert_eq!(first, [[10, 244, 0, 0], [10, 244, 1, 0], [10, 128, 2, 0]].map(Ipv4Addr::from));
    }

    #[test]
    fn addresses_are_given_once_and_again_after_release() {
        let mut node = Node::new("n", &crate::vm::size::CATALOGUE[0], Arc::default(), "".into());
        (node.network, node.prefix) = network(7, 100, None);
        let all: Vec<Ipv4Addr> = std::iter::from_fn(|| node.allocate_address()).collect();
        assert_eq!(all.len(), 253);
        assert_eq!(all[0], Ipv4Addr::new(10, 128, 7, 2));
        let plan = Plan::of(&view::Pod::default(), &crate::Timings::default());
        node.add_pod(&plan);
        node.remove_pod(&plan, Some(all[9]));
        assert_eq!(node.allocate_address(), Some(all[9]));
        assert_eq!(node.allocate_address(), None);
    }
}
