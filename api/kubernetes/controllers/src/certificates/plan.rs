//! Decides what a CertificateSigningRequest needs: approval, a certificate, or removal.

use std::time::Duration;

use kelson_wire::clock;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::request::{KUBELET_CLIENT, KUBELET_SERVING, NODES_GROUP, Request, check};
use crate::view::{CertificateRequest, Seconds, seconds};

/// Time after which requests with a certificate, and denied and failed ones, are removed.
const KEEP_HANDLED: Seconds = 3600;
/// Time after which requests without an answer are removed.
const KEEP_PENDING: Seconds = 24 * 3600;

/// Step for a request.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    /// The request is old. Delete it.
    Delete,
    /// Approve it if its user has one of these permissions: subresources of `certificatesigningrequests`, each with the
    /// message of the approval.
    Approve(Vec<(&'static str, &'static str)>),
    /// Approve it if it has only addresses of the node.
    ApproveServing,
    /// Issue the certificate.
    Issue,
    /// Record that it cannot be issued, with this message.
    Fail(String),
    /// Nothing to do for this time.
    Wait(Option<Duration>),
}

/// Returns whether a condition of this type is true.
fn is_true(object: &CertificateRequest, kind: &str) -> bool {
    object.status.conditions.iter().any(|one| one.kind == kind && one.status != "False")
}

/// Returns the time at which a request is removed.
fn expiry(object: &CertificateRequest) -> Option<Seconds> {
    let issued = !object.status.certificate.is_empty();
    let since = |time: Option<&str>, keep: Seconds| match seconds(time) {
        0 => None,
        at => Some(at.saturating_add(keep)),
    };
    if object.status.conditions.is_empty() {
        return since(object.metadata.creation_timestamp.as_deref(), KEEP_PENDING);
    }
    let by_condition = object.status.conditions.iter().filter_map(|one| {
        let updated = one.last_update_time.as_deref();
        match one.kind.as_str() {
            "Denied" | "Failed" => since(updated, KEEP_HANDLED),
            "Approved" => since(updated, if issued { KEEP_HANDLED } else { KEEP_PENDING }),
            _ => None,
        }
    });
    by_condition.chain(end_of_certificate(object)).min()
}

fn end_of_certificate(object: &CertificateRequest) -> Option<Seconds> {
    let der = CertificateDer::from_pem_slice(&object.certificate_pem()).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    // Certificates are in real time.
    Some(certificate.validity().not_after.timestamp().saturating_add_unsigned(clock::offset().as_secs() + 1))
}

/// Returns the next step. `can_issue`: whether this controller has an authority. `approves_serving`: whether it accepts
/// serving certificates of kubelets.
pub(super) fn plan(
    object: &CertificateRequest,
    request: Result<&Request, &String>,
    can_issue: bool,
    approves_serving: bool,
    now: Seconds,
) -> Step {
    let expiry = expiry(object);
    if expiry.is_some_and(|at| at <= now) {
        return Step::Delete;
    }
    let wait = Step::Wait(expiry.map(|at| Duration::from_secs(u64::try_from(at - now).unwrap_or(0))));
    match answer(object, request, can_issue, approves_serving) {
        Step::Wait(_) => wait,
        step => step,
    }
}

/// Like [`plan`], without the removal of old requests.
pub(super) fn answer(
    object: &CertificateRequest,
    request: Result<&Request, &String>,
    can_issue: bool,
    approves_serving: bool,
) -> Step {
    let wait = Step::Wait(None);
    let denied = object.status.conditions.iter().any(|one| one.kind == "Denied") || is_true(object, "Failed");
    if denied || !object.status.certificate.is_empty() {
        return wait;
    }
    let Ok(request) = request else { return wait };
    let signer = object.spec.signer_name.as_str();
    let usages = &object.spec.usages;
    let verdict = check(signer, request, usages);
    if is_true(object, "Approved") {
        return match verdict {
            Some(Ok(())) if can_issue => Step::Issue,
            Some(Err(message)) if can_issue => Step::Fail(message),
            _ => wait,
        };
    }
    let is_self = object.spec.username == request.common_name;
    match (signer, verdict) {
        (KUBELET_CLIENT, Some(Ok(()))) => {
            let own = ("selfnodeclient", "Auto approving self kubelet client certificate after SubjectAccessReview.");
            let any = ("nodeclient", "Auto approving kubelet client certificate after SubjectAccessReview.");
            Step::Approve(if is_self { vec![own, any] } else { vec![any] })
        }
        (KUBELET_SERVING, Some(Ok(()))) if approves_serving && is_self => {
            let is_node = object.spec.groups.iter().any(|group| group == NODES_GROUP);
            if is_node && !request.dns_names.iter().any(|name| may_be_service(name)) {
                Step::ApproveServing
            } else {
                wait
            }
        }
        _ => wait,
    }
}

