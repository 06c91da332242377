//! Columns of the resource ledger: fixed resources, extended resources by name, and host ports.
//!
//! Host ports are accounted as resources. A pod that listens on all addresses takes all units of the port's column. A
//! pod that listens on one address takes one unit of that column and all units of the column of address and port.

use std::hash::{BuildHasher, BuildHasherDefault};
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHasher};

use crate::nodes::ledger::{ColumnAmount, MAX_AMOUNT, ResourceLedger};
use crate::pods::resources::PodRequests;
use crate::pods::template::{HostPort, PodTemplate, Protocol};
use crate::profile::Profile;
use crate::reason::Filter;

pub(crate) const PODS: u32 = 0;
pub(crate) const MILLI_CPU: u32 = 1;
pub(crate) const MEMORY: u32 = 2;
/// CPU and memory including the default requests that scores assume. These columns have no capacity.
pub(crate) const SCORED_MILLI_CPU: u32 = 3;
pub(crate) const SCORED_MEMORY: u32 = 4;
pub(crate) const EPHEMERAL_STORAGE: u32 = 5;
const FIXED: u32 = 6;

/// Units of a host port. It exceeds the number of addresses that a node can have.
const PORT_UNITS: i64 = 1 << 16;

/// Resource that a column counts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ColumnKind {
    Fixed,
    Extended(Arc<str>),
    Port(Protocol, u16),
    PortAt(Protocol, u16, Arc<str>),
    /// Unused column that can be assigned again.
    Vacant,
}

impl ColumnKind {
    /// Capacity that each node has by default.
    fn default_capacity(&self) -> i64 {
        match self {
            ColumnKind::Port(..) => PORT_UNITS,
            ColumnKind::PortAt(..) => 1,
            ColumnKind::Fixed | ColumnKind::Extended(_) | ColumnKind::Vacant => 0,
        }
    }
}

/// Resources and ports that the pods of one class take on a node.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PodDemand {
    /// Amounts in column order, which is the order of claims.
    pub amounts: Vec<ColumnAmount>,
    pub milli_cpu: i64,
    pub memory: i64,
    pub scored_milli_cpu: i64,
    pub scored_memory: i64,
}

impl PodDemand {
    /// Amounts that are charged without a capacity check.
    pub fn scored_amounts(&self) -> [ColumnAmount; 2] {
        [
            ColumnAmount { column: SCORED_MILLI_CPU, amount: self.scored_milli_cpu },
            ColumnAmount { column: SCORED_MEMORY, amount: self.scored_memory },
        ]
    }
}

/// Amounts with a capacity check, and amounts without.
pub(crate) type SplitDemand = (Box<[ColumnAmount]>, Box<[ColumnAmount]>);

/// Table of columns and of pod demands.
#[derive(Debug)]
pub(crate) struct ResourceColumns {
    kinds: Vec<ColumnKind>,
    /// Number of nodes and demands that refer to each column.
    references: Vec<u32>,
    by_kind: FxHashMap<ColumnKind, u32>,
    free_columns: Vec<u32>,
    demands: FxHashMap<u64, Vec<Arc<PodDemand>>>,
    demand_count: usize,
    sweep_at: usize,
}

/// Minimum number of demands before unused ones are removed.
const MIN_SWEEP: usize = 256;

impl ResourceColumns {
    /// Creates the fixed columns, also in `ledger`.
    pub fn new(ledger: &mut ResourceLedger) -> ResourceColumns {
        for column in 0..FIXED {
            let placed = ledger.add_column(None, 0);
            debug_assert_eq!(placed, column);
        }
        ResourceColumns {
            kinds: vec![ColumnKind::Fixed; FIXED as usize],
            references: vec![1; FIXED as usize],
            by_kind: FxHashMap::default(),
            free_columns: Vec::new(),
            demands: FxHashMap::default(),
            demand_count: 0,
            sweep_at: MIN_SWEEP,
        }
    }

    /// Returns the resource that a column counts.
    pub fn kind(&self, column: u32) -> &ColumnKind {
        &self.kinds[column as usize]
    }

    /// Extended resources that any node has or any pod requests.
    pub fn extended(&self) -> impl Iterator<Item = (&Arc<str>, u32)> {
        self.by_kind.iter().filter_map(|(kind, column)| match kind {
            ColumnKind::Extended(name) => Some((name, *column)),
            _ => None,
        })
    }

    /// Returns the column of an extended resource that any node has or any pod requests.
    pub fn find_extended(&self, name: &Arc<str>) -> Option<u32> {
        self.by_kind.get(&ColumnKind::Extended(name.clone())).copied()
    }

