//! ClusterTrustBundle: certificates of authorities that pods can trust.

use std::collections::BTreeMap;

use kelson_common::tls::{CertificateContents, PemBlock, pem_blocks};
use kelson_tree::Value;

use crate::features::Gate;
use crate::strategy::{Beta, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::problems;
use crate::validate::read::{child, text};
use crate::validate::{Errors, Path, format, meta, signers};

/// Objects are stored in the beta version, as in kube-apiserver 1.37, so that 1.36 reads them.
pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[Strategy { since: 37, ..V1 }], ..V1.in_beta("certificates.k8s.io/v1beta1", BETA) };

const BETA: Beta = Beta::new(33, 37).gated(Gate::ClusterTrustBundle).replaced_by(V1.api_version);

const V1: Strategy = Strategy {
    gate: Some(Gate::ClusterTrustBundle),
    selectable_fields: &[SelectableField::new("spec.signerName")],
    conditional_updates: true,
    // The form of the name depends on the signer.
    name_rule: |_| Vec::new(),
    validate_create,
    validate_update,
    table: Table::new(&[Column::NAME, Column::string("SignerName").with(|row| row.or("/spec/signerName", "<none>"))]),
    ..Strategy::new("certificates.k8s.io/v1", "ClusterTrustBundle")
};

/// Bytes of the PEM text.
const MAX_BUNDLE: usize = 1 << 20;
/// Stands for the text in errors.
const OMITTED: &str = "<value omitted>";

fn validate_create(object: &Value, errors: &mut Errors) {
    let metadata = child(object, "metadata");
    let spec = child(object, "spec");
    let signer = text(spec, "signerName");
    let path = Path::ROOT.field("metadata");
    let of_prefix: fn(&str) -> format::Problems = |prefix| format::generate_name(prefix, format::dns_subdomain);
    for (field, rule) in [("generateName", of_prefix), ("name", format::dns_subdomain)] {
        let name = text(metadata, field);
        if !name.is_empty() {
            problems(signers::bundle_name(name, signer, rule), name, &path.field(field), errors);
        }
    }
    if !signer.is_empty() {
        signers::signer_name(signer, &Path::ROOT.field("spec.signerName"), errors);
    }
    trust_anchors(text(spec, "trustBundle"), errors);
}

fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let before = child(old, "spec");
    if text(spec, "trustBundle") != text(before, "trustBundle") {
        trust_anchors(text(spec, "trustBundle"), errors);
    }
    meta::immutable(spec, before, "signerName", &Path::ROOT.field("spec"), errors);
}

/// At least one certificate of an authority, each once, and no other blocks.
fn trust_anchors(bundle: &str, errors: &mut Errors) {
    let path = Path::ROOT.field("spec.trustBundle");
    if bundle.len() > MAX_BUNDLE {
        return errors.too_long(&path, MAX_BUNDLE);
    }
    let blocks = pem_blocks(bundle.as_bytes());
    let flaws = blocks.iter().enumerate().filter_map(|(at, block)| Some(format!("entry {at} {}", flaw(block)?)));
    let mut found: Vec<String> = flaws.collect();
    if blocks.is_empty() {
        found.push("at least one trust anchor must be provided".into());
    } else if found.is_empty() {
        let mut positions = BTreeMap::<&[u8], Vec<String>>::new();
        for (at, block) in blocks.iter().enumerate() {
            positions.entry(&block.der).or_default().push(at.to_string());
        }
        let repeated = positions.values().filter(|positions| positions.len() > 1);
        found.extend(repeated.map(|positions| format!("duplicate trust anchor (indices [{}])", positions.join(" "))));
    }
    problems(found, OMITTED, &path, errors);
}

/// Why a block is no trust anchor.
fn flaw(block: &PemBlock) -> Option<String> {
    Some(match CertificateContents::parse(&block.der) {
        _ if block.label != "CERTIFICATE" => format!("has bad block type: {}", block.label),
        _ if block.has_headers => "has PEM block headers".into(),
        Err(_) => "does not parse as X.509".into(),
        Ok(certificate) if !certificate.is_authority => "does not have the CA bit set".into(),
        Ok(_) => return None,
    })
}
