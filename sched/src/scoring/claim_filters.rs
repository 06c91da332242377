//! The filters and scores that depend on the volume claims and device claims of a pod. Rankings leave them out, so that
//! pods with a claim each can share one ranking.

use crate::devices::filter::DeviceFilter;
use crate::nodes::filter::amounts_on;
use crate::nodes::ledger::NodeId;
use crate::pods::class::PodClass;
use crate::state::ClusterState;
use crate::volumes::filter::VolumeFilter;

/// Outdated after any placement.
pub(crate) struct ClaimFilters {
    volumes: Option<VolumeFilter>,
    devices: Option<DeviceFilter>,
}

pub(crate) struct ClaimScores {
    /// Raw score of `DynamicResources`.
    pub devices: i64,
    /// Score of `VolumeBinding`.
    pub storage: i64,
}

impl ClaimFilters {
    pub fn new(state: &ClusterState, class: &PodClass) -> ClaimFilters {
        ClaimFilters { volumes: VolumeFilter::new(state, class), devices: DeviceFilter::new(state, class) }
    }

    pub fn of_devices(devices: DeviceFilter) -> ClaimFilters {
        ClaimFilters { volumes: None, devices: Some(devices) }
    }

    /// Whether the pod is rejected on all nodes.
    pub fn refuses(&self) -> bool {
        self.volumes.as_ref().and_then(VolumeFilter::refusal).is_some()
            || self.devices.as_ref().and_then(DeviceFilter::refusal).is_some()
    }

    /// Whether feasible nodes can differ in these scores.
    pub fn scores_vary(&self) -> bool {
        self.volumes.as_ref().is_some_and(VolumeFilter::scores_vary)
            || self.devices.as_ref().is_some_and(DeviceFilter::scores_vary)
    }

    /// Returns `None` if a filter rejects the node.
    pub fn scores(&self, state: &ClusterState, class: &PodClass, id: NodeId) -> Option<ClaimScores> {
        if !class.device_backed.is_empty() && !amounts_on(state, class, id).all(|take| state.ledger.has_room(id, take))
        {
            return None;
        }
        let storage = self.volumes.as_ref().map_or(Ok(None), |filter| filter.score(state, id)).ok()?;
        let devices = self.devices.as_ref().map_or(Ok(0), |filter| filter.score(state, id)).ok()?;
        Some(ClaimScores { devices, storage: storage.unwrap_or(0) })
    }
}
