//! The metrics of requests and caches, with kube-apiserver's names.

use std::fmt::Display;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, SystemTime};

use http::request::Parts;
use http::{Method, StatusCode};
use kelson_common::process_metrics;
use kelson_common::prometheus::{Kind, TextWriter};
use kelson_generic::flow::Load;
use kelson_generic::metrics::{Histogram, REQUEST_BUCKETS, Registry};
use kelson_kinds::strategy::Beta;
use kelson_kinds::versions;
use kelson_wire::kube::client_metrics::ClientMetrics;
use kelson_wire::kube::work_queue::QueueStatistics;
use kelson_wire::kube::{queue_metrics, write_undecodable_objects};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use super::response_sizes::ResponseSizes;
use crate::auth::request::selected;
use crate::exposition;
use crate::pki::ServerTls;
use crate::registry::{Catalog, ResourceLabels, Subresource, resource_labels};
use crate::request::info::RequestInfo;
use crate::request::negotiation;
use crate::request::route::Route;

/// The labels under which a request is counted.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RequestLabels {
    verb: &'static str,
    resource: Arc<ResourceLabels>,
    /// For some paths that are no resource, the path.
    subresource: &'static str,
    /// `resource`, `namespace` or `cluster`; empty for a path that is no resource.
    scope: &'static str,
    dry_run: &'static str,
}

/// Resource labels of requests that name no resource, and of those for `bindings`.
static NO_RESOURCE: LazyLock<Arc<ResourceLabels>> = LazyLock::new(|| resource_labels("", "", "").into());
static BINDINGS: LazyLock<Arc<ResourceLabels>> = LazyLock::new(|| resource_labels("", "", "bindings").into());
const COUNTED_PATHS: [&str; 5] = ["/healthz", "/livez", "/readyz", "/version", "/metrics"];

impl RequestLabels {
    /// Names and values in the order of the exposition, without the label `left_out`.
    pub(super) fn pairs(&self, left_out: &str) -> Vec<(&str, &dyn Display)> {
        let ResourceLabels { group, version, plural } = &*self.resource;
        let all: [(&str, &dyn Display); 8] = [
            ("component", if plural.is_empty() { &"" } else { &"apiserver" }),
            ("dry_run", &self.dry_run),
            ("group", group),
            ("resource", plural),
            ("scope", &self.scope),
            ("subresource", &self.subresource),
            ("verb", &self.verb),
            ("version", version),
        ];
        all.into_iter().filter(|(name, _)| *name != left_out).collect()
    }

    /// The labels under which the size of the response is counted. Only reads have them.
    pub fn of_size(&self) -> Option<RequestLabels> {
        matches!(self.verb, "GET" | "LIST" | "WATCH").then(|| RequestLabels { dry_run: "", ..self.clone() })
    }

    pub fn of(parts: &Parts, info: &RequestInfo<'_>) -> RequestLabels {
        let dry_run = info.query.dry_run().map_or("invalid", |is_dry| if is_dry { "All" } else { "" });
        let (resource, subresource) = match &info.route {
            Route::Resource(target) => (&target.served.resource.labels, target.subresource),
            Route::Bindings(_) => (&*BINDINGS, None),
            _ => {
                let path = COUNTED_PATHS.into_iter().find(|path| *path == info.path).unwrap_or("");
                let verb = verb_name(&parts.method);
                let resource = NO_RESOURCE.clone();
                return RequestLabels { verb, resource, subresource: path, scope: "", dry_run: "" };
            }
        };
        let is_read = matches!(info.verb, "list" | "watch");
        let is_selected = is_read && selected(info.query.fields().unwrap_or_default(), "metadata.name").is_some();
        let scope = match info.resource {
            Some(path) if !path.name.is_empty() || info.verb == "create" || is_selected => "resource",
            Some(path) if !path.namespace.is_empty() => "namespace",
            _ => "cluster",
        };
        let verb = match info.verb {
            _ if subresource.is_some_and(Subresource::is_stream) => "CONNECT",
            "watch" => "WATCH",
            "list" if !is_selected => "LIST",
            "patch" if negotiation::content_type(&parts.headers).starts_with("application/apply-patch") => "APPLY",
            _ => verb_name(&parts.method),
        };
        let subresource = subresource.map_or("", Subresource::name);
        RequestLabels { verb, resource: resource.clone(), subresource, scope, dry_run }
    }
}

