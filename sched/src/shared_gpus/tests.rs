use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use crate::{
    Cluster, Decision, GpuNode, GpuReservation, GpuShare, GroupRequest, NodeSpec, PackingSettings, Pod, PodId,
    PodState, PodTemplate, ShareSize,
};

/// Name, GPUs and mebibytes of each GPU.
const NODES: [(&str, i64, u32); 2] = [("small", 2, 1000), ("large", 3, 3000)];

#[derive(Clone, Copy, Debug)]
enum Request {
    Whole(i64),
    Shared(ShareSize, u16),
}

impl Request {
    fn template(self) -> Arc<PodTemplate> {
        let mut template = PodTemplate::default();
        match self {
            Request::Whole(count) => template.requests.resources.set_extended(GpuShare::RESOURCE, count),
            Request::Shared(size, devices) => GpuShare::new(size, devices).add_to(&mut template),
        }
        Arc::new(template)
    }
}

fn mebibytes(size: ShareSize, memory: u32) -> u32 {
    match size {
        ShareSize::Millionths(part) => part / 1000 * memory / 1000,
        ShareSize::Mebibytes(amount) => amount,
    }
}

fn cluster(is_packed: bool, is_simulated: bool) -> Cluster {
    let mut cluster = Cluster::default();
    if is_packed {
        cluster.enable_packing(0, PackingSettings::default());
    }
    for (name, gpus, memory) in NODES {
        let mut node = NodeSpec { name: name.into(), pods: 110, ..NodeSpec::default() };
        node.allocatable.set_extended(GpuShare::RESOURCE, gpus);
        cluster.upsert_node(&node);
        cluster.set_gpu_node(name, GpuNode { memory: Some(memory), is_simulated, ..GpuNode::default() });
    }
    cluster
}

fn pod(cluster: &mut Cluster, id: u64, request: Request) -> Pod {
    Pod { id: PodId(id), class: cluster.class(&request.template()), priority: 0 }
}

fn start(cluster: &mut Cluster, id: u64, request: Request) -> bool {
    let pod = pod(cluster, id, request);
    matches!(cluster.schedule(&[pod])[0], Decision::Bound(_))
}

/// What a restarted scheduler learns about a pod.
struct Running {
    request: Request,
    node: Arc<str>,
    gpus: Vec<Arc<str>>,
}

/// Returns the unused GPUs of a node, and the free mebibytes of its shared ones.
fn free_on<'a>(pods: impl Iterator<Item = &'a Running>, node: (&str, i64, u32)) -> (i64, Vec<i64>) {
    let (name, mut unused, memory) = node;
    let mut shared: BTreeMap<&str, i64> = BTreeMap::new();
    for pod in pods.filter(|pod| *pod.node == *name) {
        match pod.request {
            Request::Whole(count) => unused -= count,
            Request::Shared(size, _) => {
                for gpu in &pod.gpus {
                    *shared.entry(gpu).or_insert(memory.into()) -= i64::from(mebibytes(size, memory));
                }
            }
        }
    }
    (unused - shared.len() as i64, shared.into_values().collect())
}

fn fits<'a>(pods: impl Iterator<Item = &'a Running> + Clone, request: Request) -> bool {
    NODES.into_iter().any(|node| {
        let (unused, shared) = free_on(pods.clone(), node);
        match request {
            Request::Whole(count) => count <= unused,
            Request::Shared(size, devices) => {
                let needed = mebibytes(size, node.2);
                let joined = shared.iter().filter(|free| **free >= needed.into()).count() as i64;
                needed <= node.2 && joined + unused >= devices.into()
            }
        }
    })
}

fn requests() -> impl Strategy<Value = Request> {
    prop_oneof![
        (1..3_i64).prop_map(Request::Whole),
        (1..10_u32, 1..3_u16).prop_map(|(tenths, gpus)| Request::Shared(ShareSize::Millionths(tenths * 100_000), gpus)),
        (1..8_u32, 1..3_u16).prop_map(|(count, gpus)| Request::Shared(ShareSize::Mebibytes(count * 250), gpus)),
    ]
}

