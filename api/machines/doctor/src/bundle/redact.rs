//! Removes credentials from text: those that are known, and all that has the form of one.

use std::cmp::Reverse;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use kelson_process::redact::{REDACTED, without_values};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regex::{Captures, Regex, RegexBuilder};
use serde_json::Value;

/// Shorter values, such as `true`, would match ordinary text.
const MIN_SECRET_BYTES: usize = 6;
/// Parts of the names of flags and variables that hold credentials.
const SENSITIVE: [&str; 5] = ["credential", "key", "passw", "secret", "token"];

/// The first group of a match stays, and the rest is replaced.
const PATTERNS: [&str; 13] = [
    r"(?s)()-----BEGIN[A-Z ]* PRIVATE KEY-----(?:.*?-----END[A-Z ]*-----)?",
    // The refusal of a manifest quotes a value of the wrong type, such as a password of digits. It can have lines.
    r"(, got )&[^}]*[^\n]*",
    // The kubelet and containerd log containers that fail to start, and the commands and output of probes and hooks.
    r"(&Container\{|EnvVar\{|\b(?:execCommand|cmd|command)[= ]\[|\b(?:output|err|message)=<)[^\n]*(?:\n\t[^\n]*)*",
    r#"(\boutput=)"[^\n]*"#,
    // An environment variable in JSON, in quoted JSON, or in a diff.
    r#"("[vV]alue\\*": ?|\bValue: *)\\*"[^\n]*"#,
    // JSON Web Tokens, bootstrap tokens, IDs of AWS keys, and the parts of a server's token.
    r"()eyJ[\w-]{8,}(?:\.[\w-]*){0,4}",
    r"()\b[a-z0-9]{6}\.[a-z0-9]{16}\b",
    r"()\b(?:AKIA|ASIA)[A-Z0-9]{16}\b",
    r"()[0-9a-fA-F]{32,}",
    // The user and the query of a URL.
    r#"(://)[^\s/"]*@"#,
    r#"(://[^\s?"]*\?)[^\s"]+"#,
    r#"(?i)(\b(?:bearer|basic) +)[\w.~+/=-]{8,}"#,
    // A named value, also in JSON, in quoted JSON, and as the next word after a flag.
    r#"(?ix)
        ( (?:passw(?:or)?d|passphrase|secret|token|credentials?|(?:api|access|private|secret)[_-]?key|key-data)
          \\?["']?\ ?[=:]\ ?
        | --[a-z-]*(?:password|secret|token)\ )
        (?: \\"(?:[^\\\n]|\\[^"])*\\" | "(?:[^"\\\n]|\\.)*" | '[^'\n]*' | [^\s"]+ )"#,
];
/// A word that may be Base64.
const ENCODED: &str = r"[\w+/-]{20,}={0,2}";

/// Whether a flag or a variable with this name holds a credential.
pub(super) fn is_sensitive(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SENSITIVE.iter().any(|part| name.contains(part))
}

pub(super) struct Redactor {
    /// The longest come first, because one can contain another.
    secrets: Vec<String>,
    patterns: [regex::bytes::Regex; PATTERNS.len()],
    encoded: Regex,
}

impl Redactor {
    pub(super) fn new() -> Redactor {
        // Classes of ASCII keep the search fast.
        let compile = |pattern| regex::bytes::RegexBuilder::new(pattern).unicode(false).build();
        Redactor {
            secrets: Vec::new(),
            patterns: PATTERNS.map(|pattern| compile(pattern).expect("a constant pattern")),
            encoded: RegexBuilder::new(ENCODED).unicode(false).build().expect("a constant pattern"),
        }
    }

    /// Removes this value from now on, also in JSON, in a URL, and anywhere in Base64.
    pub(super) fn add_secret(&mut self, secret: &str) {
        let secret = secret.trim();
        if secret.len() < MIN_SECRET_BYTES {
            return;
        }

        let quoted = Value::from(secret).to_string();
        self.secrets.push(secret.into());
        self.secrets.push(quoted[1..quoted.len() - 1].into());
        self.secrets.push(utf8_percent_encode(secret, NON_ALPHANUMERIC).to_string());
        // Base64 encodes groups of three bytes, and the value can begin at each place of a group.
        for skipped in 0..3 {
            let rest = &secret.as_bytes()[skipped..];
            let groups = &rest[..rest.len() / 3 * 3];
            let forms = [STANDARD_NO_PAD.encode(groups), URL_SAFE_NO_PAD.encode(groups)];
            self.secrets.extend(forms.into_iter().filter(|form| form.len() >= MIN_SECRET_BYTES));
        }
        self.secrets.sort_by_key(|secret| Reverse(secret.len()));
        self.secrets.dedup();
    }

    pub(super) fn text(&self, text: &str) -> String {
        let replacement = format!("${{1}}{REDACTED}");
        // Known values come first, since a pattern may match only a part of one.
        let mut text = text.to_owned();
        for secret in &self.secrets {
            text = text.replace(secret.as_str(), REDACTED);
        }

        let mut bytes = text.into_bytes();
        for pattern in &self.patterns {
            bytes = pattern.replace_all(&bytes, replacement.as_bytes()).into_owned();
        }

        let lines: Vec<String> = String::from_utf8_lossy(&bytes).split('\n').map(without_values).collect();
        let hide_random = |word: &Captures<'_>| if looks_random(&word[0]) { REDACTED } else { &word[0] }.to_owned();
        self.encoded.replace_all(&lines.join("\n"), hide_random).into_owned()
    }

    /// Redacts each string of a document.
    pub(super) fn json(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.json(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.json(field)),
            _ => {}
        }
    }
}

