//! PKCS#10 requests, and the rules of the signers of Kubernetes ("Certificate Signing Requests" in its documentation).

use std::net::IpAddr;

use kelson_common::tls::CertificateRequest;

/// Signer of client certificates for the API server.
pub(super) const API_CLIENT: &str = "kubernetes.io/kube-apiserver-client";
/// Signer of client certificates of kubelets.
pub(super) const KUBELET_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
/// Signer of serving certificates of kubelets.
pub(super) const KUBELET_SERVING: &str = "kubernetes.io/kubelet-serving";
/// Signer without rules.
pub(super) const LEGACY_UNKNOWN: &str = "kubernetes.io/legacy-unknown";

/// Prefix of the user names of nodes.
pub(super) const NODE_PREFIX: &str = "system:node:";
/// Group of all nodes.
pub(super) const NODES_GROUP: &str = "system:nodes";

/// A parsed request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Request {
    /// Subject of the certificate, DER. It is encoded from the parsed values, never copied from the request.
    pub subject: Vec<u8>,
    pub public_key_info: Vec<u8>,
    pub common_name: String,
    pub organizations: Vec<String>,
    /// Content of the extension `subjectAltName`, encoded in the same way.
    pub alternative_names: Option<Vec<u8>>,
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
    pub has_emails: bool,
    pub has_uris: bool,
}

/// Parses a request in PEM format and checks its signature.
///
/// # Errors
/// Returns a message if it is invalid.
pub(super) fn parse(pem: &[u8]) -> Result<Request, String> {
    let request = CertificateRequest::from_pem(pem)?;
    request.check_signature()?;
    Ok(Request {
        subject: request.subject.to_signed(),
        common_name: request.subject.common_name().into(),
        organizations: request.subject.organizations().map(String::from).collect(),
        alternative_names: request.signed_names(),
        has_emails: !request.names.emails.is_empty(),
        has_uris: !request.names.uris.is_empty(),
        dns_names: request.names.dns,
        ip_addresses: request.names.addresses,
        public_key_info: request.public_key_info,
    })
}

/// Checks a request against the rules of its signer. `None` if this controller does not have the signer.
pub(super) fn check(signer: &str, request: &Request, usages: &[String]) -> Option<Result<(), String>> {
    match signer {
        API_CLIENT => Some(check_client(usages)),
        KUBELET_CLIENT => Some(check_kubelet_client(request, usages)),
        KUBELET_SERVING => Some(check_kubelet_serving(request, usages)),
        LEGACY_UNKNOWN => Some(Ok(())),
        _ => None,
    }
}

fn check_client(usages: &[String]) -> Result<(), String> {
    let other = |usage: &&String| !["digital signature", "key encipherment", "client auth"].contains(&usage.as_str());
    if let Some(usage) = usages.iter().find(other) {
        return Err(format!("invalid usage for client certificate: {usage}"));
    }
    let is_missing = usages.iter().all(|usage| usage != "client auth");
    refuse(&[(is_missing, "missing required usage for client certificate: client auth")])
}

fn refuse(conditions: &[(bool, &str)]) -> Result<(), String> {
    match conditions.iter().find(|(is_wrong, _)| *is_wrong) {
        Some((_, message)) => Err((*message).to_string()),
        None => Ok(()),
    }
}

/// Checks that the usages are exactly `digital signature`, `key encipherment` and `purpose`. Kubelets leave out
/// `key encipherment`, which exists for RSA keys alone.
fn check_usages(usages: &[String], purpose: &str) -> Result<(), String> {
    let mut required = [purpose, "digital signature", "key encipherment"];
    required.sort_unstable();
    let mut given: Vec<&str> = usages.iter().map(String::as_str).collect();
    given.sort_unstable();
    given.dedup();
    let is_signature_only = given.iter().eq(required.iter().filter(|usage| **usage != "key encipherment"));
    if given == required || is_signature_only {
        Ok(())
    } else {
        Err(format!("usages did not match [{}]", required.join(" ")))
    }
}

