//! Pods that are evicted together, and the order in which they are chosen.

use std::cmp::Reverse;

use crate::nodes::ledger::NodeId;
use crate::pods::template::PodId;
use crate::queues::amounts::Amounts;
use crate::queues::harm::Harm;
use crate::queues::jobs::{JobId, Jobs, Member, Unit};
use crate::queues::queue::{Queue, Tier, Usage};

/// Milliseconds of running time that count as one step of lost work. Among younger pods the youngest goes first.
const LOSS_STEP: u64 = 600_000;

/// The right by which a pod is evicted. Earlier ones are used first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Ground {
    /// The pod filled a gap in the reservation of the job.
    Backfill,
    /// Its queue has more than the fair share.
    FairShare,
    /// Its queue has more than the guarantee, and the job is within its own.
    Guarantee,
    /// It has a lower priority in the same queue.
    Priority,
    /// It fits on other nodes.
    Consolidation,
}

/// What decides whether a running pod, and the pods that cannot run without it, may be evicted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Victim {
    pub job: JobId,
    pub queue: usize,
    /// The node on which the claimant wants room.
    pub node: NodeId,
    /// Of all pods. So a pod without GPUs, such as a launcher, neither exposes nor protects the GPUs of its gang.
    pub request: Amounts,
    pub started: u64,
    /// The job runs on without the pods.
    pub is_surplus: bool,
    /// There are several pods.
    pub is_gang: bool,
    /// The current pass has placed the pods, so that no work is lost.
    pub is_starting: bool,
    /// No pod is bound yet.
    pub is_binding: bool,
    /// The part of `request` whose bindings are under way.
    binding: Amounts,
    /// The pods run in the reservation of the claimant.
    pub is_borrower: bool,
    /// Each pod gets a replacement that can start, and has no claims: a trial cannot tell where new claims would fit.
    is_replaced: bool,
    /// No controller replaces one of the pods.
    is_bare: bool,
    pub resists_eviction: bool,
    harm: Harm,
}

impl Victim {
    /// Whether the pods do not come back.
    pub fn is_ended(&self) -> bool {
        self.is_bare || self.harm.fails_owner
    }

    /// Returns the part of a queue's running pods that is less certain to start than these, and cannot expose them.
    pub fn uncertain(&self, usage: &Usage) -> Amounts {
        match (self.is_starting, self.is_binding) {
            (true, _) => Amounts::default(),
            (false, true) => usage.starting,
            (false, false) => usage.starting + usage.binding - self.binding,
        }
    }

    /// A move is never necessary, so it must do no harm.
    pub fn is_movable(&self) -> bool {
        self.is_replaced && !self.is_ended() && !self.harm.strains_owner && !self.harm.breaks_budget
    }

    /// Returns the pods that go with one, including itself.
    pub fn pods(jobs: &Jobs, member: &Member) -> Vec<PodId> {
        let job = &jobs.jobs[&member.job];
        match job.spec.is_indivisible {
            true => job.running.iter().copied().filter(|id| !jobs.members[id].is_lifted).collect(),
            false => job.roster.leaving_with(member.pod.id, member.role),
        }
    }

    /// Describes the result of [`Victim::pods`].
    pub fn of(jobs: &Jobs, claimant: &Unit, member: &Member, pods: &[PodId]) -> Option<Victim> {
        Victim::of_copies(jobs, claimant, member, pods, 1)
    }

    /// Each pod stands for `copies` in the tolerances.
    fn of_copies(jobs: &Jobs, claimant: &Unit, member: &Member, pods: &[PodId], copies: usize) -> Option<Victim> {
        let job = &jobs.jobs[&member.job];
        let members = || pods.iter().map(|id| &jobs.members[id]);
        let remaining = job.running.iter().filter(|id| !jobs.members[id].is_lifted);
        let running = || members().filter(|one| !one.is_starting);
        let is_over_limit = |id: usize| {
            let queue = &jobs.tree.queues[id];
            member.request.resources().any(|at| queue.usage.running.0[at] > queue.spec.limit.0[at])
        };
        let can_restart = jobs.tree.queues[job.queue].defect.is_none()
            && !job.spec.is_growing
            && !job.spec.is_refused
            && !jobs.tree.path(job.queue).any(is_over_limit);
        Some(Victim {
            job: member.job,
            queue: job.queue,
            node: member.stage.node()?,
            request: members().fold(Amounts::default(), |sum, one| sum + one.request),
            started: members().map(|one| one.started).min()?,
            is_surplus: remaining.take(pods.len() + 1).count() > pods.len(),
            is_gang: pods.len() * copies > 1,
            is_starting: members().all(|one| one.is_starting),
            is_binding: running().all(|one| one.is_binding),
            binding: members().filter(|one| one.is_binding).fold(Amounts::default(), |sum, one| sum + one.request),
            is_replaced: members().all(|one| !one.pod.class.template.has_devices() && (can_restart || one.is_starting)),
            is_bare: running().any(|one| !one.is_replaceable),
            resists_eviction: running().any(|one| one.resists_eviction),
            harm: jobs.tolerances.harm(running().map(|one| &one.stakes), copies),
            is_borrower: members().all(|one| one.lender == Some(claimant.pods[0].id)),
        })
    }

