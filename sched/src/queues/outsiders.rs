//! Protection from pods without a queue, which are placed first and preempt by priority. Only the system's priority
//! classes pass it.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::Cluster;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::amounts::Amounts;
use crate::queues::jobs::Jobs;
use crate::queues::pass::Nomination;

/// The highest priority that a PriorityClass of a user can have.
const PROTECTED: i32 = 1_000_000_000;

/// Returns the least priority that each running pod has as a victim: that of its job if its queue and all ancestors
/// have borrowed the room, else `PROTECTED`.
pub(super) fn victim_priorities(jobs: &Jobs) -> FxHashMap<PodId, i32> {
    let tree = &jobs.tree;
    let mut priorities = FxHashMap::default();
    let mut exposed = vec![Amounts::default(); tree.queues.len()];
    let mut exposed_bound = exposed.clone();
    let mut seen = FxHashSet::default();
    for queue in tree.order.iter().copied() {
        let mut members: Vec<_> = jobs.running_in(queue).filter(|member| seen.insert(member.job)).collect();
        members.sort_by_key(|member| (jobs.jobs[&member.job].spec.priority, u64::MAX - member.started));
        for job in members.into_iter().map(|member| &jobs.jobs[&member.job]) {
            for pods in job.roster.stops() {
                let request = pods.iter().fold(Amounts::default(), |sum, id| sum + jobs.members[id].request);
                let is_bound = pods.iter().any(|id| !jobs.members[id].is_binding);
                let binding = pods.iter().map(|id| &jobs.members[id]).filter(|member| member.is_binding);
                let binding = binding.fold(Amounts::default(), |sum, member| sum + member.request);
                let has_borrowed = |id: usize| {
                    let level = &tree.queues[id];
                    let mut borrowed = level.usage.running - exposed[id] - level.spec.quota;
                    if is_bound {
                        let bound = level.usage.running - level.usage.binding + binding;
                        borrowed = borrowed.capped_at(bound - exposed_bound[id] - level.spec.quota);
                    }
                    request.leading().resources().any(|resource| borrowed.0[resource] > 0)
                };
                let is_free = request == Amounts::default();
                let is_exposed = job.spec.is_preemptible && (is_free || tree.path(queue).all(has_borrowed));
                if is_exposed {
                    tree.path(queue).for_each(|id| exposed[id] += request);
                    tree.path(queue).for_each(|id| exposed_bound[id] += request - binding);
                }
                let priority = if is_exposed { job.spec.priority } else { PROTECTED };
                priorities.extend(pods.into_iter().map(|id| (id, priority)));
            }
        }
    }
    priorities
}

/// Ends the reservations of [`keep_room`] for a pass, which accounts for nominated pods itself. Returns the pods.
pub(super) fn release_room(nominations: &[Nomination], cluster: &mut Cluster) -> Vec<PodId> {
    let has_released = cluster.has_released_nomination;
    let mut pods: Vec<PodId> = nominations.iter().flat_map(|one| &one.unit.pods).map(|pod| pod.id).collect();
    pods.retain(|id| cluster.clear_nomination(*id).is_some());
    cluster.has_released_nomination = has_released;
    pods
}

/// Reserves the room of nominated pods until the next pass. `released` is the result of [`release_room`].
pub(super) fn keep_room(nominations: &[Nomination], released: &[PodId], cluster: &mut Cluster) {
    for (pod, node) in nominations.iter().flat_map(|one| one.unit.pods.iter().zip(&one.nodes)) {
        cluster.nominate(&Pod { priority: PROTECTED, ..pod.clone() }, *node);
    }
    let has_lost_room = |id: &PodId| cluster.nominated(*id).or(cluster.placed(*id)).is_none();
    cluster.has_released_nomination |= released.iter().any(has_lost_room);
}
