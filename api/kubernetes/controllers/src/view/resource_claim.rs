//! ResourceClaims.

use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{ObjectMeta, Toleration};
use serde::{Deserialize, Serialize};

/// A ResourceClaim with its devices and consumers.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ResourceClaim {
    pub metadata: ObjectMeta,
    #[serde(deserialize_with = "null_default")]
    pub status: ClaimStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ClaimStatus {
    pub allocation: Option<Allocation>,
    #[serde(deserialize_with = "null_default")]
    pub reserved_for: Vec<Consumer>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Allocation {
    devices: AllocatedDevices,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct AllocatedDevices {
    #[serde(deserialize_with = "null_default")]
    results: Vec<AllocatedDevice>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AllocatedDevice {
    pub driver: String,
    pub pool: String,
    pub device: String,
    #[serde(deserialize_with = "null_default")]
    pub tolerations: Vec<Toleration>,
}

/// Object that uses a claim.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Consumer {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api_group: String,
    pub resource: String,
    pub name: String,
    pub uid: String,
}

impl ResourceClaim {
    /// Returns the allocated devices.
    pub(crate) fn devices(&self) -> &[AllocatedDevice] {
        self.status.allocation.as_ref().map_or(&[], |allocation| &allocation.devices.results)
    }
}
