//! Placement of a group on a set of nodes: each pod in turn takes its best node, as in kube-scheduler.

use std::borrow::Cow;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::{Cluster, Decision};
use crate::groups::request::{GroupFailure, GroupPlacement, GroupRequest};
use crate::groups::trial::Trial;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::reason::Diagnosis;

/// Factor by which the batches of a group grow. Small first batches end a hopeless attempt early.
const BATCH_GROWTH: usize = 16;
/// Number of classes per failure that get a diagnosis, which examines all nodes.
const MAX_DIAGNOSES: usize = 16;

/// Pods to place on one set of nodes.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub pods: &'a [Pod],
    pub needed: usize,
    /// Sorted nodes. `None` stands for all.
    pub nodes: Option<&'a [NodeId]>,
    pub is_diagnosed: bool,
    /// Subgroups that choose a domain among the nodes.
    pub parts: &'a [GroupRequest],
    /// Small domains that are filled one after the other, as far as they are among the nodes.
    pub small_domains: &'a [&'a [NodeId]],
}

impl Cluster {
    /// Places at least the needed pods of a group, and as many as fit.
    ///
    /// # Errors
    /// Returns why too few pods fit. The cluster is unchanged then.
    pub fn schedule_group(&mut self, request: &GroupRequest) -> Result<GroupPlacement, GroupFailure> {
        let mut trial = self.trial();
        trial.is_final = true;
        let placement = trial.place(request)?;
        trial.commit();
        Ok(placement)
    }

    /// Places a gang: pods that only run together, in order. If fewer than `least` of them find a node, none is placed.
    /// A pod that is placed already keeps its node, and counts.
    pub fn schedule_gang(&mut self, pods: &[Pod], least: usize) -> Vec<Decision> {
        let mut seen = FxHashSet::default();
        let waiting = pods.iter().filter(|pod| !self.pods.contains(pod.id) && seen.insert(pod.id)).cloned().collect();
        let placed = pods.iter().filter(|pod| self.pods.contains(pod.id)).count();
        let failure = self.schedule_group(&GroupRequest::new(waiting, least.saturating_sub(placed))).err();

        let rejected: FxHashMap<_, _> = failure.into_iter().flat_map(|failure| failure.rejected).collect();
        let mut by_class = FxHashMap::default();
        let decide = |pod: &Pod| match (self.placed(pod.id), rejected.get(&pod.id)) {
            (Some(node), _) => Decision::Bound(node),
            (None, Some(diagnosis)) => Decision::Unschedulable(diagnosis.clone()),
            (None, None) => {
                let diagnosis = by_class.entry(pod.class.id).or_insert_with(|| Arc::new(self.diagnose(&pod.class)));
                Decision::Unschedulable(diagnosis.clone())
            }
        };
        pods.iter().map(decide).collect()
    }
}

