//! Gives the Ingresses of the application routing add-on the address of its Service. No request is routed.

use kelson_objects::core::Service;
use kelson_objects::networking::Ingress;
use kelson_wire::kube::{Body, ListParams, PatchKind};
use serde_json::json;

use super::service::present_address;
use crate::cluster::app_routing::{CLASS, INGRESSES, NAMESPACE, SERVICE};
use crate::cluster::kubernetes::{Kubernetes, failed};
use crate::error::ArmResult;

/// Brings the Ingresses up to date with `services`. Returns the stream of their later changes.
pub async fn sync(kubernetes: &Kubernetes, services: &[Service]) -> ArmResult<Body> {
    let client = &kubernetes.client;
    let is_own = |one: &&Service| one.metadata().namespace() == NAMESPACE && one.metadata().name() == SERVICE;
    let address = services.iter().find(is_own).map(present_address).unwrap_or_default();
    let mut params = ListParams::default();
    let list = client.list::<Ingress>(&INGRESSES, "", &params).await.map_err(failed)?;
    let own = list.items.iter().filter(|ingress| ingress.spec().ingress_class_name() == Some(CLASS));
    let is_stale = |ingress: &&Ingress| ingress.status().load_balancer().ingress()[0].ip() != address;
    for ingress in own.filter(|ingress| !address.is_empty() && is_stale(ingress)) {
        let namespace = ingress.metadata().namespace();
        let name = ingress.metadata().name();
        let patch = json!({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}});
        // One Ingress that cannot be changed must not keep the others waiting.
        if let Err(error) = client.patch_status(&INGRESSES, namespace, name, PatchKind::Merge, &patch).await {
            tracing::debug!(%error, "Ingress {namespace}/{name} has no address");
        }
    }
    params.resource_version = list.metadata.resource_version;
    client.watch(&INGRESSES, "", &params, &[("watch", "true")]).await.map_err(failed)
}
