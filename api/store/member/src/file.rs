//! The configuration file: YAML, or JSON, whose keys are the flags' names. Where it is given, flags and environment are
//! ignored, as in etcd.

mod yaml;

use std::path::Path;

use kelson_common::duration::GoDuration;
use yaml::ConfigValue;

use crate::flags;
use crate::settings::MemberSettings;
use crate::sockets::plain;
use crate::url::Url;
use crate::value::{FlagKind, Value};

/// Content of a configuration file: settings, and unknown keys, which etcd ignores silently.
#[derive(Debug)]
pub struct Read {
    pub settings: MemberSettings,
    pub unknown: Vec<String>,
}

/// Why a file was not taken.
#[derive(Debug, PartialEq, Eq)]
pub enum FileError {
    /// The text for etcd's `failed to verify flags`.
    Invalid(String),
    /// What etcd prints by itself before it ends with status 1.
    Plain(String),
}

/// Keys with keys of their own.
const SECTIONS: &[&str] =
    &["client-transport-security", "peer-transport-security", "socket-options", "discovery-config"];

/// Flags that the file has no key for.
const NOT_IN_FILES: &[&str] = &[
    "config-file",
    "version",
    "discovery",
    "discovery-token",
    "discovery-endpoints",
    "discovery-dial-timeout",
    "discovery-request-timeout",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "discovery-insecure-transport",
    "discovery-insecure-skip-tls-verify",
    "discovery-cert",
    "discovery-key",
    "discovery-cacert",
    "discovery-user",
    "discovery-password",
    "discovery-fallback",
    "discovery-proxy",
    "raft-read-timeout",
    "raft-write-timeout",
    "socket-reuse-port",
    "socket-reuse-address",
];

/// Flags of TLS that have their place in a section, which etcd looks at alone.
const IN_SECTIONS: &[(&str, &str)] = &[
    ("cert-file", "client-transport-security.cert-file"),
    ("key-file", "client-transport-security.key-file"),
    ("client-cert-auth", "client-transport-security.client-cert-auth"),
    ("client-cert-file", "client-transport-security.client-cert-file"),
    ("client-key-file", "client-transport-security.client-key-file"),
    ("client-cert-allowed-hostname", "client-transport-security.allowed-hostname"),
    ("trusted-ca-file", "client-transport-security.trusted-ca-file"),
    ("auto-tls", "client-transport-security.auto-tls"),
    ("peer-cert-file", "peer-transport-security.cert-file"),
    ("peer-key-file", "peer-transport-security.key-file"),
    ("peer-client-cert-auth", "peer-transport-security.client-cert-auth"),
    ("peer-client-cert-file", "peer-transport-security.client-cert-file"),
    ("peer-client-key-file", "peer-transport-security.client-key-file"),
    ("peer-trusted-ca-file", "peer-transport-security.trusted-ca-file"),
    ("peer-cert-allowed-cn", "peer-transport-security.allowed-cn"),
    ("peer-cert-allowed-hostname", "peer-transport-security.allowed-hostname"),
    ("peer-auto-tls", "peer-transport-security.auto-tls"),
    ("peer-skip-client-san-verification", "peer-transport-security.skip-client-san-verification"),
];

/// Reads a file.
///
/// # Errors
/// etcd's text for what is wrong.
pub fn read(path: &Path) -> Result<Read, FileError> {
    let content = std::fs::read(path);
    parse(&content.map_err(|error| FileError::Invalid(format!("open {}: {}", path.display(), plain(&error))))?)
}

fn parse(content: &[u8]) -> Result<Read, FileError> {
    let root = yaml::parse(content)
        .map_err(|why| FileError::Invalid(format!("error converting YAML to JSON: yaml: {why}")))?;
    let pairs = match root {
        ConfigValue::Null => Default::default(),
        ConfigValue::Map(pairs) => pairs,
        other => return Err(FileError::Invalid(mismatch(&other, "value", "embed.configYAML"))),
    };
    let mut read = Read { settings: MemberSettings::initial(), unknown: Vec::new() };
    for (key, node) in pairs {
        // Go's JSON decoder finds its fields in any case.
        let name = key.to_ascii_lowercase();
        entry(&mut read, &key, &name, node)?;
    }
    Ok(read)
}

