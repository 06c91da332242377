//! GPUs among the devices of dynamic resource allocation. As in KAI, their drivers have `gpu` in the name.
//! Amounts are in thousandths of a device.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelson_sched::{
    AllocationMode, CapacityAmount, DeviceCapacity, DeviceRequest, DeviceSubRequest, NodeSelection, ResourceClaim,
};
use rustc_hash::FxHashSet;

use crate::devices::DeviceObjects;

pub const WHOLE: i128 = 1000;

fn is_gpu(name: &str) -> bool {
    name.contains("gpu")
}

/// What the size of a request depends on.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GpuSizes {
    /// Most devices of one node.
    per_node: i128,
    /// The distinct capacities of the devices that can be shared, and of the others.
    shared: FxHashSet<Vec<DeviceCapacity>>,
    exclusive: FxHashSet<Vec<DeviceCapacity>>,
    /// The DeviceClasses that select a driver of GPUs, or any device.
    classes: BTreeSet<Arc<str>>,
    /// No node or DeviceClass offers GPUs as such, so there is no quota of them to get around. As in KAI, the classes
    /// then stand for other devices, whatever the driver is.
    has_no_gpus: bool,
}

impl GpuSizes {
    /// Also returns the GPUs by node. Those that belong to no single node have the empty name.
    /// `has_gpu_nodes` says whether a node has GPUs as an extended resource.
    pub fn of(devices: &DeviceObjects, has_gpu_nodes: bool) -> (GpuSizes, BTreeMap<Arc<str>, i128>) {
        let mut sizes = GpuSizes::default();
        let mut by_node = BTreeMap::new();
        let mut drivers = BTreeSet::new();
        for slice in devices.slices.values().map(|view| &view.slice).filter(|slice| is_gpu(&slice.driver)) {
            let node = if let NodeSelection::Node(name) = &slice.reach { name.clone() } else { "".into() };
            *by_node.entry(node).or_default() += WHOLE * slice.devices.len() as i128;
            drivers.insert(&*slice.driver);
            for device in &slice.devices {
                let known = if device.is_shared { &mut sizes.shared } else { &mut sizes.exclusive };
                if !known.contains(&device.consumable) {
                    known.insert(device.consumable.clone());
                }
            }
        }
        sizes.per_node = by_node.values().copied().max().unwrap_or(0) / WHOLE;
        let are_generic = devices.classes.iter().all(|(name, view)| !is_gpu(name) && view.class.selectors.is_empty());
        sizes.has_no_gpus = !has_gpu_nodes && !devices.classes.is_empty() && are_generic;
        for (name, view) in devices.classes.iter().filter(|_| !sizes.has_no_gpus) {
            let selectors = &view.class.selectors;
            let may_select = |driver: &&str| selectors.is_empty() || selectors.iter().any(|one| one.contains(*driver));
            sizes.classes.extend(drivers.iter().any(may_select).then(|| name.clone()));
        }
        (sizes, by_node)
    }

    /// Whether a request for a DeviceClass may get GPUs.
    pub fn has_class(&self, class: &str) -> bool {
        is_gpu(class) || self.classes.contains(class)
    }

    /// Returns the largest part of a device that a request for some capacities can take. A device's policy rounds the
    /// amounts up, and has defaults for the other capacities.
    fn part(&self, amounts: Option<&Vec<CapacityAmount>>) -> i128 {
        let Some(amounts) = amounts.filter(|amounts| !amounts.is_empty()) else { return WHOLE };
        let part = |capacities: &Vec<DeviceCapacity>| DeviceCapacity::part_taken(capacities, amounts);
        if self.exclusive.iter().any(|capacities| part(capacities).is_some()) {
            return WHOLE;
        }
        self.shared.iter().filter_map(part).max().map_or(WHOLE, |part| part.max(1).into())
    }

    /// Returns the GPUs of a claim. Before its allocation, each request counts with its largest alternative.
    pub fn of_claim(&self, claim: &ResourceClaim) -> i128 {
        let of_choice = |request: &DeviceRequest, choice: &DeviceSubRequest| {
            let name = request.full_name(choice);
            let is_named = is_gpu(&choice.class);
            let devices = match (&claim.allocation, choice.amount) {
                (_, AllocationMode::Exactly(count)) if is_named && request.choices.len() == 1 => count as i128,
                (Some(allocation), _) => {
                    let own = allocation.devices.iter().filter(|one| one.request == name);
                    own.filter(|one| is_named || !self.has_no_gpus && is_gpu(&one.driver)).count() as i128
                }
                (None, _) if !self.has_class(&choice.class) => 0,
                (None, AllocationMode::Exactly(count)) => count as i128,
                (None, AllocationMode::All) => self.per_node,
            };
            devices * self.part(claim.capacities.get(&name))
        };
        let of_request = |request: &DeviceRequest| {
            request.choices.iter().filter(|choice| !choice.admin).map(|choice| of_choice(request, choice)).max()
        };
        claim.requests.iter().filter_map(of_request).sum()
    }
}