proptest! {
    #[test]
    fn pods_start_exactly_if_gpus_have_room_through_trials_and_restarts(
        steps in prop::collection::vec((0..8_u8, requests(), 0..4_u64), 1..60),
        is_packed in any::<bool>(),
    ) {
        let mut cluster = cluster(is_packed, true);
        let mut running: BTreeMap<u64, Running> = BTreeMap::new();
        for (id, (action, request, residue)) in (0..).zip(steps) {
            let is_chosen = |id: u64| id % 4 == residue;
            match action {
                0 => {
                    running.keys().filter(|id| is_chosen(**id)).for_each(|id| _ = cluster.remove_pod(PodId(*id)));
                    running.retain(|id, _| !is_chosen(*id));
                }
                1 => {
                    let claimant = GroupRequest::new(vec![pod(&mut cluster, id, request)], 1);
                    let mut trial = cluster.trial();
                    running.keys().filter(|id| !is_chosen(**id)).for_each(|id| _ = trial.remove(PodId(*id)));
                    let staying = running.iter().filter(|(id, _)| is_chosen(**id)).map(|(_, pod)| pod);
                    prop_assert_eq!(trial.place(&claimant).is_ok(), fits(staying, request));
                }
                2 => {
                    cluster = self::cluster(is_packed, true);
                    for (id, pod) in &running {
                        cluster.add_pod(PodId(*id), &pod.node, &pod.request.template(), PodState::default());
                        cluster.confirm_shared_gpus(PodId(*id), &pod.gpus);
                    }
                }
                _ => {
                    prop_assert_eq!(start(&mut cluster, id, request), fits(running.values(), request));
                    if let Some(node) = cluster.placed(PodId(id)) {
                        let gpus = cluster.shared_gpus_of(PodId(id));
                        let devices = if let Request::Shared(_, devices) = request { devices } else { 0 };
                        prop_assert_eq!(gpus.len(), usize::from(devices));
                        running.insert(id, Running { request, node: cluster.node_name(node).clone(), gpus });
                    }
                }
            }
            for node in NODES {
                let (unused, shared) = free_on(running.values(), node);
                prop_assert!(unused >= 0 && shared.iter().all(|free| *free >= 0));
                let usage = cluster.usage(cluster.node(node.0).unwrap());
                prop_assert_eq!(usage.requested.extended(GpuShare::RESOURCE), node.1 - unused);
            }
        }
    }

    #[test]
    fn a_template_keeps_its_share(amount in any::<u32>(), devices in any::<u16>(), obstacle in ".+") {
        for size in [ShareSize::Millionths(amount), ShareSize::Mebibytes(amount)] {
            let share = GpuShare { size, devices, obstacle: Some(obstacle.as_str().into()) };
            let mut template = PodTemplate { labels: vec![("app".into(), "a".into())], ..PodTemplate::default() };
            GpuShare::refused("replaced").add_to(&mut template);
            share.add_to(&mut template);
            prop_assert_eq!(GpuShare::of(&template), Some(share));
        }
    }
}

#[test]
fn a_gpu_takes_pods_only_while_its_reservation_can_be_trusted() {
    let mut cluster = cluster(false, false);
    let part = Request::Shared(ShareSize::Millionths(100_000), 1);
    let node: Arc<str> = "small".into();
    let gpu: Arc<str> = "g".into();
    assert!(start(&mut cluster, 0, Request::Whole(3)) && start(&mut cluster, 1, Request::Whole(1)));
    cluster.add_pod(PodId(2), &node, &part.template(), PodState::default());
    cluster.confirm_shared_gpus(PodId(2), std::slice::from_ref(&gpu));
    assert!(!start(&mut cluster, 3, part), "the GPU of the bound pod is not known");

    cluster.set_gpu_reservation(&node, &gpu, GpuReservation::Active);
    assert!(start(&mut cluster, 3, part));
    cluster.remove_pod(PodId(2));
    cluster.remove_pod(PodId(3));
    assert_eq!(Vec::from_iter(cluster.idle_gpus()), [(&node, &gpu)]);
    cluster.set_gpu_reservation(&node, &gpu, GpuReservation::Leaving);
    assert!(!start(&mut cluster, 4, part) && !start(&mut cluster, 5, Request::Whole(1)));

    cluster.set_gpu_reservation(&node, &gpu, GpuReservation::Absent);
    assert!(start(&mut cluster, 5, Request::Whole(1)));
}
