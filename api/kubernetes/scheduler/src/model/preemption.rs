//! Preemption and nominations, and updates of namespaces and disruption budgets.

use std::sync::Arc;

use kelson_sched::{ClusterEvents, DisruptionBudget, Pod, PodId, Preemption, PreemptionFailure};
use kelson_wire::kube::{Delta, Keyed};
use rustc_hash::FxHashSet;

use crate::binding::{EvictionCause, StatusReport, UNSCHEDULABLE};
use crate::model::{Model, PodStage};
use crate::queues::messages::WAITING_FOR_QUEUE;
use crate::view::{BudgetView, NamespaceView};

/// Message for a pod whose victims are terminating.
const LEAVING: &str = "not eligible due to a terminating pod on the nominated node.";

impl Model {
    /// Finds the node where preemption costs least, nominates the pod to it, and queues the evictions. Returns the node
    /// and the number of victims.
    ///
    /// # Errors
    /// Returns why preemption is not possible. `None` if the pod's profile disables preemption.
    pub(super) fn preempt(&mut self, pod: &Pod, now: u64) -> Result<(Arc<str>, usize), Option<PreemptionFailure>> {
        self.find_preemption(pod).map(|found| self.begin_preemption(pod, &found, now))
    }

    /// The first half of [`Model::preempt`], which evicts no pod.
    pub(super) fn find_preemption(&mut self, pod: &Pod) -> Result<Preemption, Option<PreemptionFailure>> {
        let tracked = self.pods.get(&pod.id).ok_or(None)?;
        let profile = self.profile(&tracked.view).and_then(|at| self.profiles.get(at));
        if profile.is_none_or(|profile| !profile.preempts) {
            return Err(None);
        }
        if tracked.view.never_preempts {
            return Err(Some(PreemptionFailure::NEVER));
        }
        if tracked.victims > 0 {
            self.pods.entry(pod.id).and_modify(|tracked| tracked.awaits_evictions = true);
            return Err(Some(PreemptionFailure::Ineligible(LEAVING)));
        }
        if let Some(why) = self.gate.obstacle(pod.id) {
            if self.cluster.nominated(pod.id).is_some() {
                self.revoke_nomination(pod.id);
            }
            return Err(Some(PreemptionFailure::Ineligible(why)));
        }
        self.update_disrupted_pods();
        let found = self.cluster.preempt(pod);
        self.metrics.preempted(found.as_ref().ok().map(|found| found.victims.len()));
        found.map_err(Some)
    }

    /// The second half of [`Model::preempt`].
    pub(super) fn begin_preemption(&mut self, pod: &Pod, found: &Preemption, now: u64) -> (Arc<str>, usize) {
        let node = self.cluster.node_name(found.node).clone();
        self.cluster.nominate(pod, found.node);
        if found.victims.iter().filter_map(|id| self.pods.get(id)).any(|victim| !victim.view.meta().is_terminating()) {
            // They may not fit any more, and look for another node.
            for id in self.cluster.nominees_below(found.node, pod.priority) {
                self.revoke_nomination(id);
            }
        }
        self.evict(pod.id, &found.victims, EvictionCause::Pod, now);
        (node, found.victims.len())
    }

    /// Activates rejected pods if a nomination or a displaced pod has given up capacity.
    pub(super) fn wake_for_freed_capacity(&mut self, now: u64) {
        if self.cluster.take_released_nomination() | std::mem::take(&mut self.has_displaced_pod) {
            self.wake_pods("AssignedPodDelete", ClusterEvents::POD_REMOVED, now);
        }
    }

