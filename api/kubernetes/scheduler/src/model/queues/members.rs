//! Pods and pod groups as jobs of queues.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use kelson_sched::queues::{Amounts, GPU, JobSpec, Member, Stage};
use kelson_sched::{Pod, PodId, PodResourceClaim, PodTemplate, ResourceClaim};
use kelson_wire::kube::Keyed;

use crate::binding::BatchResult;
use crate::devices::view::claim_name;
use crate::model::queues::confinement::refusal;
use crate::model::subgroups::role_of;
use crate::model::{Model, PodStage};
use crate::pod_groups::Group;
use crate::queues::settings::QueueSettings;
use crate::queues::view::JobTerms;
use crate::view::{OwnerKind, PodView, millis};

/// Priority from which a job is not preemptible, unless it says so.
const NON_PREEMPTIBLE: i32 = 100;
/// Milliseconds that a pod waits for the watch to show its Job, which may name its queue.
const JOB_DELAY: u64 = 5000;
/// Endings of the labels by which controllers distinguish equal pods.
const IDENTITY_LABELS: [&str; 5] = ["controller-uid", "job-name", "job-completion-index", "pod-index", "pod-name"];

fn job_uid(view: &PodView) -> Option<&Arc<str>> {
    view.template.labels.iter().find(|(key, _)| &**key == "batch.kubernetes.io/controller-uid").map(|(_, uid)| uid)
}

impl Model {
    fn queue_settings(&self, view: &PodView) -> Option<&QueueSettings> {
        self.extensions.profiles.get(self.profile(view)?)?.queues.as_ref()
    }

    fn job_terms(&self, view: &PodView, group: Option<&Group>) -> JobTerms {
        let of_group = group.and_then(|group| Some(&group.object.as_ref()?.terms));
        let of_job = job_uid(view).and_then(|uid| self.queues.jobs.get(uid));
        [of_group, of_job, view.terms.as_deref()].into_iter().flatten().fold(JobTerms::default(), JobTerms::or)
    }

    /// Returns the pod that stands for a job: its oldest. A pod of another scheduler takes no others out of queues.
    fn leader(&self, job: PodId) -> Option<PodId> {
        let Some(group) = self.pod_groups.get(job) else { return Some(job) };
        let is_outside = |id: &PodId| self.pods.get(id).is_none_or(|pod| self.queue_settings(&pod.view).is_none());
        group.placed.first().into_iter().chain(group.waiting.first()).copied().min_by_key(|id| (is_outside(id), *id))
    }

    /// Returns the spec of a pod or of a group's entry. `None` outside of queues.
    pub(crate) fn job_spec(&self, job: PodId) -> Option<JobSpec> {
        let view = &self.pods.get(&self.leader(job)?)?.view;
        let settings = self.queue_settings(view)?;
        let group = self.pod_groups.get(job);
        let terms = self.job_terms(view, group);
        let is_service = view.owner.as_ref().is_some_and(|owner| owner.kind == OwnerKind::ReplicaSet);
        let default_class = (view.priority == 0).then_some(if is_service { "inference" } else { "train" });
        let mut classes = terms.priority_class.as_deref().into_iter().chain(default_class);

        // The topology stays that of the group's last request.
        let mut spec = self.queues.core.spec(job).cloned().unwrap_or_default();
        spec.priority =
            classes.find_map(|name| self.queues.priority_classes.get(name).copied()).unwrap_or(view.priority);
        (spec.queue, spec.is_preemptible) = self.assign_queue(job, view, terms.queue, settings)?;
        spec.is_preemptible |= terms.is_preemptible.unwrap_or(spec.priority < NON_PREEMPTIBLE);
        spec.never_evicts = view.never_preempts;
        spec.is_refused = self.barred_pod(job).is_some();
        spec.is_growing = group.is_some_and(|group| group.life.is_growing);
        spec.minimum = group.map_or(1, |group| self.gang_minimum(group));
        spec.is_indivisible = group.and_then(|group| group.object.as_ref()).is_some_and(|one| one.is_evicted_whole);
        group.into_iter().for_each(|group| self.describe_gang(group, view, &mut spec));
        Some(spec)
    }

