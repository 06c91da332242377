//! What is at stake in the eviction of a pod: its Job, and its disruption budgets.

use std::sync::Arc;

use kelson_sched::PodId;
use kelson_sched::queues::{Harm, Member, Stakes, Tolerance};
use kelson_wire::kube::{Delta, Keyed};

use crate::gate::JobRecord;
use crate::gate::owners::marks_ray_head;
use crate::model::Model;
use crate::queues::view::JobView;
use crate::view::{BudgetView, PodView, millis};

impl Model {
    fn stakes(&self, view: &PodView) -> Stakes {
        let mut stakes = Stakes::default();
        stakes.owner = view.job_uid().and_then(|uid| self.gate.jobs.get_key_value(uid)).map(|(uid, _)| uid.clone());
        if self.budgets.is_empty() {
            return stakes;
        }
        let namespace = &view.meta().namespace;
        let first: (Arc<str>, Arc<str>) = (namespace.clone(), "".into());
        for (_, budget) in self.budgets.range(first..).take_while(|((of, _), _)| of == namespace) {
            if budget.budget.selector.as_ref().is_some_and(|selector| selector.matches(&view.template.labels)) {
                stakes.budgets.push(budget.key.clone());
            }
        }
        stakes
    }

    /// Returns the harm of evicting those of some pods that are not leaving already.
    pub(super) fn harm(&self, victims: &[PodId]) -> Harm {
        let staying = victims.iter().filter(|id| !self.evicting.contains_key(*id)).filter_map(|id| self.pods.get(id));
        self.queues.core.harm(&staying.map(|tracked| self.stakes(&tracked.view)).collect::<Vec<_>>())
    }

    pub(super) fn is_ray_head(&self, id: PodId) -> bool {
        let labels = self.pods.get(&id).map(|tracked| &tracked.view.template.labels);
        labels.is_some_and(|labels| labels.iter().any(|(key, value)| marks_ray_head(key, value)))
    }

    /// Sets what the queues need to know about a pod as a victim.
    pub(in crate::model) fn describe_victim(&self, member: &mut Member, view: &PodView) {
        member.stakes = self.stakes(view);
        member.is_replaceable = view.is_replaced && view.job_uid().is_some() == member.stakes.owner.is_some();
        member.resists_eviction = self.gate.spares(member.pod.id);
        member.is_evicted = view.preempted;
        member.is_protected = !view.node_name.is_empty() && view.admission.as_ref().is_some_and(|one| one.is_protected);
        member.grace_end = view.meta().deletion_timestamp.as_deref().map(millis).filter(|time| *time > 0);
    }

    /// Counts an eviction against the Job of its victim, whose status shows it only later.
    pub(super) fn charge_owner(&mut self, victim: &PodView) {
        let Some(uid) = victim.job_uid() else { return };
        let Some(job) = self.gate.jobs.get_mut(uid) else { return };
        job.least_failed = job.least_failed.max(job.progress.failed).saturating_add(1);
        self.queues.core.set_tolerance(&uid.into(), Some(job.progress.tolerance(job.least_failed)));
    }

    pub(in crate::model) fn progress_of_job_changed(&mut self, delta: &Delta<JobView>) {
        let is_kept = |old: &JobView| delta.new.as_ref().is_some_and(|new| new.meta().uid == old.meta().uid);
        if let Some(gone) = delta.old.as_ref().filter(|old| !is_kept(old)) {
            self.gate.jobs.remove(&gone.meta().uid);
            self.queues.core.set_tolerance(&gone.meta().uid, None);
        }
        let Some(view) = &delta.new else { return };
        let progress = view.progress;
        let uid = &view.meta().uid;
        let job = self.gate.jobs.entry(uid.clone()).or_insert(JobRecord { progress, least_failed: 0, gang: None });
        if std::mem::replace(&mut job.progress, progress) != progress {
            self.pod_groups.unreviewed.extend(job.gang);
        }
        self.queues.core.set_tolerance(uid, Some(progress.tolerance(job.least_failed)));
    }

    pub(in crate::model) fn tolerance_of_budget_changed(&mut self, delta: &Delta<BudgetView>) {
        let allowed = delta.new.as_ref().map(|view| i64::from(view.budget.allowed));
        self.queues.core.set_tolerance(&delta.latest().key, allowed.map(|allowed| Tolerance::new(allowed, allowed)));
        let [old, new] = [&delta.old, &delta.new].map(|side| side.as_ref().map(|view| &view.budget.selector));
        if self.queues.is_enabled && old != new {
            self.queues.edited_namespaces.insert(delta.latest().meta().namespace.clone());
        }
    }
}
