//! Scheduling attempts that ask extenders. No capacity is held while a question is open.

use std::sync::Arc;

use kelson_sched::{ClusterEvents, Decision, NodeId, Pod, PodId};

use crate::binding::BatchResult;
use crate::extenders::lanes::Consultation;
use crate::extenders::questions::{Answer, LaneKey, Question, Subject, Verdicts};
use crate::extenders::settings::Extender;
use crate::model::{Model, PodStage, SCHEDULER_ERROR};

/// Attempts that begin in one turn of the main loop. Each examines all nodes.
const MAX_STARTS: usize = 16;

impl Model {
    /// Whether a pod has an extender of which `is_wanted` holds.
    pub(super) fn has_extender(&self, id: PodId, is_wanted: impl Fn(&Extender) -> bool) -> bool {
        let manages = |extender: &Extender| self.pods.get(&id).is_some_and(|pod| extender.manages(&pod.view.template));
        self.extensions.extenders.iter().any(|extender| is_wanted(extender) && manages(extender))
    }

    /// Moves an entry of the queue to its lane, or defers it. Returns false if it is to be placed now.
    pub(super) fn divert_to_extenders(&mut self, entry: &Pod, now: u64) -> bool {
        let extenders = &self.extensions.extenders;
        if extenders.is_empty() {
            return false;
        }
        if let Some((_, until)) = self.lanes.head_start(now).filter(|(priority, _)| *priority > entry.priority) {
            self.queue.defer(entry.id, until);
            self.lanes.deferred.insert(entry.id, until);
            return true;
        }

        let pods: Vec<_> = self.waiting_pods(entry.id).iter().filter_map(|id| self.pods.get(id)).collect();
        let has_say = |extender: &Extender| {
            (extender.examines_nodes() || extender.preempt.is_some())
                && pods.iter().any(|pod| extender.manages(&pod.view.template))
        };
        let lane: LaneKey = (0..extenders.len()).filter(|at| has_say(&extenders[*at])).collect();
        if lane.is_empty() {
            return false;
        }
        self.lanes.push(lane, entry.id, entry.priority, now);
        true
    }

    /// Wakes the pods that extenders have rejected, after any change of the cluster.
    pub(super) fn wake_for_extenders(&mut self, now: u64) {
        self.lanes.changes += 1;
        std::mem::take(&mut self.lanes.rejected).into_iter().for_each(|entry| self.queue.wake_pod(entry, now));
    }

    /// Handles an update of a waiting pod. Extenders may depend on any of its fields.
    pub(super) fn show_update_to_extenders(&mut self, id: PodId, now: u64) {
        let entry = self.pod_groups.entry_of(id).unwrap_or(id);
        self.lanes.open.values_mut().filter(|open| open.entry == entry).for_each(|open| open.changes = None);
        if self.lanes.rejected.remove(&entry) {
            self.queue.wake_pod(entry, now);
        }
    }

    /// Begins attempts in the lanes without an open question.
    pub fn begin_consultations(&mut self, now: u64) -> BatchResult {
        let mut batch = BatchResult::default();
        for _ in 0..MAX_STARTS {
            let Some((lane, consultation)) = self.lanes.pop() else { break };
            let entry = consultation.entry;
            // Extenders may book resources, so they do not see a group that cannot be tried.
            if self.pod_groups.is_group(entry) && self.group_request(entry, now, &mut batch).is_none() {
                self.lanes.finish(entry);
            } else {
                self.consult(lane, consultation, None, now, &mut batch);
            }
        }
        batch
    }

    /// Continues the attempt of a lane.
    pub fn extenders_answered(&mut self, lane: LaneKey, answer: Answer, now: u64) -> BatchResult {
        let mut batch = BatchResult::default();
        if let Some(consultation) = self.lanes.open.remove(&lane) {
            self.consult(lane, consultation, Some(answer), now, &mut batch);
        }
        batch
    }

    /// Runs an attempt up to its next question, or to its end.
    fn consult(
        &mut self,
        lane: LaneKey,
        mut consultation: Consultation,
        answer: Option<Answer>,
        now: u64,
        batch: &mut BatchResult,
    ) {
        let entry = consultation.entry;
        let has_missed_change = consultation.changes != Some(self.lanes.changes);
        self.queue.prolong_attempt(entry, now);
        self.last_classified = None;
        let subject = self.next_subject(&mut consultation, answer, now, batch);
        self.cluster.clear_advice();
        self.wake_for_freed_capacity(now);
        if let Some((subject, pod)) = subject.zip(self.pods.get(&consultation.asked)) {
            batch.questions.push(Question { lane: lane.clone(), pod: pod.view.clone(), subject });
            self.lanes.open.insert(lane, consultation);
            return;
        }

        self.lanes.finish(entry);
        let is_rejected =
            consultation.vetoed > 0 || consultation.verdicts.values().any(|verdicts| verdicts.rejected > 0);
        if is_rejected && self.is_waiting(entry) {
            self.queue.ignore_events(entry);
            self.lanes.rejected.insert(entry);
        }
        if has_missed_change {
            self.queue.wake_pod(entry, now);
        }
        if self.lanes.head_start(now).is_none() {
            let deferred = self.lanes.deferred.drain().filter(|(_, until)| *until > now);
            deferred.for_each(|(entry, _)| self.queue.end_backoff(entry));
        }
    }

    fn is_waiting(&self, entry: PodId) -> bool {
        self.waiting_pods(entry).iter().filter_map(|id| self.pods.get(id)).any(|pod| pod.stage == PodStage::Pending)
    }

