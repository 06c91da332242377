//! The fields of Kelson's cluster file that a translation sets.

use std::collections::BTreeMap;

use kelson_managed::test_cluster::PoolProfile;
use serde::Serialize;
use serde_json::Value;

/// The values of each flag.
pub type Flags = BTreeMap<String, Vec<String>>;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TranslatedFile {
    pub kubernetes_version: Option<String>,
    pub tier: Option<&'static str>,
    pub feature_gates: BTreeMap<String, bool>,
    pub runtime_config: BTreeMap<String, String>,
    pub api_server_flags: Flags,
    pub controller_manager_flags: Flags,
    pub scheduler_flags: Flags,
    pub api_server_port: Option<i64>,
    pub pod_cidr: Option<String>,
    pub service_cidr: Option<String>,
    pub kube_proxy_mode: Option<String>,
    pub registry_mirrors: BTreeMap<String, Vec<String>>,
    pub pools: Vec<TranslatedPool>,
}

/// The pool of one node.
#[derive(Default, Serialize)]
pub struct TranslatedPool {
    pub name: String,
    pub nodes: u32,
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<String>,
    #[serde(rename = "maxPods")]
    pub max_pods: u32,
    #[serde(flatten)]
    pub profile: PoolProfile,
}

impl TranslatedFile {
    /// The file without the fields that are not set.
    pub fn to_value(&self) -> Value {
        let mut file = serde_json::json!(self);
        if let Value::Object(fields) = &mut file {
            fields.retain(|_, value| !value.is_null() && !value.as_object().is_some_and(|map| map.is_empty()));
        }
        file
    }
}
