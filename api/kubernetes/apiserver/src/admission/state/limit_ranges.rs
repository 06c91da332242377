//! The LimitRanges of the cluster, parsed.

use kelson_tree::{Map, Value};
use kelson_wire::kube::quota::ResourceList;
use rustc_hash::FxHashMap;

use crate::admission::amounts::resource_list;
use crate::cluster::ClusterState;

/// The LimitRanges of each namespace that has any.
pub type LimitRanges = FxHashMap<String, Vec<Vec<Limit>>>;

/// One entry of `spec.limits`.
pub struct Limit {
    pub kind: String,
    pub min: ResourceList,
    pub max: ResourceList,
    pub ratio: ResourceList,
    pub default: Map,
    pub default_request: Map,
}

impl Limit {
    pub fn parse(value: &Value) -> Limit {
        let map = |field: &str| value[field].as_object().cloned().unwrap_or_default();
        Limit {
            kind: value["type"].as_str().unwrap_or_default().to_string(),
            min: resource_list(value.get("min")),
            max: resource_list(value.get("max")),
            ratio: resource_list(value.get("maxLimitRequestRatio")),
            default: map("default"),
            default_request: map("defaultRequest"),
        }
    }
}

/// Reads all LimitRanges from the cache.
pub fn all(cluster: &ClusterState) -> LimitRanges {
    let mut ranges = LimitRanges::default();
    for entry in cluster.core.limit_ranges.storage.entries("") {
        let object: Value = entry.parse().unwrap_or_default();
        let limits = object["spec"]["limits"].as_array().into_iter().flatten().map(Limit::parse).collect();
        ranges.entry(entry.namespace().to_string()).or_default().push(limits);
    }
    ranges
}
