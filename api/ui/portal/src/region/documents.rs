//! Documents of the Resource Manager API, as far as the pages show them.

use kelson_objects::{List, Map, json_object};
use serde::Deserialize;

use crate::prices::NodeKind;
use crate::status::StatusLevel;
use crate::urls::{cluster_url, managed_url};

/// `{"value": [...]}`.
#[derive(Deserialize)]
pub struct Collection<T> {
    pub value: Vec<T>,
}

/// A subscription or a resource group.
#[json_object]
pub struct Scope {
    id: Option<String>,
}

/// A managed cluster.
#[json_object]
pub struct Cluster {
    id: String,
    name: String,
    location: String,
    sku: Sku,
    tags: Map<String>,
    properties: Properties,
}

#[json_object]
pub struct Sku {
    tier: String,
}

#[json_object]
pub struct Properties {
    provisioning_state: String,
    power_state: Power,
    current_kubernetes_version: String,
    kubernetes_version: String,
    agent_pool_profiles: List<Pool>,
}

#[json_object]
pub struct Power {
    code: String,
}

/// A node pool.
#[json_object]
pub struct Pool {
    name: String,
    count: u64,
    enable_auto_scaling: bool,
    min_count: Option<u64>,
    max_count: Option<u64>,
    vm_size: String,
    os_type: String,
    scale_set_priority: String,
    orchestrator_version: String,
    current_orchestrator_version: String,
    provisioning_state: String,
    upgrade_settings: UpgradeSettings,
}

#[json_object]
pub struct UpgradeSettings {
    max_surge: String,
}

impl Cluster {
    pub fn group(&self) -> &str {
        self.id().split('/').nth(4).unwrap_or_default()
    }

    pub fn is_stopped(&self) -> bool {
        self.properties().power_state().code() == "Stopped"
    }

    /// State in one word, with its level.
    pub fn state(&self) -> (StatusLevel, &str) {
        let state = self.properties().provisioning_state();
        match state {
            "Succeeded" if self.is_stopped() => (StatusLevel::Risk, "Stopped"),
            other => state_of(other, "Running"),
        }
    }

    pub fn pools(&self) -> &[Pool] {
        self.properties().agent_pool_profiles().as_slice()
    }

    pub fn nodes(&self) -> usize {
        if self.is_stopped() { 0 } else { self.pools().iter().map(|pool| pool.count() as usize).sum() }
    }

    /// Address of its own pages.
    pub fn url(&self) -> String {
        format!("{}/", cluster_url(self.group(), self.name()))
    }

    /// Address of the page with its pools.
    pub fn managed_url(&self) -> String {
        managed_url(self.group(), self.name())
    }
}

/// A provisioning state with its level. `fine` is the word for a success.
fn state_of<'a>(state: &'a str, fine: &'a str) -> (StatusLevel, &'a str) {
    match state {
        "Succeeded" => (StatusLevel::Fine, fine),
        "Failed" => (StatusLevel::Trouble, state),
        "Canceled" => (StatusLevel::Risk, "Paused"),
        _ => (StatusLevel::Progress, state),
    }
}

impl Pool {
    pub fn state(&self) -> (StatusLevel, &str) {
        state_of(self.provisioning_state(), "Ready")
    }

    /// The same pool with another number of nodes.
    pub fn with_count(&self, count: u64) -> Pool {
        let mut pool = self.clone();
        pool.set_count(count);
        pool
    }

    pub fn is_spot(&self) -> bool {
        self.scale_set_priority() == "Spot"
    }

    /// What its nodes cost depends on.
    pub fn kind<'a>(&'a self, location: &'a str) -> NodeKind<'a> {
        NodeKind {
            size: self.vm_size(),
            location,
            is_windows: self.os_type().eq_ignore_ascii_case("windows"),
            is_spot: self.is_spot(),
        }
    }
}

/// What a month costs.
#[json_object]
pub struct Invoice {
    lines: List<InvoiceLine>,
}

#[json_object]
pub struct InvoiceLine {
    resource_group: String,
    cluster: String,
    pool: String,
    tags: Map<String>,
    meter: String,
    seconds: u64,
    reserved_seconds: u64,
    cents: i64,
    is_priced: bool,
}

impl Invoice {
    pub fn cents(&self) -> i64 {
        self.lines().iter().map(InvoiceLine::cents).sum()
    }
}

/// The prediction of what a change leads to.
#[json_object]
pub struct Simulation {
    pods_without_node: u64,
    monthly_cost: CostChange,
}

#[json_object]
pub struct CostChange {
    now: String,
    then: String,
}

/// A long-running change of a cluster.
#[json_object]
pub struct Operation {
    name: String,
    status: String,
    start_time: String,
    end_time: String,
    error: OperationError,
    properties: OperationProperties,
}

#[json_object]
pub struct OperationError {
    message: String,
}

#[json_object]
pub struct OperationProperties {
    /// `Upgrade`, `Scale`, …
    kind: String,
    resource_group: String,
    cluster: String,
}

/// One limit of a location.
#[json_object]
pub struct Quota {
    current_value: u64,
    limit: u64,
    name: QuotaName,
}

#[json_object]
pub struct QuotaName {
    localized_value: String,
}

/// A VM of a pool.
#[json_object]
pub struct Machine {
    properties: MachineProperties,
}

#[json_object]
pub struct MachineProperties {
    kubernetes: MachineVersion,
}

#[json_object]
pub struct MachineVersion {
    current_orchestrator_version: String,
}

#[json_object]
pub struct UpgradeProfile {
    properties: UpgradeProperties,
}

#[json_object]
pub struct UpgradeProperties {
    control_plane_profile: ControlPlaneProfile,
}

#[json_object]
pub struct ControlPlaneProfile {
    upgrades: List<Upgrade>,
}

#[json_object]
pub struct Upgrade {
    kubernetes_version: String,
}

/// The answer to `listClusterUserCredential`.
#[json_object]
pub struct Credentials {
    kubeconfigs: List<Credential>,
}

#[json_object]
pub struct Credential {
    /// A kubeconfig in base64.
    value: String,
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