    /// Like [`Victim::of`], but takes one pod as typical of a gang that goes whole, and so does not visit the others.
    pub fn estimate(jobs: &Jobs, claimant: &Unit, member: &Member) -> Option<Victim> {
        let job = &jobs.jobs[&member.job];
        if !job.spec.is_indivisible && job.roster.has_surplus() {
            return Victim::of(jobs, claimant, member, &Victim::pods(jobs, member));
        }
        let alone = Victim::of_copies(jobs, claimant, member, &[member.pod.id], job.running.len())?;
        Some(Victim { request: job.held, binding: job.binding, is_surplus: false, ..alone })
    }
}

/// The position of a queue among those that lose pods: the reverse of the order in which queues get room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct QueueCost {
    is_within_share: bool,
    is_within_quota: bool,
    priority: i32,
    load: Reverse<i128>,
    allowance: Reverse<[i128; 3]>,
    created: Reverse<u64>,
}

impl QueueCost {
    fn of(queue: &Queue, request: Amounts, added: Amounts) -> QueueCost {
        let tier = queue.tier(request.leading(), added);
        QueueCost {
            is_within_share: tier != Tier::OverShare,
            is_within_quota: tier == Tier::Guaranteed,
            priority: queue.spec.priority,
            load: Reverse(queue.load(request, added)),
            allowance: Reverse(queue.allowance.0),
            created: Reverse(queue.spec.created),
        }
    }
}

/// Cost of taking the room of a victim. Fields are compared in order; less is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    /// The node had no victims when it was ranked.
    is_unknown: bool,
    is_running: bool,
    /// `None` if the claimant waits for the end of the pod.
    pub ground: Option<Ground>,
    /// The queue starts no jobs, so no replacement would run.
    is_stranded: bool,
    breaks_budget: bool,
    /// On the top level, on the level where the paths part, and on the lowest one.
    queues: [QueueCost; 3],
    /// The priority of the job, or the number of reservations that a pod has outlasted.
    rank: i64,
    ends_workload: bool,
    has_budget: bool,
    stops_job: bool,
    /// The lost work, or the time by which an awaited pod ends.
    extent: i128,
    awaited_pods: usize,
    /// The times of start and creation, and the id of the job.
    youth: Reverse<(u64, u64, u64)>,
    /// The role of the pod, its time of creation and its id.
    importance: (bool, Option<i64>, Reverse<(u64, u64)>),
}

impl Cost {
    /// Returns a cost above all others.
    pub fn unknown() -> Cost {
        Cost { is_unknown: true, ..Cost::default() }
    }

    /// Returns the cost of waiting for the end of a pod.
    pub fn of_wait(member: &Member, claimant: &Unit) -> Cost {
        let end = if member.lender == Some(claimant.pods[0].id) { 0 } else { member.end() };
        Cost { rank: member.outlasted.into(), extent: end.into(), awaited_pods: 1, ..Cost::default() }
    }

    /// Returns the cost of evicting `member` with the rest of `victim`.
    pub fn of_eviction(
        jobs: &Jobs,
        claimant: &Unit,
        member: &Member,
        victim: &Victim,
        ground: Ground,
        now: u64,
    ) -> Cost {
        let tree = &jobs.tree;
        let rival = tree.rival(victim.queue, claimant.queue).unwrap_or(victim.queue);
        let top = tree.path(rival).last().unwrap_or(rival);
        let added = |id: usize| if tree.is_within(claimant.queue, id) { claimant.request } else { Amounts::default() };
        let size = victim.request.part_of(tree.capacity(victim.queue), victim.request);
        let steps = now.saturating_sub(victim.started) / LOSS_STEP;
        Cost {
            is_running: !victim.is_starting,
            ground: Some(ground),
            is_stranded: tree.queues[victim.queue].defect.is_some(),
            breaks_budget: victim.harm.breaks_budget,
            ends_workload: victim.is_ended(),
            has_budget: victim.harm.has_budget,
            queues: [top, rival, victim.queue].map(|id| QueueCost::of(&tree.queues[id], victim.request, added(id))),
            rank: jobs.jobs[&victim.job].spec.priority.into(),
            stops_job: !victim.is_surplus,
            extent: size.saturating_mul(steps.into()),
            youth: Reverse((victim.started, member.created, victim.job.0)),
            importance: (member.role.is_master, member.role.priority, Reverse((member.role.created, member.pod.id.0))),
            ..Cost::default()
        }
    }

    /// Returns the cost of two victims: the higher one, with the harm, the lost work and the awaited pods of both.
    pub fn and(self, other: Cost) -> Cost {
        let higher = self.max(other);
        let extent = if higher.ground.is_some() { self.extent.saturating_add(other.extent) } else { higher.extent };
        Cost {
            breaks_budget: self.breaks_budget || other.breaks_budget,
            ends_workload: self.ends_workload || other.ends_workload,
            extent,
            awaited_pods: self.awaited_pods + other.awaited_pods,
            ..higher
        }
    }
}
