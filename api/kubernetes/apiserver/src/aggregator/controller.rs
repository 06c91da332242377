//! Keeps the aggregated APIs and the status of their APIServices up to date.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::Method;
use kelson_generic::metrics::Metric;
use kelson_kinds::defaults::local_availability;
use kelson_tree::{Value, json};
use kelson_wire::kube::{Transport, timestamp};
use kelson_wire::url::format_url;
use tokio::sync::watch::error::RecvError;
use tokio_util::task::AbortOnDropHandle;

use super::api::is_available;
use super::availability::{Check, check};
use super::registration::{self, PATH, Removal, send};
use super::{AggregatedApi, resource_metrics, trust};
use crate::cache::Entry;
use crate::controlplane::progress::Step;
use crate::custom::priority;
use crate::object::{list_at, metadata_text};
use crate::registry::Catalog;
use crate::server::{ServerState, local};

/// Interval of availability checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Interval while an API is not available or its pod is simulated, or a built-in one has no APIService.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Longest pause in which changes are collected. Without other servers to check, it is as long as the last round.
const SETTLE: Duration = Duration::from_millis(50);

static LOSSES: Metric = Metric::counter(
    "aggregator_unavailable_apiservice_total",
    &["name", "reason"],
    "Times that an available APIService has become unavailable.",
);

/// What was handled last.
#[derive(Default)]
struct Handled {
    catalog: Weak<Catalog>,
    revisions: Vec<i64>,
}

/// Follows APIServices, their Services and the catalog for as long as the gateway lives.
pub(crate) async fn run(gateway: Weak<ServerState>) {
    let Some(inner) = gateway.upgrade() else { return };
    let Some(storage) = inner.cluster.catalog.load().find("apiregistration.k8s.io", "v1", "apiservices").cloned()
    else {
        return;
    };
    let mut changes = storage.storage.cache.revisions();
    let mut slices = inner.cluster.core.endpoint_slices.storage.cache.revisions();
    let mut services = inner.cluster.core.services.storage.cache.revisions();
    let mut definitions = inner.cluster.definitions.subscribe();
    let mut replacements = inner.cluster.credentials.changes();
    inner.progress.finish(Step::ApiServiceController);
    drop(inner);
    let _trust = AbortOnDropHandle::new(tokio::spawn(trust::run(gateway.clone())));
    let mut handled = Handled::default();
    let snapshot = || storage.storage.entries("");
    let mut queued: Option<Instant> = None;
    loop {
        let Some(inner) = gateway.upgrade() else { return };
        let entries = snapshot();
        let seen = revisions(&entries);
        let began = Instant::now();
        if let Some(queued) = queued {
            let mut queue = inner.metrics.api_services.lock();
            queue.depth = 0;
            queue.waits.observe(began - queued);
        }
        let (has_remote, is_all_available) = round(inner.clone(), entries, &mut handled).await;
        inner.metrics.api_services.lock().runs.observe(began.elapsed());
        drop(inner);
        let settle = if has_remote { SETTLE } else { began.elapsed().min(SETTLE) };
        let pause = if is_all_available { CHECK_INTERVAL } else { RETRY_INTERVAL };
        // The round has seen the changes before its snapshot.
        let written = async {
            while revisions(&snapshot()) == seen {
                changes.changed().await?;
            }
            Ok::<(), RecvError>(())
        };
        tokio::select! {
            changed = written => if changed.is_err() { return },
            changed = definitions.changed() => if changed.is_err() { return },
            changed = replacements.changed() => if changed.is_err() { return },
            changed = slices.changed(), if has_remote => if changed.is_err() { return },
            changed = services.changed(), if has_remote => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
        }
        queued = Some(Instant::now());
        if let Some(inner) = gateway.upgrade() {
            let mut queue = inner.metrics.api_services.lock();
            queue.adds += 1;
            queue.depth = 1;
        }
        tokio::time::sleep(settle).await;
    }
}

fn revisions(entries: &[Arc<Entry>]) -> Vec<i64> {
    entries.iter().map(|entry| entry.revision).collect()
}

