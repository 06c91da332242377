//! Jobs and their pods, indexed by queue. Each change of a pod also changes the usage of its queue.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::groups::gang::{Gang, Role};
use crate::groups::request::GroupRequest;
use crate::groups::roster::Roster;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::amounts::Amounts;
use crate::queues::backlog::{Backlog, Rank};
use crate::queues::harm::{Stakes, Tolerances};
use crate::queues::queue::Defect;
use crate::queues::tree::Tree;

/// Milliseconds after the end of its grace period at which a pod stops counting against limits. Its node is then
/// probably lost. A ResourceQuota has a similar rule.
const OVERDUE_AFTER: u64 = 10_000;
/// Milliseconds after the end of its grace period from which no job counts on the room of a pod.
const STUCK_AFTER: u64 = 30_000;

/// The id of a single pod, or one that the caller gives to a gang.
pub type JobId = PodId;

/// Settings of a single pod or a gang.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct JobSpec {
    pub queue: Arc<str>,
    pub priority: i32,
    pub is_preemptible: bool,
    /// No pod is evicted for this job.
    pub never_evicts: bool,
    /// A pod cannot be bound. The job neither evicts nor reserves, and no gang starts without running workers.
    pub is_refused: bool,
    /// The running pods work, but are fewer than the minimum, which was raised after their start.
    pub is_growing: bool,
    /// Number of pods that only run together. Further pods start and are evicted one by one.
    pub minimum: usize,
    /// Further pods also start and are evicted together.
    pub is_indivisible: bool,
    /// As in [`GroupRequest`].
    pub levels: Vec<Arc<str>>,
    pub outer_levels: Vec<Arc<str>>,
    pub is_confined: bool,
    /// The subgroups. Their minima replace `minimum`.
    pub gang: Option<Arc<Gang>>,
}

impl JobSpec {
    /// Whether a subgroup has a topology, so that the pods cannot be placed one by one.
    pub(super) fn has_nested_topology(&self) -> bool {
        self.gang.as_ref().is_some_and(|gang| gang.has_topology())
    }

    pub(super) fn has_topology(&self) -> bool {
        !self.levels.is_empty() || self.has_nested_topology()
    }
}

/// Stage of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    Waiting,
    /// The pod is charged to its queue, and starts on this node when the victims have left.
    Nominated(NodeId),
    Running(NodeId),
    Terminating(NodeId),
}

impl Stage {
    pub(super) fn node(self) -> Option<NodeId> {
        match self {
            Stage::Waiting => None,
            Stage::Nominated(node) | Stage::Running(node) | Stage::Terminating(node) => Some(node),
        }
    }
}

/// A pod of a job. Times are in milliseconds.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Member {
    pub pod: Pod,
    pub job: JobId,
    pub request: Amounts,
    pub stage: Stage,
    /// Equal for pods that fit on the same nodes.
    pub shape: u64,
    pub role: Role,
    /// Another pod takes its place after an eviction. Only such a pod can be moved.
    pub is_replaceable: bool,
    pub stakes: Stakes,
    /// The eviction of the pod has failed, so others are chosen.
    pub resists_eviction: bool,
    /// The job of a running pod was [protected](crate::queues::Queues::is_protected) at its start.
    pub is_protected: bool,
    /// Time by which a terminating pod should be gone.
    pub grace_end: Option<u64>,
    /// Time of creation of the job.
    pub created: u64,
    pub started: u64,
    /// Time after its start at which the pod is stopped.
    pub deadline: Option<u64>,
    /// The first pod of the unit in whose reservation this pod runs, and which may evict it.
    pub(super) lender: Option<PodId>,
    /// Number of reservations that timed out while they waited for this pod.
    pub(super) outlasted: u32,
    /// The current pass has placed the pod, and can still take that back.
    pub(super) is_starting: bool,
    /// The pod runs as far as its queue is concerned, but its binding can still fail. It exposes no bound pod.
    pub is_binding: bool,
    /// The pod terminates because of a scheduler.
    pub is_evicted: bool,
    /// What its eviction has taken from the budget for lost work.
    pub(super) charge: u64,
    /// The pod terminates, and no longer counts against limits.
    pub(super) is_overdue: bool,
    /// The current search has chosen the pod as a victim.
    pub(super) is_lifted: bool,
    /// Time from which no job counts on the end of this terminating pod.
    pub(super) stuck_from: u64,
}

