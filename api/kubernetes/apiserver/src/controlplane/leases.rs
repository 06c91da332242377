//! The identity Lease of this API server, by which tools count the API servers of a cluster.

use std::sync::Weak;
use std::time::SystemTime;

use kelson_generic::election::is_expired;
use kelson_tree::{Value, json};
use kelson_wire::kube::{ApiError, Client, Gvr, timestamp};
use serde::de::IgnoredAny;

use crate::cluster::identity::{COMPONENT, lease_name};
use crate::object::metadata_text;
use crate::server::{ServerState, local};

const NAMESPACE: &str = "kube-system";
const LABEL: &str = "apiserver.kubernetes.io/identity";
/// Time after which the Lease of a server that has ended is deleted, in seconds.
const LEASE_SECONDS: u32 = 3600;

/// Deletes an object, unless it has changed since it was read or its deletion has begun.
pub(super) async fn delete_unchanged(client: &Client, gvr: &Gvr, object: &Value) -> Result<(), ApiError> {
    let field = |name| metadata_text(object, name);
    if !field("deletionTimestamp").is_empty() {
        return Ok(());
    }
    let options = json!({"preconditions": {"resourceVersion": field("resourceVersion")}});
    client.delete(gvr, field("namespace"), field("name"), &options.into()).await
}

/// Renews the Lease, and deletes those of servers that have ended, for as long as the gateway lives.
pub async fn keep_identity(server: Weak<ServerState>) {
    let Some(host) = server.upgrade().and_then(|server| server.cluster.config.identity_host.clone()) else { return };
    let client = Client::new(local::weak_loopback(server.clone()), COMPONENT);
    let name = lease_name(&host);
    let holder = format!("{name}_{}", uuid::Uuid::new_v4());
    while let Some(server) = server.upgrade() {
        let leases = server.cluster.catalog.load().find(Gvr::LEASES.group, "v1", "leases").cloned();
        let pause = server.cluster.config.keep_interval;
        let now = SystemTime::now();
        let mut others = leases.map(|leases| leases.storage.objects(NAMESPACE)).unwrap_or_default();
        drop(server);
        let own = others.iter().position(|lease| lease["metadata"]["name"] == name).map(|at| others.remove(at));
        let mut lease = own.unwrap_or_else(|| json!({"metadata": {"name": name}}));
        lease["metadata"]["labels"][LABEL] = COMPONENT.into();
        lease["metadata"]["labels"]["kubernetes.io/hostname"] = host.as_str().into();
        let renewed = timestamp::format_micro(now);
        lease["spec"] = json!({"holderIdentity": holder, "leaseDurationSeconds": LEASE_SECONDS, "renewTime": renewed});
        // An update creates an absent Lease.
        let mut outcome = client.update::<IgnoredAny>(&Gvr::LEASES, NAMESPACE, &name, "", &lease).await.map(drop);
        others.retain(|lease| lease["metadata"]["labels"][LABEL] == COMPONENT && is_expired(&lease.into(), now));
        for lease in &others {
            outcome = outcome.and(delete_unchanged(&client, &Gvr::LEASES, lease).await);
        }
        if let Some(error) = outcome.err().filter(|error| !error.is_conflict() && !error.is_not_found()) {
            tracing::warn!(%error, "the identity Leases of the API servers could not be written");
        }
        tokio::time::sleep(pause).await;
    }
}
