//! The fields of Kelson's cluster file that a translation sets.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use kelson_clusters::test_cluster::{KindProfile, PoolProfile, StoreProfile};
use serde::Serialize;
use serde_json::{Map, Value};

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
    pub api_server_address: Option<Ipv4Addr>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_server_names: Vec<String>,
    pub store: Option<StoreProfile>,
    pub pod_cidr: Option<String>,
    pub service_cidr: Option<String>,
    /// `podCidr` and `serviceCidr` of a dual-stack cluster.
    pub ipv6: BTreeMap<&'static str, String>,
    pub network_policy: bool,
    pub world_writable_volumes: bool,
    pub kube_proxy_mode: Option<String>,
    pub kube_proxy_config: Map<String, Value>,
    pub registry_mirrors: BTreeMap<String, Vec<String>>,
    pub kind_cluster: KindProfile,
    pub pools: Vec<TranslatedPool>,
}

/// The pool of one node.
#[derive(Default, Serialize)]
pub struct TranslatedPool {
    pub name: String,
    pub nodes: u32,
    #[serde(rename = "vmSize")]
    pub vm_size: String,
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
