//! Matches certificates with host names and IP addresses, by the rules of Go's `x509.Certificate.VerifyHostname`.

use std::net::IpAddr;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName};

use super::{Certificate, Subject};

/// The last common name of the subject, like Go's library. `None` if it is missing or empty.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    Some(Subject::of(certificate).ok()?.common_name().to_owned()).filter(|name| !name.is_empty())
}

/// Checks that a certificate is valid for a name. The common name is ignored.
///
/// # Errors
/// Contains the names of the certificate.
pub(crate) fn verify_name(certificate: &Certificate, name: &ServerName<'_>) -> Result<(), CertificateError> {
    let names = &certificate.names;
    let is_for = match name {
        ServerName::IpAddress(address) => {
            let address = IpAddr::from(*address).to_canonical();
            names.addresses.iter().any(|other| other.to_canonical() == address)
        }
        ServerName::DnsName(name) => names.dns.iter().any(|pattern| is_match(pattern, name.as_ref())),
        _ => false,
    };
    if is_for {
        return Ok(());
    }
    let addresses = names.addresses.iter().map(|address| format!("IP {address}"));
    let presented = names.dns.iter().map(|name| format!("DNS {name}")).chain(addresses).collect();
    Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented })
}

/// A wildcard matches exactly the first label.
fn is_match(pattern: &str, host: &str) -> bool {
    if !is_host(pattern, true) || !is_host(host, false) {
        // Names that are not valid host names, such as `foo bar`, must be equal.
        return pattern != "*" && !host.is_empty() && pattern.eq_ignore_ascii_case(host);
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let patterns = pattern.split('.');
    let labels = host.split('.');
    patterns.clone().count() == labels.clone().count()
        && patterns
            .zip(labels)
            .enumerate()
            .all(|(at, (pattern, label))| at == 0 && pattern == "*" || pattern.eq_ignore_ascii_case(label))
}

fn is_host(name: &str, is_pattern: bool) -> bool {
    let name = if is_pattern { name } else { name.strip_suffix('.').unwrap_or(name) };
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    name != "*"
        && name.split('.').enumerate().all(|(at, label)| is_pattern && at == 0 && label == "*" || is_label(label))
}

#[cfg(test)]
mod tests {
    use super::is_match;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, host) in [
            ("example.com", "EXAMPLE.com"),
            ("example.com", "example.com."),
            ("*.example.com", "a.example.com"),
            ("a_b.example.com", "a_b.example.com"),
        ] {
            assert!(is_match(pattern, host), "{pattern} {host}");
        }
        for (pattern, host) in [
            ("*.example.com", "example.com"),
            ("*.example.com", "a.b.example.com"),
            ("a*.example.com", "ab.example.com"),
            ("a.*.com", "a.example.com"),
            ("*", "com"),
            ("", ""),
            ("example.com.", "example.com"),
            ("example.com", "example.org"),
        ] {
            assert!(!is_match(pattern, host), "{pattern} {host}");
        }
    }
}
