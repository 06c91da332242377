//! The documents of Azure's Resource Manager API that several crates use, named as in Azure's specification.
//! Invoices and simulations are additions of Kelson.

use serde_json::Value;

use crate::{List, Map, json_object};

#[json_object]
pub struct ResourceReference {
    id: Option<String>,
}

#[json_object]
pub struct ManagedClusterProperties {
    provisioning_state: String,
    power_state: PowerState,
    current_kubernetes_version: String,
    kubernetes_version: String,
    agent_pool_profiles: List<AgentPoolProfile>,
    upgrade_settings: Value,
    public_network_access: String,
    #[json("privateFQDN")]
    private_fqdn: Option<String>,
    #[json("resourceUID")]
    resource_uid: Option<String>,
}

#[json_object]
pub struct PowerState {
    code: String,
}

/// A node pool.
#[json_object]
pub struct AgentPoolProfile {
    name: String,
    count: u64,
    enable_auto_scaling: bool,
    min_count: Option<u64>,
    max_count: Option<u64>,
    max_pods: u64,
    vm_size: String,
    os_type: String,
    scale_set_priority: String,
    orchestrator_version: String,
    current_orchestrator_version: String,
    provisioning_state: String,
    upgrade_settings: AgentPoolUpgradeSettings,
}

#[json_object]
pub struct AgentPoolUpgradeSettings {
    max_surge: String,
}

impl AgentPoolProfile {
    /// The same pool with another number of nodes.
    pub fn with_count(&self, count: u64) -> AgentPoolProfile {
        let mut pool = self.clone();
        pool.set_count(count);
        pool
    }

    pub fn is_spot(&self) -> bool {
        self.scale_set_priority() == "Spot"
    }
}

/// A long-running change of a cluster. An error response has its `error` in the same place.
#[json_object]
pub struct OperationStatusResult {
    name: String,
    resource_id: String,
    status: Option<String>,
    percent_complete: u64,
    start_time: String,
    end_time: String,
    error: ErrorDetail,
    properties: OperationProperties,
}

#[json_object]
pub struct ErrorDetail {
    code: Option<String>,
    message: Option<String>,
}

#[json_object]
pub struct OperationProperties {
    /// `Upgrade`, `Scale`, …
    kind: String,
    resource_group: String,
    cluster: String,
}

/// The answer to `listClusterUserCredential`.
#[json_object]
pub struct CredentialResults {
    kubeconfigs: List<CredentialResult>,
}

#[json_object]
pub struct CredentialResult {
    /// A kubeconfig in base64.
    value: Option<String>,
}

/// The answer of the OAuth 2.0 token endpoint.
#[json_object]
pub struct TokenResponse {
    #[json("access_token")]
    access_token: Option<String>,
    #[json("refresh_token")]
    refresh_token: Option<String>,
    /// Seconds.
    #[json("expires_in")]
    expires_in: u64,
    #[json("error_description")]
    error_description: Option<String>,
}

/// What a month costs.
#[json_object]
pub struct Invoice {
    lines: List<InvoiceLine>,
    total: String,
}

#[json_object]
pub struct InvoiceLine {
    resource_group: String,
    cluster: String,
    pool: String,
    tags: Map<String>,
    meter: String,
    seconds: f64,
    reserved_seconds: u64,
    cents: i64,
    is_priced: Option<bool>,
}

impl Invoice {
    pub fn cents(&self) -> i64 {
        self.lines().iter().map(InvoiceLine::cents).sum()
    }
}

/// The prediction of what a change leads to.
#[json_object]
pub struct Simulation {
    pools: List<SimulatedPool>,
    monthly_cost: Change,
    pods_without_node: u64,
}

/// A request has the count and the size, and a prediction all but the count.
#[json_object]
pub struct SimulatedPool {
    name: String,
    count: u64,
    vm_size: String,
    nodes: Change,
    monthly_cost: Change,
}

/// A number or a text, before and after.
#[json_object]
pub struct Change {
    now: Value,
    then: Value,
}
