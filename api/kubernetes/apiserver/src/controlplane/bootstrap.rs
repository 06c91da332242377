//! What every cluster has from its first moment: four namespaces, two PriorityClasses, the default roles, the address
//! range of Services and the `kubernetes` Service.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode, header};
use http_body_util::BodyExt;
use kelson_tree::{Value, json};
use kelson_wire::kube::Transport;
use kelson_wire::panics;
use kelson_wire::store::StoreError;

use crate::auth::rbac;
use crate::controlplane::progress::Step;
use crate::controlplane::{default_objects, master_lease};
use crate::kinds::priority_class::SYSTEM_CLASSES;
use crate::kinds::service::cluster_ips;
use crate::kinds::service::repair::{MAX_PAUSE, Repair};
use crate::registry::Served;
use crate::server::{ServerState, local, recovery};
use crate::{Config, Error};

/// The namespaces that are always there.
const NAMESPACES: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];

/// Longest time for which a start waits for admission. The server of a webhook may need this API server first.
const ADMISSION_PATIENCE: Duration = Duration::from_secs(3);

/// Creates what is absent, and brings the endpoint of the `kubernetes` Service up to date. Returns whether all of that
/// succeeded. A policy, a webhook, a damaged object or a full store must not prevent the start: only a running API
/// server can remove them.
///
/// # Errors
/// The store is out of reach, or the first start on an empty store fails, which is due to the configuration.
pub async fn start(gateway: &Arc<ServerState>) -> Result<bool, Error> {
    let is_new =
        gateway.cluster.catalog.load().storages().all(|storage| storage.cache.len() + storage.cache.undecodable() == 0);
    let mut failures = Vec::new();
    let repair = async { Ok::<_, Error>(Repair::default().run(&gateway.cluster).await.map_err(StoreError::from)?) };
    failures.extend(step(None, Box::pin(gateway.progress.attempt(Step::Allocations, repair))).await);
    failures.extend(restore(gateway, (!is_new).then_some(ADMISSION_PATIENCE)).await);
    failures.extend(step(None, Box::pin(master_lease::renew(gateway))).await);
    // Stored roles count, also if the default ones could not be written.
    gateway.access.rbac.refresh();
    let is_complete = failures.is_empty();
    for error in failures {
        if is_new || matches!(error, Error::Store(StoreError::Unavailable(_))) {
            return Err(error);
        }
        report(&error);
    }
    Ok(is_complete)
}

/// Creates what is absent, and returns the failures. `patience`: longest time for each step that passes admission.
async fn restore(gateway: &Arc<ServerState>, patience: Option<Duration>) -> Vec<Error> {
    let transport = local::loopback(gateway);
    let mut failures = Vec::new();
    failures.extend(step(patience, Box::pin(namespaces(gateway, &transport))).await);

    let classes = priority_classes(gateway);
    failures.extend(step(None, Box::pin(gateway.progress.attempt(Step::PriorityClasses, classes))).await);

    let roles = rbac::bootstrap::run(&gateway.cluster, &gateway.access.rbac);
    failures.extend(step(None, Box::pin(gateway.progress.attempt(Step::Roles, roles))).await);

    let defaults = default_objects::run(&gateway.cluster);
    failures.extend(step(None, Box::pin(gateway.progress.attempt(Step::FlowDefaults, defaults))).await);

    failures.extend(step(patience, Box::pin(kubernetes_service(gateway, &transport))).await);
    failures
}

/// Runs one step, and returns its failure, which may be a panic or the end of `patience`.
async fn step(patience: Option<Duration>, work: BoxFuture<'_, Result<(), Error>>) -> Option<Error> {
    let failed = |message: &str| Some(Error::Bootstrap { what: "the system objects".into(), message: message.into() });
    let work = panics::catch_future(recovery::COMPONENT, work);
    match tokio::time::timeout(patience.unwrap_or(Duration::MAX), work).await {
        Ok(Ok(outcome)) => outcome.err(),
        Ok(Err(_)) => failed("a fault in Kelson; please report it"),
        Err(_) => failed("admission takes too long"),
    }
}

fn report(error: &Error) {
    tracing::warn!(%error, "a system object is missing and is tried again; remove or repair what refuses it");
}

/// Creates the absent namespaces. The refusal of one does not hold up the others.
async fn namespaces(gateway: &ServerState, transport: &Arc<dyn Transport>) -> Result<(), Error> {
    let mut outcome = Ok(());
    for name in NAMESPACES.into_iter().filter(|name| is_absent(&gateway.cluster.core.namespaces, "", name)) {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let sent = create(transport, "/api/v1/namespaces", namespace, &format!("the namespace {name}")).await;
        outcome = outcome.and(sent);
    }
    outcome
}

/// Stores the absent PriorityClasses.
async fn priority_classes(gateway: &ServerState) -> Result<(), Error> {
    let served = &gateway.cluster.core.priority_classes;
    for (name, value, description) in SYSTEM_CLASSES.into_iter().filter(|(name, ..)| is_absent(served, "", name)) {
        let class = json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
            "value": value, "description": description,
        });
        default_objects::create(&gateway.cluster, served.clone(), class).await?;
    }
    Ok(())
}