impl Trial<'_> {
    /// Places enough pods or none. Nominated pods take their nodes first, unless the group then does not fit.
    pub(super) fn fill(&mut self, attempt: Attempt<'_>) -> Result<GroupPlacement, GroupFailure> {
        if !attempt.parts.is_empty() {
            return self.fill_parts(attempt);
        }
        if let Some(placement) = self.fill_compactly(attempt) {
            return Ok(placement);
        }
        let before = self.assumed.len();
        let is_allowed = |node: &NodeId| attempt.nodes.is_none_or(|nodes| nodes.binary_search(node).is_ok());
        for pod in attempt.pods {
            if let Some(node) = self.suspended.get(&pod.id).map(|nominee| nominee.node).filter(is_allowed)
                && self.placed(pod.id).is_none()
            {
                self.place_on(pod, node);
            }
        }
        if self.assumed.len() > before {
            match self.place_rest(Attempt { is_diagnosed: false, ..attempt }) {
                Ok(placement) => return Ok(placement),
                Err(_) => self.truncate(before),
            }
        }
        self.place_rest(attempt).inspect_err(|_| self.truncate(before))
    }

    /// Fills the small domains in turn, and then places the rest. Places nothing if too few pods fit in this way, or
    /// if pods are nominated.
    fn fill_compactly(&mut self, attempt: Attempt<'_>) -> Option<GroupPlacement> {
        if attempt.small_domains.is_empty() || attempt.pods.iter().any(|pod| self.suspended.contains_key(&pod.id)) {
            return None;
        }
        let before = self.assumed.len();
        let is_allowed = |node: &NodeId| attempt.nodes.is_none_or(|nodes| nodes.binary_search(node).is_ok());
        let mut rest: Vec<&Pod> = attempt.pods.iter().filter(|pod| self.placed(pod.id).is_none()).collect();
        for domain in attempt.small_domains {
            let nodes: Vec<NodeId> = domain.iter().copied().filter(is_allowed).collect();
            if nodes.is_empty() {
                continue;
            }
            let mut rejected_class = None;
            rest.retain(|pod| {
                let is_rejected = rejected_class == Some(pod.class.id) || self.place_among(pod, &nodes).is_none();
                rejected_class = is_rejected.then_some(pod.class.id);
                is_rejected
            });
        }
        self.place_rest(Attempt { is_diagnosed: false, ..attempt }).inspect_err(|_| self.truncate(before)).ok()
    }

    /// Places the pods that have no node yet, until too many are rejected.
    fn place_rest(&mut self, attempt: Attempt<'_>) -> Result<GroupPlacement, GroupFailure> {
        let pods = attempt.pods;
        let Some(spare) = pods.len().checked_sub(attempt.needed.max(1)) else {
            return Err(GroupFailure { untried: pods.len(), ..GroupFailure::default() });
        };
        let mut placement = Vec::with_capacity(pods.len());
        let mut rejected: Vec<&Pod> = Vec::new();
        for (at, pod) in pods.iter().enumerate() {
            if at == placement.len() {
                let follows_equal_failure = placement.last() == Some(&None) && pods[at - 1].class.id == pod.class.id;
                match (self.placed(pod.id), attempt.nodes) {
                    (Some(node), _) => placement.push(Some(node)),
                    (None, _) if follows_equal_failure => placement.push(None),
                    (None, Some(nodes)) => placement.push(self.place_among(pod, nodes)),
                    (None, None) => {
                        let size = if self.is_final { BATCH_GROWTH * at.max(1) } else { 1 };
                        let waiting = pods[at..].iter().take(size).take_while(|pod| self.placed(pod.id).is_none());
                        let batch = &pods[at..at + waiting.count()];
                        placement.extend(self.place_anywhere(batch));
                    }
                }
            }
            if placement[at].is_none() {
                rejected.push(pod);
            }
            if rejected.len() > spare {
                let fitting = at + 1 - rejected.len();
                let rejected = if attempt.is_diagnosed { self.diagnoses(&rejected, attempt.nodes) } else { Vec::new() };
                return Err(GroupFailure { fitting, untried: pods.len() - at - 1, domains: None, rejected });
            }
        }
        Ok(placement)
    }

    fn place_anywhere(&mut self, pods: &[Pod]) -> GroupPlacement {
        let placement = self.cluster.place_batch(pods);
        self.assumed.extend(pods.iter().zip(&placement).filter_map(|(pod, node)| Some((pod.clone(), (*node)?))));
        placement
    }

    /// Places a pod on the best of some nodes.
    fn place_among(&mut self, pod: &Pod, nodes: &[NodeId]) -> Option<NodeId> {
        let mut nodes = Cow::Borrowed(nodes);
        loop {
            let pipeline = self.pipelines.of(&self.cluster.state, &pod.class);
            let node = self.cluster.worker.choose_among(&self.cluster.state, &pod.class, pipeline, Some(&nodes))?;
            if self.place_on(pod, node) {
                return Some(node);
            }
            // A pod that is nominated to the node rejects it.
            nodes.to_mut().retain(|other| *other != node);
        }
    }

    /// Places a pod on a node that passes all filters.
    pub(super) fn place_on(&mut self, pod: &Pod, node: NodeId) -> bool {
        let is_placed = self.accepts(pod, node) && self.occupy(pod, node);
        if is_placed {
            self.assumed.push((pod.clone(), node));
        }
        is_placed
    }

    /// Whether a node passes all filters for a pod.
    pub(super) fn accepts(&mut self, pod: &Pod, node: NodeId) -> bool {
        let pipeline = self.pipelines.of(&self.cluster.state, &pod.class);
        self.cluster.state.node(node).present
            && pipeline.refusal(&pod.class).is_none()
            && self.cluster.rejections(pipeline, &pod.class, node).is_empty()
    }

    /// Claims a node for a pod. The caller records it for the rollback.
    pub(super) fn occupy(&mut self, pod: &Pod, node: NodeId) -> bool {
        self.cluster.state.reserve_journal(1);
        let is_claimed = self.cluster.state.claim(node, &pod.class);
        if is_claimed {
            self.cluster.assume(pod, node);
        }
        is_claimed
    }

    fn diagnoses(&mut self, pods: &[&Pod], nodes: Option<&[NodeId]>) -> Vec<(PodId, Arc<Diagnosis>)> {
        let mut by_class = FxHashMap::default();
        for pod in pods {
            if by_class.len() < MAX_DIAGNOSES {
                by_class.entry(pod.class.id).or_insert_with(|| match nodes {
                    Some(nodes) => Arc::new(self.diagnose_among(pod, nodes)),
                    None => Arc::new(self.cluster.diagnose_pod(pod, None)),
                });
            }
        }
        pods.iter().filter_map(|pod| Some((pod.id, by_class.get(&pod.class.id)?.clone()))).collect()
    }

    fn diagnose_among(&mut self, pod: &Pod, nodes: &[NodeId]) -> Diagnosis {
        let pipeline = self.pipelines.of(&self.cluster.state, &pod.class);
        let refusal = pipeline.refusal(&pod.class);
        let mut diagnosis = Diagnosis { nodes: nodes.len(), refusal, ..Diagnosis::default() };
        if diagnosis.refusal.is_none() {
            for reason in nodes.iter().flat_map(|node| self.cluster.rejections(pipeline, &pod.class, *node)) {
                *diagnosis.reasons.entry(reason).or_default() += 1;
            }
        }
        diagnosis
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use crate::{NodeSpec, PodTemplate};

    /// A helper that saw the claims of the failed gang, or missed their rollback, would rank the node as full.
    #[test]
    fn with_two_workers_a_failed_gang_leaves_all_room_to_the_next() {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(2);
        model.max_branches = 10_000;
        model.check(|| {
            let mut cluster = Cluster::new(2, 1).with_work_per_worker(0);
            cluster.upsert_node(&NodeSpec { name: "n".into(), pods: 2, ..NodeSpec::default() });
            let pods = [0, 1, 2].map(|id| {
                let template = PodTemplate { images: vec![(id % 2).to_string().into()], ..PodTemplate::default() };
                Pod { id: PodId(id), class: cluster.class(&Arc::new(template)), priority: 0 }
            });
            assert!(cluster.schedule_group(&GroupRequest::new(pods.to_vec(), 3)).is_err());
            assert_eq!(cluster.usage(NodeId(0)).pods, 0);
            assert!(cluster.schedule_group(&GroupRequest::new(pods[1..].to_vec(), 2)).is_ok());
            assert_eq!((cluster.usage(NodeId(0)).pods, cluster.parallel_evaluations()), (2, 4));
        });
    }
}