    /// Returns the checked amounts of a demand that devices can provide.
    pub fn device_backed(&self, demand: &PodDemand, template: &PodTemplate, profile: &Profile) -> Box<[ColumnAmount]> {
        let on = |filter| profile.filters.contains(filter);
        if !on(Filter::DynamicResources) || !on(Filter::NodeResourcesFit) {
            return Box::default();
        }
        let names = template.device_backed.iter().map(|resource| &resource.name).filter(|name| !profile.ignores(name));
        let columns = names.filter_map(|name| self.find_extended(name));
        columns.filter_map(|column| demand.amounts.iter().find(|take| take.column == column)).copied().collect()
    }

    /// Splits a demand if the profile disables capacity checks for some resources, or devices can provide some.
    pub fn split(&self, demand: &PodDemand, profile: &Profile, device_backed: &[ColumnAmount]) -> Option<SplitDemand> {
        let on = |filter| profile.filters.contains(filter);
        let resources = on(Filter::NodeResourcesFit);
        let ports = on(Filter::NodePorts);
        let ignores_none = profile.ignored_resources.is_empty() && profile.ignored_groups.is_empty();
        if resources && ports && ignores_none && device_backed.is_empty() {
            return None;
        }
        let checked = |take: &ColumnAmount| match self.kind(take.column) {
            ColumnKind::Port(..) | ColumnKind::PortAt(..) => ports,
            ColumnKind::Extended(name) => resources && !profile.ignores(name) && !device_backed.contains(take),
            ColumnKind::Fixed | ColumnKind::Vacant => resources,
        };
        let (checked, free): (Vec<ColumnAmount>, Vec<ColumnAmount>) =
            demand.amounts.iter().partition(|take| checked(take));
        Some((checked.into(), free.into()))
    }

    /// Returns the default capacity of a column on a new node. `None` for an unused column.
    pub fn default_capacity(&self, column: u32) -> Option<i64> {
        let kind = self.kind(column);
        (*kind != ColumnKind::Vacant).then(|| kind.default_capacity())
    }

    /// Returns the column of a resource and adds a reference.
    pub fn acquire(&mut self, ledger: &mut ResourceLedger, kind: ColumnKind) -> u32 {
        if let Some(&column) = self.by_kind.get(&kind) {
            self.references[column as usize] += 1;
            return column;
        }
        let reused = self.free_columns.pop();
        let column = ledger.add_column(reused, kind.default_capacity());
        if reused.is_some() {
            self.kinds[column as usize] = kind.clone();
            self.references[column as usize] = 1;
        } else {
            self.kinds.push(kind.clone());
            self.references.push(1);
        }
        self.by_kind.insert(kind, column);
        column
    }

    /// Removes a reference. The last one frees the column.
    pub fn release(&mut self, ledger: &mut ResourceLedger, column: u32) {
        let references = &mut self.references[column as usize];
        *references -= 1;
        if *references == 0 {
            let kind = std::mem::replace(&mut self.kinds[column as usize], ColumnKind::Vacant);
            self.by_kind.remove(&kind);
            self.free_columns.push(column);
            ledger.free_column(column);
        }
    }

    /// Returns the demand for these requests and ports.
    pub fn demand(
        &mut self,
        ledger: &mut ResourceLedger,
        requests: &PodRequests,
        ports: &[HostPort],
    ) -> Arc<PodDemand> {
        if self.demand_count >= self.sweep_at {
            self.remove_unused(ledger);
        }
        let amount = |wanted: i64| wanted.clamp(0, MAX_AMOUNT);
        let resources = &requests.resources;
        let mut amounts = vec![ColumnAmount { column: PODS, amount: 1 }];
        for (column, wanted) in [
            (MILLI_CPU, resources.milli_cpu),
            (MEMORY, resources.memory),
            (EPHEMERAL_STORAGE, resources.ephemeral_storage),
        ] {
            amounts.push(ColumnAmount { column, amount: amount(wanted) });
        }
        for (name, wanted) in &resources.extended {
            let column = self.acquire(ledger, ColumnKind::Extended(name.clone()));
            amounts.push(ColumnAmount { column, amount: amount(*wanted) });
        }
        for (kind, amount) in port_kinds(ports) {
            amounts.push(ColumnAmount { column: self.acquire(ledger, kind), amount });
        }
        for take in amounts.extract_if(.., |take| take.amount <= 0).filter(|take| take.column >= FIXED) {
            self.release(ledger, take.column);
        }
        amounts.sort_unstable_by_key(|take| take.column);
        let demand = PodDemand {
            amounts,
            milli_cpu: amount(resources.milli_cpu),
            memory: amount(resources.memory),
            scored_milli_cpu: amount(requests.scored_milli_cpu),
            scored_memory: amount(requests.scored_memory),
        };
        let hash = BuildHasherDefault::<FxHasher>::default().hash_one(&demand);
        if let Some(known) = self.demands.get(&hash).and_then(|same| same.iter().find(|known| ***known == demand)) {
            let known = known.clone();
            for take in demand.amounts.iter().filter(|take| take.column >= FIXED) {
                self.release(ledger, take.column);
            }
            return known;
        }
        let demand = Arc::new(demand);
        self.demands.entry(hash).or_default().push(demand.clone());
        self.demand_count += 1;
        demand
    }

