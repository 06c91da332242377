//! Authorizes the callers of the kubelet API with a SubjectAccessReview, as a kubelet in webhook mode does.

use std::time::Duration;

use http::{Method, StatusCode, Uri};
use kelson_common::tls::Subject;
use kelson_objects::authorization::SubjectAccessReview;
use kelson_wire::kube::Gvr;
use rustls::pki_types::CertificateDer;
use serde_json::{Value, json};

use super::messages::{Refusal, node_parameter, segments};
use crate::driver::shared::SimulatorState;

/// Longest wait for the API server's decision.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The group that an API server allows everything. Its own kubelet client is in it.
const PRIVILEGED: &str = "system:masters";

/// The user of a client certificate.
pub(super) struct Caller {
    pub name: String,
    groups: Vec<String>,
}

impl Caller {
    /// Returns `None` if a verified certificate names no user.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Caller> {
        let subject = Subject::of(certificate).ok()?;
        let name = Some(subject.common_name()).filter(|name| !name.is_empty())?.to_owned();
        let groups = subject.organizations().chain(["system:authenticated"]).map(String::from).collect();
        Some(Caller { name, groups })
    }
}

/// Checks that the caller may make a request.
///
/// # Errors
/// 401 without a user, 403 without the right, and 500 if the API server gives no decision.
pub(super) async fn authorize(
    shared: &SimulatorState,
    caller: Option<&Caller>,
    method: &Method,
    uri: &Uri,
) -> Result<(), Refusal> {
    let caller = caller.ok_or_else(|| (StatusCode::UNAUTHORIZED, "Unauthorized".to_owned()))?;
    if caller.groups.iter().any(|group| group == PRIVILEGED) {
        return Ok(());
    }
    let user = &caller.name;
    let verb = verb(method);
    let subresources = subresources(&segments(uri));
    let node = node_of(shared, uri);
    for subresource in subresources {
        let attributes =
            json!({"verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": node});
        let is_allowed = review(shared, caller, attributes).await.map_err(|error| {
            tracing::warn!(%error, "a kubelet cannot create a SubjectAccessReview; its user needs that right");
            let text =
                format!("Authorization error (user={user}, verb={verb}, resource=nodes, subresource={subresource})");
            (StatusCode::INTERNAL_SERVER_ERROR, text)
        })?;
        // A pod of the same name may have started on another node meanwhile.
        if is_allowed && (node.is_empty() || node == node_of(shared, uri)) {
            return Ok(());
        }
    }
    let subresources = subresources.join(" ");
    let text = format!("Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])\n");
    Err((StatusCode::FORBIDDEN, text))
}

async fn review(shared: &SimulatorState, caller: &Caller, attributes: Value) -> Result<bool, String> {
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": Gvr::SUBJECT_ACCESS_REVIEWS.kind,
        "spec": {"user": caller.name, "groups": caller.groups, "resourceAttributes": attributes},
    });
    let request = shared.client.create::<SubjectAccessReview>(&Gvr::SUBJECT_ACCESS_REVIEWS, "", &review);
    let answer = tokio::time::timeout(TIMEOUT, request).await;
    let answer = answer.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    Ok(answer.status().allowed())
}

fn verb(method: &Method) -> &'static str {
    match *method {
        Method::GET => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}

/// Subresources of nodes, one of which the caller needs for a path.
fn subresources(path: &[&str]) -> &'static [&'static str] {
    match path.first().copied().unwrap_or_default() {
        "pods" | "runningpods" => &["pods", "proxy"],
        "healthz" => &["healthz", "proxy"],
        "configz" => &["configz", "proxy"],
        "stats" => &["stats"],
        "metrics" => &["metrics"],
        "logs" => &["log"],
        "checkpoint" => &["checkpoint"],
        "statusz" => &["statusz"],
        "flagz" => &["configz"],
        _ => &["proxy"],
    }
}

/// The node that a request is about. All nodes share the port, so other requests need the right for every node, which
/// an empty name asks for.
fn node_of(shared: &SimulatorState, uri: &Uri) -> String {
    match segments(uri)[..] {
        ["containerLogs" | "exec" | "attach" | "portForward", namespace, pod, ..] => {
            let core = shared.core.lock();
            core.agents.find(namespace, pod).map(|(_, node)| node.name.to_string()).unwrap_or_default()
        }
        ["pods"] | ["stats", "summary"] => node_parameter(uri).unwrap_or_default().into(),
        _ => String::new(),
    }
}