    /// Hands an entry of the scheduling queue to its queue. Returns false if it has none.
    pub(in crate::model) fn submit_to_queue(&mut self, job: PodId, now: u64, batch: &mut BatchResult) -> bool {
        let Some(leader) = self.leader(job).and_then(|id| self.pods.get(&id)) else { return false };
        let view = leader.view.clone();
        let is_recent = self.queues.epoch > 0 && leader.since.is_some_and(|since| now < since + JOB_DELAY);
        let lacks_job = job_uid(&view).is_some_and(|uid| !self.queues.jobs.contains_key(uid));
        if is_recent && lacks_job && self.queue_settings(&view).is_some() {
            self.queue.retry(job, now);
            return true;
        }
        let Some(mut spec) = self.job_spec(job) else {
            self.withdraw_from_queue(job);
            return false;
        };

        let pods = if self.pod_groups.is_group(job) {
            let Some(request) = self.group_request(job, now, batch) else {
                self.withdraw_from_queue(job);
                return true;
            };
            if request.needed > 0 && !request.placed.is_empty() {
                self.queues.partial_gangs.insert(job);
            }
            spec.levels = request.levels;
            spec.outer_levels = request.outer_levels;
            spec.is_confined = request.is_confined;
            request.pods
        } else {
            self.attempt(job, None).into_iter().collect()
        };
        let ids: Vec<PodId> = pods.iter().map(|pod| pod.id).collect();
        for pod in pods {
            let Some(view) = self.pods.get(&pod.id).map(|tracked| tracked.view.clone()) else { continue };
            self.set_member(pod, &view, job, &spec, Stage::Waiting, now);
        }
        self.restore_nominations(job, &ids, now);
        true
    }

    fn withdraw_from_queue(&mut self, job: PodId) {
        let pending: Vec<PodId> = self.queues.core.pending(job).collect();
        pending.into_iter().for_each(|id| self.queues.core.remove_pod(id));
    }

    /// Passes all changes to the core, and notes whether it has something to do.
    pub(in crate::model) fn update_queues(&mut self, now: u64) {
        if !self.queues.is_enabled {
            return;
        }
        let queues = &mut self.queues;
        queues.update_capacities(&self.devices);
        if std::mem::take(&mut queues.have_all_changed) {
            queues.changed.extend(self.pods.keys());
        }
        let namespaces = std::mem::take(&mut queues.edited_namespaces);
        if !namespaces.is_empty() {
            let pods = self.pods.iter().filter(|(_, pod)| namespaces.contains(&pod.view.meta().namespace));
            queues.changed.extend(pods.map(|(id, _)| id));
        }
        let edited = std::mem::take(&mut queues.edited_jobs);
        if !edited.is_empty() {
            let pods = self.pods.iter().filter(|(_, pod)| job_uid(&pod.view).is_some_and(|uid| edited.contains(uid)));
            queues.changed.extend(pods.map(|(id, _)| id));
        }
        queues.is_status_stale |= !queues.changed.is_empty();
        for id in std::mem::take(&mut queues.changed) {
            self.update_member(id, now);
        }
        self.enforce_bounds(now);
        let queues = &mut self.queues;
        queues.publish_capacities();
        queues.is_due = queues.core.next_wake().is_some_and(|at| at <= queues.epoch + now);
    }

    pub(super) fn update_member(&mut self, id: PodId, now: u64) {
        self.queues.set_outsider(id, None);
        let Some(tracked) = self.pods.get(&id).filter(|tracked| tracked.stage != PodStage::Idle) else {
            self.queues.claim_sharers.remove(&id);
            self.queues.shown_nominations.remove(&id);
            return self.queues.core.remove_pod(id);
        };
        let view = tracked.view.clone();
        if view.template.claims.iter().any(|claim| matches!(claim, PodResourceClaim::Named(_))) {
            self.queues.claim_sharers.insert(id);
        }
        let job = self.job_of(id);
        let known = self.queues.core.member(id).map(|member| (member.job, member.stage));
        let Some(node) = self.cluster.placed(id) else {
            match known {
                Some((before, Stage::Waiting | Stage::Nominated(_))) if before == job => {
                    self.update_waiting(id, &view, job, now)
                }
                // It passes the scheduling queue first.
                _ => self.queues.core.remove_pod(id),
            }
            return;
        };

        let is_leaving = view.meta().is_terminating() || self.evicting.contains_key(&id);
        // A placed pod stays in its job, also when it terminates or leaves its group.
        let kept = known.and_then(|(job, _)| Some((job, self.queues.core.spec(job)?.clone())));
        let is_kept = known.is_some_and(|(before, _)| is_leaving || before != job);
        let current = self.job_spec(job).filter(|_| !is_kept).map(|spec| (job, spec));
        let Some((job, spec)) = current.or(kept) else {
            self.queues.core.remove_pod(id);
            let placed = (self.cluster.node_name(node).clone(), self.queue_request(&view));
            return self.queues.set_outsider(id, Some(placed));
        };
        let class = self.cluster.class_of_pod(id, tracked.profile_template.as_ref().unwrap_or(&view.template));
        let stage = if is_leaving { Stage::Terminating(node) } else { Stage::Running(node) };
        self.set_member(Pod { id, class, priority: view.priority }, &view, job, &spec, stage, now);
    }