/// Whether a certificate with this host name is valid for the API server or another Service in the eyes of pods.
fn may_be_service(name: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    ["kubernetes", "kubernetes.default", "localhost"].contains(&name.as_str())
        || name.contains('*')
        || name.split('.').nth(2) == Some("svc")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::view::rfc3339;

    const NOW: Seconds = 1_800_000_000;

    fn object(signer: &str, user: &str, usages: Value, status: Value) -> CertificateRequest {
        let text = json!({
            "metadata": {"name": "a", "creationTimestamp": rfc3339(NOW - 60)},
            "spec": {"signerName": signer, "username": user, "groups": [NODES_GROUP], "usages": usages, "request": ""},
            "status": status,
        });
        serde_json::from_str(&text.to_string()).unwrap()
    }

    fn node() -> Request {
        Request {
            common_name: "system:node:a".into(),
            organizations: vec!["system:nodes".into()],
            ..Request::default()
        }
    }

    fn approved(seconds_ago: Seconds) -> Value {
        let at = rfc3339(NOW - seconds_ago);
        json!({"conditions": [{"type": "Approved", "status": "True", "lastUpdateTime": at}]})
    }

    fn client() -> Value {
        json!(["client auth", "digital signature", "key encipherment"])
    }

    #[test]
    fn node_clients_are_approved_by_permission() {
        let names = |step| match step {
            Step::Approve(options) => options.into_iter().map(|(name, _)| name).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        let step = |user: &str| plan(&object(KUBELET_CLIENT, user, client(), json!({})), Ok(&node()), true, true, NOW);
        assert_eq!(names(step("system:bootstrap:abc")), ["nodeclient"]);
        assert_eq!(names(step("system:node:a")), ["selfnodeclient", "nodeclient"]);
        let other = object("example.com/own", "system:node:a", client(), json!({}));
        assert!(matches!(plan(&other, Ok(&node()), true, true, NOW), Step::Wait(Some(_))));
    }

    #[test]
    fn serving_certificates_are_approved_only_for_the_node_itself() {
        let usages = json!(["server auth", "digital signature", "key encipherment"]);
        let request = Request { dns_names: vec!["a".into()], ..node() };
        let step = |user: &str, approves| {
            plan(&object(KUBELET_SERVING, user, usages.clone(), json!({})), Ok(&request), true, approves, NOW)
        };
        assert_eq!(step("system:node:a", true), Step::ApproveServing);
        assert!(matches!(step("system:node:a", false), Step::Wait(_)));
        assert!(matches!(step("system:node:b", true), Step::Wait(_)));
        let mut own = object(KUBELET_SERVING, "system:node:a", usages.clone(), json!({}));
        for name in ["kubernetes", "Kubernetes.default.", "hook.a.svc", "kubernetes.default.svc.cluster.local", "*.a"] {
            let request = Request { dns_names: vec![name.into()], ..node() };
            assert!(matches!(plan(&own, Ok(&request), true, true, NOW), Step::Wait(_)), "{name}");
        }
        own.spec.groups.clear();
        assert!(matches!(plan(&own, Ok(&request), true, true, NOW), Step::Wait(_)));
    }

    #[test]
    fn approved_requests_are_issued_or_fail() {
        let step = |usages: Value, can_issue| {
            plan(&object(KUBELET_CLIENT, "u", usages, approved(1)), Ok(&node()), can_issue, false, NOW)
        };
        assert_eq!(step(client(), true), Step::Issue);
        assert!(matches!(step(client(), false), Step::Wait(_)));
        let message = "usages did not match [client auth digital signature key encipherment]";
        assert_eq!(step(json!([]), true), Step::Fail(message.into()));
    }

    #[test]
    fn old_requests_are_removed() {
        let step = |status: Value, now| {
            plan(&object(KUBELET_CLIENT, "u", json!([]), status), Err(&String::new()), true, false, now)
        };
        assert_eq!(step(json!({}), NOW), Step::Wait(Some(Duration::from_secs(24 * 3600 - 60))));
        assert_eq!(step(json!({}), NOW + 24 * 3600), Step::Delete);
        let mut issued = approved(0);
        issued["certificate"] = json!("eA==");
        assert_eq!(step(issued.clone(), NOW + 3599), Step::Wait(Some(Duration::from_secs(1))));
        assert_eq!(step(issued, NOW + 3600), Step::Delete);
        assert!(matches!(step(approved(0), NOW + 3600), Step::Wait(_)));
        assert_eq!(step(approved(0), NOW + 24 * 3600), Step::Delete);
    }
}
