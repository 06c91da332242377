//! A cluster in virtual time, with an account of its own of what runs where. Each step checks the safety invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::queues::{
    Amounts, CPU, GPU, Ground, JobSpec, MEMORY, Member, Outcome, QueueSpec, Queues, RESOURCES, Rules, Stage, UNLIMITED,
    Wait,
};
use kelson_sched::{Cluster, Decision, NodeId, NodeSpec, Pod, PodId, PodTemplate, Resources};

pub const NODE_GPUS: i64 = 8;
pub const NO_LIMIT: i64 = 1 << 40;
/// Seconds that an evicted pod terminates.
pub const GRACE: u64 = 2;
/// Seconds without progress after which a reservation moves on.
pub const TIMEOUT: u64 = 100;

/// What one "GPU" of a job, a node or a quota stands for. The first is the default.
pub const UNITS: [Amounts; 4] =
    [Amounts([1000, 0, 0]), Amounts([0, 1000, 0]), Amounts([0, 0, 1 << 30]), Amounts([1000, 4000, 1 << 33])];

fn resources(amounts: Amounts) -> Resources {
    let [gpus, milli_cpu, memory] = amounts.0.map(|amount| amount as i64);
    let mut resources = Resources { milli_cpu, memory, ..Resources::default() };
    if gpus > 0 {
        resources.set_extended("a.b/gpu", gpus / 1000);
    }
    resources
}

/// Evicted pods are created again, as by a controller. Times are in seconds.
#[derive(Clone, Debug, Default)]
pub struct Job {
    pub spec: JobSpec,
    pub pods: usize,
    pub gpus: i64,
    /// The CPU and memory of each pod, in units, if they differ from `gpus`.
    pub cpu_and_memory: Option<[i64; 2]>,
    /// The label `rack` of the only nodes that the pods accept.
    pub rack: Option<i64>,
    pub runtime: Option<u64>,
    pub has_deadline: bool,
    pub started: Option<u64>,
    pub wait: Option<Wait>,
}

/// Returns a preemptible gang that does not end.
pub fn gang(queue: &str, pods: usize, gpus: i64) -> Job {
    let mut job = Job { pods, gpus, ..Job::default() };
    job.spec.queue = queue.into();
    job.spec.is_preemptible = true;
    job.spec.minimum = pods;
    job
}

struct Instance {
    job: usize,
    stage: Stage,
    since: u64,
}

/// A pod without a queue.
struct Outsider {
    pod: Pod,
    request: Amounts,
    /// Time at which it preempts, unless it has a node.
    preempts_at: u64,
}

#[derive(Default)]
pub struct World {
    pub cluster: Cluster,
    pub queues: Queues,
    pub specs: BTreeMap<Arc<str>, QueueSpec>,
    pub jobs: Vec<Job>,
    pub now: u64,
    pub evictions: Vec<Ground>,
    /// One of [`UNITS`]. A change applies to the nodes and queues that are set later.
    pub unit: Amounts,
    /// They apply from the next restart.
    pub rules: Rules,
    /// Number of pods that pods without a queue have preempted.
    pub preempted: usize,
    /// Number of reasons that were reported.
    pub reports: usize,
    /// Seconds that evicted pods had run, times their GPUs.
    pub lost: u64,
    /// Whether each node is cordoned.
    pub nodes: BTreeMap<i64, bool>,
    outsiders: Vec<Outsider>,
    pods: BTreeMap<PodId, Instance>,
    last_id: u64,
    /// Jobs that pods were evicted for, and the time.
    claimants: BTreeMap<usize, u64>,
}

impl World {
    /// Each rack has two nodes.
    pub fn new(nodes: i64, workers: usize, seed: u64) -> World {
        let cluster = Cluster::new(workers, seed).with_work_per_worker(0);
        let mut world = World { cluster, unit: UNITS[0], ..World::default() };
        world.rules.reservation_timeout = TIMEOUT * 1000;
        if seed % 3 == 1 {
            world.cluster.enable_packing(0, kelson_sched::PackingSettings::default());
        }
        (0..nodes).for_each(|node| world.set_node(node, false));
        world.restart();
        world
    }

