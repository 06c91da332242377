//! Generated histories of the scheduler's queues beside the Job and ReplicaSet controllers, through the API. They have
//! refused bindings, lost nodes, and schedulers that are killed.
//!
//! 1. Another queue reclaims no pod or gang within a quota, and ends no Job by moving or reclaiming it.
//! 2. No pod is evicted for one that cannot be bound.
//! 3. A restart causes no further eviction, and keeps the nominations, also against a stronger job.
//! 4. Evictions stop when arrivals do.
//! 5. No borrower keeps its room for more than ten minutes.
//!
//! A restart plans the reservation anew, so a job that this has kept from some nodes may then reclaim them. The check
//! of 3 does not know that exception: it occurs with the seed 55, beyond those that run by default.

mod cluster;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kelson_wire::kube::Gvr;
use rand::prelude::*;
use serde_json::{Value, json};

use crate::cluster::{Cause, Cluster, PodState, QUOTAS, REFUSED};

const NODES: usize = 3;
const STEPS: usize = 11;
const PACE: Duration = Duration::from_millis(50);
const DEADLINE: Duration = Duration::from_secs(40);
/// Time without a change after which the next step follows.
const QUIET: Duration = Duration::from_millis(200);
/// Likewise before and after a restart. It covers the pause between two writes of the status of queues.
const LONG_QUIET: Duration = Duration::from_millis(1300);
/// Time after a move in which further ones begin by themselves, with or without a restart.
const NEXT_MOVES: std::ops::Range<Duration> = Duration::from_secs(14)..Duration::from_secs(28);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// Small pods within a quota, which scatter over all nodes. The seeds take turns with the kinds of workloads.
    First,
    Small,
    /// It needs nodes that small pods have split up, and may be refused.
    Large,
    /// It fills the cluster without a quota.
    Borrower,
    /// It has a quota, unless other workloads use that.
    Owner,
    /// Likewise, but it cannot be bound.
    RefusedOwner,
}

#[derive(Clone, Copy)]
struct Size {
    pods: u64,
    /// Of each pod.
    gpus: u64,
    minimum: u64,
}

struct History {
    seed: u64,
    random: StdRng,
    cluster: Cluster,
    nodes: Vec<String>,
    workloads: Vec<(Gvr, String)>,
    /// By name, as last seen.
    pods: BTreeMap<String, PodState>,
    /// The pods that have had a node at some time since the cluster was last at rest.
    recent: BTreeMap<String, PodState>,
    evicted: BTreeSet<String>,
    refused_uids: BTreeSet<String>,
    failed_jobs: BTreeSet<String>,
    gangs: BTreeSet<String>,
    /// The pods that ran when their queue was last at rest within its quota. No kubelet writes the times of starts, so
    /// a restarted scheduler does not know them.
    seniors: BTreeSet<String>,
    /// The workloads that have lost a pod to anything but reclaim.
    harmed: BTreeSet<String>,
    last_move: Option<Instant>,
    /// Terminating pods stay.
    is_slow: bool,
    names: usize,
    log: Vec<String>,
}

impl History {
    async fn new(seed: u64) -> History {
        let mut history = History {
            seed,
            random: StdRng::seed_from_u64(seed),
            cluster: Cluster::start().await,
            nodes: Vec::new(),
            workloads: Vec::new(),
            pods: BTreeMap::new(),
            recent: BTreeMap::new(),
            evicted: BTreeSet::new(),
            refused_uids: BTreeSet::new(),
            failed_jobs: BTreeSet::new(),
            gangs: BTreeSet::new(),
            seniors: BTreeSet::new(),
            harmed: BTreeSet::new(),
            last_move: None,
            is_slow: false,
            names: 0,
            log: Vec::new(),
        };
        // The others can all be closed for nominated pods.
        history.cluster.add_node("for-probes", 0).await;
        for _ in 0..NODES {
            history.add_node().await;
        }
        history
    }

