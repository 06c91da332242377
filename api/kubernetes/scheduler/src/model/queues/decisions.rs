//! Carries out what the queues decide: bindings, evictions and reports.

use std::sync::Arc;

use kelson_sched::queues::{Eviction, Ground, Stage, Wait};
use kelson_sched::{ClusterEvents, Diagnosis, PodId};
use rustc_hash::FxHashMap;

use crate::binding::{BatchResult, EvictionCause, UNSCHEDULABLE};
use crate::model::Model;
use crate::model::queues::confinement::refusal;
use crate::pod_groups::status::SCHEDULED;
use crate::queues::messages::{WAITING_FOR_QUEUE, describe};

impl Model {
    /// Lets the queues start up to `limit` pods.
    pub(in crate::model) fn schedule_queues(&mut self, limit: usize, now: u64, batch: &mut BatchResult) {
        self.update_queues(now);
        // Shares depend on the demand, and gangs on their members, so all ready pods are submitted first.
        if !self.queues.is_due || self.queue.ready() > 0 {
            return;
        }
        let outcome = self.queues.core.schedule(&mut self.cluster, limit, self.queues.epoch + now);
        self.queues.is_status_stale = true;

        let mut is_counted = false;
        for (id, node) in outcome.started {
            let Some(pod) = self.queues.core.member(id).map(|member| member.pod.clone()) else { continue };
            if let Some(entry) = self.pod_groups.entry_of(id) {
                self.member_placed(entry, id);
                self.set_group_condition(entry, SCHEDULED, "");
            }
            is_counted |= self.cluster.is_counted(&pod.class);
            self.reports.remove(&id);
            self.queues.core.begin_binding(id);
            batch.bindings.extend(self.bind(&pod, node));
        }
        if is_counted {
            self.wake_pods("AssignedPodAdd", ClusterEvents::POD_COUNTED, now);
        }
        for evictions in outcome.evictions.chunk_by(|one, next| one.claimant == next.claimant) {
            self.evict_for_job(evictions, now);
        }
        let mut diagnoses = FxHashMap::default();
        for (job, wait) in &outcome.waits {
            self.report_wait(*job, wait, &mut diagnoses, batch);
        }
        self.publish_nominations();
        self.hurry_borrowers(now);
        self.release_partial_gangs(now);
        self.update_queues(now);
    }

    /// Takes the evictions of one claimant. The gate visits all of its nominees, so it gets each cause only once.
    fn evict_for_job(&mut self, evictions: &[Eviction], now: u64) {
        let mut victims: Vec<(EvictionCause, Vec<PodId>)> = Vec::new();
        for eviction in evictions {
            let cause = match eviction.ground {
                Ground::Priority => EvictionCause::QueuePriority,
                Ground::Backfill => EvictionCause::Backfill,
                Ground::Consolidation => EvictionCause::Consolidation,
                _ => EvictionCause::Reclaim,
            };
            self.metrics.preempted(Some(eviction.pods.len()));
            match victims.iter_mut().find(|(known, _)| *known == cause) {
                Some((_, pods)) => pods.extend(&eviction.pods),
                None => victims.push((cause, eviction.pods.clone())),
            }
        }
        let job = evictions[0].claimant;
        let claimant = self.queues.core.pending(job).next().unwrap_or(job);
        for (cause, pods) in victims {
            self.evict(claimant, &pods, cause, now);
        }
    }

    /// `diagnoses` has one for each shape, because each examines all nodes.
    fn report_wait(
        &mut self,
        job: PodId,
        wait: &Wait,
        diagnoses: &mut FxHashMap<u64, Diagnosis>,
        batch: &mut BatchResult,
    ) {
        let Some(spec) = self.queues.core.spec(job) else { return };
        let why = describe(&spec.queue, wait).1;
        let why: Arc<str> =
            self.explain_bar(job, &why).filter(|_| *wait == Wait::Refused).unwrap_or_else(|| why.into());
        let lacks_room = matches!(wait, Wait::NoRoom | Wait::Cycling | Wait::OverShare | Wait::Reserved | Wait::Behind);
        let reason = if lacks_room { UNSCHEDULABLE } else { WAITING_FOR_QUEUE };
        self.set_group_condition(job, reason, &why);

        for id in self.queues.core.pending(job).collect::<Vec<_>>() {
            let Some(member) = self.queues.core.member(id).cloned() else { continue };
            if let Some(message) = refusal(&member.pod) {
                self.report(id, WAITING_FOR_QUEUE, &message, None);
                batch.count_unschedulable(Some(member.pod.class.template().profile));
                continue;
            }
            let mut message = why.clone();
            if lacks_room {
                let diagnosis =
                    diagnoses.entry(member.shape).or_insert_with(|| self.cluster.diagnose(&member.pod.class));
                // A member of a gang can fit alone.
                if diagnosis.refusal.is_some() || diagnosis.reasons.values().sum::<usize>() >= diagnosis.nodes {
                    message = format!("{why} {diagnosis}").into();
                    batch.deallocations.extend(self.find_deallocation(&member.pod, diagnosis).0);
                }
            }
            self.report(id, reason, &message, None);
            batch.count_unschedulable(Some(member.pod.class.template().profile));
        }
    }

    fn release_partial_gangs(&mut self, now: u64) {
        for entry in std::mem::take(&mut self.queues.partial_gangs) {
            let core = &self.queues.core;
            let Some(first) = core.pending(entry).next().and_then(|id| core.member(id)) else { continue };
            if first.stage != Stage::Waiting || self.release_overdue_gang(entry, now) {
                self.queues.partial_gangs.insert(entry);
            }
        }
    }
}
