//! The metrics `rest_client_*` of client-go. Counting a request takes no lock and allocates nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use http::{Method, StatusCode};
use kelson_common::prometheus::{DurationHistogram, Kind, TextWriter};
use parking_lot::Mutex;

/// The label `host` of calls to an API server in the same process.
const IN_PROCESS: &str = "in-process";
/// Hosts with series of their own. Further ones share the label `other`.
const MAX_HOSTS: usize = 8;
const METHODS: [&str; 6] = ["DELETE", "GET", "PATCH", "POST", "PUT", "other"];
/// Status codes from this one on have no meaning, and count as this one.
const LAST_CODE: usize = 600;
const SECONDS: [f64; 12] = [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];

static HOSTS: Mutex<Vec<Arc<ClientMetrics>>> = Mutex::new(Vec::new());

/// The requests to one API server.
pub struct ClientMetrics {
    host: String,
    /// In the order of `METHODS`.
    methods: Vec<MethodMetrics>,
}

struct MethodMetrics {
    /// Responses by their status code. Position 0 has the requests without a response.
    codes: [AtomicU64; LAST_CODE + 1],
    durations: DurationHistogram<12>,
}

/// A request in flight. It is not counted if its caller gives it up.
pub struct PendingRequest<'a> {
    method: &'a MethodMetrics,
    began: Instant,
}

impl PendingRequest<'_> {
    /// Counts the request when the head of its response has arrived, or with `None` when it has failed.
    pub fn end(self, status: Option<StatusCode>) {
        let code = status.map_or(0, |status| usize::from(status.as_u16()).min(LAST_CODE));
        self.method.codes[code].fetch_add(1, Relaxed);
        self.method.durations.observe(&SECONDS, self.began.elapsed());
    }
}

impl ClientMetrics {
    /// The metrics of a component that calls an API server in its own process.
    pub fn in_process() -> ClientMetrics {
        ClientMetrics::new(IN_PROCESS)
    }

    fn new(host: &str) -> ClientMetrics {
        let unused = || MethodMetrics {
            codes: [const { AtomicU64::new(0) }; LAST_CODE + 1],
            durations: DurationHistogram::default(),
        };
        ClientMetrics { host: host.into(), methods: std::iter::repeat_with(unused).take(METHODS.len()).collect() }
    }

    /// The metrics that all connections of this process to a host share.
    pub(super) fn of_host(host: &str) -> Arc<ClientMetrics> {
        let mut hosts = HOSTS.lock();
        let is_known = hosts.iter().any(|known| known.host == host);
        let host = if is_known || hosts.len() < MAX_HOSTS { host } else { "other" };
        if let Some(known) = hosts.iter().find(|known| known.host == host) {
            return known.clone();
        }

        let metrics = Arc::new(ClientMetrics::new(host));
        hosts.push(metrics.clone());
        metrics
    }

    pub fn begin(&self, method: &Method) -> PendingRequest<'_> {
        let position = match *method {
            Method::DELETE => 0,
            Method::GET => 1,
            Method::PATCH => 2,
            Method::POST => 3,
            Method::PUT => 4,
            _ => 5,
        };
        PendingRequest { method: &self.methods[position], began: Instant::now() }
    }

    pub fn write(&self, page: &mut TextWriter) {
        write_all(&[self], page);
    }
}

/// Writes the metrics of the requests that this process has sent over HTTPS.
pub fn write_https(page: &mut TextWriter) {
    let hosts = HOSTS.lock().clone();
    let clients: Vec<&ClientMetrics> = hosts.iter().map(Arc::as_ref).collect();
    write_all(&clients, page);
}

fn write_all(clients: &[&ClientMetrics], page: &mut TextWriter) {
    let mut series = Vec::new();
    for client in clients {
        series.extend(METHODS.iter().zip(&client.methods).map(|(method, metrics)| (&client.host, method, metrics)));
    }

    let name = "rest_client_requests_total";
    page.describe(name, Kind::Counter, "Requests to the API server, by status code, host and method.");
    for (host, method, metrics) in &series {
        let counts = metrics.codes.iter().map(|count| count.load(Relaxed)).enumerate();
        for (code, count) in counts.filter(|(_, count)| *count > 0) {
            let code = if code == 0 { "<error>".into() } else { code.to_string() };
            page.sample(name, &[("code", &code), ("host", host), ("method", method)], count);
        }
    }

    let name = "rest_client_request_duration_seconds";
    page.describe(name, Kind::Histogram, "Time until the API server's response begins, in seconds.");
    for (host, method, metrics) in &series {
        metrics.durations.write(page, name, &[("host", host), ("verb", method)], &SECONDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_counted_by_method_and_code() {
        let metrics = ClientMetrics::in_process();
        metrics.begin(&Method::POST).end(Some(StatusCode::CREATED));
        metrics.begin(&Method::POST).end(None);
        metrics.begin(&Method::HEAD).end(StatusCode::from_u16(999).ok());
        let _given_up = metrics.begin(&Method::GET);

        let mut text = String::new();
        metrics.write(&mut TextWriter::new(&mut text));
        let counts: Vec<&str> = text.lines().filter(|line| line.starts_with("rest_client_requests_total")).collect();
        let expected = [
            r#"rest_client_requests_total{code="<error>",host="in-process",method="POST"} 1"#,
            r#"rest_client_requests_total{code="201",host="in-process",method="POST"} 1"#,
            r#"rest_client_requests_total{code="600",host="in-process",method="other"} 1"#,
        ];
        assert_eq!(counts, expected);
        assert!(text.contains(r#"rest_client_request_duration_seconds_count{host="in-process",verb="POST"} 2"#));
    }

    #[test]
    fn the_number_of_hosts_is_bounded() {
        let all: Vec<_> = (0..2 * MAX_HOSTS).map(|port| ClientMetrics::of_host(&format!("api:{port}"))).collect();
        assert_eq!(all[MAX_HOSTS].host, "other");
        assert_eq!(HOSTS.lock().len(), MAX_HOSTS + 1);
    }
}