fn verb_name(method: &Method) -> &'static str {
    match *method {
        Method::GET | Method::HEAD => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        _ => "OTHER",
    }
}

/// Upper bounds of the duration buckets, in seconds: those of kube-apiserver, and some finer ones.
const BUCKETS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.2, 0.4, 0.5, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0,
    6.0, 8.0, 10.0, 15.0, 20.0, 30.0, 45.0, 60.0,
];
/// Those of the service level indicator begin at 50 ms.
const SLI_BUCKETS: &[f64] = REQUEST_BUCKETS.split_at(2).1;

/// How a request has ended.
#[derive(Clone, Copy)]
pub struct Outcome {
    pub status: StatusCode,
    pub took: Duration,
    /// The part of that time in a queue or in admission webhooks.
    pub waited: Duration,
    /// Whether the server gave it up, for lack of seats or of time.
    pub is_terminated: bool,
}

/// Requests of one key.
#[derive(Clone, Default)]
struct RequestStats {
    codes: FxHashMap<u16, u64>,
    terminations: FxHashMap<u16, u64>,
    duration: Histogram,
    own_duration: Histogram,
}

/// Counters of a gateway.
pub struct Metrics {
    requests: Mutex<FxHashMap<RequestLabels, RequestStats>>,
    pub(super) sizes: ResponseSizes,
    /// The results of health checks, which `/metrics/slis` has alone.
    pub health: Registry,
    pub started: SystemTime,
    /// The requests of the gateway's own loops.
    pub loopback: ClientMetrics,
    /// The rounds of the controller of APIServices. All changes share one item, so its depth is 0 or 1.
    pub api_services: Mutex<QueueStatistics>,
    /// Of the first port that is served.
    pub tls: OnceLock<ServerTls>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            requests: Mutex::default(),
            sizes: ResponseSizes::default(),
            health: Registry::default(),
            started: SystemTime::now(),
            loopback: ClientMetrics::in_process(),
            api_services: Mutex::default(),
            tls: OnceLock::new(),
        }
    }
}

impl Metrics {
    /// Counts one answered request. Watches count when they are opened.
    pub fn observe(&self, label: RequestLabels, outcome: Outcome) {
        let is_watch = label.verb == "WATCH";
        let is_dry = !label.dry_run.is_empty();
        let mut requests = self.requests.lock();
        let stats = requests.entry(label).or_default();
        *stats.codes.entry(outcome.status.as_u16()).or_default() += 1;
        if outcome.is_terminated && !is_dry {
            *stats.terminations.entry(outcome.status.as_u16()).or_default() += 1;
        }
        if !is_watch {
            stats.duration.observe(BUCKETS, outcome.took.as_secs_f64());
        }
        if !is_watch && !is_dry {
            stats.own_duration.observe(SLI_BUCKETS, outcome.took.saturating_sub(outcome.waited).as_secs_f64());
        }
    }

    /// The text exposition.
    pub fn text(&self, load: Load, catalog: &Catalog) -> String {
        let mut text = String::with_capacity(64 << 10);
        let mut out = TextWriter::new(&mut text);
        // A copy, so that requests do not wait for the formatting.
        let mut requests: Vec<_> = self.requests.lock().clone().into_iter().collect();
        kelson_common::sort::by(&mut requests, |left, right| left.0.cmp(&right.0));
        write_requests(&requests, &mut out);
        self.sizes.write(&mut out);
        write_deprecated(&requests, catalog, &mut out);
        write_load(load, &mut out);
        write_caches(catalog, &mut out);
        write_undecodable_objects(&mut text);
        kelson_wire::panics::write_metric(&mut text);
        let mut out = TextWriter::new(&mut text);
        self.loopback.write(&mut out);
        queue_metrics::write(&mut out, &[("api_services".into(), self.api_services.lock().clone())].into());
        if let Some(period) = self.tls.get().and_then(ServerTls::validity) {
            exposition::write_validity(&mut out, "serving", &period);
        }
        process_metrics::write(&mut out);
        text
    }
}

