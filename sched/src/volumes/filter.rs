//! Filters `VolumeRestrictions`, `NodeVolumeLimits`, `VolumeBinding` and `VolumeZone` for one pod class. Everything
//! that does not depend on the node is computed once.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::interner::{Interner, Symbol};
use crate::nodes::ledger::NodeId;
use crate::nodes::selector::{CompiledTerm, NodeSelectorTerm};
use crate::pods::class::PodClass;
use crate::reason::{Filter, Reason};
use crate::scoring::plugins;
use crate::state::{ClusterState, Node};
use crate::topology::constraints::LabelSelector;
use crate::volumes::objects::{Disk, PodVolume, StorageClass, Volume, VolumeClaim, VolumePlan};
use crate::volumes::state::{Key, VolumeHandle, VolumeReservation, VolumeState};

/// Provisioner of storage classes without dynamic provisioning.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// Zone and region labels of volumes, each with an alternative label that a node can have instead.
const ZONES: [(&str, &str); 4] = [
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("topology.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("topology.kubernetes.io/region", "topology.kubernetes.io/region"),
];
/// Separates the zones in the label of a volume with several zones.
const ZONE_SEPARATOR: &str = "__";

/// Selects nodes by label. A node must match one of the terms. `None` selects all nodes.
#[derive(Debug)]
struct NodeLabelFilter(Option<Vec<CompiledTerm>>);

impl NodeLabelFilter {
    fn new(terms: Option<&[NodeSelectorTerm]>, labels: &Interner) -> NodeLabelFilter {
        NodeLabelFilter(terms.map(|terms| terms.iter().map(|term| CompiledTerm::compile(term, labels)).collect()))
    }

    fn of_volume(volume: &Volume, state: &ClusterState) -> NodeLabelFilter {
        NodeLabelFilter::new(volume.affinity.as_deref(), &state.labels)
    }

    /// Creates a filter from a label selector. An empty selector selects all nodes.
    fn selected(selector: &LabelSelector, labels: &Interner) -> NodeLabelFilter {
        if selector.requirements.is_empty() {
            return NodeLabelFilter(None);
        }
        let term = NodeSelectorTerm { expressions: selector.requirements.clone(), fields: Vec::new() };
        NodeLabelFilter(Some(vec![CompiledTerm::compile(&term, labels)]))
    }

    fn holds(&self, state: &ClusterState, node: &Node) -> bool {
        // The node affinity of volumes supports labels only, so the node name is not needed.
        self.0.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches("", &node.labels, &state.labels)))
    }
}

#[derive(Debug)]
struct VolumeCandidate {
    volume: Arc<str>,
    nodes: NodeLabelFilter,
}

/// Dynamic provisioning of a volume for a claim.
#[derive(Debug)]
struct Provisioning {
    nodes: NodeLabelFilter,
    /// Nodes where the CSI driver reports enough capacity, with the free bytes. `None` if it does not track capacity.
    capacities: Option<Vec<(NodeLabelFilter, i64)>>,
}

/// Claim without a volume, in a storage class with `WaitForFirstConsumer`.
#[derive(Debug, Default)]
struct UnboundClaim {
    claim: Arc<str>,
    class: Arc<str>,
    size: i64,
    /// Node on which a volume is being provisioned, by name.
    selected: Option<Arc<str>>,
    /// Volume whose `claimRef` names this claim. No other volume can be used.
    prebound: Option<VolumeCandidate>,
    /// Available volumes, smallest first.
    candidates: Vec<VolumeCandidate>,
    provision: Option<Provisioning>,
}

/// Zone or region of a volume. A node must have one of the keys with one of the values.
#[derive(Debug)]
struct ZoneRequirement {
    keys: [Option<Symbol>; 2],
    values: Vec<Symbol>,
}

/// Volumes of one pod class. Outdated after any change of volumes, claims or node labels.
#[derive(Debug, Default)]
pub(crate) struct VolumeFilter {
    refusal: Option<Reason>,
    disks: Vec<Disk>,
    exclusive: Vec<Key>,
    handles: Vec<VolumeHandle>,
    /// Node affinity of each bound volume. `None` if the volume does not exist.
    bound: Vec<Option<NodeLabelFilter>>,
    unbound: Vec<UnboundClaim>,
    zones: Vec<ZoneRequirement>,
    zone_keys: Vec<Symbol>,
    is_scored: bool,
}

