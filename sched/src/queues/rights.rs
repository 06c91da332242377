//! The pods that a job may evict.
//!
//! A job evicts from another queue only if its own tier with the job is stronger than the tier of the victim's queue
//! with the victim. The victim then has no right to take the room back.

use rustc_hash::FxHashSet;

use crate::cluster::Cluster;
use crate::nodes::columns::{MEMORY, MILLI_CPU};
use crate::queues::amounts::{Amounts, GPU, RESOURCES, UNLIMITED};
use crate::queues::contest::Contest;
use crate::queues::jobs::{JobId, Jobs, Member, Unit};
use crate::queues::queue::{Queue, Tier};
use crate::queues::shortfall::{Shortfall, shortfall};
use crate::queues::victims::{Ground, Victim};

/// The pods that a search may move to other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Moves {
    #[default]
    None,
    /// Any preemptible pod. No running pod is evicted for good.
    Only,
    /// Pods of queues that have at least what the claimant may take them down to.
    WithReclaim,
}

/// The ways in which a search may get room.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Means {
    /// The job waits for the end of pods, so it needs no right to evict them.
    pub waits: bool,
    pub reclaims: bool,
    pub preempts: bool,
    /// Pods that have started while the queue of the job was waiting are evicted only for a guarantee.
    pub spares_gap_fillers: bool,
    /// Only the finished plan is checked for gangs that straddle a quota. A gang may do so just because of an earlier
    /// victim, which it then makes needless.
    pub defers_straddling: bool,
    pub moves: Moves,
}

/// The rights of one claimant during one search.
#[derive(Debug)]
pub(super) struct Rights {
    pub means: Means,
    pub now: u64,
    /// Only jobs with a smaller request than this are moved.
    pub moves_below: Option<Amounts>,
    /// Jobs whose move has failed in an earlier attempt of the search.
    pub unmovable: Vec<JobId>,
    pub contest: Option<Contest>,
    /// CPU and memory that the job's largest pod misses, by node row. Empty for a job outside of a guarantee.
    lacking: Vec<Amounts>,
    /// The queues of [`Moves::WithReclaim`], judged before the first victim.
    movable_queues: FxHashSet<usize>,
}

/// Whether a job is within the fair share of its own queue. No other job reclaims.
pub(super) fn is_entitled(jobs: &Jobs, unit: &Unit) -> bool {
    jobs.tree.queues[unit.queue].tier(unit.request.leading(), unit.request) != Tier::OverShare
}

/// Whether a pod has started in room that the waiting jobs of a queue could not use.
pub(super) fn is_gap_filler(started: u64, waiting: &Queue) -> bool {
    waiting.waiting_since.is_some_and(|since| since <= started)
}

impl Rights {
    pub fn new(means: Means, now: u64) -> Rights {
        Rights {
            means,
            now,
            moves_below: None,
            unmovable: Vec::new(),
            contest: None,
            lacking: Vec::new(),
            movable_queues: FxHashSet::default(),
        }
    }

    /// Finds the rights that depend on the nodes. Returns the estimated work in microseconds.
    pub fn examine(&mut self, jobs: &Jobs, unit: &Unit, cluster: &Cluster) -> usize {
        if !self.means.reclaims || !is_entitled(jobs, unit) {
            return 0;
        }
        let tree = &jobs.tree;
        let Unit { queue, request, .. } = *unit;
        if tree.path(queue).any(|id| tree.queues[id].tier(request, request) == Tier::Guaranteed) {
            let ledger = &cluster.state.ledger;
            let request = jobs.members[&unit.pods[0].id].request;
            let free = |column, node| i128::from(ledger.capacity(column, node) - ledger.used(column, node)).max(0);
            let lacking = |node| request - Amounts([UNLIMITED, free(MILLI_CPU, node), free(MEMORY, node)]);
            self.lacking = cluster.state.ids().map(lacking).collect();
        }
        self.contest = Contest::of(jobs, unit, cluster);
        if self.means.moves == Moves::WithReclaim {
            self.movable_queues = tree.order[1..].iter().copied().filter(|id| gives_way(jobs, unit, *id)).collect();
        }
        cluster.nodes() / 16 + self.contest.as_ref().map_or(0, |_| jobs.running.len() / 8)
    }

