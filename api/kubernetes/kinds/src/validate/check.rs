//! Small checks that many kinds use.

use std::collections::HashSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use kelson_common::cidr::{self, IpNet};
use kelson_tree::Value;

use super::error::Errors;
use super::format::{self, Problems};
use super::path::Path;
use super::read::{int, list, text};

/// Protocols of ports.
pub(crate) const PROTOCOLS: [&str; 3] = ["SCTP", "TCP", "UDP"];

/// The rules of a structure at a path.
pub(crate) type Check = fn(&Value, &Path<'_>, &mut Errors);

/// A structure that is checked if it is set.
pub(crate) fn optional(parent: &Value, name: &str, check: Check, path: &Path<'_>, errors: &mut Errors) {
    if let Some(value) = parent.get(name) {
        check(value, &path.field(name), errors);
    }
}

/// A list whose elements are checked one by one.
pub(crate) fn each(parent: &Value, name: &str, check: Check, path: &Path<'_>, errors: &mut Errors) {
    for (item, path) in path.field(name).items(list(parent, name)) {
        check(item, &path, errors);
    }
}

/// A text that no earlier element of its list has.
pub(crate) fn unique<'a>(value: &'a str, seen: &mut HashSet<&'a str>, path: &Path<'_>, errors: &mut Errors) {
    if !seen.insert(value) {
        errors.duplicate(path, value);
    }
}

/// The elements of a list that are to be checked. A list that is too long is reported alone.
pub(crate) fn bounded<'a>(values: &'a [Value], most: usize, path: &Path<'_>, errors: &mut Errors) -> &'a [Value] {
    if values.len() > most {
        errors.too_many(path, values.len(), most);
        return &[];
    }
    values
}

/// Fields that may not be set.
pub(crate) fn absent(parent: &Value, names: &[&str], detail: &str, path: &Path<'_>, errors: &mut Errors) {
    for name in names.iter().filter(|name| parent.get(**name).is_some()) {
        errors.forbidden(&path.field(name), detail);
    }
}

/// A field of any type that must be set.
pub(crate) fn required(parent: &Value, name: &str, detail: &str, path: &Path<'_>, errors: &mut Errors) {
    if parent.get(name).is_none() {
        errors.required(&path.field(name), detail);
    }
}

/// Adds what a format check found.
pub(crate) fn problems(problems: Problems, value: &str, path: &Path<'_>, errors: &mut Errors) {
    for problem in problems {
        errors.invalid(path, value, problem);
    }
}

/// Adds what a format check found, as one error.
pub(crate) fn joined(problems: Problems, value: &str, path: &Path<'_>, errors: &mut Errors) {
    if !problems.is_empty() {
        errors.invalid(path, value, problems.join(","));
    }
}

/// A field that is of a format; an absent one is checked as an empty text.
pub(crate) fn formatted(parent: &Value, name: &str, check: fn(&str) -> Problems, path: &Path<'_>, errors: &mut Errors) {
    let value = text(parent, name);
    problems(check(value), value, &path.field(name), errors);
}

/// A field that must be set and of a format.
pub(crate) fn named(parent: &Value, name: &str, check: fn(&str) -> Problems, path: &Path<'_>, errors: &mut Errors) {
    match text(parent, name) {
        "" => errors.required(&path.field(name), ""),
        value => problems(check(value), value, &path.field(name), errors),
    }
}

/// A field that is of a format if it is set.
pub(crate) fn maybe(parent: &Value, name: &str, check: fn(&str) -> Problems, path: &Path<'_>, errors: &mut Errors) {
    let value = text(parent, name);
    if !value.is_empty() {
        problems(check(value), value, &path.field(name), errors);
    }
}

/// A field that is of a format unless it is absent; an empty text is checked, too.
pub(crate) fn if_set(parent: &Value, name: &str, check: fn(&str) -> Problems, path: &Path<'_>, errors: &mut Errors) {
    if let Some(value) = parent.get(name).and_then(Value::as_str) {
        problems(check(value), value, &path.field(name), errors);
    }
}

/// A field that is absent or one of a few values; an empty text is an unsupported value.
pub(crate) fn supported(parent: &Value, name: &str, values: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if let Some(value) = parent.get(name).and_then(Value::as_str).filter(|value| !values.contains(value)) {
        errors.not_supported(&path.field(name), value, values);
    }
}

/// A field that is one of a few values; an absent one is the unsupported value `""`.
pub(crate) fn among(parent: &Value, name: &str, values: &[&str], path: &Path<'_>, errors: &mut Errors) {
    let value = text(parent, name);
    if !values.contains(&value) {
        errors.not_supported(&path.field(name), value, values);
    }
}