impl VolumeFilter {
    /// Returns `None` for a class without volumes.
    pub fn new(state: &ClusterState, class: &PodClass) -> Option<VolumeFilter> {
        if !class.template.has_volumes() {
            return None;
        }
        let mut filter = VolumeFilter::default();
        let on = |filter| class.profile.filters.contains(filter);
        let result = filter
            .collect_restrictions(state, class, on(Filter::VolumeRestrictions))
            .and_then(|()| if on(Filter::VolumeBinding) { filter.collect_claims(state, class) } else { Ok(()) })
            .and_then(|()| if on(Filter::VolumeZone) { filter.collect_zones(state, class) } else { Ok(()) });
        filter.refusal = result.err();
        filter.is_scored =
            state.rules.scores_storage && class.profile.filters.has_storage_score() && !filter.unbound.is_empty();
        Some(filter)
    }

    /// Reason that rejects the pod on all nodes.
    pub fn refusal(&self) -> Option<&Reason> {
        self.refusal.as_ref()
    }

    /// Whether feasible nodes can differ in their score. Without volumes to choose and without capacities it is 0.
    pub fn scores_vary(&self) -> bool {
        let has_sizes = |claim: &UnboundClaim| {
            let has_capacities = claim.provision.as_ref().is_some_and(|provision| provision.capacities.is_some());
            has_capacities || claim.prebound.is_some() || !claim.candidates.is_empty()
        };
        self.is_scored && self.unbound.iter().any(has_sizes)
    }

    fn collect_restrictions(&mut self, state: &ClusterState, class: &PodClass, on: bool) -> Result<(), Reason> {
        let storage = &state.volumes;
        for volume in &class.template.volumes {
            match volume {
                PodVolume::Disk(disk) if on => self.disks.push(disk.clone()),
                PodVolume::Claim(name) => {
                    let key = (class.template.namespace.clone(), name.clone());
                    if on && storage.claim(&key).is_none() {
                        return Err(claim_not_found(Filter::VolumeRestrictions, name));
                    }
                    let has = |filter| class.profile.filters.contains(filter);
                    if !has(Filter::VolumeBinding) && has(Filter::NodeVolumeLimits) && storage.claim(&key).is_none() {
                        return Err(claim_not_found(Filter::NodeVolumeLimits, name));
                    }
                    if on && storage.is_exclusive(&key) {
                        self.exclusive.push(key.clone());
                    }
                    self.handles.extend(storage.handle(&key));
                }
                PodVolume::Ephemeral(name) => {
                    self.handles.extend(storage.handle(&(class.template.namespace.clone(), name.clone())));
                }
                PodVolume::Disk(_) => {}
            }
        }
        self.handles.extend(class.template.migrated_volumes.iter().cloned());
        if !class.profile.filters.contains(Filter::NodeVolumeLimits) {
            self.handles.clear();
        }
        Ok(())
    }

    fn collect_claims(&mut self, state: &ClusterState, class: &PodClass) -> Result<(), Reason> {
        let storage = &state.volumes;
        let namespace = &class.template.namespace;
        let refused = |text: String| Err(Reason::Refused(Filter::VolumeBinding, text.into()));
        let mut claims: Vec<(Key, &VolumeClaim)> = Vec::new();
        for volume in &class.template.volumes {
            let (name, ephemeral) = match volume {
                PodVolume::Claim(name) => (name, false),
                PodVolume::Ephemeral(name) => (name, true),
                PodVolume::Disk(_) => continue,
            };
            let key = (namespace.clone(), name.clone());
            let Some(claim) = storage.claim(&key) else {
                if ephemeral {
                    return refused(format!(
                        "waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"
                    ));
                }
                return Err(claim_not_found(Filter::VolumeBinding, name));
            };
            if claim.lost {
                let volume = claim.volume.as_deref().unwrap_or("");
                return refused(format!(
                    "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"
                ));
            }
            if claim.terminating {
                return refused(format!("persistentvolumeclaim {name:?} is being deleted"));
            }
            if ephemeral && (claim.owner.is_none() || claim.owner != class.template.uid) {
                return refused(format!("PVC {namespace}/{name} was not created for the pod (pod is not owner)"));
            }
            // A pod can name a claim several times.
            if claims.iter().all(|(have, _)| *have != key) {
                claims.push((key, claim));
            }
        }
        let mut has_immediate = false;
        for (key, claim) in claims {
            let class_of = storage.class(&claim.class).filter(|class| class.wait_for_consumer);
            match (&claim.volume, claim.bind_completed, class_of) {
                (Some(volume), true, _) => {
                    self.bound.push(storage.volume(volume).map(|volume| NodeLabelFilter::of_volume(volume, state)));
                }
                (None, _, Some(class)) => self.unbound.push(unbound(state, &key, claim, class)),
                _ => has_immediate = true,
            }
        }
        if has_immediate {
            return refused("pod has unbound immediate PersistentVolumeClaims".to_string());
        }
        self.unbound.sort_by_key(|unbound| unbound.size);
        Ok(())
    }

