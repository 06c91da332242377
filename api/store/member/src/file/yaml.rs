//! YAML as etcd reads it: version 1.1 by the rules of go-yaml 2, then converted to JSON. `yes` and `off` are switches,
//! `010` is 8, `<<` merges, and only the first document counts.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kelson_common::yaml::{self, YamlNode, YamlValue};
use kelson_common::{strconv, text};

/// Most levels of lists and maps inside each other.
const MAX_DEPTH: usize = 100;

const TAG_PREFIX: &str = "tag:yaml.org,2002:";

/// A value of the file.
#[derive(Clone, Debug, PartialEq)]
pub enum ConfigValue {
    Null,
    Bool {
        on: bool,
        /// As it stands in the file: `yes`.
        written: String,
    },
    Number {
        /// In JSON's notation: `8000000000` for `8e9`.
        json: String,
        written: String,
    },
    Text(String),
    List(Vec<ConfigValue>),
    /// In the order in which Go's JSON encoder writes keys, and so the decoder meets them.
    Map(BTreeMap<String, ConfigValue>),
}

/// Reads the first document of UTF-8, or of UTF-16 with a byte order mark; nothing is [`ConfigValue::Null`].
///
/// # Errors
/// What is wrong, with its line where that is known.
pub fn parse(content: &[u8]) -> Result<ConfigValue, String> {
    let decoded = text::decode(content).map_err(|error| error.to_string())?;
    convert(yaml::parse(&decoded, MAX_DEPTH).map_err(|error| error.to_string())?)
}

/// Resolves the types of scalars, and merges.
fn convert(node: YamlNode) -> Result<ConfigValue, String> {
    match node.value {
        YamlValue::Scalar(found) => scalar(found.tag.as_deref(), found.text, found.is_plain),
        YamlValue::List(items) => items.into_iter().map(convert).collect::<Result<_, _>>().map(ConfigValue::List),
        YamlValue::Map(entries) => {
            // A later key replaces an earlier one, and so do the keys of a later merge: this order is go-yaml 2's.
            let mut map = BTreeMap::new();
            for (key, value) in entries {
                if is_merge(&key) {
                    merge(&mut map, convert(value)?)?;
                } else {
                    map.insert(name(convert(key)?)?, convert(value)?);
                }
            }
            Ok(ConfigValue::Map(map))
        }
    }
}

/// A quoted `<<` is a key like others.
fn is_merge(key: &YamlNode) -> bool {
    let YamlValue::Scalar(key) = &key.value else { return false };
    let tagged = key.tag.as_deref().and_then(|tag| tag.strip_prefix(TAG_PREFIX)) == Some("merge");
    key.text == "<<" && (key.is_plain || tagged)
}

/// Merges one map, or several of which the first wins.
fn merge(into: &mut BTreeMap<String, ConfigValue>, value: ConfigValue) -> Result<(), String> {
    let maps = match value {
        ConfigValue::List(items) => items,
        single => vec![single],
    };
    for map in maps.into_iter().rev() {
        let ConfigValue::Map(map) = map else {
            return Err("map merge requires map or sequence of maps as the value".into());
        };
        into.extend(map);
    }
    Ok(())
}

/// A key as JSON has it.
fn name(key: ConfigValue) -> Result<String, String> {
    match key {
        ConfigValue::Text(text) => Ok(text),
        ConfigValue::Number { json, .. } => Ok(json),
        ConfigValue::Bool { on, .. } => Ok(on.to_string()),
        ConfigValue::Null | ConfigValue::List(_) | ConfigValue::Map(_) => {
            Err("invalid map key: it must be a text".into())
        }
    }
}

