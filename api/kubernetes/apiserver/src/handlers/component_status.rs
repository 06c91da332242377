//! `componentstatuses`: the health of the store, and of the components that hold a lease as their leader.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::StatusCode;
use kelson_tree::json;
use kelson_wire::kube::timestamp;
use kelson_wire::store::Object;

use super::{encode, list};
use crate::cache::Entry;
use crate::cluster::ClusterState;
use crate::request::ApiRequest;
use crate::request::selector::Selector;
use crate::status::{Answer, StatusError};

/// How long the store gets to answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// `GET` of one status or of all.
pub async fn read(request: &ApiRequest<'_>) -> Answer {
    let cluster = request.cluster;
    let served = &request.target.served;
    let wanted = &request.target.name;
    let selector = Selector::of(served, &request.query)?;
    let revision = cluster.core.namespaces.storage.cache.revision();
    let checks = [
        ("controller-manager", leader(cluster, "kube-controller-manager")),
        ("etcd-0", Some(store(cluster).await)),
        ("scheduler", leader(cluster, "kube-scheduler")),
    ];
    let mut entries = Vec::new();
    for (name, health) in checks.into_iter().filter(|(name, _)| wanted.is_empty() || name == wanted) {
        let condition = match health {
            None => continue,
            Some(Ok(())) => json!({"type": "Healthy", "status": "True", "message": "ok"}),
            Some(Err(error)) => json!({"type": "Healthy", "status": "False", "error": error}),
        };
        let status = json!({
            "apiVersion": "v1", "kind": "ComponentStatus", "metadata": {"name": name}, "conditions": [condition],
        });
        let key = served.resource.key("", name).into();
        let value = status.to_string().into();
        let object = Object { key, value, mod_revision: revision, create_revision: revision, lease: 0 };
        let entry = Entry::new(&served.resource, &object).ok_or_else(|| StatusError::internal("invalid status"))?;
        if !wanted.is_empty() {
            return encode::entry(request, StatusCode::OK, &entry);
        }
        entries.extend(selector.matches(served, &entry)?.then(|| Arc::new(entry)));
    }
    if !wanted.is_empty() {
        return Err(StatusError::not_found(&served.resource, wanted));
    }
    list::respond(request, list::Page { revision, entries, next: String::new(), remaining: None }).await
}

async fn store(cluster: &ClusterState) -> Result<(), String> {
    match tokio::time::timeout(STORE_TIMEOUT, cluster.store.get("/registry/.revision".into())).await {
        Ok(read) => read.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err("the store does not answer".into()),
    }
}

/// Whether a component renews its lease; `None` if it has none.
fn leader(cluster: &ClusterState, lease: &str) -> Option<Result<(), String>> {
    let leases = cluster.catalog.load().find("coordination.k8s.io", "v1", "leases")?.clone();
    let spec = leases.storage.object("kube-system", lease)?["spec"].take();
    let duration = Duration::from_secs(spec["leaseDurationSeconds"].as_u64().unwrap_or(0));
    let end = spec["renewTime"].as_str().and_then(timestamp::parse).and_then(|renewed| renewed.checked_add(duration));
    let is_held = spec["holderIdentity"].as_str().is_some_and(|holder| !holder.is_empty());
    Some(if is_held && end > Some(SystemTime::now()) {
        Ok(())
    } else {
        Err(format!("no leader holds the lease {lease}"))
    })
}
