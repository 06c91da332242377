//! The fields of the region's documents that commands read or set, named as in Azure's specification.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub(super) struct ManagedCluster {
    id: String,
    name: String,
    location: Value,
    properties: ManagedClusterProperties,
}

#[json_object]
pub(super) struct ManagedClusterProperties {
    kubernetes_version: String,
    provisioning_state: String,
    power_state: PowerState,
    upgrade_settings: Value,
    agent_pool_profiles: List<AgentPoolProfile>,
    public_network_access: String,
    #[json("privateFQDN")]
    private_fqdn: Option<String>,
    #[json("resourceUID")]
    resource_uid: Option<String>,
}

#[json_object]
pub(super) struct PowerState {
    code: String,
}

#[json_object]
pub(super) struct AgentPoolProfile {
    name: String,
    count: u64,
    min_count: u64,
    max_count: u64,
    enable_auto_scaling: bool,
    max_pods: u64,
    orchestrator_version: String,
}

#[json_object]
pub(super) struct ResourceList {
    value: List<ResourceReference>,
}

#[json_object]
pub(super) struct ResourceReference {
    id: String,
}

#[json_object]
pub(super) struct CredentialResults {
    kubeconfigs: List<CredentialResult>,
}

#[json_object]
pub(super) struct CredentialResult {
    value: Option<String>,
}

/// An error response has its `error` in the same place.
#[json_object]
pub(super) struct OperationStatusResult {
    status: Option<String>,
    error: ErrorDetail,
}

#[json_object]
pub(super) struct ErrorDetail {
    code: Option<String>,
    message: Option<String>,
}

#[json_object]
pub(super) struct TokenResponse {
    #[json("access_token")]
    access_token: Option<String>,
}

#[json_object]
pub(super) struct UploadResult {
    stored: bool,
}
