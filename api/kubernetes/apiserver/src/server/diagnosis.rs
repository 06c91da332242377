//! Paths that show the state of the server: metrics, `/flagz`, `/statusz` and the queues of Priority and Fairness.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use http::request::Parts;
use http::{Response, StatusCode, header};
use kelson_common::prometheus::{CONTENT_TYPE, TextWriter};
use kelson_generic::metrics::{Metric, Registry};
use kelson_generic::zpages::{Component, NOT_ACCEPTABLE};
use kelson_kinds::features::Feature;
use kelson_wire::kube::{Body, full};

use super::{ServerState, health};
use crate::auth::user::MASTERS;
use crate::request::info::RequestInfo;
use crate::status::{Answer, StatusError, json, response_with};
use crate::upgrade_check::{OBJECTS_PATH, REQUESTS_PATH, VersionComparison};
use crate::{User, exposition};

/// Time that a store gets to report its size.
const SIZE_TIMEOUT: Duration = Duration::from_secs(1);
const DUMPS: &str = "/debug/api_priority_and_fairness/";
const PATHS: &[&str] = &["/flagz", "/healthz", "/livez", "/metrics", "/readyz", "/statusz", "/version"];

static UNAVAILABLE: Metric =
    Metric::gauge("aggregator_unavailable_apiservice", &["name"], "Whether an APIService is unavailable.");
static STORE_SIZE: Metric =
    Metric::gauge("apiserver_storage_size_bytes", &["storage_cluster_id"], "Size of the store's database on disk.");

/// # Errors
/// 404 for a page that does not exist or is switched off, 406 for a form that it does not have.
pub async fn answer(server: &ServerState, info: &RequestInfo<'_>, parts: &Parts) -> Answer {
    let config = &server.cluster.config;
    let features = &server.cluster.config.features;
    if info.path == "/metrics" {
        let sizes = store_sizes(server).await;
        return Ok(exposition(config.metric_filter.apply(metrics(server) + &sizes.text())));
    }
    let (major, minor, patch) = config.version;
    let component = Component {
        name: "apiserver",
        started: server.metrics.started,
        binary_version: format!("{major}.{minor}.{patch}"),
        emulation_version: format!("{major}.{}", minor.min(features.emulated_minor())),
        paths: PATHS,
        flags: &config.flags,
    };
    let accept = parts.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let page = match info.path {
        "/metrics/slis" => return Ok(exposition(server.metrics.health.text())),
        "/flagz" if features.enabled(Feature::ComponentFlagz) => component.flagz(accept),
        "/statusz" if features.enabled(Feature::ComponentStatusz) => component.statusz(accept),
        path => {
            let has_details = !info.query.get("includeRequestDetails").is_empty();
            let table = server.flow.as_ref().and_then(|flow| flow.dump(path.strip_prefix(DUMPS)?, has_details));
            return table.map(|table| health::text(StatusCode::OK, table)).ok_or_else(StatusError::no_such_path);
        }
    };
    page.map(|page| page.map(full)).ok_or_else(|| StatusError::not_acceptable(NOT_ACCEPTABLE))
}

/// Reports what the next version of Kubernetes would refuse or change.
///
/// # Errors
/// 403 for others than administrators, because findings quote objects of all namespaces. 400 in the newest version.
pub async fn check_upgrade(server: &ServerState, user: &User, info: &RequestInfo<'_>) -> Answer {
    if !user.is_in(MASTERS) {
        return Err(StatusError::new(
            StatusCode::FORBIDDEN,
            "Forbidden",
            format!("this path needs the group {MASTERS}"),
        ));
    }
    let recent = server.recent_requests.as_ref();
    let recent = recent.ok_or_else(|| StatusError::bad_request("the cluster has the newest version of Kubernetes"))?;

    let comparison = VersionComparison::new(&server.cluster, &server.admission);
    let work = pin!(async {
        match info.path {
            OBJECTS_PATH => comparison.of_objects(info.query.get("continue")).await,
            REQUESTS_PATH => Ok(comparison.of_requests(recent).await),
            _ => Err(StatusError::no_such_path()),
        }
    });
    Ok(json(kelson_tree::json!(server.offload.run(true, work).await?)))
}

/// A store that does not answer in time is left out.
async fn store_sizes(server: &ServerState) -> Registry {
    let sizes = Registry::default();
    let asked = server.cluster.stores.all().map(|backend| tokio::time::timeout(SIZE_TIMEOUT, backend.store.size()));
    for (at, answer) in join_all(asked.collect::<Vec<_>>()).await.into_iter().enumerate() {
        if let Ok(Ok(Some(bytes))) = answer {
            sizes.set(&STORE_SIZE, &[&format!("etcd-{at}")], bytes as f64);
        }
    }
    sizes
}

fn exposition(text: String) -> Response<Body> {
    response_with(StatusCode::OK, CONTENT_TYPE, full(text))
}

fn metrics(server: &ServerState) -> String {
    let mut load = server.limits.in_flight();
    let mut current = Registry::default();
    if let Some(flow) = &server.flow {
        let more = flow.load();
        for kind in 0..2 {
            load.executing[kind] += more.executing[kind];
            load.waiting[kind] += more.waiting[kind];
        }
        current = flow.metrics();
    }
    // An APIService without a Service is always available.
    if let Some(served) = server.cluster.catalog.load().find("apiregistration.k8s.io", "v1", "apiservices") {
        for entry in served.storage.entries("") {
            current.set(&UNAVAILABLE, &[entry.name()], 0.0);
        }
    }
    for api in server.aggregator.apis().iter() {
        current.set(&UNAVAILABLE, &[&api.name], u8::from(!api.is_available).into());
    }
    server.access.authorizer.update_metrics();
    kelson_generic::storage::count_requests(&server.cluster.registry);
    let mut text = server.metrics.text(load, &server.cluster.catalog.load());
    write_fast_paths(&mut TextWriter::new(&mut text));
    server.admission.metrics.write(&mut TextWriter::new(&mut text));
    exposition::write_build_info(&mut TextWriter::new(&mut text), server.cluster.config.version);
    for registry in [&current, &server.cluster.registry, &server.metrics.health] {
        registry.write(&mut TextWriter::new(&mut text));
    }
    text
}

/// A released metric. All writes take one path, so its counters stay at 0.
fn write_fast_paths(out: &mut TextWriter<'_>) {
    const METRIC: &str = "kelson_fast_path_writes_total";
    out.describe(METRIC, kelson_common::prometheus::Kind::Counter, "Deprecated: the API server has no fast paths.");
    for path in ["repeated_pod", "binding", "status", "deletion", "event", "lease", "managed_fields", "members"] {
        out.sample(METRIC, &[("path", &path)], 0);
    }
}