    /// Returns the right of the claimant to take the room of a victim.
    pub fn ground(&self, jobs: &Jobs, claimant: &Unit, victim: &Victim) -> Option<Ground> {
        let safe_until = victim.started.saturating_add(jobs.tree.min_runtime(victim.queue, claimant.queue));
        let is_too_young = self.now < safe_until && !victim.is_surplus && !victim.is_starting;
        if !jobs.jobs[&victim.job].spec.is_preemptible
            || victim.job == claimant.job
            || is_too_young
            || victim.resists_eviction
        {
            return None;
        }
        let may_evict = self.means.moves != Moves::Only || victim.is_starting;
        let ground = may_evict.then(|| self.right_to_evict(jobs, claimant, victim)).flatten();
        ground.or_else(|| self.may_move(victim).then_some(Ground::Consolidation))
    }

    fn may_move(&self, victim: &Victim) -> bool {
        let is_smaller = self.moves_below.is_none_or(|bound| victim.request.0 < bound.0);
        is_smaller
            && victim.is_movable()
            && !self.unmovable.contains(&victim.job)
            && (self.means.moves == Moves::Only || self.movable_queues.contains(&victim.queue))
    }

    fn right_to_evict(&self, jobs: &Jobs, claimant: &Unit, victim: &Victim) -> Option<Ground> {
        let tree = &jobs.tree;
        // Pods that may still not start expose no running pod.
        let uncertain = |level: &Queue| match victim.is_starting {
            true => Amounts::default(),
            false => -(victim.uncertain(&level.usage) + level.usage.nominated),
        };
        let tier = tree.standing(victim.queue, claimant.queue, victim.request.against(claimant.request), uncertain);
        if victim.is_borrower && tier != Tier::Guaranteed {
            return Some(Ground::Backfill);
        }
        let own_tier = tree.tier_against(claimant.queue, victim.queue, claimant.request.against(victim.request));
        let own_queue = &tree.queues[claimant.queue];
        if !victim.is_starting && !own_queue.reversals.allow_claim(own_tier == Tier::Guaranteed, self.now) {
            return None;
        }
        let job = &jobs.jobs[&victim.job];
        if victim.queue == claimant.queue {
            let outranks = job.spec.priority < jobs.jobs[&claimant.job].spec.priority;
            return (outranks && self.means.preempts).then_some(Ground::Priority);
        }
        if !self.means.reclaims || !is_entitled(jobs, claimant) || !tree.share_nodes(claimant.queue, victim.queue) {
            return None;
        }

        if !victim.is_starting && (victim.is_gang || victim.is_ended()) {
            let may_straddle = !victim.is_gang || own_tier == Tier::Guaranteed || self.means.defers_straddling;
            match shortfall(jobs, victim, claimant) {
                Some(Shortfall::WithinQuota) => return None,
                Some(Shortfall::Straddling) if !may_straddle => return None,
                _ => {}
            }
        }
        // Only a guarantee justifies the end of a pod whose queue cannot start it again.
        let is_spared = tree.queues[victim.queue].defect.is_some()
            || self.means.spares_gap_fillers && !victim.is_starting && is_gap_filler(victim.started, own_queue);
        if !is_spared && self.now >= job.protected_until && self.is_fairer(jobs, claimant, own_tier, victim, tier) {
            return Some(Ground::FairShare);
        }
        let lacking = self.lacking.get(victim.node.index()).copied().unwrap_or_default();
        let has_borrowed = |resource: usize| has_borrowed(jobs, victim, claimant, resource);
        let is_exposed = tier != Tier::Guaranteed || lacking.resources().any(has_borrowed);
        (own_tier == Tier::Guaranteed && is_exposed).then_some(Ground::Guarantee)
    }

