//! Services, EndpointSlices and Endpoints.

use kelson_wire::kube::ObjectMeta;
use kelson_wire::kube::meta::{StringMap, null_default};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::fields::Port;
use super::partial_object::digest;

/// A Service.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Service {
    pub metadata: ObjectMeta,
    pub spec: ServiceSpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ServiceSpec {
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(rename = "clusterIP")]
    pub cluster_ip: String,
    #[serde(deserialize_with = "null_default")]
    pub ip_families: Vec<String>,
    #[serde(deserialize_with = "null_default")]
    pub selector: StringMap,
    #[serde(deserialize_with = "null_default")]
    pub ports: Vec<ServicePort>,
    pub publish_not_ready_addresses: bool,
    pub traffic_distribution: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ServicePort {
    pub name: String,
    pub protocol: String,
    pub app_protocol: Option<String>,
    pub port: Port,
    /// Port number or name of a container port. The default is `port`.
    pub target_port: Value,
}

/// An EndpointSlice.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EndpointSlice {
    pub metadata: ObjectMeta,
    pub address_type: String,
    #[serde(deserialize_with = "null_default")]
    pub ports: Vec<EndpointPort>,
    #[serde(deserialize_with = "null_default")]
    pub endpoints: Vec<Endpoint>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EndpointPort {
    pub name: String,
    pub protocol: String,
    pub port: Option<Port>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app_protocol: Option<String>,
}

/// Endpoint of a slice: the addresses of one pod. Its fields and those of its parts are in the API server's order,
/// which then recognises unchanged endpoints by their text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Endpoint {
    #[serde(deserialize_with = "null_default")]
    pub addresses: Vec<Box<str>>,
    pub conditions: EndpointConditions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hints: Option<Box<EndpointHints>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_ref: Option<TargetRef>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<Box<str>>,
}

/// Zones and nodes whose clients prefer an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EndpointHints {
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub for_nodes: Vec<HintTarget>,
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub for_zones: Vec<HintTarget>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HintTarget {
    pub name: Box<str>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct EndpointConditions {
    pub ready: bool,
    pub serving: bool,
    pub terminating: bool,
}

/// Reference to the object behind an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TargetRef {
    pub kind: Box<str>,
    pub name: Box<str>,
    pub namespace: Box<str>,
    pub uid: Box<str>,
}

/// An Endpoints object with a hash of its subsets.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "RawEndpoints")]
pub(crate) struct Endpoints {
    pub metadata: ObjectMeta,
    /// [`digest`] of `subsets`.
    pub digest: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RawEndpoints {
    metadata: ObjectMeta,
    #[serde(deserialize_with = "null_default")]
    subsets: Vec<EndpointSubset>,
}

impl From<RawEndpoints> for Endpoints {
    fn from(raw: RawEndpoints) -> Endpoints {
        Endpoints { metadata: raw.metadata, digest: digest(&raw.subsets) }
    }
}

/// Addresses of an Endpoints object that have the same ports.
#[derive(Debug, Default, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct EndpointSubset {
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<SubsetAddress>,
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub not_ready_addresses: Vec<SubsetAddress>,
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<SubsetPort>,
}

#[derive(Debug, Default, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct SubsetAddress {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<Box<str>>,
    pub ip: Option<Box<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<Box<str>>,
    pub target_ref: Option<TargetRef>,
}

#[derive(Debug, Default, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct SubsetPort {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app_protocol: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub port: Option<Port>,
    pub protocol: Option<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_endpoint_is_written_with_sorted_keys() {
        let sorted = json!({
            "addresses": ["10.0.0.1"], "conditions": {"ready": true, "serving": true, "terminating": false},
            "hints": {"forNodes": [{"name": "n"}], "forZones": [{"name": "z"}]}, "hostname": "h", "nodeName": "n",
            "targetRef": {"kind": "Pod", "name": "p", "namespace": "s", "uid": "u"}, "zone": "z",
        });
        let endpoint = Endpoint::deserialize(&sorted).unwrap();
        assert_eq!(serde_json::to_string(&endpoint).unwrap(), sorted.to_string());
    }
}
