//! CertificateSigningRequest: its spec names the user that created it. Metrics show whether signers honor durations.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::{CertificateContents, pem_blocks};
use kelson_generic::metrics::Metric;
use kelson_objects::tree::Object;
use kelson_objects::tree::certificates::CertificateSigningRequest;
use kelson_tree::Value;

use super::hooks::KindHooks;
use crate::admission;
use crate::request::ApiRequest;

pub(super) const HOOKS: KindHooks = KindHooks {
    after_create: |request, value| admission::set_requester(request.user, value),
    after_write: Some(count_duration),
    ..KindHooks::NONE
};

static REQUESTED: Metric = Metric::counter(
    "apiserver_certificates_registry_csr_requested_duration_total",
    &["signerName"],
    "Certificates issued for requests with a duration.",
);
static HONORED: Metric = Metric::counter(
    "apiserver_certificates_registry_csr_honored_duration_total",
    &["signerName"],
    "Those that have about this duration.",
);

/// Counts a certificate that was just issued. It may differ from the request by 5 minutes and 5 %.
fn count_duration(request: &ApiRequest<'_>, new: &Value, old: &Value) {
    let old = CertificateSigningRequest::of(old);
    let issued = CertificateSigningRequest::of(new).status().certificate();
    let is_new = !issued.is_empty() && old.status().certificate().is_empty();
    let Some(wanted) = old.spec().expiration_seconds().filter(|_| is_new) else { return };
    let Ok(chain) = STANDARD.decode(issued) else { return };

    let signer = Some(old.spec().signer_name()).filter(|name| name.starts_with("kubernetes.io/")).unwrap_or("other");
    request.cluster.registry.increment(&REQUESTED, &[signer]);
    let leaf = pem_blocks(&chain).first().and_then(|block| CertificateContents::parse(&block.der).ok());
    if leaf.is_some_and(|leaf| (leaf.not_after - leaf.not_before - wanted).abs() < 300 + wanted / 20) {
        request.cluster.registry.increment(&HONORED, &[signer]);
    }
}
