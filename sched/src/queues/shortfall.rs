//! Victims that are larger than what their queue has borrowed, so that their eviction takes it below the quota.

use rustc_hash::FxHashMap;

use crate::pods::template::PodId;
use crate::queues::amounts::{Amounts, RESOURCES};
use crate::queues::jobs::{Jobs, Member, Unit};
use crate::queues::queue::Queue;
use crate::queues::victims::Victim;

/// Why an eviction would take a queue from above its quota to below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shortfall {
    /// A part of the victim is borrowed.
    Straddling,
    /// The jobs of lower priority or later start account for all that is borrowed.
    WithinQuota,
}

/// Returns the worst shortfall on the levels that a victim does not share with the claimant.
pub(super) fn shortfall(jobs: &Jobs, victim: &Victim, claimant: &Unit) -> Option<Shortfall> {
    let request = victim.request.against(claimant.request);
    let of_level = |id: usize| {
        let level = &jobs.tree.queues[id];
        let mut excess = Amounts::default();
        level.judged(request).for_each(|at| excess.0[at] = borrowed(level, victim).0[at]);
        let falls_short = excess.resources().any(|at| request.0[at] > excess.0[at]);
        falls_short.then(|| match borrowed_by_juniors(jobs, victim, id, excess).covers(excess) {
            true => Shortfall::WithinQuota,
            false => Shortfall::Straddling,
        })
    };
    jobs.tree.branch(victim.queue, claimant.queue).filter_map(of_level).max()
}

/// Pods that may still not start do not count.
fn borrowed(queue: &Queue, victim: &Victim) -> Amounts {
    let excess = queue.usage.running - victim.uncertain(&queue.usage) - queue.guarantee;
    Amounts(RESOURCES.map(|at| excess.0[at].max(0)))
}

/// Returns what the jobs after a victim have borrowed in a queue and its descendants, up to `wanted`. The last job has
/// no juniors, so each queue that borrows has a victim that is not within the quota.
fn borrowed_by_juniors(jobs: &Jobs, victim: &Victim, queue: usize, wanted: Amounts) -> Amounts {
    let level = &jobs.tree.queues[queue];
    let wanted = wanted.capped_at(borrowed(level, victim));
    let mut found = Amounts::default();
    for child in &level.children {
        if found.covers(wanted) {
            break;
        }
        found += borrowed_by_juniors(jobs, victim, *child, wanted);
    }

    // The replacement of a lost member does not make its gang younger.
    let mut starts = FxHashMap::default();
    let mut start_of = |pod: &Member| {
        let job = &jobs.jobs[&pod.job];
        let of_gang = || job.running.iter().map(|id| jobs.members[id].started).min().unwrap_or(pod.started);
        let goes_alone = job.running.len() == 1 || job.roster.has_surplus() && !job.spec.is_indivisible;
        if goes_alone { pod.started } else { *starts.entry(pod.job).or_insert_with(of_gang) }
    };
    let priority = jobs.jobs[&victim.job].spec.priority;
    let others = (queue, i32::MIN, PodId(0))..=(queue, priority, PodId(u64::MAX));
    for (_, other_priority, id) in jobs.running.range(others).rev() {
        if found.covers(wanted) {
            break;
        }
        let other = &jobs.members[id];
        let can_go = jobs.jobs[&other.job].spec.is_preemptible && !other.resists_eviction;
        let is_uncertain = other.is_starting || other.is_binding && !victim.is_binding;
        if other.job == victim.job || other.is_lifted || is_uncertain || !can_go {
            continue;
        }
        if *other_priority < priority || (start_of(other), other.job) > (victim.started, victim.job) {
            found += other.request;
        }
    }
    found.capped_at(wanted)
}
