//! Reference implementation of `GPUPacking` for whole GPUs. The forecast is an input, like the profile.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_sched::{AllocationMode, NodeSpec, PackingForecast, PackingSettings, PodTemplate, SelectorLanguage};

use super::Naive;
use crate::gear::Words;

const GPU: &str = "example.com/gpu";

#[derive(Clone, Copy)]
struct Room {
    milli_cpu: i64,
    memory: i64,
    gpus: i64,
}

/// The loss, whether the pod takes GPUs, and the free GPUs of the node. Less is better.
type Cost = (i64, bool, i64);

impl Naive {
    /// Returns the total score of each feasible node.
    pub fn packed_totals(&self, pod: &PodTemplate, forecast: &PackingForecast) -> BTreeMap<Arc<str>, i64> {
        let scores = self.scores(pod);
        let feasible = self.nodes.iter().filter(|node| scores.contains_key(&node.name));
        let costs: Vec<(&NodeSpec, Option<Cost>)> =
            feasible.map(|node| (node, self.cost(pod, node, forecast))).collect();
        let best = costs.iter().map(|(_, cost)| cost.unwrap_or_default()).min().unwrap_or_default();
        let worst = costs.iter().map(|(_, cost)| cost.unwrap_or_default().0).max().unwrap_or(0);
        let step = 49.0 / (worst - best.0).max(1) as f64;

        let weights = self.profile(pod).weights;
        let mut totals = BTreeMap::new();
        for (node, cost) in costs {
            let mut others = scores[&node.name];
            if cost.is_some() {
                (others.fit, others.balanced_allocation) = (0, 0);
                others.topology_spread *= i64::from(!pod.spread_defaulted);
            }
            let cost = cost.unwrap_or_default();
            let packing = if cost == best { 100 } else { 50 - ((cost.0 - best.0) as f64 * step) as i64 };
            totals.insert(node.name.clone(), others.total(&weights) + PackingSettings::default().weight * packing);
        }
        totals
    }

    /// `None` for a node without GPUs.
    fn cost(&self, pod: &PodTemplate, node: &NodeSpec, forecast: &PackingForecast) -> Option<Cost> {
        let before = self.room_for_gpus(node)?;
        let gpus = self.gpus_on(pod, node);
        let after = Room {
            milli_cpu: (before.milli_cpu - pod.requests.resources.milli_cpu).max(0),
            memory: (before.memory - pod.requests.resources.memory).max(0),
            gpus: (before.gpus - gpus).max(0),
        };
        let need = |expected: &PodTemplate| {
            let has_features = expected.features.iter().all(|feature| node.features.contains(feature));
            if has_features && self.bar(expected, node).is_empty() { self.gpus_on(expected, node) } else { 0 }
        };
        let needs: Vec<i64> = forecast.pods.iter().map(|(expected, _)| need(expected)).collect();
        let loss = worth(before, forecast, &needs) - worth(after, forecast, &needs);
        Some((loss.round() as i64, gpus > 0, before.gpus))
    }

    fn room_for_gpus(&self, node: &NodeSpec) -> Option<Room> {
        let has = &node.allocatable;
        let devices = self.gear.slices.get(&node.name).map_or(&[][..], |slice| &slice.devices[..]);
        if has.extended(GPU) == 0 && devices.is_empty() {
            return None;
        }
        let allocations = self.pods.values().flat_map(|held| &held.devices);
        let taken: Vec<_> = allocations.flat_map(|(_, one)| &one.devices).filter(|one| one.pool == node.name).collect();
        let idle = devices.iter().filter(|device| taken.iter().all(|one| one.device != device.name)).count() as i64;
        Some(Room {
            milli_cpu: (has.milli_cpu - self.sum(node, |pod| pod.requests.resources.milli_cpu)).max(0),
            memory: (has.memory - self.sum(node, |pod| pod.requests.resources.memory)).max(0),
            gpus: (has.extended(GPU) - self.sum(node, |pod| pod.requests.resources.extended(GPU))).max(0) + idle,
        })
    }

    /// Returns the GPUs that a pod would take on a node, whose devices are alike.
    fn gpus_on(&self, pod: &PodTemplate, node: &NodeSpec) -> i64 {
        let Some(slice) = self.gear.slices.get(&node.name) else {
            return if node.allocatable.extended(GPU) > 0 { pod.requests.resources.extended(GPU) } else { 0 };
        };
        let is_met = |selector: &Arc<str>| {
            Words.compile(selector).unwrap().matches(&slice.driver, &slice.devices[0]) == Ok(true)
        };
        let mut gpus = 0;
        for request in self.claims_of(pod).into_iter().flat_map(|(_, claim)| &claim.requests) {
            let choice = request.choices.iter().find(|choice| choice.selectors.iter().all(is_met));
            gpus += choice.map_or(0, |choice| match choice.amount {
                AllocationMode::Exactly(count) => count as i64,
                AllocationMode::All => slice.devices.len() as i64,
            });
        }
        gpus
    }
}

/// Returns the thousandths of GPUs that the next pod could use, less half of those that lack CPU or memory.
fn worth(room: Room, forecast: &PackingForecast, needs: &[i64]) -> f64 {
    let free = 1000.0 * room.gpus as f64;
    let mut usable = 0.0;
    for ((pod, weight), need) in forecast.pods.iter().zip(needs) {
        let asks = &pod.requests.resources;
        if (1..=room.gpus).contains(need) && asks.milli_cpu <= room.milli_cpu && asks.memory <= room.memory {
            usable += weight * free;
        }
    }
    let served = |amount: i64, per_gpu: f64| if per_gpu > 0.0 { amount as f64 / per_gpu } else { f64::INFINITY };
    let served = served(room.milli_cpu, forecast.milli_cpu_per_gpu).min(served(room.memory, forecast.memory_per_gpu));
    usable - 0.5 * (free - 1.1 * served).max(0.0)
}
