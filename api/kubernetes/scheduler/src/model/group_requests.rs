//! Whether a pod group can be tried, and what it asks of the scheduler core.

use std::cmp::Reverse;
use std::sync::Arc;

use kelson_common::sort;
use kelson_sched::{GroupRequest, PodId};
use kelson_wire::kube::Keyed;

use crate::configuration::extensions::ProfileExtensions;
use crate::model::Model;
use crate::pod_groups::settings::GroupSettings;
use crate::pod_groups::view::{GroupApi, TopologyConstraint};
use crate::pod_groups::{Group, levels, messages};
use crate::view::PodView;

/// Why a group is not tried.
pub(crate) enum GroupObstacle {
    /// kube-scheduler does not queue such a group, and reports nothing.
    Gated(String),
    /// Objects or pods are missing.
    Incomplete(String),
    Invalid(String),
}

impl Model {
    /// Returns the waiting pod whose profile applies to a group.
    pub(super) fn first_member(&self, group: &Group) -> Option<&Arc<PodView>> {
        Some(&self.pods.get(group.waiting.first()?)?.view)
    }

    pub(super) fn group_profile(&self, group: &Group) -> Option<usize> {
        self.profile(&self.pods.get(group.waiting.first().or(group.placed.first())?)?.view)
    }

    fn group_plugins(&self, group: &Group) -> Option<&ProfileExtensions> {
        self.extensions.profiles.get(self.group_profile(group)?)
    }

    pub(super) fn group_settings(&self, group: &Group) -> GroupSettings {
        self.group_plugins(group).map(|plugins| plugins.groups).unwrap_or_default()
    }

    /// Returns the minimum of a group under the plugins of its profile.
    pub(super) fn gang_minimum(&self, group: &Group) -> usize {
        let applies = group.key.api != GroupApi::Kubernetes || self.group_settings(group).has_gangs;
        if applies { group.minimum() } else { 1 }
    }

    /// Returns the members that count towards the minimum: their nodes exist, and they are not being evicted.
    pub(super) fn live_members(&self, group: &Group) -> Vec<PodId> {
        let has_node = |id: &PodId| self.cluster.node(self.cluster.node_name(self.cluster.placed(*id)?));
        group.placed.iter().copied().filter(|id| has_node(id).is_some() && !self.evicting.contains_key(id)).collect()
    }

    /// Returns the request for the waiting pods of a group, and counts an attempt for each. `None` if no pod waits.
    pub(crate) fn prepare_group(&mut self, entry: PodId) -> Option<Result<GroupRequest, GroupObstacle>> {
        let group = self.pod_groups.get(entry)?;
        let rules = self.group_rules(group, self.first_member(group)?);
        let mut request = match rules {
            Ok(request) => request,
            Err(obstacle) => return Some(Err(obstacle)),
        };
        let waiting: Vec<PodId> = group.waiting.iter().copied().collect();
        request.pods = waiting.into_iter().filter_map(|pod| self.attempt(pod, None)).collect();
        sort::by_key(&mut request.pods, |pod| Reverse(pod.priority));
        request.priority = request.pods.last()?.priority;
        Some(Ok(request))
    }

    /// Returns the request of a group without its pods.
    fn group_rules(&self, group: &Group, first: &PodView) -> Result<GroupRequest, GroupObstacle> {
        let placed = self.live_members(group);
        self.check_quorum(group, first, placed.len())?;
        if let Some(why) = self.group_defect(group, first) {
            return Err(GroupObstacle::Invalid(why));
        }

        let settings = self.group_settings(group);
        let mut request = GroupRequest::new(Vec::new(), self.gang_minimum(group).saturating_sub(placed.len()));
        request.placed = placed;
        request.count_weight = settings.count_weight;
        request.allocation_weight = settings.allocation_weight;

        let object = group.object.as_deref();
        let has_placements = self.features.group_topology && settings.has_placements;
        let key = object.and_then(|object| object.topology_key.as_ref()).filter(|_| has_placements);
        let of_object = object.and_then(|object| object.constraint.as_ref());
        let unset = TopologyConstraint::default();
        let constraint = of_object.or_else(|| first.group.as_ref()?.constraint.as_ref()).unwrap_or(&unset);
        let hierarchy = self.hierarchy(group, constraint)?;
        let constraint = if hierarchy.is_some() { constraint } else { &unset };
        levels::set_levels(&mut request, hierarchy.unwrap_or_default(), constraint, key)
            .map_err(GroupObstacle::Invalid)?;
        Ok(request)
    }

    /// Returns the levels of a group's topology. `None` if its profile does not have `SmallestTopologyDomain`.
    fn hierarchy(&self, group: &Group, constraint: &TopologyConstraint) -> Result<Option<&[Arc<str>]>, GroupObstacle> {
        let name = constraint.topology.as_str();
        match self.group_plugins(group).and_then(|plugins| plugins.topology_levels.as_deref()) {
            None if !constraint.required.is_empty() => Err(GroupObstacle::Invalid(
                "the pod group requires a topology level: enable the plugin SmallestTopologyDomain".into(),
            )),
            Some(_) if !name.is_empty() => match self.pod_groups.topologies.get(name) {
                Some(topology) => Ok(Some(&topology.levels)),
                None => Err(GroupObstacle::Incomplete(format!("waiting for the Topology {name:?} to be created"))),
            },
            of_profile => Ok(of_profile),
        }
    }

    fn check_quorum(&self, group: &Group, first: &PodView, placed: usize) -> Result<(), GroupObstacle> {
        let name = &group.key.name;
        let minimum = self.gang_minimum(group);
        let pods = placed + group.waiting.len();
        Err(match group.key.api {
            _ if group.victims > 0 => {
                GroupObstacle::Gated("waiting for the preemption for this pod group to be finished".into())
            }
            GroupApi::Kubernetes if group.object.is_none() => {
                GroupObstacle::Gated(format!("waiting for the PodGroup {name:?} to be created"))
            }
            GroupApi::Kubernetes if !group.gated.is_empty() => {
                GroupObstacle::Gated(format!("waiting for the scheduling gates of {} pod(s)", group.gated.len()))
            }
            GroupApi::Kubernetes if pods < minimum => {
                GroupObstacle::Gated(format!("waiting for minCount ({minimum}) pods: the group has {pods}"))
            }
            GroupApi::Kai if group.object.is_none() => {
                GroupObstacle::Incomplete(format!("waiting for the PodGroup {name:?} to be created"))
            }
            _ if pods < minimum => GroupObstacle::Incomplete(format!(
                "0/{} nodes are available: pre-filter pod {} cannot find enough sibling pods, current pods number: \
                 {pods}, minMember of group: {minimum}.",
                self.cluster.nodes(),
                first.meta().name
            )),
            _ => return Ok(()),
        })
    }

    /// Says what the owner of a group has to change.
    fn group_defect(&self, group: &Group, first: &PodView) -> Option<String> {
        let object = group.object.as_ref()?;
        if let Some(field) = object.unsupported {
            return Some(format!("this scheduler does not support spec.{field}: create the PodGroup without it"));
        }
        if group.key.api != GroupApi::Kubernetes {
            return None;
        }
        let mut members = group.waiting.iter().chain(&group.placed).filter_map(|id| self.pods.get(id));
        members.find_map(|pod| messages::mismatch(&pod.view, first, object, self.features.group_preemption_policy))
    }
}