fn check_kubelet_client(request: &Request, usages: &[String]) -> Result<(), String> {
    refuse(&[
        (request.organizations != [NODES_GROUP], "subject organization is not system:nodes"),
        (!request.dns_names.is_empty(), "DNS subjectAltNames are not allowed"),
        (request.has_emails, "Email subjectAltNames are not allowed"),
        (!request.ip_addresses.is_empty(), "IP subjectAltNames are not allowed"),
        (request.has_uris, "URI subjectAltNames are not allowed"),
        (!request.common_name.starts_with(NODE_PREFIX), "subject common name does not begin with system:node:"),
    ])?;
    check_usages(usages, "client auth")
}

fn check_kubelet_serving(request: &Request, usages: &[String]) -> Result<(), String> {
    refuse(&[
        (request.organizations != [NODES_GROUP], "subject organization is not system:nodes"),
        (request.dns_names.is_empty() && request.ip_addresses.is_empty(), "DNS or IP subjectAltName is required"),
        (request.has_emails, "Email subjectAltNames are not allowed"),
        (request.has_uris, "URI subjectAltNames are not allowed"),
    ])?;
    check_usages(usages, "server auth")?;
    refuse(&[(!request.common_name.starts_with(NODE_PREFIX), "subject common name does not begin with system:node:")])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usages(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_string()).collect()
    }

    fn node() -> Request {
        Request { common_name: "system:node:a".into(), organizations: vec![NODES_GROUP.into()], ..Request::default() }
    }

    fn message(signer: &str, request: &Request, names: &[&str]) -> String {
        check(signer, request, &usages(names)).unwrap().err().unwrap_or_default()
    }

    #[test]
    fn a_text_has_one_request_with_a_right_signature() {
        let pem = super::super::certificate_request("a", "b", &["a.example.com", "::ffff:10.0.0.1"]);
        let request = parse(format!("text\n{pem}text").as_bytes()).unwrap();
        assert_eq!(request.ip_addresses, [IpAddr::from([10, 0, 0, 1])]);
        assert!(parse(format!(" {pem}{pem}").as_bytes()).unwrap_err().starts_with("more than one PEM block"));
        let behind = format!("-----BEGIN X-----\nAA==\n-----END X-----\n{pem}");
        assert_eq!(parse(behind.as_bytes()).unwrap_err(), "PEM block type must be CERTIFICATE REQUEST");
        let mut forged = CertificateRequest::from_pem(pem.as_bytes()).unwrap();
        let other = super::super::certificate_request("a", "b", &[]);
        forged.public_key_info = parse(other.as_bytes()).unwrap().public_key_info;
        assert_eq!(forged.check_signature().unwrap_err(), "x509: ECDSA verification failure");
    }

    #[test]
    fn clients_need_the_usage_of_clients() {
        let any = Request::default();
        assert_eq!(message(API_CLIENT, &any, &["client auth", "key encipherment"]), "");
        assert_eq!(message(API_CLIENT, &any, &["server auth"]), "invalid usage for client certificate: server auth");
        let missing = "missing required usage for client certificate: client auth";
        assert_eq!(message(API_CLIENT, &any, &["digital signature"]), missing);
        assert_eq!(message(LEGACY_UNKNOWN, &any, &["server auth"]), "");
        assert_eq!(check("example.com/own", &any, &[]), None);
    }

    #[test]
    fn node_certificates_are_restricted_to_nodes() {
        let client = ["key encipherment", "digital signature", "client auth"];
        let serving = ["key encipherment", "digital signature", "server auth"];
        assert_eq!(message(KUBELET_CLIENT, &node(), &client), "");
        assert_eq!(message(KUBELET_CLIENT, &node(), &client[1..]), "");
        let wrong = "usages did not match [client auth digital signature key encipherment]";
        assert_eq!(message(KUBELET_CLIENT, &node(), &serving), wrong);
        assert_eq!(message(KUBELET_SERVING, &node(), &serving), "DNS or IP subjectAltName is required");
        let named = Request { dns_names: vec!["a".into()], ..node() };
        assert_eq!(message(KUBELET_SERVING, &named, &serving), "");
        assert_eq!(message(KUBELET_CLIENT, &named, &client), "DNS subjectAltNames are not allowed");
        let user = Request { common_name: "jane".into(), ..node() };
        assert_eq!(message(KUBELET_CLIENT, &user, &client), "subject common name does not begin with system:node:");
        let group = Request { organizations: vec!["system:masters".into()], ..node() };
        assert_eq!(message(KUBELET_CLIENT, &group, &client), "subject organization is not system:nodes");
    }
}
