//! Preemption for a group: all possible victims in the cluster are removed, the group is placed, and the victims that
//! still fit beside it are added back, most important first.
//!
//! kube-scheduler filters all members again for each victim. Here most victims only need a look at the ledger of their
//! own node.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::Cluster;
use crate::devices::objects::PodResourceClaim;
use crate::groups::request::{GroupFailure, GroupPreemption, GroupRequest};
use crate::groups::trial::Trial;
use crate::nodes::filter::amounts_on;
use crate::nodes::ledger::NodeId;
use crate::nodes::selector::named_nodes;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::volumes::objects::PodVolume;

/// Number of units that are added back at once if there are more, and their check filters all members.
const UNITS_PER_CHECK: usize = 64;

/// The members whose filters a victim can change, apart from the capacity of its node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Influence {
    None,
    SameNode,
    All,
}

impl Cluster {
    /// Finds the pods of lower priority to evict for a group. As in kube-scheduler, their devices do not count as free.
    /// The cluster is unchanged afterwards.
    ///
    /// # Errors
    /// Returns why the group does not fit without all such pods. `None` if there are none.
    pub fn preempt_for_group(&mut self, request: &GroupRequest) -> Result<GroupPreemption, Option<GroupFailure>> {
        let own: FxHashSet<PodId> = request.placed.iter().copied().collect();
        let mut units = self.units_below(self.pods.iter().map(|(id, _)| id), request.priority);
        units.retain(|unit| !unit.iter().any(|id| own.contains(id)));
        if units.is_empty() {
            return Err(None);
        }
        let mut trial = self.trial();
        trial.frees_devices = false;
        choose_victims(trial, request, &units).map_err(Some)
    }

    /// Finds the units to evict for a group, among disjoint `units` of which the most important are first. Units that
    /// a disruption budget protects are spared first. The cluster is unchanged afterwards.
    ///
    /// # Errors
    /// Returns why the group does not fit without all units.
    pub fn find_victims(
        &mut self,
        request: &GroupRequest,
        units: &[Vec<PodId>],
    ) -> Result<GroupPreemption, GroupFailure> {
        let mut trial = self.trial();
        for template in request.pods.iter().map(|pod| &pod.class.template) {
            for used in &template.claims {
                if let PodResourceClaim::Named(name) = used {
                    trial.kept_claims.insert((template.namespace.clone(), name.clone()));
                }
            }
        }
        choose_victims(trial, request, units)
    }

    /// Whether preempted pods of lower priority are terminating on the nominated node of a member.
    pub fn group_awaits_victims(&self, request: &GroupRequest) -> bool {
        let mut nodes = request.pods.iter().filter_map(|pod| self.nominated(pod.id));
        nodes.any(|node| self.has_preempted_pods(node, request.priority))
    }
}

fn choose_victims(
    mut trial: Trial<'_>,
    request: &GroupRequest,
    units: &[Vec<PodId>],
) -> Result<GroupPreemption, GroupFailure> {
    let mut ordered: Vec<_> = units.iter().zip(trial.budget_violations(units)).collect();
    ordered.sort_by_key(|(_, violations)| *violations == 0);
    let units: Vec<&[PodId]> = ordered.into_iter().map(|(unit, _)| unit.as_slice()).collect();
    for id in units.concat() {
        trial.remove(id);
    }
    let nodes = trial.place(request)?;

    let mut hidden = trial.cluster.hide_nominees(request.priority, None);
    hidden.extend(request.pods.iter().map(|pod| pod.id).filter(|id| trial.cluster.hide_nomination(*id)));
    let mut reprieve = Reprieve::new(trial);
    let is_costly = units.len() > UNITS_PER_CHECK
        && units.iter().copied().flatten().any(|id| reprieve.influence(*id) == Influence::All);
    units.chunks(if is_costly { UNITS_PER_CHECK } else { 1 }).for_each(|chunk| reprieve.add_back(chunk));
    reprieve.trial.cluster.restore_nominees(hidden);
    Ok(GroupPreemption { victims: reprieve.victims, nodes })
}

/// A trial in which a group is placed, and to which victims are added back.
struct Reprieve<'a> {
    trial: Trial<'a>,
    members: Vec<(Pod, NodeId)>,
    /// Indexes into `members`.
    by_node: FxHashMap<NodeId, Vec<usize>>,
    /// A member has required affinity, anti-affinity or spread.
    has_constraints: bool,
    has_devices: bool,
    has_volumes: bool,
    volumes: FxHashSet<PodVolume>,
    victims: Vec<PodId>,
}

