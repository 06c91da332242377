//! Consolidation: the proof that the replacements of moved pods fit beside the claimant.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;

use crate::groups::request::GroupRequest;
use crate::groups::trial::Trial;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::amounts::Amounts;
use crate::queues::search::{NodeOrder, STEP_WORK, Search, Suspect};
use crate::queues::victims::Ground;

/// Most jobs that are moved for one claimant.
const MAX_MOVES: usize = 16;

/// Returns the id of a pod's replacement in a trial. Callers number their pods from 0, so no pod has it.
fn replacement_id(id: PodId) -> PodId {
    PodId(!id.0)
}

impl Search<'_> {
    /// Places replacements for all moved pods, the largest first. In a chain they move smaller jobs in turn.
    pub(super) fn place_moved(&mut self, trial: &mut Trial<'_>, all_nodes: &NodeOrder) -> bool {
        let mut done = Vec::new();
        let mut usable = None;
        loop {
            let is_open = |position: &usize| {
                self.victims[*position].cost.ground == Some(Ground::Consolidation) && !done.contains(position)
            };
            let open = (0..self.victims.len()).filter(is_open);
            let Some(next) = open.min_by_key(|position| Reverse(self.victims[*position].victim.request.0)) else {
                return true;
            };
            done.push(next);
            let usable = usable.get_or_insert_with(|| self.usable_nodes(trial));
            if done.len() > MAX_MOVES || !self.place_replacements(trial, next, usable, all_nodes) {
                self.suspect = Some(Suspect::Move(self.victims[next].victim.job));
                return false;
            }
        }
    }

    fn place_replacements(
        &mut self,
        trial: &mut Trial<'_>,
        position: usize,
        usable: &[NodeId],
        all_nodes: &NodeOrder,
    ) -> bool {
        let victims = &self.victims[position];
        let victim = victims.victim;
        let mut members: Vec<_> = victims.pods.iter().map(|id| &self.jobs.members[id]).collect();
        members.sort_by_key(|member| Reverse(member.request.0));
        let pods: Vec<Pod> =
            members.iter().map(|one| Pod { id: replacement_id(one.pod.id), ..one.pod.clone() }).collect();
        let roles: FxHashMap<PodId, _> = pods.iter().zip(&members).map(|(pod, one)| (pod.id, one.role)).collect();
        self.work += pods.len() * (STEP_WORK + usable.len() / 8);

        let role = |id: PodId| roles.get(&id).copied().unwrap_or_else(|| self.jobs.members[&id].role);
        let mut request = self.jobs.request_for(victim.job, pods.clone(), role);
        request.within = Some(usable.to_vec());
        if trial.place(&request).is_ok() {
            return true;
        }
        if self.jobs.jobs[&victim.job].spec.has_topology() {
            return false;
        }

        let bound = if self.chains_moves { victim.request } else { Amounts::default() };
        let outer_bound = self.rights.moves_below.replace(bound);
        let is_placed = pods.iter().all(|pod| {
            let mut alone = GroupRequest::new(vec![pod.clone()], 1);
            alone.within = Some(usable.to_vec());
            trial.place(&alone).is_ok() || self.place_cheapest(trial, pod, &mut all_nodes.clone()).is_some()
        });
        self.rights.moves_below = outer_bound;
        is_placed
    }
}
