//! The messages of `k8s.io/kube-scheduler/extender/v1`.
//!
//! Go matches names without regard to case, and older extenders rely on that, so responses have aliases.

use std::collections::BTreeMap;

use kelson_wire::kube::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::convert::keyed;

/// A node with its whole text.
pub struct WholeNode {
    meta: ObjectMeta,
    pub text: Box<RawValue>,
}

impl From<Box<RawValue>> for WholeNode {
    fn from(text: Box<RawValue>) -> WholeNode {
        WholeNode { meta: serde_json::from_str::<Named>(text.get()).unwrap_or_default().metadata, text }
    }
}

keyed!(WholeNode from Box<RawValue>);

#[derive(Default, Deserialize)]
pub struct Named {
    pub metadata: ObjectMeta,
}

#[derive(Serialize, Deserialize)]
pub struct NodeList<T> {
    #[serde(alias = "Items")]
    pub items: Option<Vec<T>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeArguments<'a> {
    pub pod: &'a RawValue,
    pub nodes: Option<NodeList<&'a RawValue>>,
    pub node_names: Option<Vec<&'a str>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FilterResult {
    #[serde(alias = "nodes")]
    pub nodes: Option<NodeList<Named>>,
    #[serde(alias = "nodeNames", alias = "nodenames")]
    pub node_names: Option<Vec<String>>,
    #[serde(alias = "failedNodes", alias = "failednodes")]
    pub failed_nodes: Option<BTreeMap<String, String>>,
    #[serde(alias = "failedAndUnresolvableNodes", alias = "failedandunresolvablenodes")]
    pub failed_and_unresolvable_nodes: Option<BTreeMap<String, String>>,
    #[serde(alias = "error")]
    pub error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostPriority {
    #[serde(alias = "host")]
    pub host: String,
    #[serde(alias = "score")]
    pub score: i64,
}

#[derive(Serialize, Deserialize)]
pub struct Victims<T> {
    #[serde(rename = "Pods", alias = "pods")]
    pub pods: Option<Vec<T>>,
    #[serde(rename = "NumPDBViolations", alias = "numPDBViolations", alias = "numpdbviolations", default)]
    pub violations: usize,
}

#[derive(Serialize, Deserialize)]
pub struct MetaPod {
    #[serde(rename = "UID", alias = "uid")]
    pub uid: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PreemptionArguments<'a> {
    pub pod: &'a RawValue,
    pub node_name_to_victims: Option<BTreeMap<&'a str, Victims<Box<RawValue>>>>,
    pub node_name_to_meta_victims: Option<BTreeMap<&'a str, Victims<MetaPod>>>,
}

#[derive(Default, Deserialize)]
pub struct PreemptionResult {
    #[serde(rename = "NodeNameToMetaVictims", alias = "nodeNameToMetaVictims", alias = "nodenametometavictims")]
    pub victims: Option<BTreeMap<String, Victims<MetaPod>>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BindingArguments<'a> {
    pub pod_name: &'a str,
    pub pod_namespace: &'a str,
    #[serde(rename = "PodUID")]
    pub pod_uid: &'a str,
    pub node: &'a str,
}

#[derive(Default, Deserialize)]
pub struct BindingResponse {
    #[serde(rename = "Error", alias = "error")]
    pub error: Option<String>,
}
