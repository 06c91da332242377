//! The status of a PodCertificateRequest. A signer writes it once: it issues, denies or fails the request.

use std::time::SystemTime;

use kelson_common::tls::{CertificateContents, pem_blocks};
use kelson_tree::Value;
use kelson_wire::kube::timestamp;

use crate::custom::formats::is_email;
use crate::validate::check::among;
use crate::validate::read::{child, int, list, text};
use crate::validate::{Errors, Path, conditions, signers};

const OUTCOMES: [&str; 3] = ["Issued", "Denied", "Failed"];
/// Bytes of the PEM text.
const MAX_CHAIN: usize = 100 << 10;
/// Seconds by which the start of a certificate may differ from the present time.
const MAX_SKEW: i64 = 5 * 60;
/// Seconds between the time of refreshing and each end of the validity, at least.
const REFRESH_MARGIN: i64 = 10 * 60;

/// The type of the final condition.
pub(super) fn outcome(status: &Value) -> Option<&str> {
    list(status, "conditions").iter().map(|condition| text(condition, "type")).find(|kind| OUTCOMES.contains(kind))
}

pub(super) fn validate(object: &Value, old: &Value, errors: &mut Errors) {
    let status = child(object, "status");
    let before = child(old, "status");
    let path = Path::ROOT.field("status");
    let known = errors.0.len();
    single_outcome(status, errors);
    conditions::validate(status, &path, errors);
    let fields = |status: &Value| status.as_object().cloned().unwrap_or_default();
    if errors.0.len() > known || fields(status) == fields(before) {
        return;
    }
    let detail = match (outcome(before), outcome(status)) {
        (Some(_), _) => "immutable after PodCertificateRequest is issued, denied, or failed",
        (None, None) => "status is immutable unless transitioning to \"Issued\", \"Denied\", or \"Failed\"",
        (None, Some("Issued")) => return issued(child(old, "spec"), status, errors),
        (None, Some(_)) if fields(status).iter().all(|(name, value)| name == "conditions" || value.is_null()) => return,
        (None, Some(_)) => {
            "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
        }
    };
    errors.invalid_without_value(&path, detail);
}

fn single_outcome(status: &Value, errors: &mut Errors) {
    let mut has_outcome = false;
    for (at, condition) in list(status, "conditions").iter().enumerate() {
        let kind = text(condition, "type");
        let name = format!("status.conditions.[{at}]");
        let path = Path::ROOT.field(&name);
        if !OUTCOMES.contains(&kind) {
            errors.not_supported(&path.field("type"), kind, &OUTCOMES);
            continue;
        }
        if std::mem::replace(&mut has_outcome, true) {
            let detail = "There may be at most one condition with type \"Issued\", \"Denied\", or \"Failed\"";
            errors.invalid(&path.field("type"), kind, detail);
        }
        among(condition, "status", &["True"], &path, errors);
    }
}

/// The chain is for the requested key, and the times of the status are those of its first certificate.
fn issued(spec: &Value, status: &Value, errors: &mut Errors) {
    let chain = text(status, "certificateChain");
    let path = Path::ROOT.field("status.certificateChain");
    if chain.len() > MAX_CHAIN {
        return errors.too_long(&path, MAX_CHAIN);
    }
    let leaf = match leaf_of(chain) {
        Ok(leaf) => leaf,
        Err(why) => return errors.invalid(&path, chain, why),
    };
    for name in &leaf.names.dns {
        let detail = match name.as_str() {
            "" => "leaf certificate should not contain empty DNSName",
            _ if name.contains("..") => "leaf certificate's DNSName should not contain '..'",
            _ if name.starts_with('.') || name.ends_with('.') => {
                "leaf certificate's DNSName should not start or end with '.'"
            }
            _ => continue,
        };
        errors.invalid(&path, name.as_str(), detail);
    }
    for address in leaf.names.emails.iter().filter(|address| !is_email(address)) {
        errors.invalid(&path, address.as_str(), "leaf certificate should not contain invalid EmailAddress");
    }
    if super::requested_key(spec).as_ref() != Some(&leaf.key) {
        return errors.invalid(&path, chain, "leaf certificate was not issued to the requested public key");
    }
    validity(&leaf, int(spec, "maxExpirationSeconds").unwrap_or_default(), status, errors);
}

/// The first certificate of a text that has only certificates.
fn leaf_of(chain: &str) -> Result<CertificateContents, &'static str> {
    let blocks = pem_blocks(chain.as_bytes());
    let (leaf, others) =
        blocks.split_first().ok_or("issued certificate chain must contain at least one certificate")?;
    if blocks.iter().any(|block| block.label != "CERTIFICATE") {
        return Err("issued certificate chain must consist entirely of CERTIFICATE PEM blocks");
    }
    let leaf = CertificateContents::parse(&leaf.der).map_err(|_| "leaf certificate does not parse as valid X.509")?;
    if others.iter().any(|block| CertificateContents::parse(&block.der).is_err()) {
        return Err("intermediate certificate does not parse as valid X.509");
    }
    Ok(leaf)
}

fn validity(leaf: &CertificateContents, longest: i64, status: &Value, errors: &mut Errors) {
    const CONSISTENT: &str = "must be present and consistent with the issued certificate";
    const IN_RANGE: &str = "must be present and in the range [notbefore+10min, notafter-10min]";
    let path = Path::ROOT.field("status");
    let mut time = |name: &str, detail: &str| {
        let time = timestamp::parse(text(status, name)).map(|time| timestamp::to_unix(time).0);
        if time.is_none() {
            errors.required(&path.field(name), detail);
        }
        time
    };
    let times = [time("notBefore", CONSISTENT), time("notAfter", CONSISTENT), time("beginRefreshAt", IN_RANGE)];
    let [Some(start), Some(end), Some(refresh)] = times else { return };
    let now = timestamp::to_unix(SystemTime::now()).0;
    let life = end - start;
    let too_long = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({longest})");
    let rules = [
        (start == leaf.not_before, "notBefore", "must be set to the NotBefore time encoded in the leaf certificate"),
        (
            (start - now).abs() < MAX_SKEW,
            "notBefore",
            "must be set to within 5 minutes of kube-apiserver's current time",
        ),
        (end == leaf.not_after, "notAfter", "must be set to the NotAfter time encoded in the leaf certificate"),
        (life >= signers::MIN_LIFE, "certificateChain", "leaf certificate lifetime must be >= 1 hour"),
        (life <= longest, "certificateChain", &too_long),
        (refresh >= start + REFRESH_MARGIN, "beginRefreshAt", "must be at least 10 minutes after status.notBefore"),
        (refresh <= end - REFRESH_MARGIN, "beginRefreshAt", "must be at least 10 minutes before status.notAfter"),
    ];
    if let Some((_, name, detail)) = rules.into_iter().find(|(holds, ..)| !holds) {
        // Go shows a duration in nanoseconds.
        let shown =
            if name == "certificateChain" { life.saturating_mul(1_000_000_000).into() } else { status[name].clone() };
        errors.invalid(&path.field(name), shown, detail);
    }
}