/// A number that is absent or not below a bound. Upstream words the error in many ways.
pub(crate) fn at_least(parent: &Value, name: &str, least: i64, detail: &str, path: &Path<'_>, errors: &mut Errors) {
    if let Some(value) = int(parent, name).filter(|value| *value < least) {
        errors.invalid(&path.field(name), value, detail);
    }
}

/// A number that is absent or in a range.
pub(crate) fn between(parent: &Value, name: &str, range: RangeInclusive<i64>, path: &Path<'_>, errors: &mut Errors) {
    if let Some(value) = int(parent, name).filter(|value| !range.contains(value)) {
        let detail = format!("must be between {} and {}, inclusive", range.start(), range.end());
        errors.invalid(&path.field(name), value, detail);
    }
}

/// A number in a range; an absent one counts as 0.
pub(crate) fn within(
    parent: &Value,
    name: &str,
    range: RangeInclusive<i64>,
    detail: &str,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let value = int(parent, name).unwrap_or_default();
    if !range.contains(&value) {
        errors.invalid(&path.field(name), value, detail);
    }
}

/// A list that needs an element.
pub(crate) fn non_empty(parent: &Value, name: &str, detail: &str, path: &Path<'_>, errors: &mut Errors) {
    if list(parent, name).is_empty() {
        errors.required(&path.field(name), detail);
    }
}

/// A list that has at most so many elements.
pub(crate) fn at_most(parent: &Value, name: &str, most: usize, path: &Path<'_>, errors: &mut Errors) {
    if list(parent, name).len() > most {
        errors.too_many(&path.field(name), list(parent, name).len(), most);
    }
}

/// A text that has at most so many bytes.
pub(crate) fn max_bytes(parent: &Value, name: &str, most: usize, path: &Path<'_>, errors: &mut Errors) {
    if text(parent, name).len() > most {
        errors.too_long(&path.field(name), most);
    }
}

/// A field that must be set to anything.
pub(crate) fn present(parent: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    if text(parent, name).is_empty() {
        errors.required(&path.field(name), "");
    }
}

/// A field that must be one of a few values.
pub(crate) fn one_of(parent: &Value, name: &str, values: &[&str], path: &Path<'_>, errors: &mut Errors) {
    match text(parent, name) {
        "" => errors.required(&path.field(name), ""),
        value if values.contains(&value) => {}
        value => errors.not_supported(&path.field(name), value, values),
    }
}

/// The same for a field that may be absent.
pub(crate) fn maybe_one_of(parent: &Value, name: &str, values: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if parent.get(name).is_some() {
        one_of(parent, name, values, path, errors);
    }
}

/// Fields that may not be negative.
pub(crate) fn non_negative(parent: &Value, names: &[&str], path: &Path<'_>, errors: &mut Errors) {
    for name in names {
        at_least(parent, name, 0, "must be greater than or equal to 0", path, errors);
    }
}

/// `must be between 1 and 65535, inclusive`.
pub(crate) fn port_number(value: i64, path: &Path<'_>, errors: &mut Errors) {
    if !(1..=65_535).contains(&value) {
        errors.invalid(path, value, "must be between 1 and 65535, inclusive");
    }
}

/// A port given by its number or its name.
pub(crate) fn port_or_name(value: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    match value {
        Some(Value::String(name)) => problems(format::port_name(name), name, path, errors),
        value => port_number(value.and_then(Value::as_i64).unwrap_or_default(), path, errors),
    }
}

/// A count, or a share of the whole: `3` or `25%`.
pub(crate) fn count_or_percent(value: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    match value {
        Some(Value::String(text)) => problems(format::percent(text), text, path, errors),
        Some(value) => {
            if let Some(count) = value.as_i64().filter(|count| *count < 0) {
                errors.invalid(path, count, "must be greater than or equal to 0");
            }
        }
        None => {}
    }
}

/// The number in a count or percentage; 0 if there is none.
pub(crate) fn count_of(value: Option<&Value>) -> i64 {
    match value {
        Some(Value::String(text)) => text.strip_suffix('%').unwrap_or(text).parse().unwrap_or_default(),
        value => value.and_then(Value::as_i64).unwrap_or_default(),
    }
}

/// No more than everything.
pub(crate) fn at_most_all(value: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    if let Some(Value::String(percent)) = value
        && percent.ends_with('%')
        && count_of(value) > 100
    {
        errors.invalid(path, percent.as_str(), "must not be greater than 100%");
    }
}