fn entry(read: &mut Read, key: &str, name: &str, node: ConfigValue) -> Result<(), FileError> {
    let special = SECTIONS.iter().find(|known| **known == name);
    let place = IN_SECTIONS.iter().find(|(flag, _)| *flag == name);
    let flag = flags::find(name).filter(|flag| !NOT_IN_FILES.contains(&flag.name) && flag.kind != FlagKind::Ignored);
    match (special, flag.filter(|_| place.is_none())) {
        (Some(known), _) => section(read, known, node),
        (None, Some(flag)) => {
            let (kind, group) = match flag.kind {
                FlagKind::Urls | FlagKind::Origins | FlagKind::Features => (FlagKind::Text, "configYAML.configJSON"),
                FlagKind::Set if flag.name == "host-whitelist" => (FlagKind::Text, "configYAML.configJSON"),
                FlagKind::Set => (FlagKind::List, "configYAML.Config"),
                FlagKind::OneOf(_) | FlagKind::ManyOf(_) => (FlagKind::Text, "configYAML.Config"),
                kind => (kind, "configYAML.Config"),
            };
            let Some(value) = scalar(&format!("struct field {group}.{}", flag.name), kind, node)? else {
                return Ok(());
            };
            let value = match (flag.kind, value) {
                (FlagKind::Urls | FlagKind::Origins | FlagKind::Features, Value::Text(text)) if text.is_empty() => {
                    return Ok(());
                }
                (FlagKind::Urls, Value::Text(text)) => Url::parse_list(&text)
                    .map(Value::Urls)
                    .map_err(|why| FileError::Plain(format!("unexpected error setting up {}: {why}", flag.name)))?,
                (FlagKind::Origins | FlagKind::Features | FlagKind::Set, Value::Text(text)) => {
                    flag.kind.parse(&text).map_err(FileError::Invalid)?
                }
                (_, value) => value,
            };
            read.settings.set(flag, value);
            Ok(())
        }
        (None, None) => {
            if let Some((_, place)) = place.filter(|_| asks(&node)) {
                // etcd passes over it, and serves without what was asked for.
                return Err(FileError::Invalid(format!(
                    "{key} has no effect at the top of the file: write it as {place}"
                )));
            }
            read.unknown.push(key.to_owned());
            Ok(())
        }
    }
}

/// Whether a value asks for anything: templates of configuration files list keys that are empty or off.
fn asks(node: &ConfigValue) -> bool {
    match node {
        ConfigValue::Null | ConfigValue::Bool { on: false, .. } => false,
        ConfigValue::Text(text) => !text.is_empty(),
        ConfigValue::List(items) => !items.is_empty(),
        _ => true,
    }
}

/// A section with keys of its own.
fn section(read: &mut Read, name: &'static str, node: ConfigValue) -> Result<(), FileError> {
    let pairs = match node {
        ConfigValue::Null => return Ok(()),
        ConfigValue::Map(pairs) => pairs,
        other => {
            let of = match name {
                "socket-options" => "transport.SocketOpts",
                "discovery-config" => "v3discovery.DiscoveryConfig",
                _ => "embed.securityConfig",
            };
            let field = format!("struct field configYAML.configJSON.{name}");
            return Err(FileError::Invalid(mismatch(&other, &field, of)));
        }
    };
    for (key, node) in pairs {
        let key = key.to_ascii_lowercase();
        let field = |group: &str| format!("struct field {group}.{name}.{key}");
        let asks = asks(&node);
        let known = match name {
            "socket-options" => {
                let known = matches!(key.as_str(), "reuse-port" | "reuse-address");
                let value = if known { scalar(&field("SocketOpts.Config"), FlagKind::Bool, node)? } else { None };
                if let ("reuse-port", Some(Value::Bool(on))) = (key.as_str(), value) {
                    read.settings.reuse_port = on;
                }
                known
            }
            "discovery-config" => discover(&mut read.settings, &key, node, &field("v3discovery.DiscoveryConfig"))?,
            _ => secure(&mut read.settings, name, &key, node)?,
        };
        if !known && asks && name.ends_with("-security") {
            // A misspelled client-cert-auth must not turn the check of certificates off.
            let keys = SECURITY.map(|(key, _)| key).join(", ");
            return Err(FileError::Invalid(format!("unknown key {name}.{key}: there are {keys}")));
        }
        if !known {
            read.unknown.push(format!("{name}.{key}"));
        }
    }
    Ok(())
}