impl<'a> Reprieve<'a> {
    fn new(trial: Trial<'a>) -> Reprieve<'a> {
        let members = trial.assumed.clone();
        let mut by_node: FxHashMap<NodeId, Vec<usize>> = FxHashMap::default();
        members.iter().enumerate().for_each(|(at, (_, node))| by_node.entry(*node).or_default().push(at));
        let templates = || members.iter().map(|(pod, _)| &pod.class.template);
        let mut terms = members.iter().map(|(pod, _)| &pod.class.pod_terms);
        Reprieve {
            has_constraints: terms.any(|of| of.hard_spread.len() + of.affinity.len() + of.anti_affinity.len() > 0),
            has_devices: templates().any(|template| template.has_devices()),
            has_volumes: templates().any(|template| template.has_volumes()),
            volumes: templates().flat_map(|template| template.volumes.iter().cloned()).collect(),
            victims: Vec::new(),
            trial,
            members,
            by_node,
        }
    }

    /// Adds back the units that leave the members feasible. The others become victims.
    fn add_back(&mut self, units: &[&[PodId]]) {
        let pods = units.concat();
        pods.iter().for_each(|id| self.trial.restore(*id));
        let has_room = pods.iter().filter_map(|id| self.trial.placed(*id)).all(|node| self.has_room(node));
        let affected = if has_room { self.affected_members(&pods) } else { Vec::new() };
        if has_room && self.place_again(&affected, true) {
            return;
        }

        for id in &pods {
            self.trial.remove(*id);
        }
        self.place_again(&affected, false);
        match units.len() {
            1 => self.victims.extend(pods),
            count => units.chunks(count.div_ceil(2)).for_each(|half| self.add_back(half)),
        }
    }

    /// Whether a node has enough of each resource that its members request.
    fn has_room(&self, node: NodeId) -> bool {
        let state = &self.trial.state;
        let members = self.by_node.get(&node).into_iter().flatten();
        let mut amounts = members.flat_map(|at| amounts_on(state, &self.members[*at].0.class, node));
        amounts.all(|take| state.ledger.used(take.column, node) <= state.ledger.capacity(take.column, node))
    }

    /// Returns the members to filter again after these pods are added back, in the order of their placement.
    fn affected_members(&self, pods: &[PodId]) -> Vec<usize> {
        let mut affected: Vec<usize> = Vec::new();
        for id in pods {
            let neighbours = self.trial.placed(*id).and_then(|node| self.by_node.get(&node));
            match (self.influence(*id), neighbours) {
                (Influence::None, _) | (Influence::SameNode, None) => {}
                // Constraints between members hold only in the order of their placement.
                (Influence::SameNode, Some(neighbours)) if !self.has_constraints => affected.extend(neighbours),
                _ => return (0..self.members.len()).collect(),
            }
        }
        affected.sort_unstable();
        affected.dedup();
        affected
    }

    fn influence(&self, id: PodId) -> Influence {
        let Some(class) = self.trial.pods.get(id).map(|placed| &placed.class) else { return Influence::None };
        let claims = (self.has_devices && self.trial.frees_devices).then(|| self.trial.claims_of(id));
        let claims = claims.unwrap_or_default();
        let mut allocations = claims.iter().filter_map(|claim| self.trial.state.devices.allocation(claim));
        if !class.template.anti_affinity.is_empty()
            || self.has_constraints && self.trial.is_counted(class)
            || class.template.volumes.iter().any(|volume| self.volumes.contains(volume))
            || allocations.any(|allocation| allocation.nodes.as_deref().and_then(named_nodes).is_none())
        {
            Influence::All
        } else if !claims.is_empty() || self.has_volumes && class.template.has_volumes() {
            Influence::SameNode
        } else {
            Influence::None
        }
    }

    /// Takes members off their nodes and puts them back. Stops with false at the first that does not fit.
    fn place_again(&mut self, members: &[usize], is_filtered: bool) -> bool {
        let mut members = members.iter().map(|at| &self.members[*at]);
        for (pod, _) in members.clone().rev() {
            self.trial.cluster.remove_pod(pod.id);
        }
        members.all(|(pod, node)| (!is_filtered || self.trial.accepts(pod, *node)) && self.trial.occupy(pod, *node))
    }
}