impl Member {
    /// Creates a waiting pod.
    pub fn new(pod: Pod, job: JobId, request: Amounts) -> Member {
        let shape = pod.class.id;
        Member {
            pod,
            job,
            request,
            stage: Stage::Waiting,
            shape,
            role: Role::default(),
            is_replaceable: true,
            stakes: Stakes::default(),
            resists_eviction: false,
            is_protected: false,
            grace_end: None,
            created: 0,
            started: 0,
            deadline: None,
            lender: None,
            outlasted: 0,
            is_starting: false,
            is_binding: false,
            is_evicted: false,
            charge: 0,
            is_overdue: false,
            is_lifted: false,
            stuck_from: u64::MAX,
        }
    }

    /// Whether the pod terminates, and jobs can count on its room.
    pub(super) fn is_awaited(&self, now: u64) -> bool {
        let is_late = self.grace_end.is_some_and(|end| now >= end.saturating_add(STUCK_AFTER));
        matches!(self.stage, Stage::Terminating(_)) && now < self.stuck_from && !is_late
    }

    /// Returns the latest end, or `u64::MAX`.
    pub(super) fn end(&self) -> u64 {
        self.deadline.map_or(u64::MAX, |deadline| self.started.saturating_add(deadline))
    }
}

/// Reason why a job waits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    Defect(Defect),
    /// The gang has fewer pods than its minimum.
    Incomplete,
    /// The job would pass the limit of a queue, for the resource with this index.
    Limit(Arc<str>, usize),
    /// The job is not preemptible, and would pass the quota of a queue.
    Quota(Arc<str>, usize),
    /// No nodes are free, and the job would exceed the fair share.
    OverShare,
    /// No nodes are free, and the pods that the job may evict do not make room.
    NoRoom,
    /// The queue has alternated between victim and claimant too often.
    Cycling,
    /// Evicted pods are terminating.
    Evicting,
    /// The job holds the reservation.
    Reserved,
    /// The job would delay the one that holds the reservation.
    Behind,
    /// See [`JobSpec::is_refused`].
    Refused,
}

#[derive(Debug, Default)]
pub(super) struct Job {
    pub spec: JobSpec,
    pub queue: usize,
    pub members: BTreeSet<PodId>,
    pub waiting: BTreeSet<PodId>,
    pub running: BTreeSet<PodId>,
    pub nominated: BTreeSet<PodId>,
    pub roster: Roster,
    /// Requests of the running pods that are not lifted.
    pub held: Amounts,
    /// The part of `held` whose bindings can still fail.
    pub binding: Amounts,
    pub wait: Option<Wait>,
    /// The key of its backlog and its rank there, while it waits.
    pub listed: Option<(u64, Rank)>,
    /// The job got more than the fair share through a reservation. Until this time only a guarantee takes that back.
    pub protected_until: u64,
    /// Its share then looks too large, because the victims are replaced only later.
    pub has_evicted_backfill: bool,
    /// Number of its reservations that timed out.
    pub timeouts: u32,
    /// Time before which the job gets no reservation.
    pub reserves_from: u64,
}

impl Job {
    /// Whether the gang holds nodes without being able to work.
    pub fn is_broken(&self) -> bool {
        self.roster.is_partial() && !self.spec.is_growing
    }
}

/// The pods of a job that start next, all or none.
#[derive(Clone, Debug)]
pub(super) struct Unit {
    pub job: JobId,
    pub queue: usize,
    pub pods: Vec<Pod>,
    pub request: Amounts,
    /// Longest deadline of the pods, or `u64::MAX`.
    pub runtime: u64,
    pub is_complete: bool,
    pub is_preemptible: bool,
}

#[derive(Debug, Default)]
pub(super) struct Jobs {
    pub tree: Tree,
    pub jobs: FxHashMap<JobId, Job>,
    pub members: FxHashMap<PodId, Member>,
    pub backlogs: FxHashMap<u64, Backlog>,
    /// Running pods by queue and priority.
    pub running: BTreeSet<(usize, i32, PodId)>,
    pub by_node: BTreeSet<(NodeId, PodId)>,
    /// Terminating and nominated pods.
    pub in_transit: BTreeMap<PodId, NodeId>,
    pub tolerances: Tolerances,
    pub waiting_pods: usize,
    /// Number of pods that have ended without an eviction.
    pub ended_pods: u64,
    /// Grows with each change of a placed pod.
    pub version: u64,
    /// Jobs whose place in the backlogs may be out of date.
    pub changed: BTreeSet<JobId>,
}

