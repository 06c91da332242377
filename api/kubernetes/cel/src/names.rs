//! The formats of Kubernetes' names and labels, for CEL's library and for validation. Each check returns what is
//! wrong, in Kubernetes' words.

/// Longest DNS label, port-independent label value and label name, in bytes.
const LABEL_MAX: usize = 63;
/// Longest DNS subdomain, in bytes.
pub const SUBDOMAIN_MAX: usize = 253;

const DNS1123_LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const DNS1035_LABEL: &str = "[a-z]([-a-z0-9]*[a-z0-9])?";
const DNS1123_SUBDOMAIN: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*";
const LABEL_KEY: &str = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";
const LABEL_KEY_RULE: &str =
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character";

/// What is wrong with a text; empty if nothing is.
pub type Problems = Vec<String>;

/// A rule's text with examples and the expression that states it.
pub fn rule(text: &str, expression: &str, examples: &[&str]) -> String {
    let examples: Vec<String> = examples.iter().map(|example| format!("'{example}', ")).collect();
    format!("{text} (e.g. {}regex used for validation is '{expression}')", examples.join(" or "))
}

fn max_length(bytes: usize) -> String {
    format!("must be no more than {bytes} bytes")
}

/// The problem of a text that is too long.
pub fn max_characters(characters: usize) -> String {
    format!("must be no more than {characters} characters")
}

fn length_problems(text: &str, max: usize) -> Problems {
    if text.len() > max { vec![max_characters(max)] } else { Problems::new() }
}

/// Whether a byte is a lower-case letter or a digit.
pub fn is_lower(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit()
}

/// Lower-case letters, digits and dashes, with no dash at either end.
fn is_dns_label(text: &str) -> bool {
    let bytes = text.as_bytes();
    matches!((bytes.first(), bytes.last()), (Some(first), Some(last)) if is_lower(*first) && is_lower(*last))
        && bytes.iter().all(|byte| is_lower(*byte) || *byte == b'-')
}

fn is_dns_subdomain(text: &str) -> bool {
    text.split('.').all(is_dns_label)
}

/// RFC 1123 label: `my-name`.
pub fn dns_label(text: &str) -> Problems {
    let mut problems = length_problems(text, LABEL_MAX);
    if !is_dns_label(text) {
        if is_dns_subdomain(text) {
            problems.push("must not contain dots".to_owned());
        } else {
            problems.push(rule(
                "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start \
                 and end with an alphanumeric character",
                DNS1123_LABEL,
                &["my-name", "123-abc"],
            ));
        }
    }
    problems
}

/// RFC 1035 label: an RFC 1123 label that starts with a letter.
pub fn dns_1035_label(text: &str) -> Problems {
    let mut problems = length_problems(text, LABEL_MAX);
    if !is_dns_label(text) || text.starts_with(|first: char| first.is_ascii_digit()) {
        problems.push(rule(
            "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic \
             character, and end with an alphanumeric character",
            DNS1035_LABEL,
            &["my-name", "abc-123"],
        ));
    }
    problems
}

/// RFC 1123 subdomain: `example.com`.
pub fn dns_subdomain(text: &str) -> Problems {
    let mut problems = length_problems(text, SUBDOMAIN_MAX);
    if !is_dns_subdomain(text) {
        problems.push(rule(
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must \
             start and end with an alphanumeric character",
            DNS1123_SUBDOMAIN,
            &["example.com"],
        ));
    }
    problems
}

/// A search domain of a resolver: a subdomain that may have underscores.
pub fn search_domain(text: &str) -> Problems {
    const LABEL: &str = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?";
    let mut problems = length_problems(text, SUBDOMAIN_MAX);
    if !text.split('.').all(|label| is_dns_label(&label.strip_prefix('_').unwrap_or(label).replace('_', "-"))) {
        problems.push(rule(
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and \
             must start and end with an alphanumeric character",
            &format!("{LABEL}(\\.{LABEL})*"),
            &["example.com"],
        ));
    }
    problems
}

fn is_label_key(text: &str) -> bool {
    let bytes = text.as_bytes();
    matches!((bytes.first(), bytes.last()), (Some(first), Some(last))
        if first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))
}

/// A label key: `name` or `example.com/name`.
pub fn qualified_name(text: &str) -> Problems {
    let mut problems = Problems::new();
    let key_rule = || rule(LABEL_KEY_RULE, LABEL_KEY, &["MyName", "my.name", "123-abc"]);
    let mut parts = text.split('/');
    let name = match (parts.next(), parts.next(), parts.next()) {
        (Some(name), None, _) => name,
        (Some(prefix), Some(name), None) => {
            if prefix.is_empty() {
                problems.push("prefix part must be non-empty".to_owned());
            } else {
                // The rule for labels counts in bytes what the rule for names counts in characters.
                let found =
                    dns_subdomain(prefix).into_iter().map(|problem| problem.replace("253 characters", "253 bytes"));
                problems.extend(found.map(|problem| format!("prefix part {problem}")));
            }
            name
        }
        _ => {
            return vec![format!(
                "a valid label key {} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')",
                key_rule()
            )];
        }
    };
    if name.is_empty() {
        problems.push("name part must be non-empty".to_owned());
    } else if name.len() > LABEL_MAX {
        problems.push(format!("name part {}", max_length(LABEL_MAX)));
    }
    if !is_label_key(name) {
        problems.push(format!("name part {}", key_rule()));
    }
    problems
}

/// A label value, which may be empty.
pub fn label_value(text: &str) -> Problems {
    let mut problems = Problems::new();
    if text.len() > LABEL_MAX {
        problems.push(max_length(LABEL_MAX));
    }
    if !text.is_empty() && !is_label_key(text) {
        problems.push(rule(
            "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must \
             start and end with an alphanumeric character",
            "(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?",
            &["MyValue", "my_value", "12345"],
        ));
    }
    problems
}
