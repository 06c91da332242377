//! Reservations: capacity that is paid for in advance, and matched to running VMs hour by hour.
//!
//! Rules: "How a reservation discount is applied" and "VM size flexibility with Reserved VM Instances" of the Azure
//! documentation.

use std::cmp::Reverse;

use kelson_common::sort;
use serde::{Deserialize, Serialize};

use super::ledger::{Lifetime, Owner, Resource};
use super::period::{Period, Timestamp};
use crate::catalogue::{Catalogue, NanoUsd, Os, VmPrice, VmSize};

const HOUR: Timestamp = 3600;

/// For how long a reservation is bought.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    #[serde(rename = "P1Y")]
    OneYear,
    #[serde(rename = "P3Y")]
    ThreeYears,
}

impl Term {
    fn seconds(self) -> Timestamp {
        let hours = if self == Term::OneYear { 8_760 } else { 26_280 };
        hours * HOUR
    }

    /// The price of an hour with this term.
    pub fn price(self, price: &VmPrice) -> Option<NanoUsd> {
        if self == Term::OneYear { price.reserved_1y } else { price.reserved_3y }
    }
}

/// Which VMs a reservation may cover. Narrow scopes are matched first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "type")]
pub enum Scope {
    ResourceGroup { subscription: String, name: String },
    Subscription { id: String },
    Shared,
}

impl Scope {
    fn covers(&self, owner: &Owner) -> bool {
        match self {
            Scope::ResourceGroup { subscription, name } => {
                subscription.eq_ignore_ascii_case(&owner.subscription)
                    && name.eq_ignore_ascii_case(&owner.resource_group)
            }
            Scope::Subscription { id } => id.eq_ignore_ascii_case(&owner.subscription),
            Scope::Shared => true,
        }
    }
}

/// A purchase of VM hours of one size in one region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reservation {
    pub id: String,
    pub size: String,
    pub region: String,
    pub quantity: u32,
    pub term: Term,
    pub scope: Scope,
    pub begin: Timestamp,
    /// Whether a new term follows each term.
    pub renews: bool,
}

impl Reservation {
    /// When it is paid for, within a period.
    pub fn within(&self, period: &Period) -> Period {
        period.overlap(self.begin, if self.renews { Timestamp::MAX } else { self.begin + self.term.seconds() })
    }
}

/// A VM that a reservation may cover, and how much of it is covered.
struct Vm<'a> {
    lifetime: &'a Lifetime,
    size: &'a VmSize,
    used: Period,
    /// Seconds of the current hour that no reservation covers yet.
    uncovered: u64,
    covered: u64,
}

/// What reservations covered in a period.
pub struct Coverage {
    /// Covered seconds of each lifetime, in the order of the input.
    pub covered: Vec<u64>,
    /// For each reservation, the used share of its capacity in ten-thousandths.
    pub used: Vec<u32>,
}