fn scalar(tag: Option<&str>, written: String, is_plain: bool) -> Result<ConfigValue, String> {
    let kind = match tag {
        None if !is_plain => return Ok(ConfigValue::Text(written)),
        None => "",
        Some(tag) => match tag.strip_prefix(TAG_PREFIX) {
            Some("binary") => {
                let decoded = BASE64_STANDARD.decode(&written).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                return decoded
                    .map(ConfigValue::Text)
                    .ok_or_else(|| "!!binary value contains invalid base64 data".into());
            }
            Some(kind @ ("bool" | "int" | "float" | "null" | "timestamp")) => kind,
            _ => return Ok(ConfigValue::Text(written)),
        },
    };
    let node = resolve(written.clone())?;
    let fits = match &node {
        ConfigValue::Bool { .. } => kind == "bool",
        ConfigValue::Number { json, .. } => kind == "float" || kind == "int" && !json.contains(['.', 'e']),
        ConfigValue::Null => kind == "null",
        _ => kind == "timestamp",
    };
    if kind.is_empty() || fits { Ok(node) } else { Err(format!("cannot decode `{written}` as a !!{kind}")) }
}

/// What a plain scalar stands for.
fn resolve(written: String) -> Result<ConfigValue, String> {
    match written.as_str() {
        "" | "~" | "null" | "Null" | "NULL" => return Ok(ConfigValue::Null),
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            return Ok(ConfigValue::Bool { on: true, written });
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            return Ok(ConfigValue::Bool { on: false, written });
        }
        ".nan" | ".NaN" | ".NAN" | ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" | "-.inf" | "-.Inf"
        | "-.INF" => return Err(format!("json: unsupported value: {written}")),
        _ => {}
    }
    if !written.starts_with(|first: char| first.is_ascii_digit() || matches!(first, '+' | '-' | '.')) {
        return Ok(ConfigValue::Text(written));
    }
    let plain = if written.starts_with('.') { written.clone() } else { written.replace('_', "") };
    let whole = strconv::parse_int(&plain).map(|number| number.to_string());
    let whole = whole.or_else(|_| strconv::parse_uint(&plain).map(|number| number.to_string()));
    let real = || plain.parse().ok().filter(|number: &f64| number.is_finite()).map(json);
    Ok(match whole.ok().or_else(real) {
        Some(json) => ConfigValue::Number { json, written },
        None => ConfigValue::Text(written),
    })
}