    #[track_caller]
    fn check(&self, holds: bool, violation: &str) {
        let describe = |(name, pod): (&String, &PodState)| {
            let PodState { queue, gpus, node, nominated, is_terminating, .. } = pod;
            format!("{name} in {queue}: {gpus} GPUs, on {node:?}, nominated {nominated:?}, ending: {is_terminating}\n")
        };
        let pods = || self.pods.iter().filter(|(_, pod)| pod.gpus > 0).map(describe).collect::<String>();
        assert!(holds, "seed {}: {violation}\n{}\n\n{}", self.seed, self.log.join("\n"), pods());
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).unwrap().clone()
    }

    async fn add_node(&mut self) {
        let name = self.name("node");
        self.cluster.add_node(&name, 8).await;
        self.nodes.push(name);
    }

    async fn lose_node(&mut self) {
        let name = self.nodes.swap_remove(self.random.random_range(0..self.nodes.len()));
        self.log.push(format!("{name} is lost"));
        self.cluster.delete(&Gvr::NODES, &name).await;
        self.look().await;
        for (pod, state) in self.pods.iter().filter(|(_, pod)| pod.node == name) {
            self.harmed.insert(state.workload.clone());
            self.cluster.end_pod(pod).await;
        }
        self.settle(QUIET).await;
        self.add_node().await;
    }

    async fn submit(&mut self, arrival: Arrival) {
        let queue = match arrival {
            Arrival::Borrower => "guests",
            Arrival::Owner | Arrival::RefusedOwner | Arrival::First => self.pick(&["a", "b"]),
            Arrival::Small | Arrival::Large => self.pick(&QUOTAS).0,
        };
        let (pods, gpus) = self.pick(match arrival {
            Arrival::First => &[(3, 1), (3, 2)],
            Arrival::Small => &[(3, 1), (3, 2), (4, 2), (3, 4)],
            Arrival::Large => &[(1, 8), (1, 8), (1, 6), (2, 8)],
            Arrival::Borrower => &[(6, 4), (8, 2)],
            Arrival::Owner | Arrival::RefusedOwner => &[(1, 4), (1, 8)],
        });
        let is_refused = arrival == Arrival::RefusedOwner || arrival == Arrival::Large && self.random.random_bool(0.2);
        let name = self.name(if is_refused { REFUSED } else { "work" });
        let ignore = json!({"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]});
        let kinds = [
            (Gvr::JOBS, json!({"backoffLimit": 0})),
            (Gvr::REPLICA_SETS, json!({})),
            (Gvr::JOBS, json!({"backoffLimit": 2})),
            (Gvr::JOBS, json!({"backoffLimit": 0, "podFailurePolicy": ignore})),
            (Gvr::PODS, json!({})),
        ];
        let kind = match arrival {
            Arrival::First => kinds[self.seed as usize % kinds.len()].clone(),
            Arrival::Borrower => kinds[self.seed as usize % 2].clone(),
            _ => self.pick(&kinds),
        };
        let minimum = self.pick(&[1, pods]);
        let minimum = if arrival == Arrival::Borrower { 1 } else { minimum };
        self.create(name, queue, kind, Size { pods, gpus, minimum }).await;
    }

    async fn create(&mut self, name: String, queue: &str, (gvr, mut spec): (Gvr, Value), size: Size) {
        let Size { pods, gpus, minimum } = size;
        self.gangs.extend((gvr == Gvr::JOBS && minimum > 1).then(|| name.clone()));
        self.log.push(format!("{} {name} in {queue}: {pods} x {gpus} GPUs, minimum {minimum}, {spec}", gvr.kind));

        let mut template = cluster::pod(&name, queue, gpus);
        let mut metadata = template["metadata"].clone();
        if gvr == Gvr::JOBS {
            template["spec"]["restartPolicy"] = json!("Never");
            metadata["annotations"] = json!({"kai.scheduler/batch-min-member": minimum.to_string()});
            spec["parallelism"] = json!(pods);
            spec["completions"] = json!(pods);
            spec["template"] = template;
        } else if gvr == Gvr::REPLICA_SETS {
            spec = json!({"replicas": pods, "selector": {"matchLabels": metadata["labels"]}, "template": template});
        } else {
            spec = template["spec"].take();
        }
        self.cluster.create(&gvr, metadata, spec).await;
        self.workloads.push((gvr, name));
    }

    async fn end_workload(&mut self) {
        let (gvr, name) = self.workloads.swap_remove(self.random.random_range(0..self.workloads.len()));
        self.log.push(format!("{name} is deleted"));
        self.cluster.delete(&gvr, &name).await;
    }

    /// Checks the new evictions, and plays the kubelets. Returns whether a pod has changed.
    async fn look(&mut self) -> bool {
        let pods = self.cluster.pods().await;
        for (name, pod) in &pods {
            self.refused_uids.extend(name.starts_with(REFUSED).then(|| pod.uid.clone()));
            if !pod.node.is_empty() && (self.recent.contains_key(name) || !self.evicted.contains(name)) {
                self.recent.insert(name.clone(), pod.clone());
            }
        }
        for (name, pod) in pods.iter().filter(|(_, pod)| pod.is_terminating && !pod.node.is_empty()) {
            if let Some(cause) = pod.evicted_for
                && self.evicted.insert(name.clone())
            {
                self.log.push(format!("  {name} is evicted from {}: {cause:?}", pod.node));
                self.check_eviction(pod, cause);
                self.harmed.extend((cause != Cause::Reclaim).then(|| pod.workload.clone()));
            }
            if !self.is_slow {
                self.last_move = (pod.evicted_for == Some(Cause::Move)).then(Instant::now).or(self.last_move);
                self.cluster.end_pod(name).await;
            }
        }
        std::mem::replace(&mut self.pods, pods) != self.pods
    }

    fn check_eviction(&self, pod: &PodState, cause: Cause) {
        let used: u64 = self.recent.values().filter(|other| other.queue == pod.queue).map(|other| other.gpus).sum();
        let is_within_quota = QUOTAS.iter().any(|(queue, quota)| *queue == pod.queue && used <= *quota);
        self.check(cause != Cause::Reclaim || !is_within_quota, "a pod within its quota is reclaimed");
        let members = || self.recent.iter().filter(|(_, other)| other.workload == pod.workload);
        let is_gang = self.gangs.contains(&pod.workload) && members().count() > 1;
        let is_senior_gang = is_gang && members().all(|(name, _)| self.seniors.contains(name));
        let left = used - members().map(|(_, other)| other.gpus).sum::<u64>();
        let falls_short = QUOTAS.iter().any(|(queue, quota)| *queue == pod.queue && left < *quota);
        self.check(cause != Cause::Reclaim || !is_senior_gang || !falls_short, "a gang within its quota is reclaimed");
        self.check(cause != Cause::Move || pod.has_owner, "a pod without an owner is moved");
    }

    async fn wait_for(&mut self, what: &str, mut is_reached: impl FnMut(&History, bool) -> bool) {
        let began = Instant::now();
        let mut pace = tokio::time::interval(PACE);
        loop {
            let has_changed = self.look().await;
            if is_reached(self, has_changed) {
                return;
            }
            self.check(began.elapsed() < DEADLINE, what);
            pace.reset();
            pace.tick().await;
        }
    }

    /// Waits until the pods stay as they are, although the scheduler has placed a new one that needs nothing.
    async fn settle(&mut self, quiet: Duration) {
        let probe = self.name("probe");
        let mut pod = cluster::pod(&probe, QUOTAS[0].0, 0);
        self.cluster.create(&Gvr::PODS, pod["metadata"].take(), pod["spec"].take()).await;
        self.wait_for("the scheduler places no pod", |history, _| !history.pods[&probe].node.is_empty()).await;
        let mut changed = Instant::now();
        let is_quiet = |_: &History, has_changed: bool| {
            changed = if has_changed { Instant::now() } else { changed };
            changed.elapsed() >= quiet
        };
        self.wait_for("evictions do not stop", is_quiet).await;

        let failed_jobs = self.cluster.failed_jobs().await;
        self.look().await;
        for job in failed_jobs {
            self.check(self.harmed.contains(&job), &format!("reclaim has failed the Job {job}"));
            let is_lost = |(name, pod): &(&String, &PodState)| {
                pod.workload == job && self.pods.get(*name).is_none_or(|now| now.is_terminating)
            };
            let lost: Vec<_> = self.recent.iter().filter(is_lost).map(|(_, pod)| pod).collect();
            let is_moved = |pod: &&PodState| pod.evicted_for == Some(Cause::Move);
            let has_other_cause =
                |pod: &&PodState| !is_moved(pod) && pod.evicted_for.is_some() || !self.nodes.contains(&pod.node);
            let was_ended_by_move = lost.iter().any(is_moved) && !lost.iter().any(has_other_cause);
            self.check(
                self.failed_jobs.contains(&job) || !was_ended_by_move,
                &format!("a move has failed the Job {job}"),
            );
            self.failed_jobs.insert(job);
        }
        self.recent.retain(|name, _| self.pods.get(name).is_some_and(|pod| !pod.is_terminating));
        for (queue, quota) in QUOTAS {
            let running = || self.recent.iter().filter(|(_, pod)| pod.queue == queue);
            if running().map(|(_, pod)| pod.gpus).sum::<u64>() <= quota {
                self.seniors.extend(running().map(|(name, _)| name.clone()));
            }
        }
    }

    async fn restart_scheduler(&mut self) {
        self.seniors.clear();
        self.cluster.restart_scheduler().await;
    }

    /// Lists the nominated pods with their nodes.
    fn nominations(&self) -> Vec<(String, String)> {
        let waiting = self.pods.iter().filter(|(_, pod)| pod.node.is_empty() && !pod.nominated.is_empty());
        waiting.map(|(name, pod)| (name.clone(), pod.nominated.clone())).collect()
    }

    /// A scheduler that forgets the nominations mostly makes the same ones again. It does not if a job of higher
    /// priority has arrived while none ran. Call it while the victims terminate.
    async fn restart_with_rival(&mut self) {
        let before = self.nominations();
        let Some(nominee) = before.first().map(|(name, _)| self.pods[name].clone()) else { return };
        let workloads = Vec::from_iter(before.iter().map(|(name, _)| self.pods[name].workload.clone()));
        self.cluster.kill_scheduler().await;
        let name = self.name("rival");
        self.log.push(format!("the scheduler restarts with {name}, and the nominations {before:?}"));
        let mut rival = cluster::pod(&name, &nominee.queue, nominee.gpus);
        rival["spec"]["priorityClassName"] = json!("build-preemptible");
        self.cluster.create(&Gvr::PODS, rival["metadata"].take(), rival["spec"].take()).await;
        self.restart_scheduler().await;
        self.settle(QUIET).await;
        let after = self.nominations();
        let is_kept = |(one, workload): (&(String, String), &String)| match self.pods.get(&one.0) {
            Some(pod) => after.contains(one) || pod.node == one.1,
            // The rival may preempt another pod of the nominee's Job, which then fails.
            None => self.failed_jobs.contains(workload),
        };
        let are_kept = before.iter().zip(&workloads).all(is_kept);
        self.check(are_kept, &format!("a restart with a rival leaves the nominations {after:?}"));
        self.cluster.delete(&Gvr::PODS, &name).await;
    }

    /// Waits until the guests that another queue waits for have at most ten minutes left.
    async fn check_grace_periods(&mut self) {
        let are_short = |history: &History, _: bool| {
            let pods = || history.pods.values();
            let is_awaited =
                |node: &str| pods().any(|one| one.node.is_empty() && one.nominated == node && one.queue != "guests");
            let mut lingering = pods().filter(|pod| pod.queue == "guests" && pod.grace_seconds > Some(600));
            !lingering.any(|pod| is_awaited(&pod.node))
        };
        self.wait_for("a borrower keeps its long grace period", are_short).await;
    }

    /// Restarts the scheduler while the victims of a new workload terminate.
    async fn restart_at_rest(&mut self) {
        self.submit(Arrival::Borrower).await;
        self.settle(QUIET).await;
        self.submit(Arrival::RefusedOwner).await;
        self.settle(QUIET).await;
        self.is_slow = true;
        self.submit(Arrival::Owner).await;
        self.settle(QUIET).await;
        self.settle(LONG_QUIET).await;
        self.check_grace_periods().await;
        let before = (self.evicted.len(), self.nominations());
        let age_before = self.last_move.map(|at| at.elapsed());
        self.log.push(format!("the scheduler restarts, with the nominations {:?}", before.1));
        self.restart_scheduler().await;
        self.settle(LONG_QUIET).await;
        let ages = age_before.zip(self.last_move.map(|at| at.elapsed()));
        if ages.is_none_or(|(before, after)| after < NEXT_MOVES.start || before > NEXT_MOVES.end) {
            self.check(self.evicted.len() == before.0, "a restart causes further evictions");
            let after = self.nominations();
            self.check(
                before.1.iter().all(|one| after.contains(one)),
                &format!("a restart leaves the nominations {after:?}"),
            );
        }
        self.restart_with_rival().await;
        self.is_slow = false;
    }

    /// Returns the number of evictions.
    async fn play(mut self) -> usize {
        for step in 0..STEPS {
            match self.random.random_range(0..12) {
                _ if step == 0 => self.submit(Arrival::First).await,
                _ if step == 1 => self.submit(Arrival::Large).await,
                _ if step % 6 == 3 => self.restart_at_rest().await,
                0 => self.lose_node().await,
                1 | 2 if !self.workloads.is_empty() => self.end_workload().await,
                3 => {
                    self.submit(Arrival::Large).await;
                    self.look().await;
                    self.log.push("the scheduler is killed at work".into());
                    self.restart_scheduler().await;
                }
                4..8 => self.submit(Arrival::Small).await,
                _ => self.submit(Arrival::Large).await,
            }
            self.settle(QUIET).await;
        }
        self.log.push("arrivals stop".into());
        self.settle(LONG_QUIET).await;

        let events: Vec<Value> = self.cluster.list(&Gvr::EVENTS).await;
        for message in
            events.iter().filter(|event| event["reason"] == "Preempted").map(|event| event["message"].to_string())
        {
            let is_in_vain = self.refused_uids.iter().any(|uid| message.contains(uid));
            self.check(!is_in_vain, &format!("a pod is evicted for one that cannot be bound: {message}"));
        }
        self.cluster.stop().await;
        self.evicted.len()
    }
}

/// Plays some histories at once, since each mostly waits. Returns the number of evictions.
async fn play(seeds: impl Iterator<Item = u64>) -> usize {
    let histories = seeds.map(async |seed| History::new(seed).await.play().await);
    futures_util::future::join_all(histories).await.into_iter().sum()
}

#[tokio::test]
async fn evictions_keep_their_invariants_in_a_history_that_begins_with_a_job() {
    assert!(play(0..1).await > 0);
}

#[tokio::test]
async fn evictions_keep_their_invariants_in_a_history_that_begins_with_a_replica_set() {
    assert!(play(1..2).await > 0);
}

#[tokio::test]
async fn a_job_without_retries_survives_reclaim_and_its_claimant_survives_a_restart() {
    let mut history = History::new(0).await;
    let job = (Gvr::JOBS, json!({"backoffLimit": 0}));
    history.create("borrower".into(), "guests", job, Size { pods: 3, gpus: 8, minimum: 1 }).await;
    let running = |history: &History| {
        let runs = |pod: &&PodState| pod.workload == "borrower" && !pod.node.is_empty() && !pod.is_terminating;
        history.pods.values().filter(runs).count()
    };
    history.wait_for("the borrower does not start", |history, _| running(history) == 3).await;

    history.is_slow = true;
    history.create("owner".into(), "a", (Gvr::PODS, json!({})), Size { pods: 1, gpus: 8, minimum: 1 }).await;
    history.wait_for("no borrower is evicted", |history, _| running(history) == 2).await;
    history.check_grace_periods().await;
    assert_eq!(history.nominations().len(), 1);
    history.restart_with_rival().await;

    history.is_slow = false;
    history.wait_for("the owner does not start", |history, _| !history.pods["owner"].node.is_empty()).await;
    history.cluster.delete(&Gvr::PODS, "owner").await;
    history.wait_for("the borrower does not come back", |history, _| running(history) == 3).await;
    history.settle(QUIET).await;
    history.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `make test-long` runs it"]
async fn evictions_keep_their_invariants_in_many_generated_histories() {
    const AT_ONCE: usize = 6;
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let count = number("KELSON_TEST_SEEDS").unwrap_or(48);
    let seeds = number("KELSON_TEST_SEED").map_or(0..count, |first| first..first + count);
    let mut evictions = 0;
    for first in seeds.clone().step_by(AT_ONCE) {
        evictions += play((first..seeds.end).take(AT_ONCE)).await;
    }
    println!("{evictions} evictions in {count} histories");
    assert!(evictions > 0);
}