/// Restores what was deleted or could not be created at the start, for as long as the gateway lives.
pub async fn keep_objects(gateway: Weak<ServerState>, mut is_complete: bool) {
    report_running(&gateway, Step::NamespaceController);
    while let Some(gateway) = after_pause(&gateway).await {
        let core = &gateway.cluster.core;
        if !is_complete
            || NAMESPACES.iter().any(|name| is_absent(&core.namespaces, "", name))
            || is_absent(&core.services, "default", "kubernetes")
            || is_absent(&core.service_cidrs, "", cluster_ips::DEFAULT_RANGE)
        {
            let failures = restore(&gateway, None).await;
            failures.iter().for_each(report);
            is_complete = failures.is_empty();
        }
    }
}

/// Repairs the allocations of Services for as long as the gateway lives. The pauses grow with the duration of a round,
/// so that it takes about 1 % of the time.
pub async fn keep_allocations(gateway: Weak<ServerState>) {
    let mut repair = Repair::default();
    let mut pause = Duration::ZERO;
    while let Some(shortest) = gateway.upgrade().map(|gateway| gateway.cluster.config.keep_interval / 5) {
        tokio::time::sleep(pause.max(shortest)).await;
        let (Some(gateway), started) = (gateway.upgrade(), Instant::now()) else { return };
        if let Err(error) = gateway.progress.attempt(Step::Allocations, repair.run(&gateway.cluster)).await {
            tracing::warn!(%error, "the addresses and node ports of Services could not be checked");
        }
        pause = started.elapsed().saturating_mul(100).min(MAX_PAUSE);
    }
}

/// Renews the gateway's endpoint for as long as the gateway lives. No webhook can delay it.
pub async fn keep_endpoint(gateway: Weak<ServerState>) {
    report_running(&gateway, Step::EndpointController);
    while let Some(gateway) = after_pause(&gateway).await {
        if let Err(error) = master_lease::renew(&gateway).await {
            tracing::warn!(%error, "the endpoint of this API server could not be renewed");
        }
    }
}

fn report_running(gateway: &Weak<ServerState>, controller: Step) {
    if let Some(gateway) = gateway.upgrade() {
        gateway.progress.finish(controller);
    }
}

/// The gateway after one interval, if it still lives. Nothing of it is held during the pause, so that it can end.
pub(super) async fn after_pause(gateway: &Weak<ServerState>) -> Option<Arc<ServerState>> {
    let pause = gateway.upgrade()?.cluster.config.keep_interval;
    tokio::time::sleep(pause).await;
    gateway.upgrade()
}

/// Whether the cache lacks an object; it is right soon enough.
fn is_absent(served: &Served, namespace: &str, name: &str) -> bool {
    !served.storage.cache.contains(served.resource.key(namespace, name).as_bytes())
}

/// Creates the `kubernetes` Service if it is absent. Its address may be claimed already by a start that was cut short.
async fn kubernetes_service(gateway: &ServerState, transport: &Arc<dyn Transport>) -> Result<(), Error> {
    let key = Bytes::from_static(b"/registry/services/specs/default/kubernetes");
    if gateway.cluster.store.get(key).await?.object.is_some() {
        return Ok(());
    }
    let claim = cluster_ips::key(gateway.cluster.config.kubernetes_service_ip());
    if let Some(object) = gateway.cluster.store.get(claim.clone()).await?.object {
        // The first address is reserved for this Service, so an allocation without the Service is a leftover.
        gateway.cluster.store.delete(claim, object.mod_revision).await?;
    }
    let path = "/api/v1/namespaces/default/services";
    create(transport, path, service(&gateway.cluster.config), "the kubernetes Service").await
}

/// Creates one object. Another API server may be first.
pub(super) async fn create(transport: &Arc<dyn Transport>, path: &str, body: Value, what: &str) -> Result<(), Error> {
    let failed = |message: String| Error::Bootstrap { what: what.to_string(), message };
    let request = Request::post(path)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Bytes::from(body.to_string()))
        .map_err(|error| failed(error.to_string()))?;
    let response = transport.call(request).await.map_err(|error| failed(error.to_string()))?;
    let status = response.status();
    if status.is_success() || status == StatusCode::CONFLICT {
        return Ok(());
    }
    let body = response.into_body().collect().await.map_err(|error| failed(error.to_string()))?.to_bytes();
    let status: Value = serde_json::from_slice(&body).unwrap_or_default();
    Err(failed(status["message"].as_str().unwrap_or("no answer").to_string()))
}

fn service(config: &Config) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {
            "name": "kubernetes", "namespace": "default",
            "labels": {"component": "apiserver", "provider": "kubernetes"},
        },
        "spec": {
            "clusterIP": config.kubernetes_service_ip().to_string(),
            "ports": [{"name": "https", "protocol": "TCP", "port": 443, "targetPort": config.advertise.port()}],
            "sessionAffinity": "None",
            "type": "ClusterIP",
        },
    })
}