    fn collect_zones(&mut self, state: &ClusterState, class: &PodClass) -> Result<(), Reason> {
        let storage = &state.volumes;
        let refused = |text: &str| Err(Reason::Refused(Filter::VolumeZone, text.into()));
        let symbols = ZONES.iter().filter_map(|(key, _)| state.labels.find(key));
        self.zone_keys = symbols.collect();
        for volume in &class.template.volumes {
            let PodVolume::Claim(name) = volume else { continue };
            let key = (class.template.namespace.clone(), name.clone());
            let Some(claim) = storage.claim(&key) else { return Err(claim_not_found(Filter::VolumeZone, name)) };
            let Some(volume) = &claim.volume else {
                if claim.class.is_empty() {
                    return refused("PersistentVolumeClaim had no pv name and storageClass name");
                }
                match storage.class(&claim.class) {
                    Some(class) if class.wait_for_consumer => continue,
                    Some(_) => return refused("PersistentVolume had no name"),
                    None => return refused(&format!("storageclass.storage.k8s.io {:?} not found", claim.class)),
                }
            };
            let Some(labels) = storage.volume(volume).map(|volume| &volume.labels) else {
                return refused(&format!("persistentvolume {volume:?} not found"));
            };
            for (key, other) in ZONES {
                let Ok(at) = labels.binary_search_by(|(have, _)| (**have).cmp(key)) else { continue };
                let values: Vec<&str> = labels[at].1.split(ZONE_SEPARATOR).map(str::trim).collect();
                // A label value with an empty zone is ignored.
                if values.iter().all(|value| !value.is_empty()) {
                    let values = values.iter().filter_map(|value| state.labels.find(value)).collect();
                    self.zones
                        .push(ZoneRequirement { keys: [state.labels.find(key), state.labels.find(other)], values });
                }
            }
        }
        Ok(())
    }

    /// Runs the four filters on a node. Returns the volumes to bind or provision.
    pub fn check(&self, state: &ClusterState, id: NodeId) -> Result<VolumePlan, Vec<Reason>> {
        self.check_restrictions(state, id).map_err(|reason| vec![reason])?;
        self.check_limits(state, id).map_err(|reason| vec![reason])?;
        let plan = self.plan(state, id)?;
        if self.is_outside_zones(state, id) {
            return Err(vec![Reason::VolumeZone]);
        }
        Ok(plan)
    }

    /// Like [`VolumeFilter::check`], but returns the score of `VolumeBinding`, if it applies. Existing volumes count if
    /// the node binds any, and otherwise the capacities for new ones.
    pub fn score(&self, state: &ClusterState, id: NodeId) -> Result<Option<i64>, Vec<Reason>> {
        let plan = self.check(state, id)?;
        if !self.is_scored {
            return Ok(None);
        }

        let mut by_class: BTreeMap<&str, (i128, i128)> = BTreeMap::new();
        for unbound in &self.unbound {
            let bytes = if plan.bind.is_empty() {
                let capacities = unbound.provision.iter().flat_map(|provision| provision.capacities.iter().flatten());
                capacities.filter(|(nodes, _)| nodes.holds(state, state.node(id))).map(|(_, free)| *free).max()
            } else {
                let chosen = plan.bind.iter().find(|(claim, _)| *claim == unbound.claim);
                chosen.and_then(|(_, name)| state.volumes.volume(name)).map(|volume| volume.capacity)
            };
            let Some(bytes) = bytes.map(i128::from) else { continue };
            let (requested, capacity) = by_class.entry(&unbound.class).or_default();
            *requested += i128::from(unbound.size);
            // New volumes of one class share a capacity.
            *capacity = if plan.bind.is_empty() { bytes } else { *capacity + bytes };
        }
        Ok(Some(plugins::free_storage(by_class.into_values())))
    }

