//! Reading JSON and YAML into values while noting fields that are there twice.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::fmt;

use kelson_common::yaml;
use kelson_tree::{Map, Number, Text, Value};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

use super::path::{Path, Segment};

/// Largest number of strict decoding errors that are reported for one object, as in Kubernetes.
pub const MAX_STRICT_ERRORS: usize = 100;

/// Bytes of paths that are written out for one text at most. Each key repeats the keys above it.
const MAX_PATH_BYTES: usize = 16 << 20;

/// The path of a key as text, while the paths so far have less than [`MAX_PATH_BYTES`].
fn path_text(path: &Path<'_>, written: &Cell<usize>) -> Option<String> {
    let text = (written.get() < MAX_PATH_BYTES).then(|| path.to_string())?;
    written.set(written.get() + text.len());
    Some(text)
}

/// Parses JSON. The second part of the result has one message (`duplicate field "spec.x"`) for each field that is there
/// more than once; the last of them counts.
///
/// # Errors
/// If the text is not one JSON value.
pub fn parse_strict(json: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse_strict_beside(json, &Value::Null)
}

/// [`parse_strict`] whose result shares its equal parts with a model.
///
/// # Errors
/// As above.
pub fn parse_strict_beside(json: &[u8], model: &Value) -> Result<(Value, Vec<String>), serde_json::Error> {
    if let Some(value) = kelson_tree::parse_regular(json, model) {
        return Ok((value, Vec::new()));
    }
    let duplicates: RefCell<Vec<String>> = RefCell::default();
    let written = Cell::new(0);
    let value = parse_observed(json, &|path: &Path<'_>, is_duplicate| {
        if is_duplicate && let Some(path) = path_text(path, &written) {
            let message = format!("duplicate field {path:?}");
            let mut duplicates = duplicates.borrow_mut();
            if duplicates.len() < MAX_STRICT_ERRORS && !duplicates.contains(&message) {
                duplicates.push(message);
            }
        }
    })?;
    Ok((value, duplicates.into_inner()))
}

fn parse_observed(json: &[u8], observer: &impl Fn(&Path<'_>, bool)) -> Result<Value, serde_json::Error> {
    // One check of the encoding is cheaper than one for each string. The parser of bytes describes a failure.
    let Ok(text) = std::str::from_utf8(json) else { return serde_json::from_slice(json) };
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let value = Seed { path: &Path::ROOT, observer }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(value)
}

/// Parses the first YAML document of a text in the same way. The messages are those of go-yaml, which name lines in
/// place of paths.
///
/// # Errors
/// If the document is malformed, or JSON cannot express it. The message is that of Kubernetes.
pub fn parse_strict_yaml(text: &[u8]) -> Result<(Value, Vec<String>), serde_yaml_ng::Error> {
    if let Some(probe) = without_yaml_1_2(text) {
        yaml::to_json(&probe).map_err(serde_yaml_ng::Error::custom)?;
    }
    // Most configurations to apply are JSON, whose parser is much faster. The conversion makes 1.0 an integer.
    if let Some((value, duplicates)) = text.starts_with(b"{").then(|| parse_strict(text).ok()).flatten()
        && duplicates.is_empty()
        && !has_whole_float(&value)
    {
        return Ok((value, duplicates));
    }
    let converted = yaml::to_json(text).map_err(serde_yaml_ng::Error::custom)?;
    Ok((converted.value.into(), converted.duplicates))
}

/// Kubernetes reads YAML 1.1, and our parser also the escape `\/` and the directive of 1.2. Returns a text that has an
/// unknown escape and an unknown version in their places, if there are any. Where they are mere text, it stays valid.
fn without_yaml_1_2(text: &[u8]) -> Option<Vec<u8>> {
    let is_escape = |at: &usize| text[..*at].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
    let slashes = memchr::memmem::find_iter(text, b"\\/").map(|at| at + 1).filter(is_escape);
    let versions = memchr::memmem::find_iter(text, b"%YAML").filter_map(|at| {
        let version = text[at + "%YAML".len()..].trim_ascii_start();
        version.starts_with(b"1.2").then(|| text.len() - version.len() + "1.".len())
    });
    let mut probe = None;
    for at in slashes.chain(versions) {
        probe.get_or_insert_with(|| text.to_vec())[at] = b'9';
    }
    probe
}

fn has_whole_float(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.is_f64() && number.as_f64().is_some_and(|number| number.fract() == 0.0),
        Value::Array(items) => items.iter().any(has_whole_float),
        Value::Object(map) => map.values().any(has_whole_float),
        _ => false,
    }
}

/// Brings messages about duplicate and unknown fields of a JSON text into the order of the text, in which Go's decoder
/// finds them.
pub fn sort_findings(json: &[u8], findings: &mut [String]) {
    if findings.len() < 2 {
        return;
    }
    let wanted: HashSet<String> = findings.iter().cloned().collect();
    let places: RefCell<HashMap<String, usize>> = RefCell::default();
    let written = Cell::new(0);
    let observer = |path: &Path<'_>, is_duplicate: bool| {
        let Some(path) = path_text(path, &written) else { return };
        let kind = if is_duplicate { "duplicate" } else { "unknown" };
        let message = format!("{kind} field {path:?}");
        if wanted.contains(&message) {
            let mut places = places.borrow_mut();
            let next = places.len();
            places.entry(message).or_insert(next);
        }
    };
    if parse_observed(json, &observer).is_ok() {
        let places = places.into_inner();
        findings.sort_by_key(|finding| places.get(finding).copied().unwrap_or(usize::MAX));
    }
}

