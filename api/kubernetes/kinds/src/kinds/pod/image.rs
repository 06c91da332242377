//! References of container images: `[host[:port]/]path[:tag][@digest]`.

/// Longest path of a repository, in bytes.
const MAX_PATH: usize = 255;

/// `Always` for the tag `latest`, written or implied. A text that is no reference gets `IfNotPresent`.
pub(super) fn default_pull_policy(image: &str) -> &'static str {
    let (tagged, digest) = image.split_once('@').map_or((image, None), |(tagged, digest)| (tagged, Some(digest)));
    let is_latest = match tagged.strip_suffix(":latest") {
        Some(name) => is_name(name) && digest.is_none_or(is_digest),
        // A bare SHA-256 sum is the id of an image, and no name.
        None => digest.is_none() && is_name(tagged) && !is_hex(tagged, 64),
    };
    if is_latest { "Always" } else { "IfNotPresent" }
}

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_digest(digest: &str) -> bool {
    let mut forms = [("sha256:", 64), ("sha384:", 96), ("sha512:", 128)].into_iter();
    forms.any(|(start, length)| digest.strip_prefix(start).is_some_and(|sum| is_hex(sum, length)))
}

fn is_name(name: &str) -> bool {
    let names_host =
        |first: &str| first == "localhost" || first.contains(|c: char| c == '.' || c == ':' || c.is_ascii_uppercase());
    let (path, implied) = match name.split_once('/') {
        Some((host, path)) if names_host(host) && is_host(host) => (path, ""),
        Some(_) => (name, ""),
        None => (name, "library/"),
    };
    path.split('/').all(is_path_component) && implied.len() + path.len() <= MAX_PATH
}

fn is_host(host: &str) -> bool {
    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let host = host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(host, _)| host);
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return !address.is_empty() && address.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':');
    }
    host.split('.').all(|label| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_plain && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    })
}

/// Words of lower-case letters and digits, joined by `.`, `_`, `__` or dashes.
fn is_path_component(text: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator = |between: &str| matches!(between, "." | "_" | "__") || between.bytes().all(|byte| byte == b'-');
    text.starts_with(is_letter) && text.ends_with(is_letter) && text.split(is_letter).all(is_separator)
}
