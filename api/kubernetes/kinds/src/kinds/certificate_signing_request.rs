//! CertificateSigningRequest: what is asked for, the decision, and the certificate.

use std::collections::{HashMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_tree::{Map, Value};
use kelson_wire::kube::timestamp;
use kelson_wire::tls::CertificateRequest;
use x509_parser::pem::Pem;

use crate::Subresource;
use crate::defaults::edit::{copy_field, items_mut, keep_all_but, map_text, status_of};
use crate::strategy::{SelectableField, Strategy, SubresourceStrategy};
use crate::table::row::text_at;
use crate::table::{Column, Row, Table, duration};
use crate::validate::check::{at_least, non_empty, one_of, present, unique};
use crate::validate::error::quote;
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path, format, ratchet, signers};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("spec.signerName")],
    prepare_create,
    prepare_update,
    prepare_status,
    name_rule: format::path_segment,
    validate_spec,
    subresources: &[APPROVAL, STATUS],
    table: Table::new(COLUMNS),
    ..Strategy::new("certificates.k8s.io/v1", "CertificateSigningRequest")
};

const APPROVAL: SubresourceStrategy = SubresourceStrategy {
    restore: keep_all_but_conditions,
    prepare: stamp_conditions,
    validate: |request, old, errors| written_status(request, old, true, errors),
    ..SubresourceStrategy::new(Subresource::Approval)
};

const STATUS: SubresourceStrategy = SubresourceStrategy {
    validate: |request, old, errors| written_status(request, old, false, errors),
    ..SubresourceStrategy::new(Subresource::Status)
};

const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

/// Conditions that are final; the first two are the decision.
const FINAL: [&str; 3] = ["Approved", "Denied", "Failed"];

/// A client cannot name the requester. The server sets it afterwards.
fn prepare_create(request: &mut Map) {
    if let Some(Value::Object(spec)) = request.get_mut("spec") {
        spec.retain(|name, _| !matches!(name.as_str(), "username" | "uid" | "groups" | "extra"));
    }
}

/// What was approved is what gets signed.
fn prepare_update(request: &mut Map, old: &Value) {
    copy_field(request, old, "spec");
}

/// `/approval` writes the conditions and the metadata.
fn keep_all_but_conditions(request: &mut Value, old: &Value) {
    let metadata = request.get_mut("metadata").map(Value::take);
    keep_all_but(request, old, "status", "conditions");
    if let (Some(metadata), Value::Object(request)) = (metadata, request) {
        request.insert("metadata".into(), metadata);
    }
}

fn prepare_status(request: &mut Value, old: &Value) {
    keep_decision(request, old);
    stamp_conditions(request, old);
}

/// A signer cannot reword an approval or a denial. Validation refuses added and removed ones.
fn keep_decision(request: &mut Value, old: &Value) {
    for kind in ["Approved", "Denied"] {
        let before = list(&old["status"], "conditions").iter().filter(|one| one["type"] == kind);
        let written = status_of(request).into_iter().flat_map(|status| items_mut(status, "conditions"));
        for (condition, before) in written.filter(|one| map_text(one, "type") == kind).zip(before) {
            *condition = before.as_object().cloned().unwrap_or_default();
        }
    }
}

/// Gives the conditions of a signing request the times that they lack.
fn stamp_conditions(request: &mut Value, old: &Value) {
    let now = Value::from(timestamp::now());
    let before = list(&old["status"], "conditions").iter().filter(|one| one.get("lastTransitionTime").is_some());
    let before: HashMap<_, _> = before.map(|one| ((one["type"].as_str(), one["status"].as_str()), one)).collect();
    for condition in status_of(request).into_iter().flat_map(|status| items_mut(status, "conditions")) {
        let same = before.get(&(Some(map_text(condition, "type")), Some(map_text(condition, "status"))));
        let transition = same.map_or(&now, |same| &same["lastTransitionTime"]).clone();
        for (name, time) in [("lastUpdateTime", now.clone()), ("lastTransitionTime", transition)] {
            if map_text(condition, name).is_empty() {
                condition.insert(name.into(), time);
            }
        }
    }
}

