//! Preemption for a group: all possible victims in the cluster are removed, the group is placed, and the victims that
//! still fit beside it are added back, most important first.
//!
//! kube-scheduler filters all members again for each victim. Here most victims only need a look at the ledger and the
//! labels of their own node.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::Cluster;
use crate::devices::objects::PodResourceClaim;
use crate::groups::request::{GroupFailure, GroupPreemption, GroupRequest};
use crate::groups::trial::Trial;
use crate::interner::Symbol;
use crate::nodes::filter::amounts_on;
use crate::nodes::ledger::NodeId;
use crate::nodes::selector::named_nodes;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::reason::Filter;
use crate::state::ClusterState;
use crate::topology::pod_counts::{MatchCountId, TermEffect};
use crate::volumes::objects::PodVolume;

/// Number of units that are added back at once if there are more, and their check filters all members.
const UNITS_PER_CHECK: usize = 64;

/// The members whose filters a victim can change, apart from capacity and anti-affinity.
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
    let mut units: Vec<&[PodId]> = ordered.into_iter().map(|(unit, _)| unit.as_slice()).collect();
    for id in units.concat() {
        trial.remove(id);
    }
    let ordered_counts = ordered_counts(&trial.state, &request.pods);
    let nodes = trial.place(request)?;

    let mut hidden = trial.cluster.hide_nominees(request.priority, None);
    hidden.extend(request.pods.iter().map(|pod| pod.id).filter(|id| trial.cluster.hide_nomination(*id)));
    let mut reprieve = Reprieve::new(trial, ordered_counts);
    let is_costly = units.len() > UNITS_PER_CHECK
        && units.iter().copied().flatten().any(|id| reprieve.influence(*id) == Influence::All);
    if is_costly {
        units.retain(|unit| reprieve.may_stay(unit));
    }
    units.chunks(if is_costly { UNITS_PER_CHECK } else { 1 }).for_each(|chunk| reprieve.add_back(chunk));
    reprieve.trial.cluster.restore_nominees(hidden);
    Ok(GroupPreemption { victims: reprieve.victims, nodes })
}

/// Returns the counts of pods that members have to be filtered against in the order of their placement: those of
/// spread, and of an affinity that holds for the first member only because it selects no pod.
fn ordered_counts(state: &ClusterState, pods: &[Pod]) -> FxHashSet<MatchCountId> {
    let mut counts = FxHashSet::default();
    for terms in pods.iter().map(|pod| &pod.class.pod_terms) {
        counts.extend(terms.hard_spread.iter().filter_map(|spread| spread.match_count));
        for term in &terms.affinity {
            if state.pod_counts.nodes(term.match_count).all(|node| state.label(node, term.key).is_none()) {
                counts.insert(term.match_count);
            }
        }
    }
    counts
}

/// The domains that anti-affinity of or against members closes to the pods of a count, by count and topology key.
type ClosedDomains = FxHashMap<(MatchCountId, Symbol), FxHashSet<Symbol>>;

fn closed_domains(state: &ClusterState, members: &[(Pod, NodeId)]) -> ClosedDomains {
    let mut closed = ClosedDomains::default();
    for (pod, node) in members.iter().filter(|(pod, _)| pod.class.profile.filters.contains(Filter::InterPodAffinity)) {
        let terms = &pod.class.pod_terms;
        let own = terms.anti_affinity.iter().map(|term| (term.match_count, term.key));
        let against = state.pod_counts.terms(terms.label_set).filter(|(_, term)| term.effect == TermEffect::Forbid);
        for (count, key) in own.chain(against.map(|(count, term)| (count, term.topology_key))) {
            closed.entry((count, key)).or_default().extend(state.label(*node, key));
        }
    }
    closed
}

/// A trial in which a group is placed, and to which victims are added back.
struct Reprieve<'a> {
    trial: Trial<'a>,
    members: Vec<(Pod, NodeId)>,
    /// Indexes into `members`.
    by_node: FxHashMap<NodeId, Vec<usize>>,
    ordered_counts: FxHashSet<MatchCountId>,
    closed_domains: ClosedDomains,
    /// A member has required affinity or spread.
    has_constraints: bool,
    has_devices: bool,
    has_volumes: bool,
    volumes: FxHashSet<PodVolume>,
    victims: Vec<PodId>,
}

impl<'a> Reprieve<'a> {
    fn new(trial: Trial<'a>, ordered_counts: FxHashSet<MatchCountId>) -> Reprieve<'a> {
        let members = trial.assumed.clone();
        let mut by_node: FxHashMap<NodeId, Vec<usize>> = FxHashMap::default();
        members.iter().enumerate().for_each(|(at, (_, node))| by_node.entry(*node).or_default().push(at));
        let templates = || members.iter().map(|(pod, _)| &pod.class.template);
        let mut terms = members.iter().map(|(pod, _)| &pod.class.pod_terms);
        Reprieve {
            has_constraints: terms.any(|of| !of.hard_spread.is_empty() || !of.affinity.is_empty()),
            ordered_counts,
            closed_domains: closed_domains(&trial.state, &members),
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
        let has_room = self.restore(&pods);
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

    /// Makes a unit a victim if it conflicts with a member even while all other units are gone.
    fn may_stay(&mut self, unit: &[PodId]) -> bool {
        let may_stay = self.restore(unit);
        for id in unit {
            self.trial.remove(*id);
        }
        if !may_stay {
            self.victims.extend(unit);
        }
        may_stay
    }

    /// Adds pods back. Returns whether capacity and anti-affinity allow them beside the members.
    fn restore(&mut self, pods: &[PodId]) -> bool {
        pods.iter().for_each(|id| self.trial.restore(*id));
        let state = &self.trial.state;
        pods.iter().filter_map(|id| self.trial.pods.get(*id)).all(|placed| {
            let terms = &placed.class.pod_terms;
            let is_repelled = self.closed_domains.iter().any(|((count, key), domains)| {
                (state.pod_counts.selects(*count, terms.label_set) || terms.carried_terms.contains(count))
                    && state.label(placed.node, *key).is_some_and(|domain| domains.contains(&domain))
            });
            !is_repelled && self.has_room(placed.node)
        })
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
        if self
            .ordered_counts
            .iter()
            .any(|count| self.trial.state.pod_counts.selects(*count, class.pod_terms.label_set))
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
