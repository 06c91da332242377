//! `/flagz`, `/statusz` and `/configz`; for kube-scheduler also `/readyz` and the single checks of its health pages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, header};
use kelson_generic::zpages::{Component, NOT_ACCEPTABLE};
use kelson_kube::{FeatureGates, Gate};
use serde_json::Value;

use crate::flags::values::FlagValues;

/// What `/statusz` lists.
const SCHEDULER_PATHS: &[&str] = &["/configz", "/flagz", "/healthz", "/livez", "/metrics", "/readyz"];
/// The same for the controller manager, which has neither `/livez` nor `/readyz` in Kubernetes.
const MANAGER_PATHS: &[&str] = &["/configz", "/flagz", "/healthz", "/metrics"];

/// Whether the scheduler has read the cluster, or waits as a candidate.
pub type Readiness = Arc<dyn Fn() -> bool + Send + Sync>;

/// What a program says of itself.
pub struct Pages {
    name: &'static str,
    started: SystemTime,
    version: (u32, u32, u32),
    gates: FeatureGates,
    flags: BTreeMap<String, String>,
    configuration: Bytes,
    /// `None` for a program that is always ready.
    pub readiness: Option<Readiness>,
}

impl Pages {
    /// `configuration` is the content of `/configz`.
    pub fn new(values: &FlagValues, gates: FeatureGates, configuration: &Value) -> Pages {
        Pages {
            name: values.program.command,
            started: SystemTime::now(),
            version: kelson_kube::Config::default().version,
            gates,
            flags: values.all(),
            configuration: configuration.to_string().into(),
            readiness: None,
        }
    }

    /// `None` for a request that is for none of the pages.
    pub fn answer(&self, request: &Parts) -> Option<Response<Bytes>> {
        let (major, minor, patch) = self.version;
        let component = Component {
            name: self.name,
            started: self.started,
            binary_version: format!("{major}.{minor}.{patch}"),
            emulation_version: format!("{major}.{}", self.gates.emulated_minor()),
            paths: if self.readiness.is_some() { SCHEDULER_PATHS } else { MANAGER_PATHS },
            flags: &self.flags,
        };
        let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let page = match (&request.method, request.uri.path()) {
            (&Method::GET, "/flagz") if self.gates.is_on(Gate::ComponentFlagz) => component.flagz(accept),
            (&Method::GET, "/statusz") if self.gates.is_on(Gate::ComponentStatusz) => component.statusz(accept),
            (&Method::GET, "/configz") => {
                let mut response = Response::new(self.configuration.clone());
                response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
                Some(response)
            }
            (&Method::GET, path) => return health(path, self.readiness.as_ref()?()),
            _ => return None,
        };
        Some(page.unwrap_or_else(|| {
            let mut refusal = Response::new(NOT_ACCEPTABLE.into());
            *refusal.status_mut() = StatusCode::NOT_ACCEPTABLE;
            refusal
        }))
    }
}

/// The response to a GET of a health page. `None` if the usual one applies.
fn health(path: &str, is_ready: bool) -> Option<Response<Bytes>> {
    let failure = match path {
        "/readyz" if !is_ready => {
            "[-]sched-handler-sync failed: reason withheld\n[+]shutdown ok\nreadyz check failed\n"
        }
        "/readyz/sched-handler-sync" if !is_ready => "internal server error: handlers are not fully synchronized\n",
        // The port closes at the start of a shutdown.
        "/readyz/sched-handler-sync" | "/readyz/shutdown" | "/livez/ping" | "/healthz/ping" => {
            return Some(Response::new("ok".into()));
        }
        _ => return None,
    };
    let mut response = Response::new(Bytes::from(failure));
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::commandline::parse_line;
    use crate::standalone::controller_manager::PROGRAM;

    #[test]
    fn the_status_of_the_controller_manager_lists_the_paths_that_it_has_in_kubernetes() {
        let gates = kelson_kube::Config::default().features;
        let pages = Pages::new(&parse_line(PROGRAM, ""), gates, &Value::Null);
        let (request, ()) = http::Request::get("/statusz").body(()).unwrap().into_parts();
        assert!(pages.answer(&request).unwrap().body().ends_with(b"Paths: /configz /flagz /healthz /metrics\n"));
    }
}