fn set<T: Ord>(set: &mut BTreeSet<T>, item: T, is_member: bool) {
    if is_member {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}

impl Jobs {
    /// Adds a pod to the indexes and the usage, or takes it out.
    fn count(&mut self, id: PodId, is_added: bool) {
        let member = &self.members[&id];
        let Some(job) = self.jobs.get_mut(&member.job) else { return };
        let amounts = if is_added { member.request } else { -member.request };
        match member.stage {
            Stage::Waiting => {
                set(&mut job.waiting, id, is_added);
                job.roster.set_waiting(id, member.role, is_added);
                self.waiting_pods = if is_added { self.waiting_pods + 1 } else { self.waiting_pods - 1 };
            }
            Stage::Running(_) => {
                set(&mut job.running, id, is_added);
                job.roster.set_running(id, member.role, is_added);
                job.held += amounts;
                if member.is_binding {
                    job.binding += amounts;
                }
                set(&mut self.running, (job.queue, job.spec.priority, id), is_added);
            }
            Stage::Nominated(node) | Stage::Terminating(node) if is_added => _ = self.in_transit.insert(id, node),
            Stage::Nominated(_) | Stage::Terminating(_) => _ = self.in_transit.remove(&id),
        }
        set(&mut job.nominated, id, is_added && matches!(member.stage, Stage::Nominated(_)));
        if matches!(member.stage, Stage::Terminating(_)) {
            self.tolerances.count(&member.stakes, is_added);
        }
        if let Some(node) = member.stage.node() {
            set(&mut self.by_node, (node, id), is_added);
            self.version += 1;
        }

        self.tree.charge(job.queue, |usage| {
            match member.stage {
                Stage::Waiting => usage.waiting += amounts,
                Stage::Nominated(_) => usage.nominated += amounts,
                Stage::Running(_) => usage.running += amounts,
                Stage::Terminating(_) if member.is_overdue => {}
                Stage::Terminating(_) => usage.terminating += amounts,
            }
            if member.is_starting {
                usage.starting += amounts;
            }
            if member.is_binding && matches!(member.stage, Stage::Running(_)) {
                usage.binding += amounts;
            }
            if !job.spec.is_preemptible && matches!(member.stage, Stage::Nominated(_) | Stage::Running(_)) {
                usage.non_preemptible += amounts;
            }
        });
        self.changed.insert(member.job);
    }

    /// Charges a request that is only being considered. A negative one takes the charge back.
    pub fn charge(&mut self, queue: usize, request: Amounts, is_preemptible: bool) {
        self.tree.charge(queue, |usage| {
            usage.running += request;
            if !is_preemptible {
                usage.non_preemptible += request;
            }
        });
    }

    /// Takes a running pod out of its gang for a search, or puts it back. The usage of its queue stays.
    pub fn set_lifted(&mut self, id: PodId, is_lifted: bool) {
        let Some(member) = self.members.get_mut(&id) else { return };
        let Some(job) = self.jobs.get_mut(&member.job) else { return };
        member.is_lifted = is_lifted;
        job.roster.set_running(id, member.role, !is_lifted);
        let change = if is_lifted { -member.request } else { member.request };
        job.held += change;
        if member.is_binding {
            job.binding += change;
        }
        if !member.is_starting {
            self.tolerances.count(&member.stakes, is_lifted);
        }
    }

    /// Takes the pods that should have been gone for a while out of the usage of their queues.
    pub fn release_overdue(&mut self, now: u64) {
        let is_due = |id: &PodId| {
            let member = &self.members[id];
            !member.is_overdue && member.grace_end.is_some_and(|end| now >= end.saturating_add(OVERDUE_AFTER))
        };
        for id in self.in_transit.keys().copied().filter(is_due).collect::<Vec<_>>() {
            self.update(id, |member| member.is_overdue = true);
        }
    }

    /// Whether a gang has its minimum when these pods run too.
    pub fn is_whole_with(&mut self, id: JobId, pods: &[PodId]) -> bool {
        let Some(job) = self.jobs.get_mut(&id) else { return false };
        pods.iter().for_each(|pod| job.roster.set_running(*pod, self.members[pod].role, true));
        let is_whole = job.roster.is_whole();
        pods.iter().for_each(|pod| job.roster.set_running(*pod, self.members[pod].role, false));
        is_whole
    }

    pub fn set_spec(&mut self, id: JobId, spec: &JobSpec) {
        let members = self.jobs.get(&id).map(|job| job.members.clone()).unwrap_or_default();
        members.iter().for_each(|pod| self.count(*pod, false));
        if let Some(job) = self.jobs.get(&id) {
            self.tree.queues[job.queue].jobs -= 1;
        }
        let job = self.jobs.entry(id).or_default();
        job.queue = self.tree.index(&spec.queue);
        job.spec = spec.clone();
        job.roster = Roster::new(spec.gang.clone(), spec.minimum);
        job.wait = None;
        self.tree.queues[job.queue].jobs += 1;
        members.iter().for_each(|pod| self.count(*pod, true));
    }

    /// Adds or replaces a pod of a known job.
    pub fn insert(&mut self, member: Member) {
        let id = member.pod.id;
        if self.members.contains_key(&id) {
            self.count(id, false);
        }
        if let Some(job) = self.jobs.get_mut(&member.job) {
            job.members.insert(id);
            job.wait.take_if(|_| member.stage == Stage::Waiting);
        }
        self.members.insert(id, member);
        self.count(id, true);
    }

    pub fn update(&mut self, id: PodId, change: impl FnOnce(&mut Member)) {
        self.count(id, false);
        self.members.entry(id).and_modify(change);
        self.count(id, true);
    }

    /// Makes the start of a pod final.
    pub fn confirm(&mut self, id: PodId) {
        if let Some(member) = self.members.get_mut(&id) {
            member.is_starting = false;
            self.tree.charge(self.jobs[&member.job].queue, |usage| usage.starting -= member.request);
        }
    }

    /// Removes a known pod, and its job with the last one.
    pub fn remove(&mut self, id: PodId) {
        self.count(id, false);
        let Some(member) = self.members.remove(&id) else { return };
        let Some(job) = self.jobs.get_mut(&member.job) else { return };
        job.members.remove(&id);
        if matches!(member.stage, Stage::Running(_) | Stage::Terminating(_)) && !member.is_evicted {
            self.tree.queues[job.queue].reversals = Default::default();
            self.ended_pods += 1;
        }
        if job.members.is_empty() {
            self.tree.queues[job.queue].jobs -= 1;
            self.list(member.job, None);
            self.jobs.remove(&member.job);
            self.changed.remove(&member.job);
        }
    }

    pub fn on_node(&self, node: NodeId) -> impl Iterator<Item = &Member> {
        self.by_node.range((node, PodId(0))..=(node, PodId(u64::MAX))).map(|(_, id)| &self.members[id])
    }

    /// Returns the running pods of a queue, lowest priority first.
    pub fn running_in(&self, queue: usize) -> impl Iterator<Item = &Member> {
        let all = (queue, i32::MIN, PodId(0))..(queue + 1, i32::MIN, PodId(0));
        self.running.range(all).map(|(_, _, id)| &self.members[id])
    }

    /// Returns the request for the placement of a unit.
    pub fn request(&self, unit: &Unit) -> GroupRequest {
        self.request_for(unit.job, unit.pods.clone(), |id| self.members[&id].role)
    }

    /// Returns the request for pods that join the running ones of a job.
    pub fn request_for(&self, id: JobId, pods: Vec<Pod>, role: impl Fn(PodId) -> Role) -> GroupRequest {
        let job = &self.jobs[&id];
        let needed = pods.len();
        let mut request = GroupRequest::new(pods, needed);
        if job.spec.has_topology() {
            request.placed = job.running.iter().copied().filter(|pod| !self.members[pod].is_lifted).collect();
            request.levels = job.spec.levels.clone();
            request.outer_levels = job.spec.outer_levels.clone();
            request.is_confined = job.spec.is_confined;
            request.is_compact = true;
        }
        if let Some(gang) = job.spec.gang.as_ref().filter(|gang| gang.has_topology()) {
            request.set_subgroups(gang, role);
        }
        request
    }

    /// Returns the pods that start next. `None` if no pod waits, or if the gang waits for its victims.
    pub fn unit(&self, id: JobId) -> Option<Unit> {
        let job = self.jobs.get(&id).filter(|job| !job.waiting.is_empty())?;
        if !job.nominated.is_empty() && (!job.roster.is_whole() || job.spec.has_topology()) {
            return None;
        }
        let next = job.roster.next_start();
        let is_complete = next.is_some();
        let pods = next.filter(|_| !job.spec.is_indivisible).unwrap_or_else(|| job.waiting.iter().copied().collect());
        let mut members: Vec<&Member> = pods.iter().map(|pod| &self.members[pod]).collect();
        members.sort_by_key(|member| Reverse(member.request.0));
        Some(Unit {
            job: id,
            queue: job.queue,
            pods: members.iter().map(|member| member.pod.clone()).collect(),
            request: members.iter().fold(Amounts::default(), |sum, member| sum + member.request),
            runtime: members.iter().map(|member| member.deadline.unwrap_or(u64::MAX)).max()?,
            is_complete,
            is_preemptible: job.spec.is_preemptible,
        })
    }
}
