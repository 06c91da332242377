//! The formats of strings that schemas check. They accept what kube-apiserver accepts, which is often not what the
//! standard of the same name says.

mod email;
mod identifiers;
mod network;
mod time;
mod uri;

pub(crate) use email::is_email;
pub(crate) use uri::has_scheme_and_host;

use crate::validate::format;
use crate::versions::since;

/// Whether a string has a format.
pub(crate) type FormatCheck = fn(&str) -> bool;

/// The checks by the name of their format without dashes.
const FORMATS: [(&str, FormatCheck); 26] = [
    ("bsonobjectid", |text| text.len() == 24 && is_hex(text)),
    ("byte", identifiers::is_base64),
    ("cidr", |text| kelson_common::cidr::parse_sloppy(text).is_some()),
    ("creditcard", identifiers::is_credit_card),
    ("date", time::is_date),
    ("datetime", time::is_date_time),
    ("duration", time::is_duration),
    ("email", email::is_email),
    ("hexcolor", identifiers::is_hex_color),
    ("hostname", network::is_hostname),
    ("ipv4", |text| text.contains('.') && kelson_common::cidr::parse_ip_sloppy(text).is_some()),
    ("ipv6", |text| text.parse::<std::net::Ipv6Addr>().is_ok()),
    ("isbn", |text| identifiers::is_isbn10(text) || identifiers::is_isbn13(text)),
    ("isbn10", identifiers::is_isbn10),
    ("isbn13", identifiers::is_isbn13),
    ("k8slongname", |text| format::dns_subdomain(text).is_empty()),
    ("k8sshortname", |text| format::dns_label(text).is_empty()),
    ("mac", network::is_mac),
    ("password", |_| true),
    ("rgbcolor", identifiers::is_rgb_color),
    ("ssn", identifiers::is_social_security_number),
    ("uri", uri::is_request_uri),
    ("uuid", |text| identifiers::is_uuid(text, None)),
    ("uuid3", |text| identifiers::is_uuid(text, Some(b'3'))),
    ("uuid4", |text| identifiers::is_uuid(text, Some(b'4'))),
    ("uuid5", |text| identifiers::is_uuid(text, Some(b'5'))),
];

/// The check of a format of strings. Dashes in its name do not count.
pub(crate) fn find(name: &str) -> Option<FormatCheck> {
    let is_named = |known: &str| known.bytes().eq(name.bytes().filter(|byte| *byte != b'-'));
    FORMATS.iter().find(|(known, _)| is_named(known)).map(|(_, check)| *check)
}

/// Whether values of a `type` are checked for a format. All other formats have no effect.
pub(crate) fn is_known(name: &str, kind: &str) -> bool {
    match kind {
        "" | "string" => find(name).is_some(),
        "integer" => matches!(name, "int32" | "int64"),
        "number" => matches!(name, "float" | "double"),
        _ => false,
    }
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The white space of Go's regular expressions.
fn is_space(letter: char) -> bool {
    letter.is_ascii_whitespace()
}

/// Whether the current version checks a known format.
pub(crate) fn is_in_version(name: &str) -> bool {
    match name {
        "int32" | "int64" | "float" | "double" => since(36),
        _ => !name.starts_with("k8s") || since(35),
    }
}
