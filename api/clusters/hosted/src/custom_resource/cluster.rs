//! The region's documents, as far as the controller reads them.

use std::collections::{BTreeMap, BTreeSet};

use kelson_objects::null_default;
use serde::Deserialize;
use serde_json::Value;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ManagedCluster {
    pub name: String,
    pub e_tag: String,
    #[serde(deserialize_with = "null_default")]
    pub tags: BTreeMap<String, Value>,
    pub sku: ClusterSku,
    pub properties: ClusterProperties,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ClusterSku {
    pub tier: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ClusterProperties {
    #[serde(rename = "resourceUID")]
    pub resource_uid: String,
    pub provisioning_state: String,
    pub power_state: PowerState,
    pub current_kubernetes_version: String,
    pub agent_pool_profiles: Vec<AgentPool>,
}

#[derive(Default, Deserialize)]
pub(super) struct PowerState {
    pub code: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct AgentPool {
    pub name: String,
    pub e_tag: String,
    pub provisioning_state: String,
    pub current_orchestrator_version: String,
    pub mode: String,
    pub count: u64,
    pub min_count: Option<u64>,
    pub max_count: Option<u64>,
    pub vm_size: String,
    pub max_pods: Option<u64>,
    #[serde(deserialize_with = "null_default")]
    pub availability_zones: BTreeSet<String>,
    #[serde(deserialize_with = "null_default")]
    pub node_labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "null_default")]
    pub node_taints: BTreeSet<String>,
}

#[derive(Deserialize)]
pub(super) struct SleepPolicy {
    pub properties: SleepProperties,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SleepProperties {
    pub idle_timeout: Option<String>,
}

impl ManagedCluster {
    pub fn tag(&self, name: &str) -> &str {
        self.tags.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    pub fn pools(&self) -> &[AgentPool] {
        &self.properties.agent_pool_profiles
    }

    pub fn pool(&self, name: &str) -> Option<&AgentPool> {
        self.pools().iter().find(|pool| pool.name == name)
    }

    pub fn state(&self) -> &str {
        &self.properties.provisioning_state
    }

    /// Whether an operation on it or on one of its pools is in progress.
    pub fn is_busy(&self) -> bool {
        self.states().any(|state| !matches!(state, "Succeeded" | "Failed" | "Canceled"))
    }

    pub fn has_failed(&self) -> bool {
        self.states().any(|state| matches!(state, "Failed" | "Canceled"))
    }

    fn states(&self) -> impl Iterator<Item = &str> {
        self.pools().iter().map(|pool| pool.provisioning_state.as_str()).chain([self.state()])
    }
}