/// A new request. Its spec never changes.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    if let Err(why) = proves_key(text(spec, "request")) {
        errors.invalid(&path.field("request"), spec["request"].clone(), why);
    }
    non_empty(spec, "usages", "", path, errors);
    let mut seen = HashSet::new();
    for (at, usage) in list(spec, "usages").iter().filter_map(Value::as_str).enumerate() {
        if !USAGES.contains(&usage) {
            errors.not_supported(&path.field("usages").index(at), usage, &USAGES);
        }
        unique(usage, &mut seen, &path.field("usages").index(at), errors);
    }
    match text(spec, "signerName") {
        name @ "kubernetes.io/legacy-unknown" => {
            let detail = "the legacy signerName is not allowed via this API version";
            errors.invalid(&path.field("signerName"), name, detail);
        }
        name => signers::signer_name(name, &path.field("signerName"), errors),
    }
    let detail = "may not specify a duration less than 600 seconds (10 minutes)";
    at_least(spec, "expirationSeconds", 600, detail, path, errors);
}

/// Checks that a request is signed with the key that it names.
fn proves_key(encoded: &str) -> Result<(), String> {
    let text = STANDARD.decode(encoded).unwrap_or_default();
    // Signers of other programs may know more algorithms. Each signer checks the signature again.
    CertificateRequest::from_pem(&text)?.check_known_signature()
}

/// A status that was written through `/approval` (`decides`) or `/status`. Only the first can add a decision.
fn written_status(object: &Value, old: &Value, decides: bool, errors: &mut Errors) {
    let status = child(object, "status");
    let before = child(old, "status");
    let path = Path::ROOT.field("status");
    ratchet::check(status, before, errors, conditions);
    for kind in FINAL {
        let count = |status: &Value| list(status, "conditions").iter().filter(|one| one["type"] == kind).count();
        let verb = match (count(status), count(before)) {
            (new, old) if new < old => "remove",
            (new, old) if new > old && !decides && kind != "Failed" => "add",
            _ => continue,
        };
        errors.forbidden(&path.field("conditions"), format!("updates may not {verb} a condition of type {kind:?}"));
    }
    let certificate = text(status, "certificate");
    let path = path.field("certificate");
    match text(before, "certificate") {
        issued if issued == certificate => {}
        "" => {
            if let Err(why) = certificates(certificate) {
                errors.invalid(&path, "<certificate data>", why);
            }
        }
        _ => errors.forbidden(&path, "updates may not modify existing certificate content"),
    }
}

fn conditions(status: &Value, errors: &mut Errors) {
    let list_path = Path::ROOT.field("status.conditions");
    let mut seen = HashSet::new();
    for (condition, path) in list_path.items(list(status, "conditions")) {
        let kind = text(condition, "type");
        present(condition, "type", &path, errors);
        let values: &[&str] = if FINAL.contains(&kind) { &["True"] } else { &["False", "True", "Unknown"] };
        one_of(condition, "status", values, &path, errors);
        unique(kind, &mut seen, &path.field("type"), errors);
        if FINAL[..2].contains(&kind) && FINAL[..2].iter().all(|decision| seen.contains(decision)) {
            errors.invalid(&list_path, kind, "Approved and Denied conditions are mutually exclusive");
        }
    }
}

/// Checks that a text is a chain of certificates, and nothing else, such as a key.
fn certificates(encoded: &str) -> Result<(), String> {
    let text = STANDARD.decode(encoded).unwrap_or_default();
    let mut found = Err("must contain at least one CERTIFICATE PEM block".to_owned());
    for block in Pem::iter_from_buffer(&text) {
        let block = block.map_err(|error| error.to_string())?;
        if block.label != "CERTIFICATE" {
            return Err(format!("only CERTIFICATE PEM blocks are allowed, found {}", quote(&block.label)));
        }
        block.parse_x509().map_err(|error| format!("x509: {error}"))?;
        found = Ok(());
    }
    found
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::AGE,
    Column::string("SignerName").with(|row| row.or("/spec/signerName", "<none>")),
    Column::string("Requestor").with(|row| row.text("/spec/username")),
    Column::string("RequestedDuration").with(|row| {
        match row.object.pointer("/spec/expirationSeconds").and_then(Value::as_u64) {
            Some(seconds) => duration::human(i64::try_from(seconds).unwrap_or(i64::MAX)).into(),
            None => "<none>".into(),
        }
    }),
    Column::string("Condition").with(|row| signing_status(row).into()),
];

fn signing_status(row: &Row<'_>) -> String {
    let has = |kind: &str| row.condition(kind).is_some();
    let mut status = ["Denied", "Approved"].into_iter().find(|kind| has(kind)).unwrap_or("Pending").to_owned();
    if has("Failed") {
        status.push_str(",Failed");
    }
    if !text_at(row.object, "/status/certificate").is_empty() {
        status.push_str(",Issued");
    }
    status
}
