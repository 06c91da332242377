//! The Services and EndpointSlices in `kube-system` through which kube-prometheus finds the ports for metrics.
//!
//! Each server writes its own slices. They stay while it is down, so that Prometheus reports it, and the leader deletes
//! those of removed servers. A Service is only created, so the administrator's changes to it last.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::{ApiError, ApplyOptions, Client, Gvr, ListParams, ObjectMeta};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::component::Component;
use crate::context::ServerContext;
use crate::stored_objects::KUBE_SYSTEM;

pub(super) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
pub(super) const MANAGER: &str = "server.kelson.dev";
/// Time between two checks of the objects.
pub(super) const INTERVAL: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Slice {
    metadata: ObjectMeta,
}

/// Keeps the objects for this server's `ports`. Runs until it is dropped.
pub(super) async fn publish(context: Arc<ServerContext>, ports: Vec<(Component, SocketAddr)>) {
    let mut is_written = false;
    let mut last_failure = None;
    loop {
        let result = update(&context, &ports, is_written).await;
        is_written |= result.is_ok();
        let failure = result.err().map(|error| error.to_string());
        if let Some(failure) = failure.as_ref().filter(|_| failure != last_failure) {
            tracing::warn!("Prometheus may not find this server until its EndpointSlices are written: {failure}");
        }
        last_failure = failure;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Until `is_written`, existing slices may have the addresses of an earlier start.
async fn update(context: &ServerContext, ports: &[(Component, SocketAddr)], is_written: bool) -> Result<(), ApiError> {
    let client = context.admin();
    let own_id = context.node.status().member_id;
    let params = ListParams { label_selector: format!("{MANAGED_BY}={MANAGER}"), ..ListParams::default() };
    let slices = client.list::<Slice>(&Gvr::ENDPOINT_SLICES, KUBE_SYSTEM, &params).await?.items;
    let existing: Vec<&str> = slices.iter().map(|slice| &*slice.metadata.name).collect();

    let mut wanted = Vec::new();
    for (component, address) in ports {
        create_service(&client, *component).await?;
        let name = slice_name(*component, own_id);
        if !is_written || !existing.contains(&name.as_str()) {
            let path = Gvr::ENDPOINT_SLICES.path(KUBE_SYSTEM, &name, "");
            let options = ApplyOptions { manager: MANAGER, force: true };
            client.apply(&path, options, &slice(*component, &name, *address)).await?;
        }
        wanted.push(name);
    }

    // The members are read after the list, so they include each server that had written a slice by then.
    let members = context.node.members();
    for name in existing {
        let is_obsolete = match owner_of(name) {
            Some(id) if id == own_id => !wanted.iter().any(|wanted| wanted == name),
            Some(id) => context.node.is_leader() && members.iter().all(|member| member.id != id),
            None => false,
        };
        if is_obsolete {
            client.delete(&Gvr::ENDPOINT_SLICES, KUBE_SYSTEM, name, &json!({})).await?;
        }
    }
    Ok(())
}

pub(super) fn service_name(component: Component) -> String {
    format!("kelson-{}", component.name())
}

fn slice_name(component: Component, member: u64) -> String {
    format!("{}-{member:x}", service_name(component))
}

/// The member that has written the slice with this name.
fn owner_of(name: &str) -> Option<u64> {
    let id = u64::from_str_radix(name.rsplit_once('-')?.1, 16).ok()?;
    Component::ALL.into_iter().any(|component| slice_name(component, id) == name).then_some(id)
}

/// The name that kube-prometheus' ServiceMonitor has for the port.
fn port_name(component: Component) -> &'static str {
    if component == Component::Store { "metrics" } else { "https-metrics" }
}

async fn create_service(client: &Client, component: Component) -> Result<(), ApiError> {
    let name = service_name(component);
    match client.get::<IgnoredAny>(&Gvr::SERVICES, KUBE_SYSTEM, &name).await {
        Err(error) if error.is_not_found() => {}
        other => return other.map(drop),
    }

    let labels = json!({"app.kubernetes.io/name": component.name(), "app.kubernetes.io/managed-by": "kelson"});
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "labels": labels},
        "spec": {"clusterIP": "None", "ports": [{"name": port_name(component), "port": component.default_port()}]},
    });
    match client.create::<IgnoredAny>(&Gvr::SERVICES, KUBE_SYSTEM, &service).await {
        Err(error) if error.is_already_exists() => Ok(()),
        other => other.map(drop),
    }
}

fn slice(component: Component, name: &str, address: SocketAddr) -> Value {
    let labels = json!({"kubernetes.io/service-name": service_name(component), MANAGED_BY: MANAGER});
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": name, "labels": labels},
        "addressType": if address.is_ipv4() { "IPv4" } else { "IPv6" },
        "endpoints": [{"addresses": [address.ip()], "conditions": {"ready": true}}],
        "ports": [{"name": port_name(component), "port": address.port(), "protocol": "TCP"}],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_servers_have_an_owner() {
        assert_eq!(owner_of(&slice_name(Component::Scheduler, 0xabc)), Some(0xabc));
        for foreign in ["kelson-etcd", "kelson-etcd-copy", "my-etcd-abc", "kelson-etcd-0abc"] {
            assert_eq!(owner_of(foreign), None, "{foreign}");
        }
    }
}