/// Handles the present state. Returns whether other servers are registered, and whether all APIs are available.
async fn round(state: Arc<ServerState>, entries: Vec<Arc<Entry>>, handled: &mut Handled) -> (bool, bool) {
    let client = local::loopback(&state);
    let catalog = state.cluster.catalog.load_full();
    let revisions = revisions(&entries);
    let is_registered = || state.progress.is_finished(Step::Registration);
    if !handled.catalog.ptr_eq(&Arc::downgrade(&catalog)) || handled.revisions != revisions || !is_registered() {
        let is_start = handled.catalog.ptr_eq(&Weak::new());
        // A definition that cannot be decoded is missing in the catalog, and its APIService must stay.
        let is_complete = state.cluster.core.definitions.storage.cache.check_known("").is_ok();
        let removal = match (is_complete, is_start) {
            (false, _) => Removal::None,
            (true, false) => Removal::Custom,
            (true, true) => Removal::All,
        };
        registration::sync(&state, &catalog, &entries, removal).await;
        state.aggregator.registered.cancel();
        if is_complete {
            *handled = Handled { catalog: Arc::downgrade(&catalog), revisions };
        }
    }
    let objects: Vec<Value> = entries.iter().filter_map(|entry| entry.parse()).collect();
    for object in objects.iter().filter(|object| is_local(object) && !is_available(object)) {
        put_status(&client, object, local_availability()).await;
    }
    let identity = state.cluster.credentials.proxy_client().map(Arc::new);
    let outbound = &state.cluster.outbound;
    let mut routings = Vec::new();
    for object in &objects {
        if let Some(api) = AggregatedApi::of(object, identity.as_ref()) {
            routings.push(async move { (Arc::new(api.routed(outbound).await), object) });
        }
    }
    let remote = join_all(routings).await;
    let apis: Vec<_> = remote.iter().map(|(api, _)| api.clone()).collect();
    // Checks can take seconds. Until they end, a new API is listed as stale and a known one stays as it was.
    let known = state.aggregator.apis();
    let before = |api: &Arc<AggregatedApi>| known.iter().find(|known| known.name == api.name).unwrap_or(api).clone();
    publish(&state, apis.iter().map(before).collect());
    let checks = join_all(apis.iter().map(|api| check(&state.cluster, &state.aggregator, api))).await;
    let is_all_available = checks.iter().all(|check| check.is_available && check.resources.is_some());
    // No object changes when a local process starts or ends.
    let is_played = apis.iter().any(|api| api.is_played());
    let mut current = Vec::with_capacity(apis.len() + 1);
    for ((api, object), check) in remote.iter().zip(checks) {
        if is_available(object) && !check.is_available {
            state.cluster.registry.increment(&LOSSES, &[&api.name, check.reason]);
        }
        write_status(&client, object, &check).await;
        let Check { is_available, resources, document, .. } = check;
        current.push(Arc::new(AggregatedApi { is_available, resources, document, ..AggregatedApi::clone(api) }));
    }
    publish(&state, current);
    (!apis.is_empty(), is_all_available && !is_played && is_registered())
}

/// Serves these APIs of other servers from now on.
fn publish(state: &ServerState, mut current: Vec<Arc<AggregatedApi>>) {
    let skipped = current.extract_if(.., |api| api.is_skipped()).collect();
    state.aggregator.skipped.store(Arc::new(skipped));

    if state.cluster.config.resource_metrics
        && !current.iter().any(|api| (api.group.as_str(), api.version.as_str()) == resource_metrics::API)
    {
        current.push(Arc::new(resource_metrics::api()));
    }
    // The preferred version of each group comes first.
    let order = |api: &Arc<AggregatedApi>| (api.group.clone(), Reverse((api.priorities.1, priority(&api.version))));
    kelson_common::sort::by_key(&mut current, order);
    if *state.aggregator.apis.load_full() != current {
        state.aggregator.apis.store(Arc::new(current));
    }
}

/// Whether an APIService stands for an API of this server.
fn is_local(object: &Value) -> bool {
    object.pointer("/spec/service").is_none_or(Value::is_null)
}

/// Writes the condition `Available` if it has changed.
async fn write_status(client: &Arc<dyn Transport>, object: &Value, check: &Check) {
    let status = if check.is_available { "True" } else { "False" };
    let old = list_at(object, "/status/conditions").iter().find(|condition| condition["type"] == "Available");
    let is_same = |old: &Value| {
        old["status"] == status && old["reason"] == check.reason && old["message"] == check.message.as_str()
    };
    if old.is_some_and(is_same) {
        return;
    }
    let since = old.filter(|old| old["status"] == status).map(|old| old["lastTransitionTime"].clone());
    let status = json!({"conditions": [{
        "type": "Available", "status": status, "reason": check.reason, "message": check.message,
        "lastTransitionTime": since.unwrap_or_else(|| timestamp::now().into()),
    }]});
    put_status(client, object, status).await;
}

async fn put_status(client: &Arc<dyn Transport>, object: &Value, status: Value) {
    let mut changed = object.clone();
    changed["status"] = status;
    let name = metadata_text(object, "name");
    // After a conflict the next round tries again.
    if let Err(error) = send(client, Method::PUT, &format_url!(PATH, "/{}/status", name), &changed).await {
        tracing::warn!(%error, name, "the status of an APIService could not be written");
    }
}