    /// Takes over `status.nominatedNodeName` of a pending pod, which an earlier scheduler process or another component
    /// may have written. The nominations of another scheduler count if its queues have made them.
    pub(super) fn follow_nomination(&mut self, id: PodId) {
        if self.queues.core.member(id).is_some() {
            return self.nomination_shown(id);
        }
        let Some(tracked) = self.pods.get(&id) else { return };
        let view = tracked.view.clone();
        let is_in_other_queue = self.profile(&view).is_none()
            && !view.meta().is_terminating()
            && view.condition.as_ref().is_some_and(|condition| &*condition.reason == WAITING_FOR_QUEUE);
        match view.nominated.as_deref().filter(|_| tracked.stage == PodStage::Pending || is_in_other_queue) {
            Some(name) => {
                let pod = Pod { id, class: self.cluster.class(&view.template), priority: view.priority };
                self.cluster.nominate_by_name(&pod, &name.into());
            }
            None => {
                self.cluster.clear_nomination(id);
            }
        }
    }

    /// Ends the nomination of a pod. Returns the value that removes it from the API, if there was one.
    pub(super) fn withdraw_nomination(&mut self, id: PodId) -> Option<Arc<str>> {
        let is_shown = self.pods.get(&id).is_some_and(|tracked| tracked.view.nominated.is_some());
        (self.cluster.clear_nomination(id).is_some() || is_shown).then(|| "".into())
    }

    /// Ends the nomination of a pod outside of its own attempt, and removes it from the API.
    pub(super) fn revoke_nomination(&mut self, id: PodId) {
        let nominated = self.withdraw_nomination(id);
        self.report_nomination(id, nominated);
    }

    /// Changes the nominated node in the API, and leaves the condition as it is.
    pub(super) fn report_nomination(&mut self, id: PodId, nominated: Option<Arc<str>>) {
        if let Some(unsent) = self.reports.get_mut(&id) {
            unsent.nominated = nominated;
        } else if let Some(view) = self.pods.get(&id).map(|tracked| tracked.view.clone()) {
            self.queue_report(StatusReport { id, view, reason: UNSCHEDULABLE, message: "".into(), nominated });
        }
    }

    /// Applies an update of a namespace.
    pub fn namespace_changed(&mut self, delta: &Delta<NamespaceView>, now: u64) {
        self.namespace_of_queues_changed(delta);
        let labels = delta.new.as_ref().map(|view| view.labels.clone());
        let events = self.cluster.set_namespace(&delta.latest().meta().name, labels);
        self.wake_pods("NamespaceUpdate", events, now);
    }

    /// Applies an update of a PodDisruptionBudget.
    pub fn budget_changed(&mut self, delta: &Delta<BudgetView>) {
        let meta = delta.latest().meta();
        let key = (meta.namespace.clone(), meta.name.clone());
        match &delta.new {
            Some(view) => self.budgets.insert(key, view.clone()),
            None => self.budgets.remove(&key),
        };
        let budgets: Vec<DisruptionBudget> = self.budgets.values().map(|view| view.budget.clone()).collect();
        self.cluster.set_budgets(budgets);
        self.has_changed_budget = true;
        self.tolerance_of_budget_changed(delta);
    }

    /// Gives the core the pods that queues protect, and those that budgets list as disrupted. It takes a pass over all
    /// pods if there are any.
    pub(super) fn update_disrupted_pods(&mut self) {
        if self.queues.is_enabled {
            self.queues.core.protect_guarantees(&mut self.cluster);
            self.queues.has_outside_preemptor = true;
        }
        if !std::mem::take(&mut self.has_changed_budget) {
            return;
        }
        let mut listed: FxHashSet<(&str, &str)> = FxHashSet::default();
        for view in self.budgets.values() {
            listed.extend(view.disrupted.iter().map(|name| (&*view.budget.namespace, name.as_str())));
        }

        let mut disrupted = Vec::new();
        if !listed.is_empty() {
            for (id, tracked) in self.pods.iter() {
                let meta = tracked.view.meta();
                if listed.contains(&(&*meta.namespace, &*meta.name)) {
                    disrupted.push(*id);
                }
            }
        }
        self.cluster.set_disrupted_pods(disrupted);
    }
}
