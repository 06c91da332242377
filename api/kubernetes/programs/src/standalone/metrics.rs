//! The metrics that kube-controller-manager and kube-scheduler have in common.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, header};
use kelson_common::process_metrics;
use kelson_common::prometheus::{CONTENT_TYPE, TextWriter};
use kelson_generic::metrics::{Metric, Registry};
use kelson_kube::exposition;
use kelson_wire::kube::client_metrics;

use super::pages::Pages;

static HEALTH: Metric = Metric::gauge("kubernetes_healthcheck", &["name", "type"], "Whether a check passed last time.");
static RESULTS: Metric =
    Metric::counter("kubernetes_healthchecks_total", &["name", "status", "type"], "Results of a check.");

/// Writes the metrics of the process, and the release of Kubernetes that it implements.
pub fn write_program_metrics(page: &mut TextWriter, release: (u32, u32, u32)) {
    exposition::write_build_info(page, release);
    process_metrics::write(page);
}

/// Completes the metrics of a component that has a process of its own, and calls the API server over HTTPS.
pub fn with_program_metrics(mut text: String) -> String {
    let mut page = TextWriter::new(&mut text);
    client_metrics::write_https(&mut page);
    write_program_metrics(&mut page, kelson_kube::Config::default().version);
    text
}

/// Serves `/metrics/slis` and the pages of a program, and records the results of its health checks.
pub(super) struct MeasuredPages {
    /// `None` for a component inside of a server.
    pages: Option<Pages>,
    results: Registry,
}

impl MeasuredPages {
    pub(super) fn new(pages: Option<Pages>) -> MeasuredPages {
        MeasuredPages { pages, results: Registry::default() }
    }

    /// `None` for a request that gets the usual response, which is a success for a health page.
    pub(super) fn answer(&self, request: &Parts) -> Option<Response<Bytes>> {
        let response = self.pages.as_ref().and_then(|pages| pages.answer(request));
        let is_scheduler = self.pages.as_ref().is_some_and(|pages| pages.readiness.is_some());
        let (check, endpoint) = match (&request.method, request.uri.path()) {
            (&Method::GET, "/metrics/slis") => return Some(self.indicators()),
            (&Method::GET, "/healthz") => ("ping", "healthz"),
            (&Method::GET, "/livez") => ("ping", "livez"),
            (&Method::GET, "/readyz") => (if is_scheduler { "sched-handler-sync" } else { "ping" }, "readyz"),
            _ => return response,
        };
        let is_healthy = response.as_ref().is_none_or(|response| response.status().is_success());
        self.results.set(&HEALTH, &[check, endpoint], u8::from(is_healthy).into());
        self.results.increment(&RESULTS, &[check, if is_healthy { "success" } else { "error" }, endpoint]);
        response
    }

    /// The results as metrics.
    pub(super) fn results(&self) -> String {
        self.results.text()
    }

    fn indicators(&self) -> Response<Bytes> {
        let mut text = self.results();
        process_metrics::write_start_time(&mut TextWriter::new(&mut text));
        let mut response = Response::new(Bytes::from(text));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        response
    }
}
