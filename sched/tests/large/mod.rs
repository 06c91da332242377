//! Clusters that are large enough for an index of three levels. A second cluster follows each decision, and checks it
//! with a scan of all nodes or with the naive model.

mod close_calls;
mod generate;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_sched::{
    Cluster, Decision, DeviceClass, FitStrategy, NodeId, PackingSettings, Pod, PodId, PodResourceClaim, PodState,
    PodTemplate, Profile, ReleaseRules,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::Pair;
use crate::naive::Naive;
use crate::random::{self, pick};
use generate::{Style, node_name};

/// Two levels hold at most 256 nodes.
const NODES: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Oracle {
    Naive,
    NaiveWithPacking,
    Scan,
    ScanWithPacking,
}

impl Oracle {
    fn is_naive(self) -> bool {
        matches!(self, Oracle::Naive | Oracle::NaiveWithPacking)
    }

    fn packs(self) -> bool {
        matches!(self, Oracle::NaiveWithPacking | Oracle::ScanWithPacking)
    }
}

struct World {
    rng: StdRng,
    oracle: Oracle,
    style: Style,
    /// With vector instructions and without.
    tested: [Cluster; 2],
    follower: Pair,
    running: Vec<PodId>,
}

impl World {
    fn new(seed: u64, workers: usize, oracle: Oracle) -> World {
        let mut rng = StdRng::seed_from_u64(seed);
        let most_allocated = Profile { fit: FitStrategy::MostAllocated, ..Profile::default() };
        let mut naive = Naive::default();
        naive.profiles = vec![Profile::default(), most_allocated, random::profile::profile(&mut rng)];
        naive.gear.classes.insert("gpu".into(), DeviceClass::default());
        let is_old = !oracle.is_naive() && seed % 3 == 2;
        let cluster = |workers| {
            let rules = if is_old { ReleaseRules::of(33) } else { ReleaseRules::default() };
            let mut cluster = Cluster::with_profiles(workers, seed, naive.profiles.clone()).with_rules(rules);
            if oracle.packs() {
                cluster.enable_packing(0, PackingSettings::default());
            }
            naive.gear.apply_to(&mut cluster);
            cluster.with_work_per_worker(0)
        };
        let tested = [true, false].map(|is_enabled| cluster(workers).with_vector_instructions(is_enabled));
        let follower = Pair { core: cluster(1), naive, templates: Vec::new(), next_pod: 0, roomy: false };
        let style = Style { is_round: seed.is_multiple_of(2), shares_gpus: !oracle.is_naive() };
        let mut world = World { rng, oracle, style, tested, follower, running: Vec::new() };
        for at in 0..NODES {
            world.put_node(at);
            world.add_load(at);
        }
        world
    }

    fn in_all<T>(&mut self, change: impl Fn(&mut Cluster) -> T) -> [T; 3] {
        let [one, other] = &mut self.tested;
        [one, other, &mut self.follower.core].map(change)
    }

    fn put_node(&mut self, at: usize) {
        let (node, slice) = self.style.node(&mut self.rng, at);
        self.in_all(|cluster| (cluster.upsert_node(&node), cluster.set_resource_slice(&node.name, slice.clone())));
        self.follower.naive.gear.slices.remove(&node.name);
        self.follower.naive.gear.slices.extend(slice.map(|slice| (node.name.clone(), slice)));
        self.follower.upsert(node);
    }

    fn next_id(&mut self) -> PodId {
        self.follower.next_pod += 1;
        PodId(self.follower.next_pod)
    }

    /// Binds pods without a check, so some nodes are overcommitted.
    fn add_load(&mut self, at: usize) {
        let (pods, size) = if self.oracle.is_naive() { (1, 3) } else { (self.rng.random_range(1..4), 1) };
        for _ in 0..pods {
            let id = self.next_id();
            let template = Arc::new(self.style.plain_pod(&mut self.rng, size));
            let (priority, started) = (self.rng.random_range(0..3), self.rng.random_range(0..1 << 34));
            self.in_all(|cluster| {
                cluster.add_pod(id, &node_name(at), &template, PodState { priority, started, terminating: false })
            });
            self.follower.naive.hold(id, &node_name(at), &template);
            self.running.push(id);
        }
    }

    fn change(&mut self) {
        for _ in 0..4 {
            let [put, loaded, removed] = [(); 3].map(|()| self.rng.random_range(0..NODES + 20));
            self.put_node(put);
            self.add_load(loaded);
            self.tested.iter_mut().for_each(|cluster| _ = cluster.remove_node(&node_name(removed)));
            self.follower.remove(&node_name(removed));
        }
        for _ in 0..12 {
            let id = self.running.swap_remove(self.running.len() - self.rng.random_range(1..80));
            self.in_all(|cluster| cluster.remove_pod(id));
            self.follower.naive.pods.remove(&id);
        }
        self.follower.naive.nodes.sort_by(|one, other| one.name.cmp(&other.name));
    }

