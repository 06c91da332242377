//! `/healthz`, `/livez` and `/readyz`, which need no authentication.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderValue, Response, StatusCode, header};
use kelson_generic::metrics::Metric;
use kelson_wire::kube::{Body, full};

use super::{ServerState, log_probe};
use crate::cluster::Backend;
use crate::controlplane::progress::CHECKS;
use crate::request::query::Query;
use crate::status::response_with;

/// How long the store gets to answer a health check.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

static HEALTH: Metric = Metric::gauge("kubernetes_healthcheck", &["name", "type"], "Whether a check passed last time.");
static RESULTS: Metric =
    Metric::counter("kubernetes_healthchecks_total", &["name", "status", "type"], "Results of a check.");

/// The name of a check, and why it fails.
type Check = (String, Result<(), String>);

/// Runs the checks that a health path asks for.
pub async fn answer(gateway: &ServerState, path: &str, query: &Query) -> Response<Body> {
    let path = path.trim_matches('/');
    let (endpoint, single) = path.split_once('/').unwrap_or((path, ""));
    let is_excluded = |name: &str| query.all("exclude").any(|excluded| excluded == name);
    let is_wanted = |name: &str| if single.is_empty() { !is_excluded(name) } else { name == single };
    let checks = run(gateway, endpoint, &is_wanted).await;
    if !single.is_empty() {
        return match checks.into_iter().find(|(name, _)| name == single) {
            Some((_, Ok(()))) => text(StatusCode::OK, "ok".into()),
            Some((_, Err(why))) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("internal server error: {why}\n")),
            None => text(StatusCode::NOT_FOUND, "404 page not found\n".into()),
        };
    }
    let mut report = String::new();
    let mut is_healthy = true;
    for (name, result) in &checks {
        if is_excluded(name) {
            report += &format!("[+]{name} excluded: ok\n");
            continue;
        }
        is_healthy &= result.is_ok();
        report +=
            &if result.is_ok() { format!("[+]{name} ok\n") } else { format!("[-]{name} failed: reason withheld\n") };
        gateway.metrics.health.set(&HEALTH, &[name, endpoint], u8::from(result.is_ok()).into());
        gateway.metrics.health.increment(&RESULTS, &[name, if result.is_ok() { "success" } else { "error" }, endpoint]);
    }
    let unknown = query.all("exclude").filter(|excluded| checks.iter().all(|(name, _)| name != excluded));
    let unknown: std::collections::BTreeSet<_> = unknown.map(|name| format!("{name:?}")).collect();
    if !unknown.is_empty() {
        report += &format!(
            "warn: some health checks cannot be excluded: no matches for {}\n",
            Vec::from_iter(unknown).join(",")
        );
    }
    match is_healthy {
        true if query.has("verbose") => text(StatusCode::OK, format!("{report}{endpoint} check passed\n")),
        true => text(StatusCode::OK, "ok".into()),
        false => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{report}{endpoint} check failed\n")),
    }
}

/// The checks of an endpoint. A store whose check is not wanted is not asked.
async fn run(gateway: &ServerState, endpoint: &str, is_wanted: &(dyn Fn(&str) -> bool + Sync)) -> Vec<Check> {
    let stores = &gateway.cluster.stores;
    let mut reads = Vec::new();
    for (position, backend) in stores.all().enumerate() {
        let name = position.checked_sub(1).map_or("etcd".into(), |number| format!("etcd-override-{number}"));
        reads.push(check_store(is_wanted(&name).then_some(backend), name));
    }
    let require = |holds: bool, why: &str| if holds { Ok(()) } else { Err(why.to_string()) };
    let log = require(log_probe::is_flowing(), "logging blocked");
    let mut checks = vec![("ping".to_string(), Ok(())), ("log".to_string(), log)];
    checks.extend(join_all(reads).await);
    if endpoint != "readyz" {
        // Probes may name this check. The server calls itself without TLS, so no certificate can expire.
        checks.push(("loopback-serving-certificate".into(), Ok(())));
    }
    // A restart does not bring back a KMS plugin.
    if let Some(encryption) = stores.encryption.as_ref().filter(|_| endpoint != "livez") {
        checks.extend(encryption.health().await);
        if encryption.is_reloaded() {
            checks.push(("poststarthook/start-encryption-provider-config-automatic-reload".into(), Ok(())));
        }
    }
    checks.extend(
        CHECKS.map(|(name, step)| (name.to_string(), require(gateway.progress.is_finished(step), "not finished"))),
    );
    if endpoint == "readyz" {
        let is_synced = gateway.cluster.catalog.load().storages().all(|storage| storage.cache.revision() > 0);
        checks.push(("informer-sync".into(), require(is_synced, "informers not started yet")));
        let is_serving = !gateway.has_left.load(Ordering::Relaxed);
        checks.push(("shutdown".into(), require(is_serving, "process is shutting down")));
    }
    checks
}

async fn check_store(backend: Option<&Backend>, name: String) -> Check {
    let Some(backend) = backend else { return (name, Ok(())) };
    let read = tokio::time::timeout(STORE_TIMEOUT, backend.store.get(Bytes::from_static(b"/registry/.revision"))).await;
    let result = read.map_err(|_| "context deadline exceeded".to_string());
    (name, result.and_then(|read| read.map(drop).map_err(|error| error.to_string())))
}

/// A response in plain text.
pub fn text(status: StatusCode, body: String) -> Response<Body> {
    let mut response = response_with(status, "text/plain; charset=utf-8", full(body));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
