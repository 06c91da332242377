//! Trials: removals and placements of pods that are committed or rolled back together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::cluster::Cluster;
use crate::cluster::nomination::NominatedPod;
use crate::devices::objects::PodResourceClaim;
use crate::groups::pipelines::Pipelines;
use crate::groups::request::{GroupFailure, GroupPlacement, GroupRequest};
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::volumes::state::Key;

/// Changes of a cluster that are rolled back when this is dropped.
#[derive(Debug)]
pub struct Trial<'a> {
    pub(super) cluster: &'a mut Cluster,
    /// The pods that the trial has placed, in order.
    pub(super) assumed: Vec<(Pod, NodeId)>,
    /// Nominations of the pods that are placed or being placed. They hold no capacity meanwhile.
    pub(super) suspended: BTreeMap<PodId, NominatedPod>,
    pub(super) pipelines: Pipelines,
    /// Removed pods give up their devices. In kube-scheduler's preemption they do not.
    pub(super) frees_devices: bool,
    /// Failures get diagnoses, and several workers may place the pods.
    pub(super) is_final: bool,
    /// Claims that keep their devices, because the pods to place name them.
    pub(super) kept_claims: BTreeSet<Key>,
    /// Number of placements of subgroups that the current request may still try.
    pub(super) part_attempts_left: usize,
    removed: BTreeSet<PodId>,
    /// Number of pods that use a claim and are not removed. Counted when the first pod with claims is removed.
    claim_users: Option<FxHashMap<Key, usize>>,
}

impl Cluster {
    /// Begins a trial.
    pub fn trial(&mut self) -> Trial<'_> {
        self.state.devices.share_new_allocations(true);
        Trial {
            cluster: self,
            assumed: Vec::new(),
            suspended: BTreeMap::new(),
            pipelines: Pipelines::default(),
            frees_devices: true,
            is_final: false,
            kept_claims: BTreeSet::new(),
            part_attempts_left: 0,
            removed: BTreeSet::new(),
            claim_users: None,
        }
    }

    /// Returns the claims of a placed pod, each once.
    pub(super) fn claims_of(&self, id: PodId) -> BTreeSet<Key> {
        let Some(placed) = self.pods.get(id) else { return BTreeSet::new() };
        let template = &placed.class.template;
        let named = template.claims.iter().filter_map(|used| match used {
            PodResourceClaim::Named(claim) | PodResourceClaim::Generated { claim, .. } => Some(claim),
            PodResourceClaim::Awaited { .. } => None,
        });
        let planned = self.device_plan(id).into_iter().flatten().map(|(claim, _)| claim);
        let names = named.chain(planned).chain(self.groups.extended_claims.get(&id));
        names.map(|name| (template.namespace.clone(), Arc::clone(name))).collect()
    }
}