/// About 40 % of Base64 are capitals. Names in camel case have fewer, and seldom digits.
fn looks_random(word: &str) -> bool {
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
    let has_small_letter = word.bytes().any(|byte| byte.is_ascii_lowercase());
    let least_percent = if has_digit { 15 } else { 30 };
    has_small_letter && capitals * 100 >= word.len() * least_percent
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn credentials_are_found_by_their_form() {
        let redactor = Redactor::new();
        for line in [
            "cannot reach https://admin:p@ss-hunter2@example.com/a",
            "GET https://example.com/hook?a=1&sig=hunter2 failed",
            "Authorization: Bearer hunter2hunter2",
            "joined with abcdef.hunter2hunter2ab",
            "jwt eyJhbGciOiJub25lIn0.hunter2.hunter2",
            "DB_PASSWORD=hunter2 AWS_SECRET_ACCESS_KEY=hunter2",
            r#"{"password":"a \" hunter2","msg":"{\"token\": \"b hunter2\"}"}"#,
            "started with --client-secret hunter2",
            "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
            ".stringData.pin: expected string, got &value.valueUnstructured{Value:[]interface {}[\"hunter2\"]}",
            ".stringData: expected map, got &{A=hunter2\nB=hunter2\n}",
            r#"spec.template: Invalid value: {"args":["hunter2"]}: field is immutable"#,
            r#"err="container &Container{Name:a,Args:[-p hunter2],Env:[]EnvVar{EnvVar{Name:A,Value:hunter2""#,
            r#""Exec lifecycle hook for Container in Pod failed" execCommand=["login","hunter2"]"#,
            "\"Probe failed\" output=<\n\tcannot log in with hunter2\n >",
            r#""Probe failed" output="cannot log in with hunter2""#,
            r#"-     "Value": "hunter2","#,
            "data: QUJDREVGR0hJSktMhunter2TU5PUA==",
        ] {
            let redacted = redactor.text(line);
            assert!(!redacted.contains("hunter2") && redacted.contains(REDACTED), "{redacted}");
        }
    }

    #[test]
    fn ordinary_lines_stay() {
        let redactor = Redactor::new();
        for line in [
            r#"apiserver_request_duration_seconds_bucket{resource="secrets",verb="LIST",le="0.5"} 12"#,
            "2026-01-02T03:04:05.000000Z  WARN kelson_server::leader: NodeHasSufficientMemory on https://[::1]:6443/",
            "pod kube-system/coredns-5d78c9869d-x7k2p in /var/lib/kelson/server/node, größer",
        ] {
            assert_eq!(redactor.text(line), line);
        }
    }

    #[test]
    fn a_known_value_is_removed_at_each_place_in_base64() {
        for length in 12..40 {
            let secret: String = "an \"odd\" pass/phrase? ".chars().cycle().take(length).chain(['!']).collect();
            let mut redactor = Redactor::new();
            redactor.add_secret(&secret);
            assert_eq!(redactor.text(&format!("{secret} {secret:?}")), "[redacted] \"[redacted]\"");

            for prefix in ["", "a", "a:"] {
                let encoded = STANDARD.encode(format!("{prefix}{secret}"));
                assert!(!redactor.text(&encoded).contains(&encoded[4..12]), "{encoded}");
            }
        }
    }
}
