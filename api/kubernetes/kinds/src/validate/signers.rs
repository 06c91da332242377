//! Names of signers, and the rules that trust bundles and pod certificates share with the volumes that project them.

use kelson_tree::Value;

use super::check::{among, problems};
use super::error::{Errors, quote};
use super::format::{self, Problems};
use super::path::Path;
use super::read::{child, int, map, text};
use super::selector;

/// Shortest life of a pod certificate, in seconds.
pub(crate) const MIN_LIFE: i64 = 3600;
/// Bytes of all keys and values of `userAnnotations`.
const MAX_ANNOTATIONS: usize = 256 << 10;
/// The fields of a `podCertificate` projection that name files.
pub(crate) const CERTIFICATE_FILES: [&str; 3] = ["credentialBundlePath", "keyPath", "certificateChainPath"];

/// `domain/name`. Permissions for signers name these, or `domain/*`.
pub(crate) fn signer_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    const MAX_DOMAIN: usize = 253;
    const MAX_NAME: usize = 571;
    let Some((domain, rest)) = name.split_once('/').filter(|(_, rest)| !rest.contains('/')) else {
        let detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        return if name.is_empty() { errors.required(path, "") } else { errors.invalid(path, name, detail) };
    };
    if domain.len() > MAX_DOMAIN {
        errors.too_long(path, MAX_DOMAIN);
    }
    for (part, check) in [(domain, format::dns_label as fn(&str) -> Problems), (rest, format::dns_subdomain)] {
        let Some(label) = part.split('.').find(|label| !check(label).is_empty()) else { continue };
        for problem in check(label) {
            errors.invalid(path, part, format!("validating label {}: {problem}", quote(label)));
        }
    }
    if !domain.contains('.') {
        errors.invalid(path, domain, "should be a domain with at least two segments separated by dots");
    }
    if name.len() > MAX_NAME {
        errors.too_long(path, MAX_NAME);
    }
}

/// Longest life of a pod certificate of a signer, in seconds.
pub(crate) fn max_life(signer: &str) -> i64 {
    let domain = signer.split('/').next().unwrap_or_default();
    let days = if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { 1 } else { 91 };
    days * 24 * 3600
}

/// The name of a ClusterTrustBundle begins with that of its signer. `rest` checks what follows.
pub(crate) fn bundle_name(name: &str, signer: &str, rest: fn(&str) -> Problems) -> Problems {
    let prefix = format!("{}:", signer.replace('/', ":"));
    match name.strip_prefix(&prefix) {
        _ if signer.is_empty() && name.contains(':') => {
            vec!["ClusterTrustBundle without signer name must not have \":\" in its name".into()]
        }
        _ if signer.is_empty() => rest(name),
        Some(own) => rest(own),
        None => vec![format!("ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}")],
    }
}

/// Annotations for a signer. Each key has a domain.
pub(crate) fn user_annotations(parent: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field(name);
    let mut size = 0;
    for (key, value) in map(parent, name).into_iter().flatten() {
        size += key.len() + value.as_str().map_or(0, str::len);
        let key = key.to_lowercase();
        let found = format::qualified_name(&key);
        if key.is_empty() {
            errors.required(&path, "");
        } else if found.is_empty() && !key.contains('/') {
            errors.invalid(&path, key, "must be a domain-prefixed key (such as \"acme.io/foo\")");
        } else {
            problems(found, &key, &path, errors);
        }
    }
    if size > MAX_ANNOTATIONS {
        errors.too_long(&path, MAX_ANNOTATIONS);
    }
}

/// The source `clusterTrustBundle` of a projected volume, without its file.
pub(super) fn bundle_projection(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    let labels = source.get("labelSelector");
    match (source["name"].as_str(), source["signerName"].as_str()) {
        (Some(_), Some(_)) => {
            let detail = "only one of name and signerName may be used";
            errors.invalid_internal(path, source, "core/ClusterTrustBundleProjection", detail);
        }
        (None, None) => errors.required(path, "either name or signerName must be specified"),
        (Some(name), None) => {
            if name.is_empty() {
                errors.required(&path.field("name"), "must be a valid object name");
            }
            let signer = name.rsplit_once(':').map(|(signer, _)| signer.replace(':', "/")).unwrap_or_default();
            for problem in bundle_name(name, &signer, format::dns_subdomain) {
                errors.invalid(&path.field("name"), name, format!("not a valid clustertrustbundlename: {problem}"));
            }
            if let Some(labels) = labels {
                let detail = "labelSelector must be unset if name is specified";
                errors.invalid(&path.field("labelSelector"), labels.clone(), detail);
            }
        }
        (None, Some(signer)) => {
            if signer.is_empty() {
                errors.required(&path.field("signerName"), "must be a valid signer name");
            }
            signer_name(signer, &path.field("signerName"), errors);
            selector::label_selector(child(source, "labelSelector"), &path.field("labelSelector"), errors);
        }
    }
}

/// The source `podCertificate` of a projected volume, without the form of its file names.
pub(super) fn certificate_projection(source: &Value, path: &Path<'_>, errors: &mut Errors) {
    const KEY_TYPES: [&str; 6] = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];
    let signer = text(source, "signerName");
    signer_name(signer, &path.field("signerName"), errors);
    user_annotations(source, "userAnnotations", path, errors);
    among(source, "keyType", &KEY_TYPES, path, errors);
    if let Some(seconds) = int(source, "maxExpirationSeconds") {
        let path = path.field("maxExpirationSeconds");
        let most = max_life(signer);
        if seconds < MIN_LIFE {
            errors.invalid(&path, seconds, format!("if provided, maxExpirationSeconds must be >= {MIN_LIFE}"));
        } else if seconds > most {
            errors.invalid(&path, seconds, format!("if provided, maxExpirationSeconds must be <= {most}"));
        }
    }
    if CERTIFICATE_FILES.iter().all(|name| text(source, name).is_empty()) {
        errors.required(path, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath");
    }
}
