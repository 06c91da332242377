//! Ends the backoff of pods that fit now, while the scheduler is idle (`SchedulerPopFromBackoffQ`).
//!
//! kube-scheduler tries all such pods. Here they are tested first, because each failed attempt can cost a write.

use std::sync::Arc;

use kelson_sched::{Pod, PodId};
use rustc_hash::FxHashMap;

use crate::model::Model;

/// Number of nodes that one pass examines, over all classes. Pods of further classes stay in backoff.
const MAX_EXAMINED: usize = 100_000;
/// Pods of one class that a pass activates: one for each feasible node, within these bounds.
const MIN_ACTIVATED: usize = 32;
const MAX_ACTIVATED: usize = 1024;

impl Model {
    /// Whether [`Model::shorten_backoffs`] may find a pod.
    pub fn may_shorten_backoffs(&self) -> bool {
        self.has_news_for_backoff && self.features.shortens_backoff && self.queue.depths()[1] > 0
    }

    /// Activates the pods that an event has moved to the backoff queue, and for which a node is feasible.
    pub fn shorten_backoffs(&mut self) {
        self.has_news_for_backoff = false;
        let before = self.queue.depths();
        let max_classes = MAX_EXAMINED.div_ceil(self.cluster.nodes().max(1));
        // By class and priority. `None` if no node is feasible.
        let mut allowances: FxHashMap<_, Option<usize>> = FxHashMap::default();
        let woken = self.queue.woken_in_backoff();
        for queued in &woken {
            let id = queued.id;
            if self.pod_groups.is_group(id) || self.cluster.nominated(id).is_some() {
                if self.has_room_as_nominated(id) {
                    self.queue.end_backoff(id);
                }
                continue;
            }
            let key = (Arc::as_ptr(&queued.class), queued.priority);
            if allowances.len() < max_classes && !allowances.contains_key(&key) {
                let nodes = self.classified(id).map_or(0, |pod| self.cluster.feasible_nodes(&pod, MAX_ACTIVATED).len());
                allowances.insert(key, (nodes > 0).then_some(nodes.max(MIN_ACTIVATED)));
            }
            match allowances.get_mut(&key) {
                Some(Some(0)) => self.has_news_for_backoff = true,
                Some(Some(left)) => {
                    *left -= 1;
                    self.queue.end_backoff(id);
                }
                _ => {}
            }
        }
        self.count_incoming("PopFromBackoffQ", before);
    }

    /// Whether the victims of a pod or a group have left.
    fn has_room_as_nominated(&mut self, entry: PodId) -> bool {
        let mut nominees = self.waiting_pods(entry);
        nominees.retain(|id| self.cluster.nominated(*id).is_some());
        // The API shows a nomination before the binding.
        if nominees.iter().any(|id| self.reports.contains_key(id)) {
            self.has_news_for_backoff = true;
            return false;
        }
        let fits = |id: &PodId| self.classified(*id).is_some_and(|pod| self.cluster.fits_nominated_node(&pod));
        !nominees.is_empty() && nominees.iter().all(fits)
    }

    /// Returns the pods for which an entry of the queue stands.
    pub(super) fn waiting_pods(&self, entry: PodId) -> Vec<PodId> {
        self.pod_groups.get(entry).map_or_else(|| vec![entry], |group| group.waiting.iter().copied().collect())
    }

    /// Returns a pod with the class that its next attempt would have.
    pub(super) fn classified(&mut self, id: PodId) -> Option<Pod> {
        let view = self.pods.get(&id)?.view.clone();
        let template = self.profile_template(&view).unwrap_or_else(|| view.template.clone());
        Some(Pod { id, class: self.cluster.class(&template), priority: view.priority })
    }
}
