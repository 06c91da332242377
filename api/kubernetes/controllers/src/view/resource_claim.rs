//! ResourceClaims.

use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{Gvr, ObjectMeta, Toleration};
use serde::Serialize;

/// A ResourceClaim with its devices and consumers.
#[json_view]
pub(crate) struct ResourceClaim {
    pub metadata: ObjectMeta,
    #[serde(deserialize_with = "null_default")]
    pub status: ClaimStatus,
}

#[json_view]
pub(crate) struct ClaimStatus {
    pub allocation: Option<Allocation>,
    pub reserved_for: Vec<Consumer>,
}

#[json_view]
pub(crate) struct Allocation {
    devices: AllocatedDevices,
}

#[json_view]
struct AllocatedDevices {
    results: Vec<AllocatedDevice>,
}

#[json_view]
pub(crate) struct AllocatedDevice {
    pub driver: String,
    pub pool: String,
    pub device: String,
    pub tolerations: Vec<Toleration>,
}

/// Object that uses a claim.
#[json_view]
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Consumer {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api_group: String,
    pub resource: String,
    pub name: String,
    pub uid: String,
}

impl Consumer {
    pub(crate) fn is_group(&self) -> bool {
        self.api_group == Gvr::POD_GROUPS.group && self.resource == Gvr::POD_GROUPS.resource
    }
}

impl ResourceClaim {
    /// Returns the allocated devices.
    pub(crate) fn devices(&self) -> &[AllocatedDevice] {
        self.status.allocation.as_ref().map_or(&[], |allocation| &allocation.devices.results)
    }
}
