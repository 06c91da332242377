//! What the cluster keeps about groups between attempts.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::groups::domain_index::DomainIndex;
use crate::pods::template::PodId;

/// Number that the caller assigns to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId(pub u64);

#[derive(Debug, Default)]
pub(crate) struct GroupMembers {
    pub pods: BTreeSet<PodId>,
    /// Priority of the members as victims, in place of their own.
    pub priority: Option<i32>,
    pub is_evicted_whole: bool,
}

#[derive(Debug, Default)]
pub(crate) struct GroupState {
    /// The groups that have members.
    pub(super) members: FxHashMap<GroupId, GroupMembers>,
    pub(super) by_pod: FxHashMap<PodId, GroupId>,
    /// Names of the claims for extended resources, which templates do not contain.
    pub(super) extended_claims: FxHashMap<PodId, Arc<str>>,
    /// The least priority that a pod in a queue has as a victim.
    pub(super) victim_priorities: FxHashMap<PodId, i32>,
    pub(super) domains: DomainIndex,
}

impl GroupState {
    pub fn of_pod(&self, pod: PodId) -> Option<(GroupId, &GroupMembers)> {
        let id = *self.by_pod.get(&pod)?;
        Some((id, self.members.get(&id)?))
    }
}
