//! Pods, namespaces and volumes as the agents of nodes see them.
//!
//! Every node and join token can act as kube-proxy's service account, which lists these resources across the cluster
//! for NetworkPolicies and local volumes. It gets only the fields below, so no variables, commands or annotations.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::User;
use crate::auth::enrollment::{self, PROXY_USER};
use crate::cluster::ClusterState;
use crate::request::route::Target;
use crate::status::{ApiResult, StatusError};

/// Declares a struct that copies the listed fields where they are present, and drops all others.
macro_rules! visible {
    ($name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? }) => {
        #[derive(Deserialize, Serialize)]
        #[serde(rename_all = "camelCase")]
        struct $name {
            $($(#[$attribute])* #[serde(skip_serializing_if = "Option::is_none")] $field: Option<$type>),*
        }
    };
}

/// A field that is visible with all of its content.
type Whole = Box<RawValue>;

visible!(VisibleObject { api_version: Whole, kind: Whole, metadata: Metadata, spec: Spec, status: Status });
visible!(Metadata {
    name: Whole,
    namespace: Whole,
    uid: Whole,
    resource_version: Whole,
    creation_timestamp: Whole,
    deletion_timestamp: Whole,
    labels: Whole,
});
visible!(Spec {
    node_name: Whole,
    host_network: Whole,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
    local: Whole,
    persistent_volume_reclaim_policy: Whole,
});
visible!(Container { name: Whole, ports: Whole, restart_policy: Whole });
visible!(Status {
    phase: Whole,
    #[serde(rename = "podIP")]
    pod_ip: Whole,
    #[serde(rename = "podIPs")]
    pod_ips: Whole,
});

/// Whether a user gets this view instead of the whole objects.
pub(crate) fn applies(cluster: &ClusterState, user: &User, target: &Target) -> bool {
    let resource = &target.served.resource;
    user.name == PROXY_USER
        && enrollment::is_enabled(cluster)
        && target.subresource.is_none()
        && resource.group.is_empty()
        && matches!(resource.plural.as_str(), "pods" | "namespaces" | "persistentvolumes")
}

/// Appends the visible fields of an object's JSON text.
pub(super) fn append(text: &[u8], to: &mut Vec<u8>) -> ApiResult<()> {
    let visible: VisibleObject = serde_json::from_slice(text).map_err(StatusError::internal)?;
    serde_json::to_writer(to, &visible).map_err(StatusError::internal)
}