/// Whether addresses and ranges may have leading zeros and the like, as before Kubernetes 1.36.
fn is_lenient() -> bool {
    !crate::features::enabled(crate::features::Gate::StrictIPCIDRValidation)
}

/// An IP address that all programs read in the same way, which is returned.
pub(crate) fn ip(value: &str, path: &Path<'_>, errors: &mut Errors) -> Option<IpAddr> {
    let lenient = || cidr::parse_ip_sloppy(value).filter(|_| is_lenient()).map(|ip| ip.to_canonical());
    let parsed = value.parse::<IpAddr>().ok().filter(|ip| ip.to_canonical() == *ip).or_else(lenient);
    if parsed.is_none() {
        problems(format::ip_address(value), value, path, errors);
    }
    parsed
}

/// A range of addresses such as `10.0.0.0/8`. Returns it if it has the form of one, also if it breaks another rule.
pub(crate) fn cidr(value: &str, path: &Path<'_>, errors: &mut Errors) -> Option<IpNet> {
    if let Err(error) = cidr::parse_subnet(value) {
        if let Some(range) = cidr::parse_sloppy(value).filter(|_| is_lenient()) {
            return Some(range);
        }
        errors.invalid(path, value, error.to_string());
    }
    cidr::parse(value)
}

/// An address that traffic can be sent to.
pub(crate) fn endpoint_ip(value: &str, path: &Path<'_>, errors: &mut Errors) {
    let Some(ip) = cidr::parse_ip_sloppy(value).map(|ip| ip.to_canonical()) else {
        return errors.invalid(path, value, "must be a valid IP address");
    };
    let link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.segments()[0] & 0xffc0 == 0xfe80,
    };
    let link_multicast = match ip {
        IpAddr::V4(ip) => ip.octets()[..3] == [224, 0, 0],
        IpAddr::V6(ip) => ip.segments()[0] & 0xff0f == 0xff02,
    };
    if ip.is_unspecified() {
        errors.invalid(path, value, format!("may not be unspecified ({value})"));
    }
    if ip.is_loopback() {
        errors.invalid(path, value, "may not be in the loopback range (127.0.0.0/8, ::1/128)");
    }
    if link_local {
        errors.invalid(path, value, "may not be in the link-local range (169.254.0.0/16, fe80::/10)");
    }
    if link_multicast {
        errors.invalid(path, value, "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)");
    }
}

/// A path that stays below where it is mounted.
pub(crate) fn descending_path(value: &str, path: &Path<'_>, errors: &mut Errors) {
    if value.starts_with('/') {
        errors.invalid(path, value, "must be a relative path");
    }
    no_backsteps(value, path, errors);
}

/// A path without `..`.
pub(crate) fn no_backsteps(value: &str, path: &Path<'_>, errors: &mut Errors) {
    if value.split('/').any(|part| part == "..") {
        errors.invalid(path, value, "must not contain '..'");
    }
}

/// File permissions.
pub(crate) fn file_mode(parent: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    if let Some(mode) = parent.get(name).and_then(Value::as_i64).filter(|mode| !(0..=0o777).contains(mode)) {
        errors.invalid(&path.field(name), mode, "must be a number between 0 and 0777 (octal), both inclusive");
    }
}

/// The name of a controller: a domain and a path.
pub(crate) fn domain_path(name: &str, path: &Path<'_>, errors: &mut Errors) {
    match name.split_once('/').filter(|(domain, rest)| !domain.is_empty() && !rest.is_empty()) {
        None if name.is_empty() => errors.required(path, ""),
        None => errors.invalid(path, name, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
        Some((domain, rest)) => {
            problems(format::dns_subdomain(domain), domain, path, errors);
            if !rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte)) {
                let detail = r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')";
                errors.invalid(path, rest, detail);
            }
        }
    }
}

/// The lifetime of a service account's token.
pub(crate) fn token_life(seconds: i64, path: &Path<'_>, errors: &mut Errors) {
    if seconds < 600 {
        errors.invalid(path, seconds, "may not specify a duration less than 10 minutes");
    }
    if seconds > 1 << 32 {
        errors.invalid(path, seconds, "may not specify a duration larger than 2^32 seconds");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_zeros_in_a_range_are_named() {
        let mut errors = Errors::default();
        assert_eq!(cidr("010.0.0.0/8", &Path::ROOT, &mut errors), None);
        assert_eq!(errors.0[0].detail, "must not have leading 0s in IP or prefix length");
    }
}
