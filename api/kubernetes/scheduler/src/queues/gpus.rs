//! GPUs among the devices of dynamic resource allocation. As in KAI, their classes and drivers have `gpu` in the name.
//! Amounts are in thousandths of a device.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_sched::{
    AllocationMode, CapacityAmount, DeviceRequest, DeviceSubRequest, NodeSelection, ResourceClaim, ResourceSlice,
};

pub const WHOLE: i128 = 1000;

pub fn is_gpu(name: &str) -> bool {
    name.contains("gpu")
}

/// What the size of a request depends on.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GpuSizes {
    /// Most devices of one node.
    per_node: i128,
    /// For each capacity, its smallest total. 0 if a device that cannot be shared has it.
    capacities: BTreeMap<Arc<str>, i64>,
}

impl GpuSizes {
    /// Also returns the GPUs by node. Those that belong to no single node have the empty name.
    pub fn of<'a>(slices: impl Iterator<Item = &'a ResourceSlice>) -> (GpuSizes, BTreeMap<Arc<str>, i128>) {
        let mut sizes = GpuSizes::default();
        let mut by_node = BTreeMap::new();
        for slice in slices.filter(|slice| is_gpu(&slice.driver)) {
            let node = if let NodeSelection::Node(name) = &slice.reach { name.clone() } else { "".into() };
            *by_node.entry(node).or_default() += WHOLE * slice.devices.len() as i128;
            for device in &slice.devices {
                for capacity in &device.consumable {
                    let smallest = sizes.capacities.entry(capacity.name.clone()).or_insert(i64::MAX);
                    *smallest = if device.is_shared { capacity.total.min(*smallest) } else { 0 };
                }
            }
        }
        sizes.per_node = by_node.values().copied().max().unwrap_or(0) / WHOLE;
        (sizes, by_node)
    }

    /// Returns the largest part of a device that some capacities are.
    fn part(&self, amounts: Option<&Vec<CapacityAmount>>) -> i128 {
        let part = |one: &CapacityAmount| {
            (WHOLE * i128::from(one.amount)).checked_div((*self.capacities.get(&one.name)?).into())
        };
        amounts.into_iter().flatten().map(|one| part(one).unwrap_or(WHOLE)).max().unwrap_or(WHOLE).clamp(1, WHOLE)
    }

    /// Returns the GPUs of a claim. Before its allocation, each request counts with its largest alternative.
    pub fn of_claim(&self, claim: &ResourceClaim) -> i128 {
        let of_choice = |request: &DeviceRequest, choice: &DeviceSubRequest| {
            let name = request.full_name(choice);
            let devices = match (&claim.allocation, choice.amount) {
                (_, AllocationMode::Exactly(count)) if request.choices.len() == 1 => count as i128,
                (Some(allocation), _) => allocation.devices.iter().filter(|one| one.request == name).count() as i128,
                (None, AllocationMode::Exactly(count)) => count as i128,
                (None, AllocationMode::All) => self.per_node,
            };
            devices * self.part(claim.capacities.get(&name))
        };
        let of_request = |request: &DeviceRequest| {
            let choices = request.choices.iter().filter(|choice| is_gpu(&choice.class) && !choice.admin);
            choices.map(|choice| of_choice(request, choice)).max()
        };
        claim.requests.iter().filter_map(of_request).sum()
    }
}
