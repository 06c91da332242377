//! Addresses, ranges and host names. Fields from before 1.33 accept any spelling of an IPv6 address, with a warning.

use std::net::IpAddr;

use kelson_common::cidr::{self, IpNet};

use super::check::problems;
use super::error::{Errors, quote};
use super::format::{self, Problems};
use super::path::Path;
use super::warnings::Warnings;
use crate::versions::since;

/// Longest DNS name, in bytes.
const MAX_HOST: usize = 253;

/// An address that must be in its canonical form. Returns it if it is.
pub(crate) fn canonical_ip(value: &str, path: &Path<'_>, errors: &mut Errors) -> Option<IpAddr> {
    let found = format::ip_address(value);
    let ip = value.parse().ok().filter(|_| found.is_empty());
    problems(found, value, path, errors);
    ip
}

/// A range that must be in its canonical form.
pub(crate) fn canonical_cidr(value: &str, path: &Path<'_>, errors: &mut Errors) {
    match cidr::parse_subnet(value) {
        Ok(range) => canonical(value, &range.to_string(), path, errors),
        Err(error) => errors.invalid(path, value, error.to_string()),
    }
}

/// The address of an interface, with the length of its network's prefix.
pub(crate) fn interface_address(value: &str, path: &Path<'_>, errors: &mut Errors) {
    match sloppy_cidr(value) {
        Some(address) => canonical(value, &address.to_string(), path, errors),
        None => {
            errors.invalid(path, value, "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)");
        }
    }
}

fn canonical(value: &str, wanted: &str, path: &Path<'_>, errors: &mut Errors) {
    if value != wanted {
        errors.invalid(path, value, format!("must be in canonical form ({})", quote(wanted)));
    }
}

/// A range in any spelling, with its host bits. An IPv4-mapped one counts as IPv4.
pub(crate) fn sloppy_cidr(value: &str) -> Option<IpNet> {
    let range = cidr::parse_sloppy(value)?;
    match range.addr().to_canonical() {
        address if address == range.addr() => Some(range),
        address => IpNet::new(address, range.prefix_len().saturating_sub(96)).ok(),
    }
}

/// A DNS name whose first label may be `*`.
pub(crate) fn wildcard_subdomain(host: &str) -> Problems {
    const RULE: &str = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which \
        must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. \
        '*.example.com', regex used for validation is \
        '\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
    if !host.contains('*') {
        return format::dns_subdomain(host);
    }
    let mut found = Problems::new();
    if host.len() > MAX_HOST {
        found.push(format!("must be no more than {MAX_HOST} characters"));
    }
    let domain = host.strip_prefix("*.").unwrap_or_default();
    if format::dns_subdomain(domain).len() > usize::from(domain.len() > MAX_HOST) {
        found.push(RULE.to_owned());
    }
    found
}

/// A host that is not given by its address.
pub(crate) fn not_an_ip(host: &str, path: &Path<'_>, errors: &mut Errors) {
    if cidr::parse_ip_sloppy(host).is_some() {
        errors.invalid(path, host, "must be a DNS name, not an IP address");
    }
}

/// Warns of an address that is not in its canonical form.
pub(crate) fn warn_ip(value: &str, path: &Path<'_>, warnings: &mut Warnings) {
    let strict = value.parse::<IpAddr>().ok().filter(|ip| ip.to_canonical() == *ip);
    if strict.is_some_and(|ip| ip.is_ipv4()) {
        return;
    }
    let Some(wanted) = cidr::parse_ip_sloppy(value).map(|ip| ip.to_canonical().to_string()) else { return };
    if strict.is_none() {
        warnings.add(path, format!("non-standard IP address {value:?} {}: use {wanted:?}", invalidity()));
    } else if wanted != value {
        warnings.add(path, format!("IPv6 address {value:?} should be in RFC 5952 canonical format ({wanted:?})"));
    }
}

fn invalidity() -> &'static str {
    if since(36) { "is invalid" } else { "will be considered invalid in a future Kubernetes release" }
}

/// Warns of a range that is not in its canonical form.
pub(crate) fn warn_cidr(value: &str, path: &Path<'_>, warnings: &mut Warnings) {
    let Some(range) = sloppy_cidr(value) else { return };
    let wanted = range.trunc().to_string();
    let has_host_bits = range != range.trunc();
    if has_host_bits {
        let single = format!("{}/{}", range.addr(), range.max_prefix_len());
        let detail = format!("CIDR value {value:?} is ambiguous in this context (should be {wanted:?} or {single:?}?)");
        warnings.add(path, detail);
    }
    if cidr::parse(value) != Some(range) {
        warnings.add(path, format!("non-standard CIDR value {value:?} {}: use {wanted:?}", invalidity()));
    } else if !has_host_bits && wanted != value {
        warnings.add(path, format!("IPv6 CIDR value {value:?} should be in RFC 5952 canonical format ({wanted:?})"));
    }
}