    fn amounts(&self, units: [i64; 3]) -> Amounts {
        Amounts(RESOURCES.map(|resource| self.unit.0[resource] * i128::from(units[resource])))
    }

    fn request(&self, job: &Job) -> Amounts {
        let [cpu, memory] = job.cpu_and_memory.unwrap_or([job.gpus; 2]);
        self.amounts([job.gpus, cpu, memory])
    }

    /// Adds, cordons or uncordons a node.
    pub fn set_node(&mut self, number: i64, is_cordoned: bool) {
        let node = NodeSpec {
            name: number.to_string().into(),
            allocatable: resources(self.amounts([NODE_GPUS; 3])),
            pods: 110,
            labels: vec![("rack".into(), (number / 2).to_string().into())],
            unschedulable: is_cordoned,
            ..NodeSpec::default()
        };
        self.cluster.node(&node.name).into_iter().for_each(|node| self.queues.node_changed(node));
        self.cluster.upsert_node(&node);
        self.nodes.insert(number, is_cordoned);
        if is_cordoned {
            // No scheduler can foresee that.
            self.claimants.clear();
        }
        self.queues.wake();
    }

    /// Removes a node. The jobs that have pods on it start anew.
    pub fn remove_node(&mut self, number: i64) {
        let name: Arc<str> = number.to_string().into();
        let Some(node) = self.cluster.node(&name) else { return };
        let is_on_node = |id: &PodId| self.cluster.placed(*id) == Some(node);
        let hit: BTreeSet<usize> = self.pods.iter().filter(|(id, _)| is_on_node(id)).map(|(_, one)| one.job).collect();
        let mut lost: Vec<PodId> = self.outsiders.iter().map(|one| one.pod.id).filter(is_on_node).collect();
        lost.extend(self.pods.iter().filter(|(_, one)| hit.contains(&one.job)).map(|(id, _)| id));
        for id in lost {
            self.cluster.remove_pod(id);
            self.queues.remove_pod(id);
            if let Some(Instance { job, stage: Stage::Running(_) | Stage::Waiting, .. }) = self.pods.remove(&id) {
                self.create(job);
            }
        }
        self.queues.node_changed(node);
        self.cluster.remove_node(&name);
        self.nodes.remove(&number);
        self.claimants.clear();
    }

    /// Returns the GPUs that the queues share.
    pub fn capacity(&self) -> i64 {
        self.count_units(self.shared_amounts())
    }

    fn shared_amounts(&self) -> Amounts {
        let usable = self.nodes.values().filter(|is_cordoned| !**is_cordoned).count() as i64;
        let is_counted = |one: &&Outsider| {
            let node = self.cluster.placed(one.pod.id).map(|node| self.cluster.node_name(node).parse::<i64>().unwrap());
            node.is_some_and(|number| !self.nodes[&number])
        };
        self.outsiders
            .iter()
            .filter(is_counted)
            .fold(self.amounts([usable * NODE_GPUS; 3]), |left, one| left - one.request)
    }

    /// Converts the first resource that the unit has.
    fn count_units(&self, amounts: Amounts) -> i64 {
        let resource = [GPU, CPU, MEMORY].into_iter().find(|resource| self.unit.0[*resource] > 0).unwrap();
        (amounts.0[resource] / self.unit.0[resource]) as i64
    }

    fn pod(&mut self, id: PodId, request: Amounts, rack: Option<i64>) -> Pod {
        let mut template = PodTemplate::default();
        template.requests.resources = resources(request);
        template.node_selector.extend(rack.map(|rack| ("rack".into(), rack.to_string().into())));
        Pod { id, class: self.cluster.class(&Arc::new(template)), priority: 0 }
    }

