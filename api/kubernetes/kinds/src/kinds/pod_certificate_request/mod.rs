//! PodCertificateRequest: a kubelet asks a signer for the certificate of a pod.

mod status;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::{CertificateRequest, KeyAlgorithm, PublicKey};
use kelson_tree::{Map, Value};

use crate::defaults::edit::keep_metadata;
use crate::features::Gate;
use crate::strategy::{Beta, Converter, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::problems;
use crate::validate::read::{child, int, text};
use crate::validate::{Errors, Path, format, signers};

const CONVERTER: Converter = Converter { to_served: drop_older_key, to_storage: |_| {} };

/// Objects are stored in the beta version, as in kube-apiserver 1.37, so that 1.36 reads them.
pub(crate) const STRATEGY: Strategy = Strategy {
    other_versions: &[Strategy {
        since: 37,
        converter: CONVERTER,
        conversion: crate::compat::conversion!(CONVERTER),
        ..V1
    }],
    ..V1.in_beta("certificates.k8s.io/v1beta1", BETA)
};

const BETA: Beta = Beta::new(35, 37).gated(Gate::PodCertificateRequest).replaced_by(V1.api_version);

const V1: Strategy = Strategy {
    gate: Some(Gate::PodCertificateRequest),
    selectable_fields: &[
        SelectableField::new("spec.signerName"),
        SelectableField::new("spec.podName"),
        SelectableField::new("spec.nodeName").indexed(),
    ],
    conditional_updates: true,
    prepare_status: keep_metadata,
    validate_create,
    immutable: &["spec"],
    validate_status_update: status::validate,
    table: Table::new(COLUMNS),
    ..Strategy::new("certificates.k8s.io/v1", "PodCertificateRequest")
};

const MAX_UID: usize = 128;
/// Bytes of a key, of its proof, and of a PKCS #10 request.
const MAX_KEY: usize = 10 << 10;
const REQUEST: &str = "stubPKCS10Request";
const KEY: &str = "pkixPublicKey";
const PROOF: &str = "proofOfPossession";

/// `v1` has only the PKCS #10 form of a key.
fn drop_older_key(request: &mut Map) {
    if let Some(Value::Object(spec)) = request.get_mut("spec") {
        spec.remove(KEY);
        spec.remove(PROOF);
    }
}

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    let signer = text(spec, "signerName");
    signers::signer_name(signer, &path.field("signerName"), errors);
    signers::user_annotations(spec, "unverifiedUserAnnotations", &path, errors);
    for [name, uid] in [["podName", "podUID"], ["serviceAccountName", "serviceAccountUID"], ["nodeName", "nodeUID"]] {
        problems(format::dns_subdomain(text(spec, name)), text(spec, name), &path.field(name), errors);
        match text(spec, uid).len() {
            0 => errors.invalid(&path.field(uid), "", "must not be empty"),
            1..=MAX_UID => {}
            _ => errors.too_long(&path.field(uid), MAX_UID),
        }
    }
    let least = signers::MIN_LIFE;
    let most = signers::max_life(signer);
    match int(spec, "maxExpirationSeconds") {
        None => return errors.required(&path.field("maxExpirationSeconds"), "must be set"),
        Some(seconds) if (least..=most).contains(&seconds) => {}
        Some(seconds) => {
            let detail = format!("must be in the range [{least}, {most}]");
            errors.invalid(&path.field("maxExpirationSeconds"), seconds, detail);
        }
    }
    if let Some(name) = [REQUEST, KEY, PROOF].into_iter().find(|name| bytes(spec, name).len() > MAX_KEY) {
        return errors.too_long(&path.field(name), MAX_KEY);
    }
    match [REQUEST, KEY, PROOF].map(|name| !text(spec, name).is_empty()) {
        [true, false, false] => signed_request(spec, &path.field(REQUEST), errors),
        [false, true, true] => key_with_proof(spec, &path, errors),
        _ => {
            let detail = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set";
            errors.invalid_without_value(&path, detail);
        }
    }
}

fn bytes(spec: &Value, name: &str) -> Vec<u8> {
    STANDARD.decode(text(spec, name)).unwrap_or_default()
}

/// The key that a valid spec asks a certificate for.
fn requested_key(spec: &Value) -> Option<PublicKey> {
    match CertificateRequest::from_der(&bytes(spec, REQUEST)) {
        Ok(request) => PublicKey::parse(&request.public_key_info),
        Err(_) => PublicKey::parse(&bytes(spec, KEY)),
    }
}

fn signed_request(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some((request, key)) = CertificateRequest::from_der(&bytes(spec, REQUEST)).ok().zip(requested_key(spec)) else {
        return errors.invalid_without_value(path, "must be a valid PKCS#10 CSR");
    };
    if is_allowed(&key, path, errors) && request.check_signature().is_err() {
        errors.invalid_without_value(path, "invalid signature");
    }
}

/// The older form: a key, and its signature of the pod's uid.
fn key_with_proof(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(key) = requested_key(spec) else {
        return errors.invalid(&path.field(KEY), text(spec, KEY), "must be a valid PKIX-serialized public key");
    };
    if is_allowed(&key, &path.field(KEY), errors)
        && !key.has_signed(text(spec, "podUID").as_bytes(), &bytes(spec, PROOF))
    {
        errors.invalid_without_value(&path.field(PROOF), "could not verify proof-of-possession signature");
    }
}

fn is_allowed(key: &PublicKey, path: &Path<'_>, errors: &mut Errors) -> bool {
    match key.algorithm() {
        KeyAlgorithm::Ed25519 | KeyAlgorithm::Ecdsa | KeyAlgorithm::Rsa(3072 | 4096) => return true,
        KeyAlgorithm::Rsa(bits) => {
            errors.invalid(path, format!("{bits}-bit modulus"), "RSA keys must have modulus size 3072 or 4096");
        }
        KeyAlgorithm::Other => {
            errors.invalid_without_value(path, "unknown public key type; supported types are Ed25519, ECDSA, and RSA");
        }
    }
    false
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("PodName").with(|row| row.text("/spec/podName")),
    Column::string("ServiceAccountName").with(|row| row.text("/spec/serviceAccountName")),
    Column::string("NodeName").with(|row| row.text("/spec/nodeName")),
    Column::string("SignerName").with(|row| row.text("/spec/signerName")),
    Column::string("State").with(|row| status::outcome(child(row.object, "status")).unwrap_or("Pending").into()),
    Column::string("UnverifiedUserAnnotations").wide().with(|row| row.map("/spec/unverifiedUserAnnotations", "<none>")),
];