/// Matches reservations to VMs, each clock hour anew. What a reservation does not use in an hour is lost. It covers
/// whole seconds: the rest of a second that a size ratio leaves is not covered.
pub fn cover(
    catalogue: &Catalogue,
    lifetimes: &[(&Lifetime, Period)],
    reservations: &[Reservation],
    period: &Period,
) -> Coverage {
    let mut vms: Vec<Option<Vm>> =
        lifetimes.iter().map(|(lifetime, used)| candidate(catalogue, lifetime, *used)).collect();
    let mut order: Vec<usize> = (0..reservations.len()).collect();
    sort::by_key(&mut order, |at| (&reservations[*at].scope, &reservations[*at].id));
    let ranks: Vec<Vec<Option<u32>>> = reservations.iter().map(|one| ranks(catalogue, one, &vms)).collect();
    let mut used = vec![(0, 0); reservations.len()];
    // VMs that are still to come, the next one last, and those of the current hour.
    let mut coming: Vec<usize> = (0..vms.len()).filter(|at| ranks.iter().any(|ranks| ranks[*at].is_some())).collect();
    sort::by_key(&mut coming, |at| Reverse(lifetimes[*at].1.from));
    let mut current: Vec<usize> = Vec::new();
    let mut from = period.from.div_euclid(HOUR) * HOUR;
    while from < period.to && !reservations.is_empty() {
        let hour = period.overlap(from, from + HOUR);
        current.retain(|at| lifetimes[*at].1.to > hour.from);
        while let Some(at) = coming.pop_if(|at| lifetimes[*at].1.from < hour.to) {
            current.push(at);
        }
        for at in &current {
            if let Some(vm) = &mut vms[*at] {
                vm.uncovered = vm.used.overlap(hour.from, hour.to).seconds();
            }
        }
        for &at in &order {
            let Some(size) = catalogue.size(&reservations[at].size) else { continue };
            let seconds = reservations[at].within(&hour).seconds() * u64::from(reservations[at].quantity);
            let capacity = seconds * weight(size);
            let mut fitting: Vec<(u32, usize)> = current.iter().filter_map(|vm| Some((ranks[at][*vm]?, *vm))).collect();
            fitting.sort_unstable();
            let left = fill(capacity, fitting.into_iter().map(|(_, vm)| vm), &mut vms);
            used[at] = (used[at].0 + u128::from(capacity - left), used[at].1 + u128::from(capacity));
        }
        from += HOUR;
    }
    let share = |(used, capacity): (u128, u128)| u32::try_from(used * 10_000 / capacity.max(1)).unwrap_or(10_000);
    Coverage {
        covered: vms.iter().map(|vm| vm.as_ref().map_or(0, |vm| vm.covered)).collect(),
        used: used.into_iter().map(share).collect(),
    }
}

/// Weight of a size in hundredths of its group's smallest size.
fn weight(size: &VmSize) -> u64 {
    u64::from(size.ratio.unwrap_or(100))
}

fn candidate<'a>(catalogue: &'a Catalogue, lifetime: &'a Lifetime, used: Period) -> Option<Vm<'a>> {
    let Resource::Vm { size, is_spot: false, .. } = &lifetime.resource else { return None };
    Some(Vm { lifetime, size: catalogue.size(size)?, used, uncovered: 0, covered: 0 })
}

/// The place of each VM in the order in which a reservation covers them, `None` for those that it may not cover: its
/// own size first, then the larger ones of the group, then the older ones.
fn ranks(catalogue: &Catalogue, reservation: &Reservation, vms: &[Option<Vm>]) -> Vec<Option<u32>> {
    let mut ranks = vec![None; vms.len()];
    let Some(size) = catalogue.size(&reservation.size) else { return ranks };
    let region = crate::catalogue::normalize_region(&reservation.region);
    let fits = |vm: &Vm| {
        let is_flexible = size.ratio.is_some() && vm.size.ratio.is_some() && vm.size.family == size.family;
        (vm.size.name == size.name || is_flexible)
            && crate::catalogue::normalize_region(&vm.lifetime.region) == region
            && reservation.scope.covers(&vm.lifetime.owner)
    };
    let mut found: Vec<(usize, &Vm)> =
        vms.iter().enumerate().filter_map(|(at, vm)| Some((at, vm.as_ref().filter(|vm| fits(vm))?))).collect();
    sort::by_key(&mut found, |(_, vm)| {
        (vm.size.name != size.name, Reverse(weight(vm.size)), vm.lifetime.begin, vm.lifetime.id.as_str())
    });
    for (rank, (at, _)) in (0..).zip(found) {
        ranks[at] = Some(rank);
    }
    ranks
}

/// Covers VMs in this order with a capacity in weighted seconds, and returns what is left of it.
fn fill(mut capacity: u64, order: impl Iterator<Item = usize>, vms: &mut [Option<Vm>]) -> u64 {
    for at in order {
        if capacity == 0 {
            break;
        }
        let Some(vm) = &mut vms[at] else { continue };
        let seconds = vm.uncovered.min(capacity / weight(vm.size));
        vm.uncovered -= seconds;
        vm.covered += seconds;
        capacity -= seconds * weight(vm.size);
    }
    capacity
}

/// Licence of a covered VM, per hour: a reservation pays for the hardware alone.
pub fn licence(catalogue: &Catalogue, size: &str, region: &str, os: Os) -> NanoUsd {
    let price = |os| catalogue.price(size, region, os).map_or(0, |price| price.on_demand);
    if os == Os::Windows { (price(Os::Windows) - price(Os::Linux)).max(0) } else { 0 }
}
