//! The pods that a job may evict.
//!
//! A job evicts from another queue only if its own tier with the job is stronger than the tier of the victim's queue
//! with the victim. The victim then has no right to take the room back.

use std::cmp::Reverse;

use crate::queues::amounts::{Amounts, CPU, GPU, MEMORY, UNLIMITED};
use crate::queues::jobs::{Jobs, Member, Unit};
use crate::queues::tree::Tier;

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
}

/// Cost of taking the room of a pod; less is better. The fields are the ground of an eviction, a rank (priority, or
/// reservations outlasted), an extent (pods of the gang, or time of the end), and the time of the start.
pub(super) type Cost = (Option<Ground>, i64, u64, Reverse<u64>);

/// Returns the strongest tier that a running pod has on the levels that it does not share with the claimant.
fn victim_tier(jobs: &Jobs, queue: usize, victim: &Member, claimant: &Unit) -> Tier {
    let tier = |at: usize| {
        let queue = &jobs.tree.queues[at];
        // Pods that may still not start expose no running pod.
        let uncertain =
            if victim.is_starting { Amounts::default() } else { queue.usage.starting + queue.usage.nominated };
        queue.tier(victim.request.against(claimant.request), Amounts::default() - uncertain)
    };
    jobs.tree.branch(queue, claimant.queue).map(tier).min().unwrap_or(Tier::OverShare)
}

/// Returns the right of a job to evict a running pod. `lacking` is what the job misses on the node of that pod.
pub(super) fn ground(jobs: &Jobs, claimant: &Unit, victim: &Member, lacking: Amounts, now: u64) -> Option<Ground> {
    let job = &jobs.jobs[&victim.job];
    let safe_until = victim.started.saturating_add(jobs.tree.min_runtime(job.queue, claimant.queue));
    if !job.spec.is_preemptible || victim.job == claimant.job || now < safe_until {
        return None;
    }
    let tier = victim_tier(jobs, job.queue, victim, claimant);
    if victim.lender == Some(claimant.pods[0].id) && tier != Tier::Guaranteed {
        return Some(Ground::Backfill);
    }
    let own_tier = jobs.tree.tier_against(claimant.queue, job.queue, claimant.request.against(victim.request));
    if !jobs.tree.queues[claimant.queue].reversals.allow_claim(own_tier == Tier::Guaranteed, now) {
        return None;
    }
    if job.queue == claimant.queue {
        return (job.spec.priority < jobs.jobs[&claimant.job].spec.priority).then_some(Ground::Priority);
    }
    match (own_tier, tier) {
        (Tier::Guaranteed | Tier::FairShare, Tier::OverShare) if now >= job.protected_until => Some(Ground::FairShare),
        (Tier::Guaranteed, Tier::FairShare | Tier::OverShare) => Some(Ground::Guarantee),
        (Tier::Guaranteed, _) if lacking.resources().any(|at| has_borrowed(jobs, victim, claimant, at)) => {
            Some(Ground::Guarantee)
        }
        _ => None,
    }
}

/// Whether a pod uses a resource above its guarantee, while the claimant is within its own for that and all others.
fn has_borrowed(jobs: &Jobs, victim: &Member, claimant: &Unit, resource: usize) -> bool {
    let tree = &jobs.tree;
    let queue = jobs.jobs[&victim.job].queue;
    let exceeds = |at: usize| (tree.queues[at].usage.running - tree.queues[at].guarantee).0[resource] > 0;
    let has_quota = |at: usize| (1..UNLIMITED).contains(&tree.queues[at].spec.quota.0[resource]);
    victim.request.0[resource] > 0
        && tree.branch(queue, claimant.queue).all(exceeds)
        && tree.branch(claimant.queue, queue).last().is_some_and(has_quota)
        && tree.tier_against(claimant.queue, queue, claimant.request) == Tier::Guaranteed
}

/// Whether a job is within the share of its queue or of an ancestor.
pub(super) fn is_entitled(jobs: &Jobs, unit: &Unit) -> bool {
    let request = unit.request.against(unit.request);
    jobs.tree.path(unit.queue).any(|at| jobs.tree.queues[at].tier(request, request) != Tier::OverShare)
}

/// Lists running pods among which are all that a job may evict, except for backfill. It skips whole queues.
pub(super) fn candidates<'a>(jobs: &'a Jobs, claimant: &Unit) -> Vec<&'a Member> {
    let priority = jobs.jobs[&claimant.job].spec.priority;
    let own = jobs.running_in(claimant.queue);
    let mut found: Vec<&Member> = own.take_while(|one| jobs.jobs[&one.job].spec.priority < priority).collect();
    if !is_entitled(jobs, claimant) {
        return found;
    }
    for at in jobs.tree.order[1..].iter().copied().filter(|at| *at != claimant.queue) {
        let queue = &jobs.tree.queues[at];
        let exceeds =
            |bound: Amounts| [GPU, CPU, MEMORY].iter().any(|at| queue.usage.allocated().0[*at] > bound.0[*at]);
        if queue.jobs == 0 || queue.defect.is_none() && !exceeds(queue.guarantee) {
            continue;
        }
        let tier = jobs.tree.tier_against(claimant.queue, at, claimant.request.against(claimant.request));
        if tier == Tier::Guaranteed || tier == Tier::FairShare && (queue.defect.is_some() || exceeds(queue.share)) {
            found.extend(jobs.running_in(at));
        }
    }
    found
}
