//! Workloads whose pods differ from each other, on nodes of four sizes.

use std::sync::Arc;

use kelson_sched::{
    AllocationMode, CapacityAmount, Cluster, ContainerRequests, Device, DeviceCapacity, DeviceClass, DeviceRequest,
    DeviceSubRequest, LabelSelector, NodeSelection, NodeSpec, Pod, PodAffinityTerm, PodId, PodRequests,
    PodResourceClaim, PodTemplate, PodVolume, ResourceClaim, ResourceSlice, Resources, SpreadConstraint, Volume,
    VolumeClaim,
};

pub const HOSTNAME: &str = "kubernetes.io/hostname";
pub const ZONE: &str = "topology.kubernetes.io/zone";
const DRIVER: &str = "example.com";
const GPU: &str = "gpu";
const GPUS_PER_NODE: usize = 8;
/// Capacity of a GPU.
const WHOLE: i64 = 1000;
/// Mean number of pods of an application.
const REPLICAS: usize = 5;
/// Number of sizes of pods with devices. Alibaba's GPU trace of 2023 has 151.
const DEVICE_SIZES: usize = 150;

/// What the pods differ in. Pods of different applications arrive in random order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variety {
    /// Each application has its own requests.
    Requests,
    /// Each pod has its own requests.
    Unique,
    /// Like `Requests`. A quarter each of the applications has spread, anti-affinity and device claims.
    Mixed,
    /// Each pod has its own claim for a share of a GPU.
    Devices,
    /// Each pod has its own bound CSI volume.
    Volumes,
}

impl Variety {
    /// Adds nodes and claims to a cluster, and returns the pods to place.
    pub fn build(self, cluster: &mut Cluster, nodes: usize, pods: usize) -> Vec<Pod> {
        cluster.set_device_class(&GPU.into(), Some(DeviceClass::default()));
        (0..nodes).for_each(|at| self.add_node(cluster, at));
        let pod = |at: usize| {
            let template = Arc::new(self.template(cluster, at, pods));
            Pod { id: PodId(at as u64), class: cluster.class(&template), priority: 0 }
        };
        (0..pods).map(pod).collect()
    }

    fn add_node(self, cluster: &mut Cluster, at: usize) {
        let name: Arc<str> = format!("node-{at}").into();
        let cores = [16, 32, 64, 96][scatter(at, 4)];
        cluster.upsert_node(&NodeSpec {
            name: name.clone(),
            labels: vec![(HOSTNAME.into(), name.clone()), (ZONE.into(), format!("zone-{}", at % 3).into())],
            allocatable: Resources { milli_cpu: cores * 1000, memory: cores * (4 << 30), ..Resources::default() },
            pods: 110,
            ..NodeSpec::default()
        });
        match self {
            Variety::Mixed | Variety::Devices => {
                _ = cluster.set_resource_slice(&name, Some(gpus(&name, GPUS_PER_NODE)))
            }
            Variety::Volumes => _ = cluster.set_volume_limits(&name, Some(vec![(DRIVER.into(), 39)])),
            Variety::Requests | Variety::Unique => {}
        }
    }

    fn template(self, cluster: &mut Cluster, at: usize, pods: usize) -> PodTemplate {
        let application = match self {
            Variety::Requests | Variety::Mixed => scatter(at, pods.div_ceil(REPLICAS)),
            Variety::Unique => at,
            Variety::Devices => scatter(at, DEVICE_SIZES),
            Variety::Volumes => 0,
        };
        let name = format!("app-{application}");
        let container = ContainerRequests {
            milli_cpu: Some(100 + scatter(application, 3900) as i64),
            memory: Some((128 + application as i64 * 61 % 8191) << 20),
            ..ContainerRequests::default()
        };
        let mut template = PodTemplate {
            requests: PodRequests::of_pod(&[container], &[], None, None),
            labels: vec![("app".into(), name.as_str().into())],
            ..PodTemplate::default()
        };

        let selector = Some(LabelSelector::of_pairs([("app", name.as_str())]));
        let claim: Arc<str> = format!("claim-{at}").into();
        match (self, application % 4) {
            (Variety::Mixed, 0) => template.spread.push(SpreadConstraint {
                max_skew: 1,
                topology_key: ZONE.into(),
                hard: true,
                selector,
                min_domains: 1,
                honor_affinity: true,
                honor_taints: false,
            }),
            (Variety::Mixed, 1) => template.anti_affinity.push(PodAffinityTerm {
                selector,
                namespaces: vec![template.namespace.clone()],
                namespace_selector: None,
                topology_key: HOSTNAME.into(),
            }),
            (Variety::Mixed, 2) | (Variety::Devices, _) => {
                let share = (application as i64 % 25 + 1) * WHOLE / 25;
                cluster.set_resource_claim(&template.namespace, &claim, Some(gpu_claim(1, share)));
                template.claims.push(PodResourceClaim::Named(claim));
            }
            (Variety::Volumes, _) => {
                let volume = Volume { csi: Some((DRIVER.into(), claim.clone())), ..Volume::default() };
                let bound = VolumeClaim { volume: Some(claim.clone()), bind_completed: true, ..VolumeClaim::default() };
                cluster.set_volume(&claim, Some(volume));
                cluster.set_volume_claim(&template.namespace, &claim, Some(bound));
                template.volumes.push(PodVolume::Claim(claim));
            }
            _ => {}
        }
        template
    }
}

/// Maps a number to one below `bound` that looks random, and is the same in each run.
fn scatter(number: usize, bound: usize) -> usize {
    let mix = |bits: u64| (bits ^ bits >> 31).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mix(mix(number as u64 + 1)) >> 32) as usize % bound
}

fn gpus(node: &Arc<str>, count: usize) -> ResourceSlice {
    let device = |at| Device {
        name: format!("gpu-{at}").into(),
        is_shared: true,
        consumable: vec![DeviceCapacity { name: GPU.into(), total: WHOLE, ..DeviceCapacity::default() }],
        ..Device::default()
    };
    ResourceSlice {
        driver: DRIVER.into(),
        pool: node.clone(),
        generation: 1,
        slices: 1,
        reach: NodeSelection::Node(node.clone()),
        devices: (0..count).map(device).collect(),
        counters: Vec::new(),
    }
}

fn gpu_claim(count: usize, share: i64) -> ResourceClaim {
    let choice = DeviceSubRequest {
        name: "".into(),
        class: GPU.into(),
        selectors: Vec::new(),
        amount: AllocationMode::Exactly(count),
        admin: false,
        tolerations: Vec::new(),
    };
    ResourceClaim {
        requests: vec![DeviceRequest { name: GPU.into(), choices: vec![choice] }],
        capacities: [(GPU.into(), vec![CapacityAmount { name: GPU.into(), amount: share }])].into(),
        ..ResourceClaim::default()
    }
}
