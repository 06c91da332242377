//! Scheduling of pod groups.

use std::sync::Arc;

use kelson_common::sort;
use kelson_sched::{Decision, Diagnosis, FilterSet, Pod, PodId};
use kelson_wire::kube::{Delta, Keyed};

use crate::binding::{BatchResult, UNSCHEDULABLE};
use crate::model::{Model, PodStage};
use crate::pod_groups::{PodGroupView, group_of};
use crate::view::PodView;

impl Model {
    /// Applies an update of a PodGroup.
    pub fn group_changed(&mut self, delta: &Delta<PodGroupView>, now: u64) {
        if let Some(id) = self.pod_groups.group_changed(delta) {
            self.queue_group(id, now);
        }
    }

    /// Adds a group to the queue, with the position of its pod of highest priority, or the oldest of those.
    pub(super) fn queue_group(&mut self, id: PodId, now: u64) {
        let Some((_, group)) = self.pod_groups.get(id) else { return };
        let views = group.waiting.iter().filter_map(|pod| self.pods.get(pod)).map(|tracked| &tracked.view);
        let Some(first) = views.min_by_key(|view| (-i64::from(view.priority), view.created())).cloned() else { return };
        let class = self.cluster.class(&first.template);
        // A new pod may complete the group, so the group skips the backoff.
        self.queue.remove(id);
        self.queue.add(id, class, first.priority, first.created(), now);
    }

    /// Places the waiting pods of a group if enough of them find a node.
    pub(super) fn schedule_group(&mut self, id: PodId, now: u64, batch: &mut BatchResult) {
        let Some((key, group)) = self.pod_groups.get(id) else { return };
        let minimum = self.pod_groups.minimum(key);
        let key = key.clone();
        let have = group.waiting.len() + group.placed.len();
        let placed = group.placed.len();
        let waiting: Vec<PodId> = group.waiting.iter().copied().collect();
        if have < minimum {
            for pod in &waiting {
                let Some(name) = self.pods.get(pod).map(|tracked| tracked.view.meta().name.clone()) else { continue };
                let message = format!(
                    "0/{} nodes are available: pre-filter pod {name} cannot find enough sibling pods, current pods \
                     number: {have}, minMember of group: {minimum}.",
                    self.cluster.nodes()
                );
                self.report(*pod, UNSCHEDULABLE, &message.into(), None);
            }
            for pod in &waiting {
                batch.count_unschedulable(self.pods.get(pod).and_then(|tracked| self.profile(&tracked.view)));
            }
            // Only another pod of the group can help. It queues the group again.
            self.queue.reject(id, FilterSet::default(), now);
            return;
        }
        let mut pods: Vec<Pod> = waiting.iter().filter_map(|pod| self.attempt(*pod, None)).collect();
        sort::by_key(&mut pods, |pod| std::cmp::Reverse(pod.priority));
        let decisions = self.cluster.schedule_gang(&pods, minimum.saturating_sub(placed));
        for (pod, decision) in pods.iter().zip(decisions) {
            match decision {
                Decision::Bound(node) => {
                    self.pod_groups.place(&key, pod.id);
                    batch.bindings.extend(self.bind(pod, node));
                }
                Decision::Unschedulable(diagnosis) => {
                    self.report(pod.id, UNSCHEDULABLE, &message(&diagnosis, &key.1), None);
                    batch.count_unschedulable(self.pods.get(&pod.id).and_then(|tracked| self.profile(&tracked.view)));
                }
            }
        }
        if self.pod_groups.has_no_waiting_pods(&key) {
            self.queue.remove(id);
        } else {
            // The pods of a group can be rejected for different reasons, so each event may help.
            self.queue.reject(id, FilterSet::ALL, now);
        }
    }

    /// Removes a pod from its group.
    pub(super) fn leave_group(&mut self, pod: &PodView, id: PodId) {
        if let Some((key, _)) = group_of(pod)
            && let Some(idle) = self.pod_groups.leave(&key, id)
        {
            self.queue.remove(idle);
        }
    }

    /// Handles a bound pod of a group.
    pub(super) fn group_member_bound(&mut self, pod: &PodView, id: PodId) {
        let Some((key, minimum)) = group_of(pod) else { return };
        // Pods that an earlier scheduler process bound count as well.
        let new = self.new_id();
        let entry = self.pod_groups.wait(key.clone(), minimum, id, new);
        self.pod_groups.place(&key, id);
        if self.pod_groups.has_no_waiting_pods(&key) {
            self.queue.remove(entry);
        }
    }

    /// Adds a pod to its group. Returns false if it has none.
    pub(super) fn join_group(&mut self, pod: &PodView, id: PodId, now: u64) -> bool {
        let Some((key, minimum)) = group_of(pod) else { return false };
        let new = self.new_id();
        if let Some(tracked) = self.pods.get_mut(&id) {
            tracked.stage = PodStage::Pending;
        }
        let entry = self.pod_groups.wait(key, minimum, id, new);
        self.queue_group(entry, now);
        true
    }
}

fn message(diagnosis: &Diagnosis, group: &str) -> Arc<str> {
    if diagnosis.nodes > 0 && diagnosis.refusal.is_none() && diagnosis.reasons.is_empty() {
        let nodes = diagnosis.nodes;
        return format!("0/{nodes} nodes are available: too few of the pods of group {group} fit at once.").into();
    }
    diagnosis.to_string().into()
}