    /// Adds a pod without a queue, whose priority is above that of all jobs.
    pub fn submit_outsider(&mut self, gpus: i64) {
        self.last_id += 1;
        let request = self.amounts([gpus; 3]);
        let pod = Pod { priority: 1000, ..self.pod(PodId(self.last_id), request, None) };
        self.outsiders.push(Outsider { pod, request, preempts_at: 0 });
    }

    /// Removes all pods without a queue.
    pub fn remove_outsiders(&mut self) {
        self.outsiders.drain(..).for_each(|one| _ = self.cluster.remove_pod(one.pod.id));
        self.queues.wake();
    }

    fn schedule_outsiders(&mut self) {
        for index in 0..self.outsiders.len() {
            let pod = self.outsiders[index].pod.clone();
            if self.cluster.placed(pod.id).is_some()
                || matches!(self.cluster.schedule(std::slice::from_ref(&pod))[0], Decision::Bound(_))
                || self.now < self.outsiders[index].preempts_at
            {
                continue;
            }
            self.queues.protect_guarantees(&mut self.cluster);
            let Ok(preemption) = self.cluster.preempt(&pod) else { continue };
            self.cluster.nominate(&pod, preemption.node);
            self.outsiders[index].preempts_at = self.now + GRACE + 1;
            self.evict_for_outsider(&preemption.victims);
        }
        if self.cluster.take_released_nomination() {
            self.queues.wake();
        }
    }

    /// Evicts the jobs of some pods, the smallest first.
    fn evict_for_outsider(&mut self, victims: &[PodId]) {
        let running = || self.pods.iter().filter(|(_, one)| matches!(one.stage, Stage::Running(_)));
        let hit: BTreeSet<usize> = running().filter(|(id, _)| victims.contains(id)).map(|(_, one)| one.job).collect();
        let pods_of = |job: usize| running().filter(|(_, one)| one.job == job).map(|(id, _)| *id).collect();
        let mut jobs: Vec<(usize, Vec<PodId>)> = hit.into_iter().map(|job| (job, pods_of(job))).collect();
        jobs.sort_by_key(|(job, pods)| self.jobs[*job].gpus * pods.len() as i64);
        let mut gone = Vec::new();
        for (job, pods) in &jobs {
            let named: Vec<PodId> = pods.iter().copied().filter(|id| victims.contains(id)).collect();
            self.assert_borrowed(*job, None);
            self.terminate(&named);
            gone.extend(pods.iter().filter(|id| !named.contains(id)));
        }
        // The rest of each gang fails.
        self.terminate(&gone);
        self.preempted += victims.len();
        jobs.into_iter().flat_map(|(_, pods)| pods).for_each(|id| self.show(id));
    }

