//! The scheduling cycle of a pod group: placement, preemption, reports, and the release of a gang that runs in part.

use std::sync::Arc;

use kelson_sched::{ClusterEvents, FilterSet, GroupFailure, GroupPreemption, GroupRequest, PodId};
use rustc_hash::FxHashMap;

use crate::binding::{BatchResult, EvictionCause, UNSCHEDULABLE};
use crate::gate::writes::PodWrite;
use crate::model::{Model, SCHEDULER_ERROR};
use crate::pod_groups::messages::{GROUP_UNSCHEDULABLE, shortfall};
use crate::pod_groups::status::SCHEDULED;
use crate::pod_groups::view::GroupApi;
use crate::pod_groups::{Group, GroupObstacle};

impl Model {
    /// Places the waiting pods of a group if enough of them find a node, or else preempts for them.
    pub(super) fn schedule_group(&mut self, entry: PodId, now: u64, batch: &mut BatchResult) {
        if let Some(request) = self.group_request(entry, now, batch)
            && let Err(failure) = self.place_group(entry, &request, now, batch)
        {
            self.group_failed(entry, &request, &failure, now, batch);
        }
    }

    /// Returns the request of a group. `None` if it cannot be tried; the group is reported and queued again then.
    pub(super) fn group_request(&mut self, entry: PodId, now: u64, batch: &mut BatchResult) -> Option<GroupRequest> {
        match self.prepare_group(entry)? {
            Ok(mut request) => {
                self.report_misfits(entry);
                if !self.queues.is_enabled || self.job_spec(entry).is_none() {
                    self.narrow_to_next_start(entry, &mut request);
                }
                return Some(request);
            }
            Err(GroupObstacle::Gated(why)) => {
                tracing::trace!(why, "pod group not tried");
                let waiting = self.pod_groups.get(entry).filter(|group| group.victims == 0).map(|group| &group.waiting);
                let mut nominated: Vec<PodId> = waiting.into_iter().flatten().copied().collect();
                nominated.retain(|id| self.cluster.nominated(*id).is_some());
                nominated.into_iter().for_each(|id| self.revoke_nomination(id));
            }
            Err(GroupObstacle::Incomplete(why)) => self.report_group(entry, UNSCHEDULABLE, &why, batch),
            Err(GroupObstacle::Invalid(why)) => self.report_group(entry, SCHEDULER_ERROR, &why, batch),
        }
        // Only a change of the group can help, which queues it again. Evicting its bound members would not.
        self.queue.reject(entry, FilterSet::default(), now);
        self.pod_groups.get_mut(entry).filter(|group| group.victims == 0)?.partial_since = None;
        None
    }

    /// Places a group, and begins the binding cycles of its pods.
    ///
    /// # Errors
    /// Returns why too few pods fit. Nothing is changed or reported then.
    pub(super) fn place_group(
        &mut self,
        entry: PodId,
        request: &GroupRequest,
        now: u64,
        batch: &mut BatchResult,
    ) -> Result<(), GroupFailure> {
        let placement = self.cluster.schedule_group(request)?;
        self.count_group_attempt(entry, "scheduled");
        for (pod, node) in request.pods.iter().zip(&placement) {
            if let Some(node) = node {
                self.member_placed(entry, pod.id);
                batch.bindings.extend(self.bind(pod, *node));
            }
        }
        self.set_group_condition(entry, SCHEDULED, "");
        if request.pods.iter().any(|pod| self.cluster.is_counted(&pod.class)) {
            self.wake_pods("AssignedPodAdd", ClusterEvents::POD_COUNTED, now);
        }
        // The next attempt preempts for the other pods, or reports them. Without such pods the entry stays in flight
        // until all are bound, so that refused bindings prolong its backoff.
        let has_further_steps = self.pod_groups.get(entry).is_some_and(|group| group.gang().is_some());
        if placement.contains(&None) || has_further_steps {
            self.queue_group(entry, now);
        }
        Ok(())
    }

