//! Placement of subgroups. Each chooses its topology domain inside the domain that is being tried for its parent.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::groups::gang::{Gang, ROOT, Role};
use crate::groups::placement::Attempt;
use crate::groups::request::{GroupFailure, GroupPlacement, GroupRequest};
use crate::groups::trial::Trial;
use crate::pods::template::PodId;

/// Placements of subgroups that one request may try, and further ones for each of its pods. Without a bound the work
/// would be exponential in the depth of the subgroups.
const BASE_ATTEMPTS: usize = 4096;
const ATTEMPTS_PER_POD: usize = 32;

impl GroupRequest {
    /// Makes the placement honour the topologies of subgroups. Call it after the other fields are set. If a subgroup
    /// has a topology, all pods are needed.
    pub fn set_subgroups(&mut self, gang: &Gang, role: impl Fn(PodId) -> Role) {
        if !gang.has_topology() {
            return;
        }
        let constrained_path = |id: PodId| {
            let leaf = Some(role(id).subgroup).filter(|leaf| *leaf < gang.subgroups.len()).unwrap_or(ROOT);
            gang.path(leaf).filter(|index| !gang.subgroups[*index].spec.levels.is_empty())
        };
        let mut parts: BTreeMap<usize, GroupRequest> = BTreeMap::new();
        for pod in &self.pods {
            for index in constrained_path(pod.id) {
                let part = parts.entry(index).or_insert_with(|| self.empty_part(gang, index));
                part.pods.push(pod.clone());
                part.needed += 1;
            }
        }
        for id in &self.placed {
            for index in constrained_path(*id) {
                parts.entry(index).and_modify(|part| part.placed.push(*id));
            }
        }
        self.needed = self.pods.len();
        self.parts = take_parts_below(gang, ROOT, &mut parts);
    }

    fn empty_part(&self, gang: &Gang, index: usize) -> GroupRequest {
        let spec = &gang.subgroups[index].spec;
        GroupRequest {
            levels: spec.levels.clone(),
            outer_levels: spec.outer_levels.clone(),
            is_confined: spec.is_confined,
            is_compact: true,
            count_weight: self.count_weight,
            allocation_weight: self.allocation_weight,
            ..GroupRequest::new(Vec::new(), 0)
        }
    }

    pub(super) fn max_part_attempts(&self) -> usize {
        BASE_ATTEMPTS + ATTEMPTS_PER_POD * self.pods.len()
    }
}

/// Nests the requests of the descendants of a subgroup. Those with the least choice come first, because no placement
/// is revised for a later sibling.
fn take_parts_below(gang: &Gang, index: usize, parts: &mut BTreeMap<usize, GroupRequest>) -> Vec<GroupRequest> {
    let mut below = Vec::new();
    for child in &gang.subgroups[index].children {
        let inner = take_parts_below(gang, *child, parts);
        match parts.remove(child) {
            Some(part) => below.push(GroupRequest { parts: inner, ..part }),
            None => below.extend(inner),
        }
    }
    below.sort_by_key(|part| Reverse((part.is_confined, !part.placed.is_empty(), part.pods.len())));
    below
}

impl Trial<'_> {
    /// Places the subgroups that have a topology, and then the other pods. Places all or none.
    pub(super) fn fill_parts(&mut self, attempt: Attempt<'_>) -> Result<GroupPlacement, GroupFailure> {
        let before = self.assumed.len();
        for part in attempt.parts {
            if let Err(failure) = self.place_part(part, attempt) {
                let earlier = self.assumed.len() - before;
                let later = attempt.pods.len().saturating_sub(earlier + part.pods.len());
                self.truncate(before);
                let fitting = earlier + failure.fitting;
                return Err(GroupFailure { fitting, untried: failure.untried + later, ..failure });
            }
        }
        self.fill(Attempt { parts: &[], ..attempt }).inspect_err(|_| self.truncate(before))
    }

    fn place_part(&mut self, part: &GroupRequest, parent: Attempt<'_>) -> Result<GroupPlacement, GroupFailure> {
        let Some(left) = self.part_attempts_left.checked_sub(1) else {
            return Err(GroupFailure { untried: part.pods.len(), ..GroupFailure::default() });
        };
        self.part_attempts_left = left;
        self.try_levels(part, parent.nodes, parent.is_diagnosed)
    }
}