fn write_requests(requests: &[(RequestLabels, RequestStats)], out: &mut TextWriter<'_>) {
    let name = "apiserver_request_total";
    out.describe(name, Kind::Counter, "Requests answered, by verb, resource and HTTP code.");
    for (label, stats) in requests {
        write_codes(name, &label.pairs(""), &stats.codes, out);
    }
    let name = "apiserver_request_terminations_total";
    out.describe(name, Kind::Counter, "Requests given up for lack of seats or of time.");
    for (label, stats) in requests {
        write_codes(name, &label.pairs("dry_run"), &stats.terminations, out);
    }
    let name = "apiserver_request_duration_seconds";
    out.describe(name, Kind::Histogram, "Time to answer a request in seconds, watches left out.");
    for (label, stats) in requests.iter().filter(|(_, stats)| !stats.duration.is_empty()) {
        stats.duration.write(out, name, &label.pairs(""), BUCKETS);
    }
    let name = "apiserver_request_sli_duration_seconds";
    out.describe(name, Kind::Histogram, "Time to answer a request, without queues and admission webhooks.");
    for (label, stats) in requests.iter().filter(|(_, stats)| !stats.own_duration.is_empty()) {
        stats.own_duration.write(out, name, &label.pairs("dry_run"), SLI_BUCKETS);
    }
}

fn write_codes(name: &str, labels: &[(&str, &dyn Display)], codes: &FxHashMap<u16, u64>, out: &mut TextWriter<'_>) {
    let mut codes: Vec<_> = codes.iter().collect();
    codes.sort_unstable();
    for (code, count) in codes {
        out.sample(name, &[&[("code", code as &dyn Display)], labels].concat(), count);
    }
}

fn write_deprecated(requests: &[(RequestLabels, RequestStats)], catalog: &Catalog, out: &mut TextWriter<'_>) {
    let name = "apiserver_requested_deprecated_apis";
    out.describe(name, Kind::Gauge, "Deprecated APIs that were requested, with the release that removes them.");
    for resource in catalog.served().map(|served| &served.resource) {
        let is_deprecated = |beta: &Beta| versions::since(beta.deprecated);
        let beta = resource.strategy.beta.filter(is_deprecated).map(|beta| format!("1.{}", beta.removed()));
        let Some(removed) = beta.as_deref().or(resource.strategy.deprecated) else { continue };
        let requested = requests.iter().filter(|(label, _)| label.resource == resource.labels);
        let mut subresources: Vec<&str> = requested.map(|(label, _)| label.subresource).collect();
        subresources.sort_unstable();
        subresources.dedup();
        for subresource in subresources {
            let ResourceLabels { group, version, plural } = &*resource.labels;
            let labels: [(&str, &dyn Display); 5] = [
                ("group", group),
                ("removed_release", &removed),
                ("resource", plural),
                ("subresource", &subresource),
                ("version", version),
            ];
            out.sample(name, &labels, 1);
        }
    }
}

fn write_load(load: Load, out: &mut TextWriter<'_>) {
    for (name, help, [reads, writes]) in [
        ("apiserver_current_inflight_requests", "Requests being answered now.", load.executing),
        ("apiserver_current_inqueue_requests", "Requests waiting for a place.", load.waiting),
    ] {
        out.describe(name, Kind::Gauge, help);
        out.sample(name, &[("request_kind", &"mutating")], writes);
        out.sample(name, &[("request_kind", &"readOnly")], reads);
    }
}

fn write_caches(catalog: &Catalog, out: &mut TextWriter<'_>) {
    let caches = || catalog.storages().map(|storage| &storage.cache);
    let name = "apiserver_longrunning_requests";
    out.describe(name, Kind::Gauge, "Open watches.");
    for cache in caches() {
        let resource = cache.resource().labels.clone();
        let label = RequestLabels { verb: "WATCH", resource, subresource: "", scope: "cluster", dry_run: "" };
        out.sample(name, &label.pairs("dry_run"), cache.watchers());
    }
    let name = "apiserver_resource_objects";
    out.describe(name, Kind::Gauge, "Objects stored, by group and resource.");
    for cache in caches() {
        out.sample(name, &[("group", &cache.resource().group), ("resource", &cache.resource().plural)], cache.len());
    }
    let name = "apiserver_storage_objects";
    out.describe(name, Kind::Gauge, "Objects stored, by resource.");
    for cache in caches() {
        out.sample(name, &[("resource", &cache.resource().qualified())], cache.len());
    }
    let name = "kelson_undecodable_stored_objects";
    out.describe(name, Kind::Gauge, "Stored values that the API server cannot decode, by resource.");
    for cache in caches() {
        let count = cache.undecodable();
        if count > 0 {
            out.sample(name, &[("resource", &cache.resource().qualified())], count);
        }
    }
}
