//! A cluster in virtual time, with an account of its own of what runs where. Each step checks the safety invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::queues::{
    Amounts, Eviction, Ground, JobSpec, Member, Outcome, QueueSpec, Queues, Stage, UNLIMITED, Wait,
};
use kelson_sched::{Cluster, NodeId, NodeSpec, Pod, PodId, PodTemplate};

pub const NODE_GPUS: i64 = 8;
pub const NO_LIMIT: i64 = 1 << 40;
/// Seconds that an evicted pod terminates.
pub const GRACE: u64 = 2;
/// Seconds without progress after which a reservation moves on.
pub const TIMEOUT: u64 = 100;

fn gpus(count: i64) -> Amounts {
    Amounts([i128::from(count) * 1000, 0, 0])
}

/// Evicted pods are created again, as by a controller. Times are in seconds.
#[derive(Clone, Debug, Default)]
pub struct Job {
    pub spec: JobSpec,
    pub pods: usize,
    pub gpus: i64,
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

#[derive(Default)]
pub struct World {
    pub cluster: Cluster,
    pub queues: Queues,
    pub specs: BTreeMap<Arc<str>, QueueSpec>,
    pub jobs: Vec<Job>,
    pub now: u64,
    pub evictions: Vec<Ground>,
    pods: BTreeMap<PodId, Instance>,
    last_id: u64,
    /// Jobs that pods were evicted for, and the time.
    claimants: BTreeMap<usize, u64>,
}

impl World {
    /// Each rack has two nodes.
    pub fn new(nodes: i64, workers: usize, seed: u64) -> World {
        let mut world = World { cluster: Cluster::new(workers, seed).with_work_per_worker(0), ..World::default() };
        if seed % 3 == 1 {
            world.cluster.enable_packing(0, kelson_sched::PackingSettings::default());
        }
        for at in 0..nodes {
            let labels = vec![("rack".into(), (at / 2).to_string().into())];
            let mut node = NodeSpec { name: at.to_string().into(), pods: 110, labels, ..NodeSpec::default() };
            node.allocatable.set_extended("a.b/gpu", NODE_GPUS);
            world.cluster.upsert_node(&node);
        }
        world.restart();
        world
    }

    /// Replaces the queues by new ones that know only what an API shows.
    pub fn restart(&mut self) {
        self.queues = Queues::new(TIMEOUT * 1000);
        self.queues.set_capacity(gpus(self.cluster.nodes() as i64 * NODE_GPUS));
        self.specs.iter().for_each(|(name, spec)| self.queues.set_queue(name, Some(spec.clone())));
        self.pods.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.show(id));
        self.claimants.clear();
    }

    pub fn queue(&mut self, name: &str, parent: Option<&str>, quota: i64, limit: i64, weight: i64) {
        let mut spec = QueueSpec::default();
        spec.parent = parent.map(Into::into);
        spec.quota = gpus(quota);
        spec.limit = gpus(limit) + Amounts([0, UNLIMITED, UNLIMITED]);
        spec.weight = gpus(weight);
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
        let instance = &self.pods[&id];
        let job = &self.jobs[instance.job];
        let mut template = PodTemplate::default();
        template.requests.resources.set_extended("a.b/gpu", job.gpus);
        let pod = Pod { id, class: self.cluster.class(&Arc::new(template)), priority: 0 };
        let mut member = Member::new(pod, PodId(instance.job as u64), gpus(job.gpus));
        member.stage = instance.stage;
        member.created = instance.since * 1000;
        member.started = instance.since * 1000;
        member.deadline = job.runtime.filter(|_| job.has_deadline).map(|seconds| seconds * 1000);
        self.queues.set_pod(member, &job.spec);
    }

    fn path<'a>(&'a self, queue: &'a str) -> impl Iterator<Item = &'a str> {
        std::iter::successors(Some(queue), |name| self.specs.get(*name)?.parent.as_deref()).take(4)
    }

    fn sum(&self, queue: &str, counts: impl Fn(&Instance) -> bool) -> i64 {
        let jobs = self.pods.values().filter(|one| counts(one)).map(|one| &self.jobs[one.job]);
        jobs.filter(|job| self.path(&job.spec.queue).any(|name| name == queue)).map(|job| job.gpus).sum()
    }

    /// GPUs of the running pods of a queue and its descendants.
    pub fn running(&self, queue: &str) -> i64 {
        self.sum(queue, |one| matches!(one.stage, Stage::Running(_)))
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
        let mut changed: BTreeSet<usize> = outcome.evictions.iter().map(|one| self.evict(one)).collect();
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

    fn evict(&mut self, eviction: &Eviction) -> usize {
        let job = self.pods[&eviction.pods[0]].job;
        let victim = &self.jobs[job].spec;
        let claimant = eviction.claimant.0 as usize;
        assert!(victim.is_preemptible, "a pod that is not preemptible is evicted");
        for queue in
            self.path(&victim.queue).filter(|name| self.path(&self.jobs[claimant].spec.queue).all(|own| own != *name))
        {
            let allocated = gpus(self.running(queue));
            assert!(self.specs.get(queue).is_none_or(|spec| allocated.0 > spec.quota.0), "{queue} loses its guarantee");
        }
        for id in &eviction.pods {
            let stage = Stage::Terminating(self.cluster.placed(*id).unwrap());
            self.pods.insert(*id, Instance { job, stage, since: self.now });
            self.create(job);
        }
        self.claimants.insert(claimant, self.now);
        self.claimants.remove(&job);
        self.evictions.push(eviction.ground);
        job
    }

    fn check(&self, changed: &BTreeSet<usize>) {
        for (name, spec) in &self.specs {
            assert!(
                gpus(self.sum(name, |one| one.stage != Stage::Waiting)).0 <= spec.limit.0,
                "{name} passes its limit"
            );
            let pinned = self.sum(name, |one| one.stage != Stage::Waiting && !self.jobs[one.job].spec.is_preemptible);
            assert!(gpus(pinned).0 <= spec.quota.0, "{name} borrows for pods that are not preemptible");
        }
        let mut used: BTreeMap<NodeId, i64> = BTreeMap::new();
        let mut racks: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
        for (id, one) in &self.pods {
            assert_eq!(self.cluster.placed(*id).is_some(), one.stage != Stage::Waiting);
            if let Stage::Running(node) | Stage::Terminating(node) = one.stage {
                *used.entry(node).or_default() += self.jobs[one.job].gpus;
            }
            if let Stage::Running(node) = one.stage
                && changed.contains(&one.job)
            {
                racks.entry(one.job).or_default().push(self.cluster.node_name(node).parse::<u32>().unwrap() / 2);
            }
        }
        assert!(used.values().all(|gpus| *gpus <= NODE_GPUS), "a node is overcommitted");
        for (job, racks) in racks {
            let spec = &self.jobs[job].spec;
            assert!(racks.len() >= spec.minimum, "a gang runs in part");
            assert!(!spec.is_confined || racks.iter().all(|rack| *rack == racks[0]), "a gang leaves its rack");
        }
    }
}
