//! The formats of names, labels and other short texts. Each check returns what is wrong, in Kubernetes' words.

use std::net::{IpAddr, Ipv4Addr};

pub use kelson_cel::names::{
    Problems, dns_1035_label, dns_label, dns_subdomain, label_value, qualified_name, search_domain,
};
use kelson_cel::names::{SUBDOMAIN_MAX, is_lower, max_characters, rule};

/// An IP address in the one form that names may have.
pub fn ip_address(text: &str) -> Problems {
    let Ok(ip) = text.parse::<IpAddr>() else {
        let trim = |part: &str| if part.len() > 1 { part.trim_start_matches('0').to_owned() } else { part.to_owned() };
        let trimmed = text.split('.').map(trim).map(|part| if part.is_empty() { "0".into() } else { part });
        let is_v4 = trimmed.collect::<Vec<String>>().join(".").parse::<Ipv4Addr>().is_ok();
        let why = if is_v4 {
            "must not have leading 0s"
        } else {
            "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
        };
        return vec![why.to_owned()];
    };
    if matches!(ip, IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some()) {
        return vec!["must not be an IPv4-mapped IPv6 address".to_owned()];
    }
    let canonical = ip.to_string();
    if canonical == text { Problems::new() } else { vec![format!("must be in canonical form ({canonical:?})")] }
}

fn dot_dot(text: &str) -> Option<String> {
    match text {
        "." => Some("must not be '.'".to_owned()),
        ".." => Some("must not be '..'".to_owned()),
        text if text.starts_with("..") => Some("must not start with '..'".to_owned()),
        _ => None,
    }
}

/// A key of a config map or secret.
pub fn config_key(text: &str) -> Problems {
    let mut problems = Problems::new();
    if text.len() > SUBDOMAIN_MAX {
        problems.push(max_characters(SUBDOMAIN_MAX));
    }
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
        problems.push(rule(
            "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
            "[-._a-zA-Z0-9]+",
            &["key.name", "KEY_NAME", "key-name"],
        ));
    }
    problems.extend(dot_dot(text));
    problems
}

/// The name of an environment variable: any printable ASCII but `=`.
pub fn env_name(text: &str) -> Problems {
    if text.bytes().any(|byte| !(b' '..=b'~').contains(&byte) || byte == b'=') {
        return vec![
            "a valid environment variable name must consist only of printable ASCII characters other than '='"
                .to_owned(),
        ];
    }
    Problems::new()
}

/// The name of a port in a pod (IANA service name).
pub fn port_name(text: &str) -> Problems {
    let mut problems = Problems::new();
    if text.len() > 15 {
        problems.push(max_characters(15));
    }
    if text.is_empty() || !text.bytes().all(|byte| is_lower(byte) || byte == b'-') {
        problems.push("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)".to_owned());
    }
    if !text.bytes().any(|byte| byte.is_ascii_lowercase()) {
        problems.push("must contain at least one letter (a-z)".to_owned());
    }
    if text.contains("--") {
        problems.push("must not contain consecutive hyphens".to_owned());
    }
    if text.starts_with('-') || text.ends_with('-') {
        problems.push("must not begin or end with a hyphen".to_owned());
    }
    problems
}

/// The name of an HTTP header.
pub fn http_header(text: &str) -> Problems {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        let text = "a valid HTTP header must consist of alphanumeric characters or '-'";
        return vec![rule(text, "[-A-Za-z0-9]+", &["X-Header-Name"])];
    }
    Problems::new()
}

/// `25%`.
pub fn percent(text: &str) -> Problems {
    let digits = text.strip_suffix('%').unwrap_or_default();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        let text = "a valid percent string must be a numeric string followed by an ending '%'";
        return vec![rule(text, "[0-9]+%", &["1%", "93%"])];
    }
    Problems::new()
}

/// What is wrong with a prefix from which names of that form are to be made: a dash at its end is fine.
pub fn generate_name(text: &str, check: fn(&str) -> Problems) -> Problems {
    let mut stem = text.chars();
    let masked = stem.next_back() == Some('-') && stem.next_back().is_some();
    let mut problems = if masked { check(&format!("{}a", stem.as_str())) } else { check(text) };
    // `.` and `..` are no path segments, but can start one.
    problems.retain(|problem| !problem.starts_with("may not be '."));
    problems
}

/// A name that can be one segment of a URL path; roles may have colons in theirs.
pub fn path_segment(value: &str) -> Problems {
    if matches!(value, "." | "..") {
        return vec![format!("may not be '{value}'")];
    }
    ['/', '%']
        .into_iter()
        .filter(|letter| value.contains(*letter))
        .map(|letter| format!("may not contain '{letter}'"))
        .collect()
}

/// A DNS subdomain, for the kinds whose messages count its length in bytes.
pub(crate) fn subdomain_in_bytes(name: &str) -> Problems {
    dns_subdomain(name).iter().map(|problem| problem.replace("253 characters", "253 bytes")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_good_names_from_bad() {
        let long = "a".repeat(64);
        for (check, good, bad) in [
            (
                dns_label as fn(&str) -> Problems,
                &["a", "a-1", "1a"][..],
                &["", "A", "-a", "a-", "a.b", "a_b", &long][..],
            ),
            (dns_subdomain, &["a", "a.b", "1.2", &long], &["", "a..b", "A.b", "a.", "a_b"]),
            (qualified_name, &["a", "A_b.c", "x.io/Y"], &["", "/a", "a/", "a/b/c", "X.io/a", "-a", &long]),
            (label_value, &["", "a", "A_b.c"], &["-a", "a-", "a b", &long]),
            (config_key, &["a", "A.b-c_d", ".a"], &["", ".", "..", "..a", "a b", "a/b"]),
            (env_name, &["A", "1", "my.env"], &["A=B", "é", "a\n"]),
            (port_name, &["http", "p-1"], &["", "80", "HTTP", "a--b", "-a", "a-", "abcdefghijklmnop"]),
            (percent, &["1%", "100%"], &["", "%", "1", "a%"]),
            (http_header, &["X-A"], &["", "X_A"]),
        ] {
            for text in good {
                assert_eq!(check(text), Problems::new(), "{text}");
            }
            for text in bad {
                assert_ne!(check(text), Problems::new(), "{text}");
            }
        }
        assert_eq!(generate_name("web-", dns_subdomain), Problems::new());
        assert_ne!(generate_name("-", dns_subdomain), Problems::new());
    }

    #[test]
    fn says_it_in_kubernetes_words() {
        assert_eq!(
            dns_subdomain("Web"),
            [
                "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must \
              start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is \
              '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
            ]
        );
        assert_eq!(dns_label("a.b"), ["must not contain dots"]);
        assert_eq!(
            qualified_name("a/"),
            [
                "name part must be non-empty",
                "name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
                 alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
                 '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
            ]
        );
    }
}
