//! Plugins for signers: permission to approve, to sign and to attest, and groups that no certificate gives.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::{CertificateRequest, Subject};
use kelson_objects::tree::Object;
use kelson_objects::tree::certificates::CertificateSigningRequest;
use kelson_tree::Value;

use super::Attributes;
use crate::auth::may_use_signer;
use crate::auth::rbac::escalation::changes_only_owners;
use crate::cluster::ClusterState;
use crate::pki::bundles_overlap;
use crate::status::ApiResult;

const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// The signer of a request or of a trust bundle.
fn signer(request: Option<&Value>) -> &str {
    request.map_or("", |request| CertificateSigningRequest::of(request).spec().signer_name())
}

/// CertificateApproval.
///
/// # Errors
/// 403 if the user may not approve requests for the signer.
pub fn check_approval(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let signer = signer(attributes.old);
    if may_use_signer(attributes.request, "approve", signer) {
        return Ok(());
    }
    Err(attributes.forbidden(object, format!("user not permitted to approve requests with signerName {signer:?}")))
}

/// CertificateSigning.
///
/// # Errors
/// 403 if the user may not sign for the signer.
pub fn check_signing(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let old = CertificateSigningRequest::of(attributes.old.unwrap_or(&Value::Null)).status();
    let new = CertificateSigningRequest::of(object).status();
    let is_unchanged = old.certificate() == new.certificate() && old.conditions() == new.conditions();
    let signer = signer(attributes.old);
    if is_unchanged || may_use_signer(attributes.request, "sign", signer) {
        return Ok(());
    }
    Err(attributes.forbidden(object, format!("user not permitted to sign requests with signerName {signer:?}")))
}

/// ClusterTrustBundleAttest.
///
/// # Errors
/// 403 if the user may not publish the authorities of the bundle's signer.
pub fn check_attestation(attributes: &Attributes<'_>, bundle: &Value) -> ApiResult<()> {
    let signer = signer(Some(bundle));
    if signer.is_empty()
        || attributes.old.is_some_and(|old| changes_only_owners(old, bundle))
        || may_use_signer(attributes.request, "attest", signer)
    {
        return Ok(());
    }
    Err(attributes.forbidden(bundle, format!("user not permitted to attest for signerName {signer:?}")))
}

/// CertificateSubjectRestriction.
///
/// # Errors
/// 403 for a client certificate of the group `system:masters`.
pub fn check_subject(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    if signer(Some(object)) != CLIENT_SIGNER {
        return Ok(());
    }
    let subject = match subject(CertificateSigningRequest::of(object).spec().request()) {
        Ok(subject) => subject,
        Err(error) => return Err(attributes.forbidden(object, format!("failed to parse CSR: {error}"))),
    };
    if subject.organizations().any(|group| group == "system:masters") {
        let why = format!("use of {CLIENT_SIGNER} signer with system:masters group is not allowed");
        return Err(attributes.forbidden(object, why));
    }
    if is_front_proxy(attributes.request.cluster, subject.common_name()) {
        let why = format!("use of {CLIENT_SIGNER} signer with the name of a front proxy is not allowed");
        return Err(attributes.forbidden(object, why));
    }
    Ok(())
}

/// Whether a name belongs to proxies whose certificates are signed by the CA of all clients. They can act as any user.
fn is_front_proxy(cluster: &ClusterState, name: &str) -> bool {
    let proxies = cluster.config.authentication.request_header.as_ref();
    proxies.is_some_and(|proxies| proxies.allowed_names.iter().any(|allowed| allowed == name))
        && bundles_overlap(&cluster.credentials.proxy_ca(), &cluster.credentials.client_ca())
}

/// The common name in the subject of a request, which becomes the user.
///
/// # Errors
/// If it is no request.
pub fn common_name(request: &str) -> Result<String, String> {
    subject(request).map(|subject| subject.common_name().into())
}

/// The subject of a request: PEM, in base64.
fn subject(request: &str) -> Result<Subject, String> {
    let text = STANDARD.decode(request).map_err(|error| error.to_string())?;
    Ok(CertificateRequest::from_pem(&text)?.subject)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    #[test]
    fn the_organizations_of_a_request_are_found() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationName, "system:masters");
        let request = params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();
        assert!(subject(&STANDARD.encode(request)).unwrap().organizations().eq(["system:masters"]));
        assert!(subject("bm9uZQ==").is_err());
    }
}