    /// Removes demands that no pod class uses.
    pub fn remove_unused(&mut self, ledger: &mut ResourceLedger) {
        let mut gone = Vec::new();
        self.demands.retain(|_, same| {
            for demand in same.extract_if(.., |demand| Arc::strong_count(demand) == 1) {
                gone.extend(demand.amounts.iter().map(|take| take.column).filter(|column| *column >= FIXED));
                self.demand_count -= 1;
            }
            !same.is_empty()
        });
        for column in gone {
            self.release(ledger, column);
        }
        self.sweep_at = (self.demand_count * 2).max(MIN_SWEEP);
    }
}

/// Returns the columns of host ports, each once, with the units that the pod takes.
fn port_kinds(ports: &[HostPort]) -> Vec<(ColumnKind, i64)> {
    let is_wildcard = |port: &HostPort| port.ip.is_empty() || &*port.ip == "0.0.0.0";
    let mut kinds: Vec<(ColumnKind, i64)> = Vec::new();
    let mut add = |kind: ColumnKind, amount: i64| match kinds.iter_mut().find(|(have, _)| *have == kind) {
        Some((_, have)) => *have = (*have + amount).min(PORT_UNITS),
        None => kinds.push((kind, amount)),
    };
    for port in ports.iter().filter(|port| is_wildcard(port)) {
        add(ColumnKind::Port(port.protocol, port.port), PORT_UNITS);
    }
    let mut specific: Vec<&HostPort> = ports.iter().filter(|port| !is_wildcard(port)).collect();
    specific.sort_unstable();
    specific.dedup();
    for port in specific {
        add(ColumnKind::Port(port.protocol, port.port), 1);
        add(ColumnKind::PortAt(port.protocol, port.port, port.ip.clone()), 1);
    }
    kinds
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pods::resources::Resources;

    fn port(port: u16, ip: &str) -> HostPort {
        HostPort { protocol: Protocol::Tcp, port, ip: ip.into() }
    }

    #[test]
    fn ports_conflict_as_their_addresses_overlap() {
        let mut ledger = ResourceLedger::default();
        let mut columns = ResourceColumns::new(&mut ledger);
        let mut demand = |ports: &[HostPort]| columns.demand(&mut ledger, &PodRequests::default(), ports);
        let [all, one, other] =
            [&[port(80, "")][..], &[port(80, "10.0.0.1")], &[port(80, "10.0.0.2")]].map(&mut demand);
        let both = demand(&[port(80, "0.0.0.0"), port(80, "10.0.0.1")]);
        let node = ledger.add_row(|column| columns.default_capacity(column).map(|own| own.max(100)));
        let ports_of = |demand: &PodDemand| -> Vec<ColumnAmount> {
            demand.amounts.iter().copied().filter(|take| take.column >= FIXED).collect()
        };
        assert!(ledger.claim(node, &ports_of(&one)));
        assert!(ledger.claim(node, &ports_of(&other)), "another address");
        assert!(!ledger.claim(node, &ports_of(&all)));
        ledger.release(node, &ports_of(&one));
        ledger.release(node, &ports_of(&other));
        assert!(ledger.claim(node, &ports_of(&both)), "a pod does not conflict with itself");
        assert!(!ledger.claim(node, &ports_of(&one)));
    }

    #[test]
    fn columns_go_with_the_last_demand() {
        let mut ledger = ResourceLedger::default();
        let mut columns = ResourceColumns::new(&mut ledger);
        ledger.add_row(|column| columns.default_capacity(column));
        let gpus = Resources { extended: vec![("gpu".into(), 1)], ..Resources::default() };
        let requests = PodRequests { resources: gpus, ..PodRequests::default() };
        let demand = columns.demand(&mut ledger, &requests, &[port(80, "")]);
        assert!(Arc::ptr_eq(&demand, &columns.demand(&mut ledger, &requests, &[port(80, "")])));
        drop(demand);
        columns.remove_unused(&mut ledger);
        assert_eq!(columns.free_columns.len(), 2);
        ledger.add_row(|column| columns.default_capacity(column));
        let again = columns.demand(&mut ledger, &requests, &[]);
        assert_eq!(ledger.capacity(again.amounts[1].column, crate::nodes::ledger::NodeId(1)), 0);
    }
}
