//! The queue that a job is charged to.

use std::sync::Arc;

use kelson_sched::PodId;
use kelson_sched::queues::GPU;
use kelson_wire::kube::Keyed;

use crate::binding::DEFAULT_SCHEDULER;
use crate::devices::view::claim_name;
use crate::model::Model;
use crate::queues::admission::Admission;
use crate::queues::names::{DEFAULT_QUEUE, UNASSIGNED, forbidden};
use crate::queues::settings::{DefaultQueue, QueueSettings};
use crate::view::PodView;

/// Only the system's PriorityClasses are above it.
const HIGHEST_USER_PRIORITY: i32 = 1_000_000_000;

impl Model {
    /// Returns the record of a bound pod, or that of the oldest placed pod of a group.
    pub(super) fn admission(&self, job: PodId) -> Option<&Admission> {
        let pod = self.pod_groups.get(job).map_or(Some(&job), |group| group.placed.first())?;
        let view = &self.pods.get(pod)?.view;
        view.admission.as_deref().filter(|_| !view.node_name.is_empty())
    }

    /// Returns the job of a pod. A bound pod cannot join a group that runs in another queue, or in none.
    pub(super) fn job_of(&self, id: PodId) -> PodId {
        let queue = |id| Some(&self.admission(id)?.queue).filter(|name| self.queues.takes_jobs(name));
        let agrees = |entry: &PodId| match (queue(id), queue(*entry)) {
            (None, _) => true,
            (Some(own), Some(of_group)) => own == of_group,
            // The watch may not have shown the object that names the group's queue.
            (Some(own), None) => self
                .job_spec(*entry)
                .is_some_and(|spec| spec.queue == *own || matches!(&*spec.queue, UNASSIGNED | DEFAULT_QUEUE)),
        };
        self.pod_groups.entry_of(id).filter(agrees).unwrap_or(id)
    }

    /// Returns the queue of a job, and whether the job is preemptible whatever it says. `None` outside of queues.
    /// An edit takes a running job neither out of its limit nor out of the reach of reclaim.
    pub(super) fn assign_queue(
        &self,
        job: PodId,
        leader: &PodView,
        named: Option<Arc<str>>,
        settings: &QueueSettings,
    ) -> Option<(Arc<str>, bool)> {
        let queues = &self.queues;
        let running = queues.core.spec(job).filter(|_| queues.core.is_running(job));
        let admission = self.admission(job);
        // The watch can show a bound pod before the object that names its queue.
        let current = running.map(|spec| &spec.queue).filter(|name| !matches!(&***name, UNASSIGNED | DEFAULT_QUEUE));
        let recorded = admission.map(|one| &one.queue).filter(|name| queues.takes_jobs(name));
        let named = named.filter(|name| &**name != UNASSIGNED);
        let queue = current.or(recorded).cloned().or(named).or_else(|| self.default_queue(job, leader, settings))?;

        let namespace = &leader.meta().namespace;
        let is_allowed = queues.allows(&queue, namespace);
        let is_preemptible = admission.map_or(!is_allowed || &*queue == UNASSIGNED, |one| one.is_preemptible)
            || running.is_some_and(|spec| spec.is_preemptible && spec.queue == queue);
        Some((if is_allowed { queue } else { forbidden(&queue, namespace).into() }, is_preemptible))
    }

    fn default_queue(&self, job: PodId, leader: &PodView, settings: &QueueSettings) -> Option<Arc<str>> {
        match &settings.default_queue {
            DefaultQueue::Named(name) => return Some(name.clone()),
            DefaultQueue::Automatic if !self.queues.statuses.is_empty() => {}
            DefaultQueue::Automatic | DefaultQueue::Disabled => return None,
        }
        // The default scheduler also places the cluster's add-ons, which have not asked for queues.
        let namespace = &leader.meta().namespace;
        let is_critical = leader.priority > HIGHEST_USER_PRIORITY;
        let is_add_on = match &*leader.scheduler_name {
            "" | DEFAULT_SCHEDULER => is_critical || !self.may_need_gpus(job),
            _ => is_critical && &**namespace == "kube-system",
        };
        let is_exempt = is_add_on && !self.queues.enforced_namespaces.contains(namespace);
        let name = if self.queues.statuses.contains_key(DEFAULT_QUEUE) { DEFAULT_QUEUE } else { UNASSIGNED };
        (!is_exempt).then(|| name.into())
    }

    fn may_need_gpus(&self, job: PodId) -> bool {
        let needs_gpus = |id: &PodId| self.pods.get(id).is_some_and(|pod| self.queue_request(&pod.view).0[GPU] > 0);
        match self.pod_groups.get(job) {
            Some(group) => group.placed.iter().chain(&group.waiting).any(needs_gpus),
            None => needs_gpus(&job),
        }
    }

    /// Returns the admitted GPUs of a bound pod whose claim was deleted or replaced, and otherwise 0. Its containers
    /// keep their devices.
    pub(super) fn gpus_of_lost_claims(&self, view: &PodView) -> i128 {
        let meta = view.meta();
        let is_held = |name: &Arc<str>| {
            let claim = self.devices.claims.get(&(meta.namespace.clone(), name.clone()));
            claim.is_some_and(|claim| self.is_reserved(view, claim))
        };
        let has_lost_one =
            !view.node_name.is_empty() && !view.template.claims.iter().filter_map(claim_name).all(is_held);
        view.admission.as_ref().filter(|_| has_lost_one).map_or(0, |admission| admission.request.0[GPU])
    }

    /// Returns what the binding of a pod records about its queue.
    pub(in crate::model) fn admission_annotations(&self, id: PodId) -> Vec<(&'static str, String)> {
        let core = &self.queues.core;
        let Some((member, spec)) = core.member(id).and_then(|member| Some((member, core.spec(member.job)?))) else {
            return Vec::new();
        };
        let ancestors: Vec<&str> = self.queues.path(&spec.queue).skip(1).map(|queue| &*queue.name).collect();
        let admission = Admission {
            queue: spec.queue.clone(),
            is_preemptible: spec.is_preemptible,
            is_protected: core.is_protected(id),
            request: member.request,
        };
        admission.annotations(&ancestors)
    }
}