    /// Filter `VolumeRestrictions`.
    pub fn check_restrictions(&self, state: &ClusterState, id: NodeId) -> Result<(), Reason> {
        if self.disks.iter().any(|disk| state.volumes.disks(id).any(|other| disk.conflicts(other))) {
            return Err(Reason::DiskConflict);
        }
        if self.exclusive.iter().any(|key| state.volumes.is_used(key)) {
            return Err(Reason::ClaimInUse);
        }
        Ok(())
    }

    /// Filter `NodeVolumeLimits`.
    pub fn check_limits(&self, state: &ClusterState, id: NodeId) -> Result<(), Reason> {
        let node = &state.node(id).name;
        if let Some((driver, _)) = self.handles.iter().find(|(driver, _)| state.volumes.lacks_driver(node, driver)) {
            let message = format!("{driver} CSI driver is not installed on the node");
            return Err(Reason::Refused(Filter::NodeVolumeLimits, message.into()));
        }
        if state.volumes.exceeds_limits(id, node, &self.handles) { Err(Reason::TooManyVolumes) } else { Ok(()) }
    }

    /// Filter `VolumeZone`.
    pub fn is_outside_zones(&self, state: &ClusterState, id: NodeId) -> bool {
        // Nodes without zone and region labels accept all volumes.
        if self.zones.is_empty() || !self.zone_keys.iter().any(|key| state.label(id, *key).is_some()) {
            return false;
        }
        let meets = |zone: &ZoneRequirement| {
            let value = zone.keys.iter().flatten().find_map(|key| state.label(id, *key));
            value.is_some_and(|value| zone.values.contains(&value))
        };
        !self.zones.iter().all(meets)
    }

    /// Filter `VolumeBinding`. Returns the volumes to bind or provision.
    pub fn plan(&self, state: &ClusterState, id: NodeId) -> Result<VolumePlan, Vec<Reason>> {
        let node = state.node(id);
        let mut reasons = Vec::new();
        let mut missing = false;
        for nodes in &self.bound {
            match nodes {
                None => missing = true,
                Some(nodes) if !nodes.holds(state, node) => reasons.push(Reason::VolumeAffinity),
                Some(_) => continue,
            }
            break;
        }
        let plan = self.match_claims(state, node).unwrap_or_else(|reason| {
            reasons.push(reason);
            VolumePlan::default()
        });
        if missing {
            reasons.push(Reason::NoVolume);
        }
        if reasons.is_empty() { Ok(plan) } else { Err(reasons) }
    }

    /// Finds a volume for each unbound claim, or checks that one can be provisioned.
    fn match_claims(&self, state: &ClusterState, node: &Node) -> Result<VolumePlan, Reason> {
        let elsewhere = |unbound: &UnboundClaim| unbound.selected.as_ref().is_some_and(|name| *name != node.name);
        if self.unbound.iter().any(elsewhere) {
            return Err(Reason::NoVolumeToBind);
        }
        let mut plan = VolumePlan::default();
        let mut to_provision: Vec<&UnboundClaim> =
            self.unbound.iter().filter(|unbound| unbound.selected.is_some()).collect();
        for unbound in self.unbound.iter().filter(|unbound| unbound.selected.is_none()) {
            let taken = |volume: &Arc<str>| plan.bind.iter().any(|(_, have)| have == volume);
            let usable = |one: &&VolumeCandidate| !taken(&one.volume) && one.nodes.holds(state, node);
            let found = match &unbound.prebound {
                Some(prebound) => Some(prebound).filter(usable),
                None => unbound.candidates.iter().find(usable),
            };
            match found {
                Some(found) => plan.bind.push((unbound.claim.clone(), found.volume.clone())),
                None => to_provision.push(unbound),
            }
        }
        for unbound in to_provision {
            let provision = unbound.provision.as_ref().filter(|provision| provision.nodes.holds(state, node));
            let capacities = provision.ok_or(Reason::NoVolumeToBind)?.capacities.as_ref();
            if capacities.is_some_and(|capacities| !capacities.iter().any(|(nodes, _)| nodes.holds(state, node))) {
                return Err(Reason::NotEnoughStorage);
            }
            plan.provision.push(unbound.claim.clone());
        }
        Ok(plan)
    }
}