    fn update_waiting(&mut self, id: PodId, view: &PodView, job: PodId, now: u64) {
        let Some(spec) = self.job_spec(job) else {
            self.withdraw_from_queue(job);
            return self.queue.retry(job, now);
        };
        let template = self.profile_template(view);
        let class = self.cluster.class(template.as_ref().unwrap_or(&view.template));
        self.pods.entry(id).and_modify(|tracked| tracked.profile_template = template);
        self.set_member(Pod { id, class, priority: view.priority }, view, job, &spec, Stage::Waiting, now);
    }

    fn set_member(&mut self, pod: Pod, view: &PodView, job: PodId, spec: &JobSpec, stage: Stage, now: u64) {
        let named_pool = self.job_terms(view, self.pod_groups.get(job)).pool;
        let pod = self.confined(pod, &spec.queue, named_pool.as_ref());
        let mut member = Member::new(pod, job, self.queue_request(view));
        if stage == Stage::Waiting {
            if refusal(&member.pod).is_some() {
                member.request = Amounts::default();
            }
            member.shape = self.shape(&member.pod);
            // The queues keep room for their jobs themselves.
            if !self.queues.core.member(member.pod.id).is_some_and(|known| matches!(known.stage, Stage::Nominated(_))) {
                self.cluster.clear_nomination(member.pod.id);
            }
        }
        // A gang keeps its place in the queue when its pods are replaced.
        let group = self.pod_groups.get(job).and_then(|group| group.object.as_ref());
        let group_created = group.and_then(|object| object.meta().creation_timestamp.as_deref());
        member.created = group_created.map_or_else(|| view.created(), millis);
        member.stage = stage;
        member.is_binding = matches!(stage, Stage::Running(_)) && view.node_name.is_empty();
        self.describe_victim(&mut member, view);
        member.role = role_of(view, spec.gang.as_deref());
        // The clock of a node can be ahead.
        let now = self.queues.epoch + now;
        member.started = Some(view.state().started).filter(|at| (1..now).contains(at)).unwrap_or(now);
        member.deadline = self.job_terms(view, None).deadline;
        self.note_growth(&member, view, spec);
        self.queues.core.set_pod(member, spec);
    }

    /// Returns the claims of a pod. Those that do not exist yet are `None`.
    pub(in crate::model) fn claims_in(&self, template: &PodTemplate) -> impl Iterator<Item = Option<&ResourceClaim>> {
        let key = |used: &PodResourceClaim| Some((template.namespace.clone(), claim_name(used)?.clone()));
        template.claims.iter().map(move |used| Some(&self.devices.claims.get(&key(used)?)?.claim))
    }

    pub(super) fn queue_request(&self, view: &PodView) -> Amounts {
        let mut request = self.queues.amounts(&view.template.requests.resources, &self.devices);
        request.0[GPU] += self.shared_gpu_request(view);
        for claim in self.claims_in(&view.template).flatten() {
            request.0[GPU] += self.queues.gpu_sizes.of_claim(claim);
        }
        request.0[GPU] = request.0[GPU].max(self.gpus_of_lost_claims(view));
        request
    }

    /// Returns a hash of what decides where a pod fits. Unlike its class, it does not depend on names.
    fn shape(&self, pod: &Pod) -> u64 {
        let mut hasher = DefaultHasher::new();
        let mut template = PodTemplate::clone(pod.class.template());
        for claim in self.claims_in(&template) {
            let is_usable = |claim: &&ResourceClaim| claim.allocation.is_none() && !claim.terminating;
            match claim.filter(is_usable) {
                Some(claim) => {
                    format!("{:?}", (&claim.requests, &claim.constraints, &claim.capacities)).hash(&mut hasher)
                }
                None => (pod.id, claim.is_some()).hash(&mut hasher),
            }
        }
        template.claims.clear();
        template.uid = None;
        // These only score nodes.
        template.images.clear();
        template.spread.retain(|constraint| constraint.hard);
        template.preferred_affinity.clear();
        template.preferred_anti_affinity.clear();
        if !self.cluster.filters_by_pod_labels(&pod.class) {
            template.labels.clear();
        } else if !self.cluster.is_counted(&pod.class) {
            template.labels.retain(|(key, _)| !IDENTITY_LABELS.iter().any(|ending| key.ends_with(ending)));
        }
        template.hash(&mut hasher);
        hasher.finish()
    }
}