    fn next_subject(
        &mut self,
        consultation: &mut Consultation,
        answer: Option<Answer>,
        now: u64,
        batch: &mut BatchResult,
    ) -> Option<Subject> {
        let entry = consultation.entry;
        if !self.is_waiting(entry) {
            return None;
        }
        match answer {
            None => {}
            Some(Answer::Nodes(mut verdicts)) => {
                // Equal members mostly get equal answers, which share their memory.
                if let Some(equal) =
                    consultation.verdicts.values().next_back().filter(|last| last.advice == verdicts.advice)
                {
                    verdicts.advice = equal.advice.clone();
                }
                if let [node] = verdicts.advice.accepted().take(2).collect::<Vec<_>>()[..] {
                    consultation.pinned.extend(self.classified(consultation.asked).map(|pod| (pod, node.clone())));
                }
                consultation.verdicts.insert(consultation.asked, verdicts);
            }
            Some(Answer::Victims(chosen)) => return self.preempt_as_chosen(consultation, &chosen, now, batch),
            Some(Answer::Failed(why)) => {
                self.extender_failed(entry, &why.into(), now, batch);
                return None;
            }
        }

        self.offer_nodes(consultation).or_else(|| match self.pod_groups.is_group(entry) {
            true => self.place_advised_group(consultation, now, batch),
            false => self.place_advised_pod(consultation, now, batch),
        })
    }

    /// Returns the question for the next pod without verdicts.
    fn offer_nodes(&mut self, consultation: &mut Consultation) -> Option<Subject> {
        for id in self.waiting_pods(consultation.entry) {
            if consultation.verdicts.contains_key(&id) || !self.has_extender(id, Extender::examines_nodes) {
                continue;
            }
            self.last_attempted = Some(id);
            let Some(pod) = self.classified(id) else { continue };
            let resolve = |(pod, node): &(Pod, Arc<str>)| Some((pod.clone(), self.cluster.node(node)?));
            let pinned: Vec<_> = consultation.pinned.iter().filter_map(resolve).collect();
            let mut nodes = self.cluster.feasible_beside(&pod, &pinned);
            let nominated =
                self.cluster.nominated(id).filter(|node| !consultation.offers_occupied && nodes.contains(node));
            if consultation.offers_occupied {
                nodes = self.cluster.matching_nodes(&pod, &pinned);
            }
            if !nodes.is_empty() {
                consultation.asked = id;
                let name = |node: NodeId| self.cluster.node_name(node).clone();
                return Some(Subject::Nodes {
                    nodes: nodes.into_iter().map(name).collect(),
                    nominated: nominated.map(name),
                });
            }
            consultation.verdicts.insert(id, Verdicts::default());
        }
        None
    }

    fn advise(&mut self, consultation: &Consultation, pods: &[Pod]) {
        for pod in pods {
            if let Some(verdicts) = consultation.verdicts.get(&pod.id) {
                self.cluster.set_advice(&pod.class, verdicts.advice.clone());
            }
        }
    }

    fn place_advised_pod(
        &mut self,
        consultation: &mut Consultation,
        now: u64,
        batch: &mut BatchResult,
    ) -> Option<Subject> {
        let pods = [self.attempt(consultation.entry, None)?];
        self.advise(consultation, &pods);
        let decision = self.cluster.schedule(&pods).pop()?;
        self.cluster.clear_advice();
        let [pod] = &pods;
        match decision {
            Decision::Bound(node) => {
                batch.bindings.extend(self.bind(pod, node));
                if self.cluster.is_counted(&pod.class) {
                    self.wake_pods("AssignedPodAdd", ClusterEvents::POD_COUNTED, now);
                }
            }
            Decision::Unschedulable(_) if self.is_outdated(consultation, pod) => self.queue.retry(pod.id, now),
            Decision::Unschedulable(diagnosis) => return self.offer_victims(consultation, pod, diagnosis, now, batch),
        }
        None
    }

    /// Whether a pod without a node has lost the accepted nodes, or gained one that was not offered.
    pub(super) fn is_outdated(&mut self, consultation: &Consultation, pod: &Pod) -> bool {
        let advice = consultation.verdicts.get(&pod.id).map(|verdicts| &verdicts.advice);
        let feasible = self.cluster.feasible_nodes(pod, usize::MAX);
        advice.is_some_and(|advice| advice.accepted().next().is_some())
            || feasible.iter().any(|node| advice.is_none_or(|advice| !advice.covers(self.cluster.node_name(*node))))
    }

    fn place_advised_group(
        &mut self,
        consultation: &mut Consultation,
        now: u64,
        batch: &mut BatchResult,
    ) -> Option<Subject> {
        let entry = consultation.entry;
        let request = self.group_request(entry, now, batch)?;
        self.advise(consultation, &request.pods);
        let failure = self.place_group(entry, &request, now, batch).err()?;
        if consultation.offers_occupied {
            self.group_failed(entry, &request, &failure, now, batch);
            return None;
        }

        // Evictions, and affinity among the members, can make further nodes feasible.
        self.cluster.clear_advice();
        consultation.offers_occupied = true;
        consultation.verdicts.clear();
        consultation.pinned.clear();
        self.next_subject(consultation, None, now, batch)
    }

    fn extender_failed(&mut self, entry: PodId, why: &Arc<str>, now: u64, batch: &mut BatchResult) {
        for id in self.waiting_pods(entry) {
            let nominated = self.withdraw_nomination(id);
            self.report(id, SCHEDULER_ERROR, why, nominated);
            batch.errors.extend(self.pods.get(&id).and_then(|pod| self.profile(&pod.view)));
        }
        if self.pod_groups.is_group(entry) {
            self.set_group_condition(entry, SCHEDULER_ERROR, why);
            self.release_overdue_gang(entry, now);
        }
        self.queue.retry(entry, now);
    }
}

#[cfg(test)]
#[path = "extender_tests.rs"]
mod tests;