/// As Go's JSON encoder writes a number: without an exponent unless it is very large or very small.
fn json(number: f64) -> String {
    let size = number.abs();
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{number:e}");
        return if size >= 1e21 { text.replace('e', "e+") } else { text };
    }
    number.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> ConfigValue {
        ConfigValue::Text(text.into())
    }

    /// The value of `a` in a document.
    fn of(value: &str) -> Result<ConfigValue, String> {
        let ConfigValue::Map(mut map) = parse(format!("a: {value}\n").as_bytes())? else { panic!("a map") };
        Ok(map.remove("a").unwrap())
    }

    #[test]
    fn scalars_are_those_of_version_1_1() {
        for (written, on) in [("yes", true), ("On", true), ("y", true), ("off", false), ("NO", false)] {
            assert_eq!(of(written), Ok(ConfigValue::Bool { on, written: written.into() }));
        }
        // Each was read by etcd 3.7.3 as this number.
        for (written, number) in [
            ("8_589_934_592", "8589934592"),
            ("8e9", "8000000000"),
            ("0100", "64"),
            ("0o100", "64"),
            ("0x100", "256"),
            ("0b100", "4"),
            ("+5", "5"),
            ("08", "8"),
            ("1_0.0", "10"),
            ("8.5", "8.5"),
            ("99999999999999999999", "100000000000000000000"),
            ("1e21", "1e+21"),
            ("!!int \"123\"", "123"),
            ("!!float 123", "123"),
        ] {
            let ConfigValue::Number { json, .. } = of(written).unwrap() else { panic!("{written}") };
            assert_eq!(json, number, "{written}");
        }
        for written in ["1:30", "8GiB", "8,589", "2001-01-01", "1.2.3.4", "+inf", "infinity", "Yes!", "1 2"] {
            assert_eq!(of(written), Ok(text(written)));
        }
        for (written, meant) in [("\"yes\"", "yes"), ("'5'", "5"), ("!!str 123", "123"), ("!!binary YQ==", "a")] {
            assert_eq!(of(written), Ok(text(meant)));
        }
        assert_eq!((of("~"), of("")), (Ok(ConfigValue::Null), Ok(ConfigValue::Null)));
    }

    #[test]
    fn merges_are_go_yamls() {
        let read = |text: &str| match parse(text.as_bytes()).unwrap() {
            ConfigValue::Map(mut map) => match map.remove("z").unwrap() {
                ConfigValue::Map(map) => {
                    map.into_iter().map(|(key, value)| (key, name(value).unwrap())).collect::<Vec<_>>()
                }
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        let pairs =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(a, b)| (a.to_string(), b.to_string())).collect::<Vec<_>>();
        let anchors = "a: &a {k: 1, l: 1}\nb: &b {<<: *a, k: 2}\n";
        let merged = |map: &str| read(&format!("{anchors}z: {map}\n"));
        assert_eq!(merged("{<<: *b}"), pairs(&[("k", "2"), ("l", "1")]));
        assert_eq!(merged("{<<: [*a, *b], m: 3}"), pairs(&[("k", "1"), ("l", "1"), ("m", "3")]));
        assert_eq!(merged("{<<: {k: 5}, k: 6}"), pairs(&[("k", "6")]));
        assert_eq!(merged("{k: 6, <<: *a}"), pairs(&[("k", "1"), ("l", "1")]));
        let refused = parse(b"<<: 5\n").unwrap_err();
        assert!(refused.contains("map merge requires map"), "{refused}");
    }

    #[test]
    fn any_encoding_with_a_mark_is_read() {
        let content = "name: caf\u{e9}\r\n";
        let wanted = Ok(ConfigValue::Map([("name".to_owned(), text("caf\u{e9}"))].into()));
        let units = || content.encode_utf16();
        let little: Vec<u8> = [0xff, 0xfe].into_iter().chain(units().flat_map(u16::to_le_bytes)).collect();
        let big: Vec<u8> = [0xfe, 0xff].into_iter().chain(units().flat_map(u16::to_be_bytes)).collect();
        let marked = format!("\u{feff}{content}");
        for bytes in [content.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(parse(bytes), wanted);
        }
        assert_eq!(
            parse(b"a: 1\nname: caf\xe9\n"),
            Err("line 2: the text is not UTF-8; save the file as UTF-8".into())
        );
    }

    #[test]
    fn a_block_scalar_needs_no_final_line_break_and_a_tag_no_value() {
        assert_eq!(parse(b"|\n  a"), Ok(text("a")));
        // Either result is an answer; the parser must not panic.
        drop(parse(b"[!a, b]"));
    }

    #[test]
    fn one_document_counts_and_mistakes_are_named() {
        assert_eq!(parse(b"%YAML 1.1\n---\na\n---\nb\n"), Ok(text("a")));
        assert_eq!(parse(b"# nothing\n"), Ok(ConfigValue::Null));
        assert_eq!(parse(b""), Ok(ConfigValue::Null));
        for (content, error) in [
            ("a: *b\n", "unknown anchor 'b' referenced"),
            ("a: &a {b: *a}\n", "anchor 'a' value contains itself"),
            ("a: 1\nb:\n\tc: 1\n", "line 3: found character that cannot start any token"),
            ("[a]: 1\n", "invalid map key"),
            ("a: .inf\n", "unsupported value"),
        ] {
            let refused = parse(content.as_bytes()).unwrap_err();
            assert!(refused.contains(error), "{content}: {refused}");
        }
        let deep = "[".repeat(MAX_DEPTH + 1);
        assert!(parse(deep.as_bytes()).unwrap_err().contains("levels"));
        let mut laughs = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..9 {
            let above = format!("*a{}, ", level - 1).repeat(10);
            laughs += &format!("a{level}: &a{level} [{above}]\n");
        }
        assert!(parse(laughs.as_bytes()).unwrap_err().contains("excessive aliasing"));
    }
}