    /// Preempts for a group that does not fit, reports it, and queues it again.
    pub(super) fn group_failed(
        &mut self,
        entry: PodId,
        request: &GroupRequest,
        failure: &GroupFailure,
        now: u64,
        batch: &mut BatchResult,
    ) {
        if self.cluster.group_awaits_victims(request) {
            self.count_group_attempt(entry, "waiting_on_preemption");
            return self.requeue_group(entry, now);
        }
        let preemption = self.preempt_for_group(entry, request, now);
        self.count_group_attempt(entry, if preemption.is_ok() { "waiting_on_preemption" } else { "unschedulable" });
        let outlook = match &preemption {
            Ok(found) => Some(format!("found a placement for podgroup, preempting {} victims", found.victims.len())),
            Err(why) => why.clone(),
        };
        let mut message = shortfall(request, failure);
        message.extend(outlook.map(|outlook| format!(", pod group preemption: {outlook}")));
        self.set_group_condition(entry, UNSCHEDULABLE, &message);

        if preemption.is_err() && !message.starts_with(GROUP_UNSCHEDULABLE) {
            message = format!("{GROUP_UNSCHEDULABLE}, {message}");
        }
        let message: Arc<str> = message.into();
        let diagnoses: FxHashMap<_, _> = failure.rejected.iter().cloned().collect();
        for (at, pod) in request.pods.iter().enumerate() {
            let nominated = match preemption.as_ref().ok().and_then(|found| found.nodes[at]) {
                Some(node) => Some(self.cluster.node_name(node).clone()),
                None => self.withdraw_nomination(pod.id),
            };
            let diagnosis = diagnoses.get(&pod.id);
            batch.deallocations.extend(diagnosis.and_then(|diagnosis| self.find_deallocation(pod, diagnosis).0));
            let text = diagnosis.map_or_else(|| message.clone(), |diagnosis| diagnosis.to_string().into());
            self.report(pod.id, UNSCHEDULABLE, &text, nominated);
            batch.count_unschedulable(Some(pod.class.template().profile));
        }
        // No event follows a placement that needs no victims.
        if preemption.is_ok_and(|found| found.victims.is_empty()) {
            self.queue.retry(entry, now);
        }
        self.requeue_group(entry, now);
    }

    /// Nominates the pods of a group, and queues the evictions that make room for them.
    ///
    /// # Errors
    /// Returns why preemption is not possible. `None` if the profile disables it.
    fn preempt_for_group(
        &mut self,
        entry: PodId,
        request: &GroupRequest,
        now: u64,
    ) -> Result<GroupPreemption, Option<String>> {
        let group = self.pod_groups.get(entry).ok_or(None)?;
        // Profiles for the other APIs turn preemption off at `postFilter`.
        let preempts_for_pods = self.group_profile(group).is_some_and(|at| self.profiles[at].preempts);
        let settings = self.group_settings(group);
        let is_allowed = match group.key.api {
            GroupApi::Kubernetes => true,
            GroupApi::Coscheduling => preempts_for_pods && settings.coscheduling_preemption,
            GroupApi::Kai => preempts_for_pods,
        };
        if !settings.preempts || !is_allowed {
            return Err(None);
        }
        if group.waiting.iter().filter_map(|id| self.pods.get(id)).any(|pod| pod.view.never_preempts) {
            return Err(Some("not eligible due to preemptionPolicy=Never.".into()));
        }
        if let Some((id, why)) = self.barred_pod(entry) {
            return Err(Some(self.gate.with_failure(id, why.into())));
        }
        if group.is_delayed {
            return Err(Some("not eligible before the end of spec.preemptionDelay.".into()));
        }

        self.update_disrupted_pods();
        let found = self.cluster.preempt_for_group(request).map_err(|failure| match failure {
            Some(failure) => shortfall(request, &failure),
            None => "No preemption victims found for incoming preemptor".into(),
        })?;
        self.metrics.group_preempted(found.victims.len());
        for (pod, node) in request.pods.iter().zip(&found.nodes) {
            node.iter().for_each(|node| self.cluster.nominate(pod, *node));
        }
        self.evict(entry, &found.victims, EvictionCause::Group, now);
        Ok(found)
    }