    /// Returns a new pod as each cluster knows it.
    fn submit(&mut self) -> [Pod; 3] {
        let id = self.next_id();
        let is_packed = self.oracle.packs();
        let profile = if is_packed { 0 } else { pick(&mut self.rng, &[0, 0, 1, 2]) };
        let mut template = PodTemplate { profile, ..self.style.pod(&mut self.rng) };
        let wants_gpus = self.rng.random_bool(if is_packed { 0.8 } else { 0.3 });
        if wants_gpus && let Some(claim) = self.style.add_gpus(&mut self.rng, &mut template) {
            let key: (Arc<str>, Arc<str>) = (template.namespace.clone(), id.0.to_string().into());
            self.in_all(|cluster| cluster.set_resource_claim(&key.0, &key.1, Some(claim.clone())));
            template.claims.push(PodResourceClaim::Named(key.1.clone()));
            self.follower.put_claim(key, Some(claim));
        }
        let template = Arc::new(template);
        self.in_all(|cluster| {
            let pod = Pod { id, class: cluster.class(&template), priority: 2 };
            if is_packed {
                // This counts the pod as demand, so all clusters make the same forecasts and keep the order.
                cluster.explain_pod(&pod);
            }
            pod
        })
    }

    fn schedule(&mut self, count: usize) {
        let pods: Vec<[Pod; 3]> = (0..count).map(|_| self.submit()).collect();
        let [decisions, _] =
            [0, 1].map(|at| self.tested[at].schedule(&Vec::from_iter(pods.iter().map(|pod| pod[at].clone()))));
        for [.., pod] in &pods {
            let [vectorized, scalar] = self.tested.each_ref().map(|cluster| cluster.placed(pod.id));
            assert_eq!(vectorized, scalar);
            self.check(pod, vectorized);
        }
        for ([tested, _, pod], decision) in pods.iter().zip(decisions) {
            let Decision::Unschedulable(diagnosis) = decision else { continue };
            assert_eq!(diagnosis.to_string(), self.follower.core.diagnose(&pod.class).to_string());
            let cheapest = self.follower.core.preemption_candidates(pod).into_iter().next();
            assert_eq!(self.tested[0].preempt(tested).ok(), cheapest);
        }
    }

    fn check(&mut self, pod: &Pod, node: Option<NodeId>) {
        let template = pod.class.template();
        let Pair { core, naive, .. } = &mut self.follower;
        let best: Vec<NodeId> = if self.oracle.is_naive() {
            let totals: BTreeMap<Arc<str>, i64> = if self.oracle.packs() {
                // This brings the forecast up to date.
                core.explain_pod(pod);
                naive.packed_totals(template, &core.packing_forecast(0).unwrap())
            } else {
                let weights = naive.profile(template).weights;
                naive.scores(template).into_iter().map(|(name, scores)| (name, scores.total(&weights))).collect()
            };
            let most = totals.values().max();
            let best = totals.iter().filter(|(_, total)| Some(*total) == most);
            best.map(|(name, _)| core.node(name).unwrap()).collect()
        } else {
            core.explain_pod(pod).best
        };
        assert!(node.map_or(best.is_empty(), |node| best.contains(&node)), "{node:?} is not in {best:?}: {template:?}");
        let Some(node) = node else { return };
        assert_eq!(core.schedule_on(pod, [node]), Some(node));
        self.running.push(pod.id);
        if self.oracle.is_naive() {
            let name = core.node_name(node).clone();
            self.follower.hold(pod, &name, template);
        }
    }
}

/// `KELSON_TEST_CLUSTERS` sets another number of clusters.
fn run(oracle: Oracle, clusters: u64, batches: usize) {
    let clusters = std::env::var("KELSON_TEST_CLUSTERS").map_or(clusters, |number| number.parse().unwrap());
    for (seed, workers) in (0..clusters).flat_map(|at| [(at, 1), (at + 1001, 4)]) {
        println!("seed {seed}, {workers} workers");
        let mut world = World::new(seed, workers, oracle);
        for _ in 0..batches {
            world.change();
            world.schedule(24);
        }
        assert!(world.tested[0].nodes() > 256 && world.tested[0].search_work().blocks > 0);
        assert_eq!(world.tested[0].parallel_evaluations() > 0, workers > 1);
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn each_decision_has_the_best_score_of_the_naive_model() {
    run(Oracle::Naive, 1, 3);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn each_decision_with_packing_has_the_best_score_of_the_naive_model() {
    run(Oracle::NaiveWithPacking, 1, 3);
}

#[test]
fn decisions_diagnoses_and_victims_are_those_of_a_scan() {
    run(Oracle::Scan, 2, 6);
}

#[test]
fn packing_chooses_a_best_node_of_a_scan() {
    run(Oracle::ScanWithPacking, 1, 6);
}
