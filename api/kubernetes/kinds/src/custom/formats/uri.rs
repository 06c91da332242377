//! URIs as they may stand in an HTTP request: absolute ones, and absolute paths.

use std::net::Ipv6Addr;

/// Characters that a host may have beside letters, digits, escapes and those beyond ASCII.
const HOST_MARKS: &[u8] = b"-._~!$&'()*+,;=:[]<>\"";
const USER_MARKS: &[u8] = b"-._~!$&'()*+,;=:%@";

pub fn is_request_uri(text: &str) -> bool {
    text == "*" || host(text).is_some()
}

pub(crate) fn has_scheme_and_host(text: &str) -> bool {
    host(text).is_some_and(|host| !host.is_empty())
}

/// The host and port of a URI, which may be empty. `None` if the text is no URI. The query is not checked.
fn host(text: &str) -> Option<&str> {
    if text.bytes().any(|byte| byte.is_ascii_control()) {
        return None;
    }
    let text = text.split('?').next()?;
    if text.starts_with('/') {
        return escapes(text).map(|_| "");
    }
    let (scheme, rest) = text.split_once(':')?;
    let is_scheme = scheme.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
    if !is_scheme || (rest.starts_with('/') && escapes(rest).is_none()) {
        return None;
    }
    let Some(authority) = rest.strip_prefix("//").and_then(|rest| rest.split('/').next()) else { return Some("") };
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_user = user.bytes().all(|byte| byte.is_ascii_alphanumeric() || USER_MARKS.contains(&byte));
    (is_user && is_host(host, scheme)).then_some(host)
}

/// The bytes that `%XX` stands for. `None` if an escape is malformed.
fn escapes(text: &str) -> Option<Vec<u8>> {
    let byte = |after: &str| u8::from_str_radix(after.get(..2).filter(|digits| super::is_hex(digits))?, 16).ok();
    text.split('%').skip(1).map(byte).collect()
}

fn is_host_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || HOST_MARKS.contains(&byte)
}

/// Whether a text has only the characters of a host, and only escapes of bytes that `may_escape` allows.
fn is_host_text(text: &str, may_escape: fn(u8) -> bool) -> bool {
    text.bytes().all(|byte| !byte.is_ascii() || byte == b'%' || is_host_byte(byte))
        && escapes(text).is_some_and(|bytes| bytes.into_iter().all(|byte| byte == b'%' || may_escape(byte)))
}

fn is_host(host: &str, scheme: &str) -> bool {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    if host.match_indices('[').any(|(at, _)| at > 0) {
        return false;
    }
    if let Some(literal) = host.strip_prefix('[') {
        let Some((address, port)) = literal.rsplit_once(']') else { return false };
        let (address, zone) = address.split_once("%25").map_or((address, None), |(ip, zone)| (ip, Some(zone)));
        return address.parse::<Ipv6Addr>().is_ok()
            && zone
                .is_none_or(|zone| !zone.is_empty() && is_host_text(zone, |byte| byte == b' ' || is_host_byte(byte)))
            && (port.is_empty() || port.strip_prefix(':').is_some_and(is_port));
    }
    // Other schemes, such as those of databases, may name several hosts with their ports.
    let is_http = ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
    let split = if is_http { host.split_once(':') } else { host.rsplit_once(':') };
    split.is_none_or(|(_, port)| is_port(port)) && is_host_text(host, |byte| !byte.is_ascii())
}