    /// Writes one reason to a PodGroup and to its waiting pods.
    pub(super) fn report_group(&mut self, entry: PodId, reason: &'static str, message: &str, batch: &mut BatchResult) {
        let Some(group) = self.pod_groups.get(entry) else { return };
        let profile = self.group_profile(group);
        let text: Arc<str> = message.into();
        for id in group.waiting.clone() {
            let nominated = self.withdraw_nomination(id);
            self.report(id, reason, &text, nominated);
            batch.count_unschedulable(profile);
        }
        self.set_group_condition(entry, reason, message);
        self.count_group_attempt(entry, if reason == SCHEDULER_ERROR { "error" } else { "unschedulable" });
    }

    fn count_group_attempt(&self, entry: PodId, result: &'static str) {
        let profile = self.pod_groups.get(entry).and_then(|group| self.group_profile(group));
        self.metrics.group_attempted(profile.unwrap_or(0), result);
    }

    /// Lets a group wait for an event. A gang that runs in part only waits for its backoff, since its time is limited.
    fn requeue_group(&mut self, entry: PodId, now: u64) {
        if self.release_overdue_gang(entry, now) {
            self.queue.retry(entry, now);
        } else {
            // The pods of a group can be rejected for different reasons, so each event may help.
            self.queue.reject(entry, FilterSet::ALL, now);
        }
    }

    /// Whether a gang had its minimum of pods when its last member started. Otherwise it may have run whole under an
    /// earlier scheduler process, and have grown or finished in part since.
    fn was_interrupted(&self, group: &Group, members: &[PodId]) -> bool {
        let starts = members.iter().filter_map(|id| self.pods.get(id)).map(|pod| pod.view.state().started);
        let last_start = starts.max().filter(|started| *started != 0).unwrap_or(u64::MAX);
        let waiting = group.waiting.iter().filter_map(|id| self.pods.get(id));
        members.len() + waiting.filter(|pod| pod.view.created() <= last_start).count() >= group.minimum()
    }

    /// Evicts the bound members of a gang whose other members have waited too long. Call it after each failed
    /// placement or binding. Returns whether the gang runs in part.
    pub(super) fn release_overdue_gang(&mut self, entry: PodId, now: u64) -> bool {
        let Some(group) = self.pod_groups.get(entry) else { return false };
        let Some(timeout) = self.group_settings(group).partial_timeout else { return false };
        let members = self.live_members(group);
        let record_on = |id: &PodId| Some((*id, self.pods.get(id)?.view.condition.as_ref()?.interrupted?));
        let (carrier, shown) = group.waiting.iter().find_map(record_on).unzip();
        let restored = shown.filter(|_| group.reached_minimum.is_none() && group.partial_record.is_none());
        let is_partial = (1..self.gang_minimum(group).min(group.running_minimum())).contains(&members.len())
            && !group.life.is_growing
            && (group.reached_minimum.is_some() || restored.is_some() || self.was_interrupted(group, &members));
        let is_making_room = group.waiting.iter().any(|id| self.cluster.nominated(*id).is_some());
        let bound: Vec<PodId> = members.into_iter().filter(|id| group.bound.contains(id)).collect();

        let Some(group) = self.pod_groups.get_mut(entry) else { return false };
        if is_partial && restored.is_some() {
            group.reached_minimum = Some(group.minimum());
        }
        let time = self.queues.epoch + now;
        let since = (is_partial && !bound.is_empty()).then(|| group.partial_since.or(restored).unwrap_or(time));
        group.partial_since = since;
        if let Some(carrier) = carrier.or(group.waiting.first().copied()) {
            let written = group.partial_record.replace((carrier, since)).filter(|(id, _)| *id == carrier);
            if written.map_or(shown, |(_, since)| since) != since {
                self.gate.unsent.insert(carrier, PodWrite::Interruption(since));
            }
        }
        let is_overdue = since.is_some_and(|since| time.saturating_sub(since) >= timeout);
        if is_overdue && !is_making_room {
            self.evict(entry, &bound, EvictionCause::PartialGang, now);
        }
        is_partial
    }
}
