//! The Node that a new VM of a pool registers.

use kelson_scheduler::simulation::{NodeSpec, Resources, Taint, TaintEffect};

use super::objects::{GPU, Node};
use super::observation::Observation;
use crate::catalogue::VmSize;
use crate::cluster::Cluster;
use crate::pool::{self, NodePhase, NodeVm, PoolRecord};
use crate::region::now;

pub const ZONE: &str = "topology.kubernetes.io/zone";
const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
const IMAGE_VERSION: &str = "kubernetes.azure.com/node-image-version";
/// Labels in which the nodes of similar pools may differ.
const UNCOMPARED_LABELS: [&str; 5] =
    ["agentpool", "kubernetes.azure.com/agentpool", IMAGE_VERSION, "kubernetes.io/hostname", ZONE];
/// Share of the OS disk that pods can use, in percent. The kubelet evicts pods to keep the rest free.
const USABLE_DISK: i64 = 90;

pub struct NodeTemplate<'a> {
    cluster: &'a Cluster,
    pub record: &'a PoolRecord,
    pub size: &'static VmSize,
    pub allocatable: Resources,
}

impl<'a> NodeTemplate<'a> {
    /// The template of a pool of `cluster`, which may be a planned form of the observed one.
    pub fn of(observation: &Observation, cluster: &'a Cluster, record: &'a PoolRecord) -> Option<NodeTemplate<'a>> {
        let catalogue = observation.catalogue;
        let size = catalogue.size(&record.pool.vm_size)?;
        let nominal = size.allocatable(&pool::node_options(record));
        let disk = size.os_disk(catalogue, &cluster.location, record.pool.os_disk_size_gb, Some(false));
        let disk = disk.map_or(record.pool.os_disk_size_gb, |disk| disk.gib());
        let mut allocatable = Resources {
            milli_cpu: i64::try_from(nominal.cpu_millis).unwrap_or(i64::MAX),
            memory: i64::try_from(nominal.memory_mib << 20).unwrap_or(i64::MAX),
            ephemeral_storage: (i64::from(disk) << 30) / 100 * USABLE_DISK,
            extended: Vec::new(),
        };
        if nominal.gpus > 0 {
            allocatable.set_extended(GPU, nominal.gpus.into());
        }

        // A node of the pool knows better, above all the disk of a real VM.
        let vms = observation.vms.iter().filter(|vm| vm.pool == record.pool.name);
        let mut siblings = vms.filter_map(|vm| observation.nodes.get(vm.name.as_str()));
        if let Some(sibling) =
            siblings.find(|node| node.is_ready && node.metadata.labels.get(INSTANCE_TYPE) == Some(&size.name))
        {
            allocatable = Resources { extended: allocatable.extended, ..sibling.scheduling.allocatable };
        }
        Some(NodeTemplate { cluster, record, size, allocatable })
    }

    /// A new VM of the pool, after `earlier` other new ones. `zone` is empty for none.
    pub fn new_vm(&self, earlier: usize, zone: &str) -> NodeVm {
        let record = self.record;
        let number = record.next_node.saturating_add(u32::try_from(earlier).unwrap_or(u32::MAX));
        let name = pool::node_name(&record.pool, &self.cluster.uid, number);
        let vm = NodeVm::new(name, record, zone.into(), now());
        NodeVm { network_policy: self.cluster.network_policy().into(), ..vm }
    }

    /// The deallocated VM of a node, once it starts again. One that has missed an upgrade is reimaged.
    pub fn restarted_vm(&self, node: &Node) -> NodeVm {
        let label = |key: &str| node.metadata.labels.get(key).map_or("", String::as_str);
        let vm = self.new_vm(0, label(ZONE).rsplit('-').next().unwrap_or_default());
        let is_current = node.kubelet_version.strip_prefix('v') == Some(vm.version.as_str())
            && label(IMAGE_VERSION) == vm.image
            && label(pool::POLICY_LABEL) == vm.network_policy;
        let phase = if is_current { NodePhase::Running } else { NodePhase::Replacing };
        NodeVm { name: node.metadata.name.to_string(), phase, ..vm }
    }

    /// The zones of the pool, first those with the fewest of these VMs. One empty text for a pool without zones.
    pub fn zones<'v>(&self, vms: impl Iterator<Item = &'v NodeVm> + Clone) -> Vec<&'a str> {
        let pool = &self.record.pool;
        let mut zones: Vec<&str> = pool.availability_zones.iter().map(String::as_str).collect();
        zones.sort_by_cached_key(|zone| vms.clone().filter(|vm| vm.pool == pool.name && vm.zone == *zone).count());
        if zones.is_empty() { vec![""] } else { zones }
    }

    /// The node of a VM of the pool, once it is ready.
    pub fn node_of(&self, vm: &NodeVm) -> NodeSpec {
        let spec = pool::node_spec(vm, self.record, self.size, self.cluster);
        let location = &self.cluster.location;
        let mut labels = spec.labels;
        let of_kubelet = [
            ("kubernetes.io/hostname", &vm.name),
            ("kubernetes.io/os", &spec.os),
            ("kubernetes.io/arch", &self.size.arch),
            ("beta.kubernetes.io/os", &spec.os),
            ("beta.kubernetes.io/arch", &self.size.arch),
            (INSTANCE_TYPE, &self.size.name),
            ("topology.kubernetes.io/region", location),
            ("kubernetes.azure.com/agentpool", &vm.pool),
            ("agentpool", &vm.pool),
        ];
        labels.extend(of_kubelet.map(|(key, value)| (key.to_owned(), value.clone())));
        if !vm.zone.is_empty() {
            labels.insert(ZONE.into(), format!("{location}-{}", vm.zone));
        }

        let taints = spec.taints.into_iter().filter_map(|taint| {
            Some(Taint { effect: TaintEffect::parse(&taint.effect)?, key: taint.key, value: taint.value })
        });
        NodeSpec {
            name: vm.name.as_str().into(),
            allocatable: self.allocatable.clone(),
            pods: spec.max_pods.into(),
            labels: labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            taints: taints.collect(),
            ..NodeSpec::default()
        }
    }

    /// Whether the nodes of both pools have the same size and the same labels, apart from pool and zone.
    pub fn is_similar_to(&self, other: &NodeTemplate<'_>) -> bool {
        let compared = |template: &NodeTemplate<'_>| {
            let mut node = template.node_of(&template.new_vm(0, ""));
            node.labels.retain(|(key, _)| !UNCOMPARED_LABELS.contains(&&**key));
            (node.pods, node.labels)
        };
        compared(self) == compared(other)
    }
}