    /// Replaces the queues by new ones that know only what an API shows.
    pub fn restart(&mut self) {
        self.queues = Queues::with_rules(self.rules);
        self.queues.set_capacity(self.shared_amounts());
        self.pods.keys().for_each(|id| _ = self.cluster.clear_nomination(*id));
        self.specs.iter().for_each(|(name, spec)| self.queues.set_queue(name, Some(spec.clone())));
        self.pods.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.show(id));
        self.claimants.clear();
    }

    pub fn queue(&mut self, name: &str, parent: Option<&str>, quota: i64, limit: i64, weight: i64) {
        let mut spec = QueueSpec::default();
        spec.parent = parent.map(Into::into);
        spec.quota = self.amounts([quota; 3]);
        spec.limit = if limit == NO_LIMIT { Amounts([UNLIMITED; 3]) } else { self.amounts([limit; 3]) };
        spec.weight = Amounts([weight.into(); 3]);
        self.specs.insert(name.into(), spec.clone());
        self.queues.set_queue(&name.into(), Some(spec));
    }

    pub fn submit(&mut self, job: Job) -> usize {
        let at = self.jobs.len();
        self.jobs.push(job);
        (0..self.jobs[at].pods).for_each(|_| self.create(at));
        at
    }

    pub fn submit_many(&mut self, count: i64, job: &Job) {
        (0..count).for_each(|_| _ = self.submit(job.clone()));
    }

    fn create(&mut self, job: usize) {
        self.last_id += 1;
        self.pods.insert(PodId(self.last_id), Instance { job, stage: Stage::Waiting, since: self.now });
        self.show(PodId(self.last_id));
    }

    fn show(&mut self, id: PodId) {
        let job = &self.jobs[self.pods[&id].job];
        let request = self.request(job);
        let pod = self.pod(id, request, job.rack);
        let instance = &self.pods[&id];
        let job = &self.jobs[instance.job];
        let mut member = Member::new(pod, PodId(instance.job as u64), request);
        member.stage = instance.stage;
        member.created = instance.since * 1000;
        member.started = instance.since * 1000;
        member.deadline = job.runtime.filter(|_| job.has_deadline).map(|seconds| seconds * 1000);
        self.queues.set_pod(member, &job.spec);
    }

    fn path<'a>(&'a self, queue: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::successors(Some(queue), |name| self.specs.get(*name)?.parent.as_deref()).take(4)
    }

    fn sum(&self, queue: &str, counts: impl Fn(&Instance) -> bool) -> Amounts {
        let jobs = self.pods.values().filter(|one| counts(one)).map(|one| &self.jobs[one.job]);
        let within = jobs.filter(|job| self.path(&job.spec.queue).any(|name| name == queue));
        within.fold(Amounts::default(), |sum, job| sum + self.request(job))
    }

    /// GPUs of the running pods of a queue and its descendants.
    pub fn running(&self, queue: &str) -> i64 {
        self.count_units(self.sum(queue, |one| matches!(one.stage, Stage::Running(_))))
    }

    /// Whether all jobs have ended.
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty()
    }

    pub fn run(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.step());
    }

    fn step(&mut self) {
        self.now += 1;
        let has_ended = |one: &Instance| match one.stage {
            Stage::Running(_) => self.jobs[one.job].runtime.is_some_and(|runtime| self.now >= one.since + runtime),
            Stage::Terminating(_) => self.now >= one.since + GRACE,
            _ => false,
        };
        let ended: Vec<PodId> = self.pods.iter().filter(|(_, one)| has_ended(one)).map(|(id, _)| *id).collect();
        for id in ended {
            // Further pods of a gang cannot join members that have ended.
            if let Some(Instance { job, stage: Stage::Running(_), .. }) = self.pods.remove(&id) {
                self.claimants.remove(&job);
            }
            self.cluster.remove_pod(id);
            self.queues.remove_pod(id);
        }
        self.schedule_outsiders();
        self.queues.set_capacity(self.shared_amounts());
        for pass in 0.. {
            if self.queues.next_wake().is_none_or(|at| at > self.now * 1000) {
                break;
            }
            assert!(pass < 1000, "the scheduler does not come to rest");
            let outcome = self.queues.schedule(&mut self.cluster, 4096, self.now * 1000);
            self.apply(outcome);
        }
        assert!(self.claimants.values().all(|since| self.now <= since + 3 * GRACE), "pods were evicted in vain");
    }

    fn apply(&mut self, outcome: Outcome) {
        let mut changed = BTreeSet::new();
        for eviction in &outcome.evictions {
            let job = self.pods[&eviction.pods[0]].job;
            let claimant = eviction.claimant.0 as usize;
            assert!(self.jobs[job].spec.is_preemptible, "a pod that is not preemptible is evicted");
            if eviction.ground != Ground::Consolidation {
                self.assert_borrowed(job, Some(claimant));
            }
            self.terminate(&eviction.pods);
            self.claimants.insert(claimant, self.now);
            self.evictions.push(eviction.ground);
            changed.insert(job);
        }
        self.reports += outcome.waits.len();
        for (id, node) in &outcome.started {
            let instance = self.pods.get_mut(id).unwrap();
            assert_eq!(std::mem::replace(&mut instance.stage, Stage::Running(*node)), Stage::Waiting);
            instance.since = self.now;
            self.jobs[instance.job].started.get_or_insert(self.now);
            self.claimants.remove(&instance.job);
            changed.insert(instance.job);
        }
        self.claimants.retain(|job, _| !outcome.displaced.contains(&PodId(*job as u64)));
        for (job, wait) in outcome.waits {
            self.jobs[job.0 as usize].wait = Some(wait);
        }
        if !changed.is_empty() {
            self.check(&changed);
        }
    }

    /// Checks that a job uses a resource above the quota on each level that it does not share with the claimant.
    fn assert_borrowed(&self, job: usize, claimant: Option<usize>) {
        let victim = &self.jobs[job];
        assert!(victim.spec.is_preemptible, "a pod that is not preemptible is evicted");
        let is_shared =
            |name: &str| claimant.is_some_and(|other| self.path(&self.jobs[other].spec.queue).any(|own| own == name));
        for queue in self.path(&victim.spec.queue).filter(|name| !is_shared(name)) {
            let Some(spec) = self.specs.get(queue) else { continue };
            let borrowed = self.sum(queue, |one| matches!(one.stage, Stage::Running(_))) - spec.quota;
            let has_borrowed = |resource: usize| self.request(victim).0[resource] > 0 && borrowed.0[resource] > 0;
            assert!(RESOURCES.into_iter().any(has_borrowed), "{queue} loses its guarantee");
        }
    }

    /// Lets running pods terminate, and creates their replacements.
    fn terminate(&mut self, pods: &[PodId]) {
        for id in pods {
            let Instance { job, since, .. } = self.pods[id];
            let stage = Stage::Terminating(self.cluster.placed(*id).unwrap());
            self.lost += (self.now - since) * self.jobs[job].gpus as u64;
            self.pods.insert(*id, Instance { job, stage, since: self.now });
            self.claimants.remove(&job);
            self.create(job);
        }
    }

    fn check(&self, changed: &BTreeSet<usize>) {
        let is_within = |used: Amounts, bound: Amounts| RESOURCES.into_iter().all(|at| used.0[at] <= bound.0[at]);
        for (name, spec) in &self.specs {
            assert!(
                is_within(self.sum(name, |one| one.stage != Stage::Waiting), spec.limit),
                "{name} passes its limit"
            );
            let pinned = self.sum(name, |one| one.stage != Stage::Waiting && !self.jobs[one.job].spec.is_preemptible);
            assert!(is_within(pinned, spec.quota), "{name} borrows for pods that are not preemptible");
        }
        let mut used: BTreeMap<NodeId, Amounts> = BTreeMap::new();
        let mut racks: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
        for (id, one) in &self.pods {
            assert_eq!(self.cluster.placed(*id).is_some(), one.stage != Stage::Waiting);
            if let Stage::Running(node) | Stage::Terminating(node) = one.stage {
                *used.entry(node).or_default() += self.request(&self.jobs[one.job]);
            }
            if let Stage::Running(node) = one.stage
                && changed.contains(&one.job)
            {
                racks.entry(one.job).or_default().push(self.cluster.node_name(node).parse::<u32>().unwrap() / 2);
            }
        }
        assert!(used.values().all(|used| is_within(*used, self.amounts([NODE_GPUS; 3]))), "a node is overcommitted");
        for (job, racks) in racks {
            let spec = &self.jobs[job].spec;
            assert!(racks.len() >= spec.minimum, "a gang runs in part");
            assert!(!spec.is_confined || racks.iter().all(|rack| *rack == racks[0]), "a gang leaves its rack");
        }
    }
}