    /// Whether the eviction of a victim brings two queues closer to their fair shares.
    fn is_fairer(&self, jobs: &Jobs, claimant: &Unit, own_tier: Tier, victim: &Victim, tier: Tier) -> bool {
        let tree = &jobs.tree;
        let Some(own) = tree.rival(claimant.queue, victim.queue) else { return false };
        let Some(rival) = tree.rival(victim.queue, claimant.queue) else { return false };
        match (own_tier, tier) {
            (_, Tier::Guaranteed) => false,
            (Tier::OverShare, Tier::FairShare) => false,
            (Tier::OverShare, Tier::OverShare) => {
                let own_saturation = tree.queues[own].saturation(claimant.request, claimant.request);
                let rival_share = tree.queues[rival].share;
                let has_no_share = claimant.request.leading().resources().all(|at| rival_share.0[at] == 0);
                let is_less = own_saturation < tree.queues[rival].saturation(claimant.request, -victim.request);
                is_less || has_no_share && tree.queues[own].share.covers(claimant.request.leading())
            }
            (_, Tier::OverShare) => true,
            (_, Tier::FairShare) => self.contest.as_ref().is_some_and(|contest| {
                contest.favors(jobs, own, claimant.request.0[GPU], rival, victim.request.0[GPU])
            }),
        }
    }

    /// Lists running pods among which are all whose room the job may take, except for backfill. It skips whole queues.
    pub fn candidates<'a>(&self, jobs: &'a Jobs, claimant: &Unit) -> Vec<&'a Member> {
        if self.means.waits || self.means.moves == Moves::Only {
            return jobs.running.iter().map(|(_, _, id)| &jobs.members[id]).collect();
        }
        let priority = jobs.jobs[&claimant.job].spec.priority;
        let own = jobs.running_in(claimant.queue);
        let mut found: Vec<&Member> = own.take_while(|one| jobs.jobs[&one.job].spec.priority < priority).collect();
        if !self.means.reclaims || !is_entitled(jobs, claimant) {
            return found;
        }
        let tree = &jobs.tree;
        for id in tree.order[1..].iter().copied().filter(|id| *id != claimant.queue && tree.queues[*id].jobs > 0) {
            let rival = &tree.queues[tree.rival(id, claimant.queue).unwrap_or(id)];
            let exceeds = |bound: Amounts| RESOURCES.iter().any(|at| rival.usage.allocated().0[*at] > bound.0[*at]);
            let is_guaranteed =
                || tree.tier_against(claimant.queue, id, claimant.request.leading()) == Tier::Guaranteed;
            let is_exposed =
                exceeds(rival.guarantee) && (exceeds(rival.share) || self.contest.is_some() || is_guaranteed());
            if is_exposed || tree.queues[id].defect.is_some() || self.movable_queues.contains(&id) {
                found.extend(jobs.running_in(id));
            }
        }
        found
    }
}

/// Whether a queue has at least its quota against a claimant within its own, or else more than its share.
fn gives_way(jobs: &Jobs, claimant: &Unit, queue: usize) -> bool {
    let tree = &jobs.tree;
    let Some(rival) = tree.rival(queue, claimant.queue).map(|id| &tree.queues[id]) else { return false };
    let request = claimant.request.leading();
    match tree.tier_against(claimant.queue, queue, request) {
        Tier::Guaranteed => request.resources().any(|at| rival.usage.allocated().0[at] >= rival.spec.quota.0[at]),
        _ => rival.tier(request, Amounts::default()) == Tier::OverShare,
    }
}

/// Whether a victim uses a resource above its guarantee, while the claimant is within its own for that and all others.
fn has_borrowed(jobs: &Jobs, victim: &Victim, claimant: &Unit, resource: usize) -> bool {
    let tree = &jobs.tree;
    let mut used = Amounts::default();
    used.0[resource] = victim.request.0[resource];
    let uncertain = |level: &Queue| -(victim.uncertain(&level.usage) + level.usage.nominated);
    let has_quota = |id: usize| tree.queues[id].spec.quota.0[resource] > 0;
    used.0[resource] > 0
        && tree.standing(victim.queue, claimant.queue, used, uncertain) != Tier::Guaranteed
        && tree.branch(claimant.queue, victim.queue).any(has_quota)
        && tree.tier_against(claimant.queue, victim.queue, claimant.request) == Tier::Guaranteed
}
