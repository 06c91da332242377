//! Preemption for a pod that has extenders.

use std::sync::Arc;

use kelson_sched::{Diagnosis, Pod, PodId, Preemption, PreemptionFailure, PreemptionObstacle};
use kelson_wire::kube::Keyed;

use crate::binding::BatchResult;
use crate::extenders::lanes::Consultation;
use crate::extenders::questions::{Candidate, Subject};
use crate::model::Model;

/// Extenders are offered a tenth of the nodes at a time, cheapest first, and at least so many.
const MIN_CANDIDATES: usize = 100;

impl Model {
    /// Returns the question for extenders with `preemptVerb`. Without one, it ends the attempt of the pod.
    pub(super) fn offer_victims(
        &mut self,
        consultation: &mut Consultation,
        pod: &Pod,
        diagnosis: Arc<Diagnosis>,
        now: u64,
        batch: &mut BatchResult,
    ) -> Option<Subject> {
        let mut found = if diagnosis.nodes == 0 { Err(None) } else { self.find_preemption(pod) };
        if found.is_ok() && self.has_extender(pod.id, |extender| extender.preempt.is_some()) {
            let all = self.cluster.preemption_candidates(pod);
            return Some(self.offer_candidates(consultation, diagnosis, all));
        }

        // The core has no obstacle for the nodes that only extenders reject.
        if let Err(Some(PreemptionFailure::Hindered { hindrances, .. })) = &mut found
            && let Some(verdicts) = consultation.verdicts.get(&pod.id)
        {
            *hindrances.entry(PreemptionObstacle::Unhelpful).or_default() += verdicts.unresolvable;
            *hindrances.entry(PreemptionObstacle::NoVictims).or_default() += verdicts.rejected - verdicts.unresolvable;
            hindrances.retain(|_, nodes| *nodes > 0);
        }
        let room = found.map(|found| self.begin_preemption(pod, &found, now));
        self.reject_pod(pod, &diagnosis, &diagnosis.to_string().into(), room, now, batch);
        None
    }

    fn offer_candidates(
        &self,
        consultation: &mut Consultation,
        diagnosis: Arc<Diagnosis>,
        all: Vec<Preemption>,
    ) -> Subject {
        let offered: Vec<_> =
            all.into_iter().skip(consultation.vetoed).take(MIN_CANDIDATES.max(diagnosis.nodes / 10)).collect();
        let candidates = offered.iter().map(|preemption| self.candidate(preemption)).collect();
        consultation.failure = Some((diagnosis, offered));
        Subject::Victims(candidates)
    }

    fn candidate(&self, preemption: &Preemption) -> Candidate {
        let view = |id: PodId| Some(self.pods.get(&id)?.view.clone());
        let victims = preemption.victims.iter().copied();
        Candidate {
            node: self.cluster.node_name(preemption.node).clone(),
            victims: victims.clone().filter_map(view).collect(),
            violations: preemption.cost.violations,
            residents: self.cluster.indexed_pods(preemption.node).chain(victims).filter_map(view).collect(),
        }
    }

    /// Begins the cheapest of the preemptions that the extenders have left. Without one, it offers further nodes.
    pub(super) fn preempt_as_chosen(
        &mut self,
        consultation: &mut Consultation,
        chosen: &[Candidate],
        now: u64,
        batch: &mut BatchResult,
    ) -> Option<Subject> {
        let (diagnosis, offered) = &consultation.failure.take()?;
        let pod = self.classified(consultation.entry)?;
        let present = self.cluster.preemption_candidates(&pod);
        if chosen.is_empty() {
            consultation.vetoed += offered.len();
            if consultation.vetoed < present.len() {
                return Some(self.offer_candidates(consultation, diagnosis.clone(), present));
            }
        }

        let resolve = |candidate: &Candidate| {
            let node = self.cluster.node(&candidate.node)?;
            // An answer holds only while the node needs the evictions that were offered.
            let [then, current] = [offered, &present].map(|all| all.iter().find(|one| one.node == node));
            if (&then?.victims, then?.cost.violations) != (&current?.victims, current?.cost.violations) {
                return None;
            }
            let victims = candidate.victims.iter().filter_map(|victim| self.by_uid.get(&victim.meta().uid).copied());
            self.cluster.preemption_of(node, victims, candidate.violations)
        };
        let cheapest = chosen.iter().filter_map(resolve).min_by_key(|preemption| preemption.cost);
        if cheapest.is_none() && !chosen.is_empty() || self.is_outdated(consultation, &pod) {
            self.queue.retry(pod.id, now);
            return None;
        }

        let refusal = Some(PreemptionFailure::Ineligible("no candidate node for preemption"));
        let room = cheapest.map(|found| self.begin_preemption(&pod, &found, now)).ok_or(refusal);
        self.reject_pod(&pod, diagnosis, &diagnosis.to_string().into(), room, now, batch);
        None
    }
}