impl Trial<'_> {
    /// Frees what a pod holds, including the devices that no other pod uses. The pod must have had its node before the
    /// trial, and [`Cluster::placed`] still returns that node. Returns false if it has none, or is removed already.
    pub fn remove(&mut self, id: PodId) -> bool {
        let Some(placed) = self.cluster.pods.get(id) else { return false };
        if !self.removed.insert(id) {
            return false;
        }
        self.cluster.state.hide_pod(placed.node, &placed.class, !placed.pod_state.terminating);
        self.cluster.set_shares_hidden(id, true);
        self.count_claim_user(id, -1);
        true
    }

    /// Reverts [`Trial::remove`], even if the trial has given the room to other pods.
    pub fn restore(&mut self, id: PodId) {
        if self.removed.remove(&id)
            && let Some(placed) = self.cluster.pods.get(id)
        {
            self.cluster.state.add_pod(placed.node, &placed.class, !placed.pod_state.terminating);
            self.cluster.set_shares_hidden(id, false);
            self.count_claim_user(id, 1);
        }
    }

    /// Adds (`by` = 1) or removes (-1) a pod as a user of its claims. A claim without users holds no devices.
    fn count_claim_user(&mut self, id: PodId, by: isize) {
        if !self.frees_devices {
            return;
        }
        for claim in self.cluster.claims_of(id).difference(&self.kept_claims) {
            let users = self.claim_users.get_or_insert_with(|| claim_users(self.cluster));
            let count = users.entry(claim.clone()).or_insert(1);
            let was_unused = *count == 0;
            *count = count.saturating_add_signed(by);
            if was_unused || *count == 0 {
                self.cluster.state.devices.set_allocation_hidden(claim, *count == 0);
            }
        }
    }

    /// Places at least the needed pods of a group, and as many as fit.
    ///
    /// # Errors
    /// Returns why too few pods fit. None is placed then.
    pub fn place(&mut self, request: &GroupRequest) -> Result<GroupPlacement, GroupFailure> {
        for pod in &request.pods {
            self.suspended.extend(self.cluster.suspend_nomination(pod.id).map(|nominee| (pod.id, nominee)));
        }
        let hidden = self.cluster.hide_nominees(request.priority, None);
        let placement = self.place_in_smallest_domain(request);
        self.cluster.restore_nominees(hidden);
        self.resume_nominations();
        placement
    }

    /// Whether [`Trial::place`] succeeds. No pod stays placed.
    pub fn fits(&mut self, request: &GroupRequest) -> bool {
        let before = self.assumed.len();
        let fits = self.place(request).is_ok();
        self.truncate(before);
        self.resume_nominations();
        fits
    }

    /// Reverts all placements of the trial.
    pub fn unplace(&mut self) {
        self.truncate(0);
        self.resume_nominations();
    }

    /// Reverts the placements after the first `kept`.
    pub(super) fn truncate(&mut self, kept: usize) {
        for (pod, _) in self.assumed.drain(kept..).rev() {
            self.cluster.remove_pod(pod.id);
        }
    }

    /// Gives the pods without a node their nominations back.
    fn resume_nominations(&mut self) {
        for (id, nominee) in std::mem::take(&mut self.suspended) {
            if self.cluster.pods.contains(id) {
                self.suspended.insert(id, nominee);
            } else {
                self.cluster.resume_nomination(id, nominee);
            }
        }
    }

    /// Keeps the placements. Removed pods hold their nodes until they have terminated, so if there are any, the placed
    /// pods are only nominated.
    pub fn commit(mut self) {
        if self.removed.is_empty() {
            self.assumed.clear();
            let suspended = std::mem::take(&mut self.suspended);
            let ids: Vec<PodId> = suspended.keys().copied().collect();
            // All are resumed first, because the row of an absent node ends with its last nomination.
            suspended.into_iter().for_each(|(id, nominee)| self.cluster.resume_nomination(id, nominee));
            for id in ids {
                self.cluster.end_nomination(id, self.cluster.placed(id));
            }
            return;
        }
        let assumed = self.assumed.clone();
        self.roll_back();
        for (pod, node) in assumed {
            self.cluster.nominate(&pod, node);
        }
    }

    fn roll_back(&mut self) {
        self.unplace();
        while let Some(id) = self.removed.first() {
            self.restore(*id);
        }
    }
}

fn claim_users(cluster: &Cluster) -> FxHashMap<Key, usize> {
    let mut users = FxHashMap::default();
    // Other claims have one user.
    let can_be_shared = |used: &PodResourceClaim| matches!(used, PodResourceClaim::Named(_));
    for (id, _) in cluster.pods.iter().filter(|(_, placed)| placed.class.template.claims.iter().any(can_be_shared)) {
        cluster.claims_of(id).into_iter().for_each(|claim| *users.entry(claim).or_default() += 1);
    }
    users
}

impl Deref for Trial<'_> {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.cluster
    }
}

impl Drop for Trial<'_> {
    fn drop(&mut self) {
        // A cluster is not used after a panic, and a second one would abort the process.
        if !std::thread::panicking() {
            self.roll_back();
            self.cluster.state.devices.share_new_allocations(false);
        }
    }
}