/// One key of the section about a discovery service, or of those inside of it; whether it is known.
fn discover(settings: &mut MemberSettings, key: &str, node: ConfigValue, field: &str) -> Result<bool, FileError> {
    let kind = match key {
        "client" | "secure" | "auth" => {
            let ConfigValue::Map(pairs) = node else { return Ok(true) };
            let mut are_known = true;
            for (key, node) in pairs {
                are_known &= discover(settings, &key.to_ascii_lowercase(), node, field)?;
            }
            return Ok(are_known);
        }
        "endpoints" => FlagKind::List,
        "dial-timeout" | "request-timeout" => FlagKind::Duration,
        "insecure-transport" | "insecure-skip-tls-verify" => FlagKind::Bool,
        "token" | "cert" | "key" | "cacert" | "username" => FlagKind::Text,
        _ => return Ok(false),
    };
    if let Some(value) = scalar(field, kind, node)? {
        let suffix = if key == "username" { "user" } else { key };
        settings.assign(&format!("discovery-{suffix}"), value);
    }
    Ok(true)
}

/// Keys of the TLS sections.
const SECURITY: [(&str, FlagKind); 10] = [
    ("cert-file", FlagKind::Text),
    ("key-file", FlagKind::Text),
    ("client-cert-file", FlagKind::Text),
    ("client-key-file", FlagKind::Text),
    ("client-cert-auth", FlagKind::Bool),
    ("trusted-ca-file", FlagKind::Text),
    ("auto-tls", FlagKind::Bool),
    ("allowed-cn", FlagKind::List),
    ("allowed-hostname", FlagKind::List),
    ("skip-client-san-verification", FlagKind::Bool),
];

/// One key of a TLS section; whether it is known.
fn secure(settings: &mut MemberSettings, section: &str, key: &str, node: ConfigValue) -> Result<bool, FileError> {
    let Some((_, kind)) = SECURITY.into_iter().find(|(known, _)| *known == key) else { return Ok(false) };
    let place = format!("{section}.{key}");
    let value = scalar(&format!("struct field securityConfig.configJSON.{place}"), kind, node)?;
    match (IN_SECTIONS.iter().find(|(_, known)| *known == place), value) {
        (Some((flag, _)), Some(value)) => settings.assign(flag, value),
        // No flag sets this one.
        (None, Some(Value::List(names))) if key == "allowed-cn" => settings.client_tls.allowed_cn = names,
        _ => {}
    }
    Ok(true)
}

/// A value of a kind; nothing for `null`. As etcd reads the file by way of JSON, texts are not taken for numbers, and
/// durations are numbers of nanoseconds. Beyond etcd, a number or a switch is accepted where a text is expected.
fn scalar(field: &str, kind: FlagKind, node: ConfigValue) -> Result<Option<Value>, FileError> {
    let of = match kind {
        FlagKind::Bool => "bool",
        FlagKind::Uint => "uint",
        FlagKind::Uint32 => "uint32",
        FlagKind::Int => "int64",
        FlagKind::Duration => "time.Duration",
        FlagKind::List => "[]string",
        _ => "string",
    };
    let value = match (kind, &node) {
        (_, ConfigValue::Null) => return Ok(None),
        (FlagKind::Bool, ConfigValue::Bool { on, .. }) => Some(Value::Bool(*on)),
        (FlagKind::Uint, ConfigValue::Number { json, .. }) => json.parse().ok().map(Value::Number),
        (FlagKind::Uint32, ConfigValue::Number { json, .. }) => json.parse().ok().map(|n: u32| Value::Number(n.into())),
        (FlagKind::Int, ConfigValue::Number { json, .. }) => json.parse().ok().map(Value::Signed),
        (FlagKind::Duration, ConfigValue::Number { json, .. }) => {
            json.parse().ok().map(|nanos| Value::Duration(GoDuration(nanos)))
        }
        (FlagKind::Text, node) => text(node).map(Value::Text),
        (FlagKind::List, ConfigValue::List(items)) => items.iter().map(text).collect::<Option<_>>().map(Value::List),
        _ => None,
    };
    value.map(Some).ok_or_else(|| FileError::Invalid(mismatch(&node, field, of)))
}