/// Whether the node affinity of a volume allows a node.
pub(crate) fn reaches(state: &ClusterState, volume: &Volume, id: NodeId) -> bool {
    NodeLabelFilter::of_volume(volume, state).holds(state, state.node(id))
}

fn claim_not_found(filter: Filter, name: &str) -> Reason {
    Reason::Refused(filter, format!("persistentvolumeclaim {name:?} not found").into())
}

/// Whether a volume is reserved for this claim, by `claimRef` or by this scheduler. `None` if it is reserved for no
/// claim.
fn is_reserved_for(storage: &VolumeState, name: &str, volume: &Volume, key: &Key, claim: &VolumeClaim) -> Option<bool> {
    if let Some(reserved) = storage.reserved_for(name) {
        return Some(reserved == key);
    }
    let reference = volume.claim.as_ref()?;
    let same = reference.namespace == key.0 && reference.name == key.1;
    Some(same && (reference.uid.is_empty() || reference.uid == claim.uid))
}

fn unbound(state: &ClusterState, key: &Key, claim: &VolumeClaim, class: &StorageClass) -> UnboundClaim {
    let storage = &state.volumes;
    let reservation = storage.reservation(key);
    let selected = claim.selected_node.clone().or_else(|| match reservation {
        Some(VolumeReservation::Node(node)) => Some(node.clone()),
        _ => None,
    });
    let size = claim.size.unwrap_or(0);
    let mut unbound =
        UnboundClaim { claim: key.1.clone(), class: claim.class.clone(), size, selected, ..UnboundClaim::default() };
    if let Some(VolumeReservation::Volume(name)) = reservation {
        // A claim that several pods use keeps the volume that was reserved for the first pod.
        let nodes = |volume: &Volume| NodeLabelFilter::of_volume(volume, state);
        unbound.prebound =
            storage.volume(name).map(|volume| VolumeCandidate { volume: name.clone(), nodes: nodes(volume) });
        return unbound;
    }
    for (name, volume) in storage.of_storage_class(&claim.class) {
        let named = is_reserved_for(storage, name, volume, key, claim);
        let fits = volume.capacity >= unbound.size
            && volume.block == claim.block
            && volume.attributes_class == claim.attributes_class
            && !volume.terminating;
        if named == Some(false) || !fits {
            continue;
        }
        let nodes = || NodeLabelFilter::of_volume(volume, state);
        if named == Some(true) {
            unbound.prebound.get_or_insert_with(|| VolumeCandidate { volume: name.clone(), nodes: nodes() });
            continue;
        }
        let selected = claim.selector.as_ref().is_none_or(|selector| selector.matches(&volume.labels));
        if volume.available && selected && volume.access_modes.contains(claim.access_modes) {
            unbound.candidates.push(VolumeCandidate { volume: name.clone(), nodes: nodes() });
        }
    }
    if !class.provisioner.is_empty() && &*class.provisioner != NO_PROVISIONER {
        let topologies = Some(class.allowed_topologies.as_slice()).filter(|terms| !terms.is_empty());
        let capacities = claim.size.and_then(|size| {
            let capacities = storage.capacities(&claim.class, &class.provisioner)?;
            let enough = capacities.into_iter().filter(move |(one, _)| one.limit.is_some_and(|limit| limit >= size));
            let selectors = enough.filter_map(|(one, free)| Some((one.topology.as_ref()?, free)));
            Some(selectors.map(|(selector, free)| (NodeLabelFilter::selected(selector, &state.labels), free)).collect())
        });
        unbound.provision = Some(Provisioning { nodes: NodeLabelFilter::new(topologies, &state.labels), capacities });
    }
    unbound
}
