//! Shapes: what packing knows of a pod. Pods with equal requests and node constraints have the same shape.

use std::hash::BuildHasher;
use std::sync::Arc;

use rustc_hash::FxBuildHasher;

use crate::devices::capacity::CapacityAmount;
use crate::devices::objects::{AllocationMode, PodResourceClaim};
use crate::nodes::ledger::NodeId;
use crate::packing::fragmentation::{GpuNeed, WHOLE};
use crate::packing::node_gpus::{self, GpuDevice};
use crate::packing::settings::PackingSettings;
use crate::pods::class::PodClass;
use crate::shared_gpus::share::ShareSize;
use crate::state::ClusterState;

/// One alternative of a device request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct DeviceChoice {
    /// Those of the device class and of the request.
    selectors: Vec<Arc<str>>,
    amount: AllocationMode,
    capacities: Vec<CapacityAmount>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PodShape {
    pub milli_cpu: i64,
    pub memory: i64,
    /// The extended resources that are GPUs.
    resources: Vec<(Arc<str>, i64)>,
    /// The part of each shared GPU, and their number.
    share: Option<(ShareSize, u16)>,
    /// The alternatives of each device request.
    requests: Vec<Vec<DeviceChoice>>,
    /// Hash of the node selector, affinity and tolerations of a pod that may need GPUs.
    constraints: u64,
}

impl PodShape {
    /// Returns `None` while a claim or its class does not exist. Allocated claims count only if `is_bound`.
    pub fn of(state: &ClusterState, settings: &PackingSettings, class: &PodClass, is_bound: bool) -> Option<PodShape> {
        let template = &class.template;
        let selectors_of = |class: &str| Some(state.devices.class(class)?.selectors.clone());
        let mut requests = Vec::new();
        for used in &template.claims {
            let (PodResourceClaim::Named(name) | PodResourceClaim::Generated { claim: name, .. }) = used else {
                return None;
            };
            let claim = state.devices.claim(&(template.namespace.clone(), name.clone()))?;
            for request in claim.requests.iter().filter(|_| is_bound || claim.allocation.is_none()) {
                let mut choices = Vec::new();
                for choice in request.choices.iter().filter(|choice| !choice.admin) {
                    let mut selectors = selectors_of(&choice.class)?;
                    selectors.extend_from_slice(&choice.selectors);
                    let capacities = claim.capacities.get(&request.full_name(choice)).cloned().unwrap_or_default();
                    choices.push(DeviceChoice { selectors, amount: choice.amount, capacities });
                }
                requests.push(choices);
            }
        }
        for resource in &template.device_backed {
            let count = resource.requests.iter().map(|(_, count)| *count).fold(0, usize::saturating_add);
            let selectors = selectors_of(&resource.class)?;
            requests.push(vec![DeviceChoice {
                selectors,
                amount: AllocationMode::Exactly(count),
                capacities: Vec::new(),
            }]);
        }

        let extended = template.requests.resources.extended.iter();
        let resources =
            extended.filter(|(name, count)| *count > 0 && settings.is_gpu_resource(name)).cloned().collect();
        let mut shape = PodShape {
            milli_cpu: class.demand.milli_cpu,
            memory: class.demand.memory,
            resources,
            share: class.gpu_share.as_ref().map(|share| (share.size, share.devices)),
            requests,
            constraints: 0,
        };
        if shape.may_need_gpus() {
            let constraints = (
                &template.node_name,
                &template.node_selector,
                &template.required,
                &template.tolerations,
                template.profile,
            );
            shape.constraints = FxBuildHasher.hash_one(constraints);
        }
        Some(shape)
    }

    pub fn may_need_gpus(&self) -> bool {
        !self.resources.is_empty() || self.share.is_some() || !self.requests.is_empty()
    }

    pub fn selectors(&self) -> impl Iterator<Item = &Arc<str>> {
        self.requests.iter().flatten().flat_map(|choice| &choice.selectors)
    }

    /// Returns the GPUs that the pod takes on a node. The first GPU stands for all of the node, and the largest share
    /// for all of the pod.
    pub fn need_on(&self, state: &ClusterState, settings: &PackingSettings, node: NodeId) -> GpuNeed {
        if let Some((size, count)) = self.share {
            let share = state.shared_gpus.thousandths_on(&state.ledger, node, size);
            return share.map(|share| GpuNeed { count, share }).unwrap_or_default();
        }
        let is_advertised =
            |name| state.columns.find_extended(name).is_some_and(|column| state.ledger.capacity(column, node) > 0);
        let advertised = self.resources.iter().filter(|(name, _)| is_advertised(name));
        let count = advertised.map(|(_, count)| *count).fold(0, i64::saturating_add);
        if count > 0 {
            return GpuNeed { count: count.try_into().unwrap_or(u16::MAX), share: WHOLE };
        }

        let mut need = GpuNeed::default();
        let gpus = if self.requests.is_empty() { Vec::new() } else { node_gpus::devices(state, settings, node) };
        for choices in &self.requests {
            if let Some(found) = choices.iter().find_map(|choice| choice.need_of(state, &gpus)) {
                need = GpuNeed { count: need.count.saturating_add(found.count), share: need.share.max(found.share) };
            }
        }
        need
    }
}

impl DeviceChoice {
    fn need_of(&self, state: &ClusterState, gpus: &[GpuDevice<'_>]) -> Option<GpuNeed> {
        let GpuDevice { row, driver, device } = gpus.first()?;
        let matches =
            |selector: &Arc<str>| state.devices.selectors.matches(selector, Some(*row), driver, device) == Ok(true);
        if !self.selectors.iter().all(matches) {
            return None;
        }
        let count = match self.amount {
            AllocationMode::Exactly(count) => count,
            AllocationMode::All => gpus.len(),
        };
        Some(GpuNeed { count: count.try_into().ok()?, share: device.thousandths(&self.capacities)? })
    }
}