fn text(node: &ConfigValue) -> Option<String> {
    match node {
        ConfigValue::Text(text)
        | ConfigValue::Bool { written: text, .. }
        | ConfigValue::Number { written: text, .. } => Some(text.clone()),
        // An item of a list: as in Go, an empty text.
        ConfigValue::Null => Some(String::new()),
        ConfigValue::List(_) | ConfigValue::Map(_) => None,
    }
}

/// What Go's JSON decoder says of a value that does not fit.
fn mismatch(node: &ConfigValue, field: &str, of: &str) -> String {
    let is_number = of.contains("int") || of == "time.Duration";
    let what = match node {
        ConfigValue::Null => "null",
        ConfigValue::Bool { .. } => "bool",
        ConfigValue::Number { json, .. } if is_number => &format!("number {json}"),
        ConfigValue::Number { .. } => "number",
        ConfigValue::Text(_) => "string",
        ConfigValue::List(_) => "array",
        ConfigValue::Map(_) => "object",
    };
    format!("error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {what} into Go {field} of type {of}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_sets_what_flags_set() {
        let text = "
name: a
heartbeat-interval: 200
listen-client-urls: https://127.0.0.1:2379,https://[::1]:2379
watch-progress-notify-interval: 5000000000
log-outputs: [stderr, /tmp/x.log]
strict-reconfig-check: false
client-transport-security:
  cert-file: /c
  key-file: /k
  client-cert-auth: true
  trusted-ca-file: /ca
  auto-tls: false
peer-transport-security: {allowed-cn: [a, b]}
socket-options: {reuse-port: true}
feature-gates: PriorityRequest=true
";
        let Read { settings, unknown } = parse(text.as_bytes()).unwrap();
        assert_eq!(unknown, Vec::<String>::new());
        assert_eq!((settings.name.as_str(), settings.heartbeat_ms), ("a", 200));
        assert_eq!(settings.listen_client_urls.len(), 2);
        assert_eq!(settings.progress_notify, kelson_common::duration::GoDuration(5_000_000_000));
        assert_eq!(settings.log_outputs, ["stderr", "/tmp/x.log"]);
        let tls = &settings.client_tls;
        assert_eq!((tls.cert_file.as_str(), tls.key_file.as_str(), tls.trusted_ca_file.as_str()), ("/c", "/k", "/ca"));
        assert!(tls.client_cert_auth && settings.reuse_port && settings.features.enabled("PriorityRequest"));
        assert_eq!(settings.peer_tls.allowed_cn, ["a", "b"]);
        assert!(settings.is_set("name") && !settings.strict_reconfig);
    }

    #[test]
    fn json_is_yaml_and_nothing_is_the_defaults() {
        assert_eq!(parse(b"{\"name\": \"a\", \"MAX-TXN-OPS\": 7}").unwrap().settings.max_txn_ops, 7);
        assert_eq!(parse(b"").unwrap().settings, MemberSettings::initial());
        assert_eq!(parse(b"name: a\nname: b\n").unwrap().settings.name, "b");
        // The spelling that comes last in the order of bytes, and keys of one section from both of its spellings.
        assert_eq!(parse(b"name: a\nNAME: b\nName: c\n").unwrap().settings.name, "a");
        let twice =
            b"client-transport-security: {client-cert-auth: true}\nClient-Transport-Security: {Cert-File: /x}\n";
        let tls = parse(twice).unwrap().settings.client_tls;
        assert!(tls.client_cert_auth && tls.cert_file == "/x");
        let unknown = parse(b"foo: 1\nsocket-options: {bar: 2}\n").unwrap().unknown;
        assert_eq!(unknown, ["foo", "socket-options.bar"]);
    }

    #[test]
    fn settings_are_merged_and_spelled_as_people_write_them() {
        let text = b"\xef\xbb\xbf---\r\nx-common: &tls\r\n  trusted-ca-file: /ca\r\n  client-cert-auth: yes\r\n\
            client-transport-security:\r\n  <<: *tls\r\n  cert-file: /c\r\nquota-backend-bytes: 8_589_934_592\r\n\
            max-request-bytes: 3e6\r\nstrict-reconfig-check: off\r\nauto-compaction-retention: 010\r\n";
        let Read { settings, unknown } = parse(text).unwrap();
        let tls = &settings.client_tls;
        assert!(tls.client_cert_auth && !settings.strict_reconfig);
        assert_eq!((tls.trusted_ca_file.as_str(), tls.cert_file.as_str()), ("/ca", "/c"));
        assert_eq!((settings.quota_backend_bytes, settings.max_request_bytes), (8 << 30, 3_000_000));
        assert_eq!((settings.compaction_retention.as_str(), unknown), ("010", vec!["x-common".to_owned()]));
    }

    #[test]
    fn a_discovery_service_has_sections_of_its_own() {
        let text = b"discovery-config:\n  token: t\n  client:\n    endpoints: [a:1]\n    dial-timeout: 5\n    secure: {cacert: /ca}\n";
        let service = parse(text).unwrap().settings.discovery;
        assert_eq!((service.token.as_str(), service.trusted_ca_file.as_str()), ("t", "/ca"));
        assert!(service.endpoints == ["a:1"] && service.dial_timeout == GoDuration(5) && service.is_insecure);
    }

    #[test]
    fn no_wish_for_security_is_passed_over() {
        for (text, error) in [
            ("client-cert-auth: true\n", "write it as client-transport-security.client-cert-auth"),
            ("peer-cert-allowed-cn: [a]\n", "write it as peer-transport-security.allowed-cn"),
            (
                "client-transport-security: {client-cert-auht: true}\n",
                "unknown key client-transport-security.client-cert-auht",
            ),
        ] {
            let FileError::Invalid(refused) = parse(text.as_bytes()).unwrap_err() else { panic!("invalid") };
            assert!(refused.contains(error), "{refused}");
        }
        // Templates list what is not used.
        let empty = "auto-tls: false\ncert-file:\npeer-transport-security: {ca-file: '', old: []}\n";
        assert_eq!(parse(empty.as_bytes()).unwrap().unknown.len(), 4);
        assert_eq!(parse(b"client-crl-file: /x\n").unwrap().settings.client_tls.crl_file, "/x");
    }

    #[test]
    fn refuses_in_etcds_words() {
        let decoding = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal";
        for (text, error) in [
            ("name: [a]\n", format!("{decoding} array into Go struct field configYAML.Config.name of type string")),
            (
                "heartbeat-interval: \"x\"\n",
                format!("{decoding} string into Go struct field configYAML.Config.heartbeat-interval of type uint"),
            ),
            (
                "max-txn-ops: 1.5\n",
                format!("{decoding} number 1.5 into Go struct field configYAML.Config.max-txn-ops of type uint"),
            ),
            ("feature-gates: Foo=true\n", "unrecognized feature gate: Foo".to_owned()),
        ] {
            assert_eq!(parse(text.as_bytes()).unwrap_err(), FileError::Invalid(error));
        }
        let plain =
            "unexpected error setting up listen-client-urls: URL scheme must be http, https, unix, or unixs: ftp://x";
        assert_eq!(parse(b"listen-client-urls: ftp://x\n").unwrap_err(), FileError::Plain(plain.into()));
        let FileError::Invalid(error) = parse(b"a: b: c\n").unwrap_err() else { panic!("invalid") };
        assert!(error.starts_with("error converting YAML to JSON: yaml: "), "{error}");
        let missing = read(Path::new("/nonexistent/x")).unwrap_err();
        assert_eq!(missing, FileError::Invalid("open /nonexistent/x: no such file or directory".into()));
    }

    #[test]
    fn only_the_section_of_peers_can_skip_the_check_of_their_addresses() {
        for (side, is_skipped) in [("peer", true), ("client", false)] {
            let text = format!("{side}-transport-security:\n  skip-client-san-verification: true\n");
            let settings = parse(text.as_bytes()).unwrap().settings;
            assert_eq!(settings.peer_skip_client_san_verification, is_skipped, "{side}");
        }
    }
}