/// Removes the messages about duplicates in and below unknown fields, which Go's decoder skips.
pub fn remove_unknown_duplicates(findings: &mut Vec<String>) {
    let unknown = findings.iter().filter_map(|finding| finding.strip_prefix("unknown field ")?.strip_suffix('"'));
    let unknown: Vec<String> = unknown.map(String::from).collect();
    findings.retain(|finding| {
        let Some(path) = finding.strip_prefix("duplicate field ") else { return true };
        !unknown.iter().any(|parent| path.strip_prefix(parent).is_some_and(|rest| rest.starts_with(['"', '.', '['])))
    });
}

/// The messages about an object as one text. go-yaml's are one error.
pub fn join_findings(findings: &[String]) -> String {
    let (yaml, others): (Vec<&String>, Vec<&String>) =
        findings.iter().partition(|finding| finding.starts_with("line "));
    let yaml: Vec<&str> = yaml.into_iter().map(String::as_str).collect();
    let yaml = (!yaml.is_empty()).then(|| format!("yaml: unmarshal errors:\n  {}", yaml.join("\n  ")));
    yaml.into_iter().chain(others.into_iter().cloned()).collect::<Vec<_>>().join(", ")
}

/// A value on its way into a tree. `observer` is called with the path of each key, and with whether its map has the key
/// already.
struct Seed<'a, F> {
    path: &'a Path<'a>,
    observer: &'a F,
}

impl<'de, F: Fn(&Path<'_>, bool)> DeserializeSeed<'de> for Seed<'_, F> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, F: Fn(&Path<'_>, bool)> Visitor<'de> for Seed<'_, F> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<Value, E> {
        Number::from_f64(value).map(Value::Number).ok_or_else(|| E::custom("number is not finite"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(value.into()))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        loop {
            let path = self.path.push(Segment::Index(items.len()));
            match access.next_element_seed(Seed { path: &path, observer: self.observer })? {
                Some(item) => items.push(item),
                None => return Ok(Value::Array(items.into())),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(key) = access.next_key::<Text>()? {
            let path = self.path.push(Segment::Key(&key));
            (self.observer)(&path, map.contains_key(&key));
            let value = access.next_value_seed(Seed { path: &path, observer: self.observer })?;
            map.insert(key, value);
        }
        Ok(Value::Object(map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    #[test]
    fn notes_duplicates_with_their_paths_and_keeps_the_last() {
        let (value, duplicates) =
            parse_strict(br#"{"spec":{"x":1,"list":[{"a":1},{"a":1,"a":2}],"x":2},"spec2":null}"#).unwrap();
        assert_eq!(value, json!({"spec": {"x": 2, "list": [{"a": 1}, {"a": 2}]}, "spec2": null}));
        assert_eq!(duplicates, [r#"duplicate field "spec.list[1].a""#, r#"duplicate field "spec.x""#]);
    }

    #[test]
    fn the_plain_parse_is_the_same() {
        let text = br#"{"a":[1,-2,3.5,"x",true,null,{"b":{}}],"c":18446744073709551615}"#;
        let (value, duplicates) = parse_strict(text).unwrap();
        assert_eq!(value, kelson_tree::parse(text).unwrap());
        assert_eq!(duplicates, Vec::<String>::new());
        assert!(parse_strict(b"{} x").is_err());
        assert!(parse_strict(b"{\"a\":").is_err());
    }

    #[test]
    fn reads_yaml_with_odd_keys() {
        let (value, duplicates) = parse_strict_yaml(b"a: 1\n8080: x\ntrue: y\na: 2\n").unwrap();
        assert_eq!(value, json!({"a": 2, "8080": "x", "true": true}));
        assert_eq!(duplicates, [r#"line 4: key "a" already set in map"#]);
    }

    #[test]
    fn what_only_yaml_1_2_has_is_refused() {
        let parse = |text: &str| parse_strict_yaml(text.as_bytes()).map(|read| read.0).map_err(|why| why.to_string());
        for text in [r#"{"a": "b\/c"}"#, r#"a: "b\\\/c""#] {
            assert!(parse(text).unwrap_err().contains("found unknown escape character"), "{text}");
        }
        assert!(parse("%YAML  1.2\n---\na: b").unwrap_err().contains("found incompatible YAML document"));
        for text in [r"a: b\/c", r"a: 'b\/c'", r#"{"a": "b\\/c"}"#, "%YAML 1.1\n---\na: |-\n  b\\/c"] {
            assert_eq!(parse(text), Ok(json!({"a": r"b\/c"})), "{text}");
        }
        assert_eq!(parse("a: '%YAML 1.2'"), Ok(json!({"a": "%YAML 1.2"})));
    }

    #[test]
    fn json_as_yaml_has_the_numbers_of_the_conversion() {
        assert_eq!(parse_strict_yaml(br#"{"a": [1.0, 1e3, 0.5]}"#).unwrap().0, json!({"a": [1, 1000, 0.5]}));
    }

    #[test]
    fn findings_are_in_the_order_of_the_text() {
        let text = br#"{"spec":{"b":1,"replicas":1,"a":{"x":1},"replicas":2,"replicas":3},"z":1}"#;
        let duplicates = parse_strict(text).unwrap().1;
        let unknown = ["spec.a", "spec.b", "z"].map(|path| format!("unknown field {path:?}"));
        let mut findings = [duplicates, unknown.to_vec()].concat();
        sort_findings(text, &mut findings);
        let want = "unknown field \"spec.b\", unknown field \"spec.a\", duplicate field \"spec.replicas\", \
                    unknown field \"z\"";
        assert_eq!(join_findings(&findings), want);
        let yaml = ["line 2: key \"a\" already set in map".to_string(), "unknown field \"b\"".to_string()];
        let want = "yaml: unmarshal errors:\n  line 2: key \"a\" already set in map, unknown field \"b\"";
        assert_eq!(join_findings(&yaml), want);
    }
}
