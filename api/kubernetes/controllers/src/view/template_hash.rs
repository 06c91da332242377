//! The hashes of a pod template that Kubernetes puts into names and labels.
//!
//! For Deployments and DaemonSets it hashes a dump of its Go structures, with the names and types of all fields.
//! `go_types.txt` has a line for each structure and each minor version that changed it, oldest first: the version, the
//! name, and `GoName:jsonName:type` for each field in Go's order. A field without a JSON name is inline. `Name =type`
//! is a named map. `tests/upstream/hashes` writes the file.
//!
//! Hashes only name new revisions. Existing ones are found by their templates, so an upgrade replaces no pod.

use std::fmt::{self, Write};
use std::sync::LazyLock;

use rustc_hash::FxHashMap;
use serde_json::{Map, Value};

/// Characters that do not form words (`SafeEncodeString` of Kubernetes).
const SAFE: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
/// The constants of the 32-bit FNV hashes.
const FNV_OFFSET: u32 = 0x811c_9dc5;
const FNV_PRIME: u32 = 0x0100_0193;

const ZERO_TIME: &str = "{Time:(time.Time){wall:(uint64)0 ext:(int64)0 loc:(*time.Location)<nil>}}";

/// First minor version whose JSON has no `creationTimestamp: null`.
pub(super) const OMITS_ZERO_TIME: u32 = 34;

/// The version and the rest of the line, for each line of a type.
static TYPES: LazyLock<FxHashMap<&str, Vec<(u32, &str)>>> = LazyLock::new(|| {
    let mut types = FxHashMap::<_, Vec<_>>::default();
    for line in include_str!("go_types.txt").lines() {
        let mut words = line.splitn(3, ' ');
        let [since, name, layout] = [(); 3].map(|()| words.next().unwrap_or_default());
        types.entry(name).or_default().push((since.parse().unwrap_or(0), layout));
    }
    types
});

fn layout_of(go_type: &str, minor: u32) -> Option<&'static str> {
    TYPES.get(go_type)?.iter().rfind(|(since, _)| *since <= minor).map(|(_, layout)| *layout)
}

/// The hash of the template of a Deployment or DaemonSet. `collisions` is the number of names that were already used.
pub(super) fn of_structures(template: Value, collisions: Option<i64>, minor: u32) -> String {
    let mut dump = String::new();
    // A write to a string cannot fail.
    let _ = write_typed(&mut dump, minor, "v1.PodTemplateSpec", template);
    let bytes = dump.bytes().chain(collisions.into_iter().flat_map(i64::to_le_bytes));
    encode(bytes.fold(FNV_OFFSET, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(FNV_PRIME)))
}

/// The hash of the patch in a revision of a StatefulSet: FNV-1 of its JSON, with Go's escapes.
pub(super) fn of_patch(patch: &Value, collisions: i64) -> String {
    let mut text = format!("{patch}{collisions}");
    for escaped in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
        text = text.replace(escaped, &format!("\\u{:04x}", u32::from(escaped)));
    }
    encode(text.bytes().fold(FNV_OFFSET, |hash, byte| hash.wrapping_mul(FNV_PRIME) ^ u32::from(byte)))
}

/// Adds the empty time of creation to the metadata of a template and of its claim templates.
pub(super) fn add_zero_times(value: &mut Value) {
    match value {
        Value::Object(members) => {
            if let Some(Value::Object(metadata)) = members.get_mut("metadata") {
                metadata.entry("creationTimestamp").or_insert(Value::Null);
            }
            members.values_mut().for_each(add_zero_times);
        }
        Value::Array(items) => items.iter_mut().for_each(add_zero_times),
        _ => {}
    }
}

fn encode(hash: u32) -> String {
    hash.to_string().bytes().map(|digit| char::from(SAFE[usize::from(digit) % SAFE.len()])).collect()
}

fn write_typed(out: &mut String, minor: u32, go_type: &str, value: Value) -> fmt::Result {
    write!(out, "({go_type})")?;
    write_value(out, minor, go_type, value)
}

/// Null stands for the zero value. The types do not contain themselves, which bounds the recursion.
fn write_value(out: &mut String, minor: u32, go_type: &str, value: Value) -> fmt::Result {
    let layout = layout_of(go_type, minor);
    if let Some(underlying) = layout.and_then(|layout| layout.strip_prefix('=')) {
        return write_value(out, minor, underlying, value);
    }
    if let Some(target) = go_type.strip_prefix('*') {
        return if value.is_null() { out.write_str("<nil>") } else { write_value(out, minor, target, value) };
    }
    if let Some((container, element)) = go_type.split_once(']') {
        let entries: Vec<_> = match value {
            Value::Array(items) => items.into_iter().map(|item| (String::new(), item)).collect(),
            Value::Object(members) => members.into_iter().map(|(key, member)| (key + ":", member)).collect(),
            _ => Vec::new(),
        };
        // Protobuf, which the controllers of Kubernetes read, has no empty lists or maps.
        if entries.is_empty() {
            return out.write_str("<nil>");
        }
        let opening = if container == "[" { "[" } else { "map[" };
        for (at, (key, entry)) in entries.into_iter().enumerate() {
            write!(out, "{}{key}", if at == 0 { opening } else { " " })?;
            write_value(out, minor, element, entry)?;
        }
        return out.write_char(']');
    }
    if let Some(layout) = layout {
        let mut members = if let Value::Object(members) = value { members } else { Map::new() };
        write_fields(out, minor, layout, &mut members)?;
        // Fields of a later version of Kubernetes count, too.
        members.retain(|_, member| !member.is_null());
        return if members.is_empty() { Ok(()) } else { write!(out, "{}", Value::Object(members)) };
    }
    match (go_type, value) {
        ("resource.Quantity", value) => write_quantity(out, value.as_str().unwrap_or("0")),
        ("intstr.IntOrString", value) => {
            let tag = u8::from(value.is_string());
            let number = value.as_i64().unwrap_or(0);
            let text = value.as_str().unwrap_or_default();
            write!(out, "{{Type:(intstr.Type){tag} IntVal:(int32){number} StrVal:(string){text}}}")
        }
        ("v1.Time", Value::Null) => out.write_str(ZERO_TIME),
        ("bool", Value::Null) => out.write_str("false"),
        ("int32" | "int64", Value::Null) => out.write_char('0'),
        (_, Value::Null) => Ok(()),
        (_, Value::String(text)) => out.write_str(&text),
        (_, other) => write!(out, "{other}"),
    }
}

/// Takes the fields of a structure out of `members`.
fn write_fields(out: &mut String, minor: u32, layout: &str, members: &mut Map<String, Value>) -> fmt::Result {
    for (at, field) in layout.split(' ').enumerate() {
        let mut parts = field.split(':');
        let [go_name, json_name, go_type] = [(); 3].map(|()| parts.next().unwrap_or_default());
        write!(out, "{}{go_name}:", if at == 0 { '{' } else { ' ' })?;
        match layout_of(go_type, minor).filter(|_| json_name.is_empty()) {
            Some(inline) => {
                write!(out, "({go_type})")?;
                write_fields(out, minor, inline, members)?;
            }
            None => write_typed(out, minor, go_type, members.remove(json_name).unwrap_or_default())?,
        }
    }
    out.write_char('}')
}

/// Writes the fields that Go's parser gives a quantity in canonical form, which is an integer with a suffix.
fn write_quantity(out: &mut String, text: &str) -> fmt::Result {
    let end = text.find(|symbol: char| symbol != '-' && !symbol.is_ascii_digit()).unwrap_or(text.len());
    let (digits, suffix) = text.split_at(end);
    let Ok(number) = digits.parse::<i128>() else { return out.write_str(text) };
    let length = digits.trim_start_matches('-').len();
    let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].into_iter().zip(1..).find(|(name, _)| *name == suffix);
    let decimal =
        ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"].into_iter().zip(-3..).find(|(name, _)| *name == suffix);
    let (format, shift, scale): (_, usize, i32) = match (binary, decimal) {
        (Some((_, power)), _) => ("BinarySI", 10 * power, 0),
        (_, Some((_, power))) => ("DecimalSI", 0, 3 * power),
        _ => ("DecimalExponent", 0, suffix.get(1..).and_then(|exponent| exponent.parse().ok()).unwrap_or(0)),
    };
    let amount = number.saturating_mul(1 << shift);
    // The parser estimates whether 64 bits suffice, and keeps the text only if a quick test shows it to be canonical.
    let is_small = if shift > 0 { length + shift * 3 / 10 <= 14 } else { length <= 18 };
    let keeps_text = is_small && if shift > 0 { number % 8 != 0 } else { !digits.ends_with("000") };
    let (value, value_scale, large) = if is_small {
        (amount, scale, "<nil>".into())
    } else {
        let factor = 10_u128.saturating_pow(scale.saturating_add(9).unsigned_abs());
        let nanos = amount.unsigned_abs().saturating_mul(factor);
        let low = nanos & u128::from(u64::MAX);
        let high = nanos >> 64;
        let words = if high == 0 { low.to_string() } else { format!("{low} {high}") };
        let sign = amount < 0;
        (0, 0, format!("{{unscaled:(big.Int){{neg:(bool){sign} abs:(big.nat)[{words}]}} scale:(inf.Scale)9}}"))
    };
    write!(out, "{{i:(resource.int64Amount){{value:(int64){value} scale:(resource.Scale){value_scale}}} ")?;
    write!(out, "d:(resource.infDecAmount){{Dec:(*inf.Dec){large}}} ")?;
    write!(out, "s:(string){} Format:(resource.Format){format}}}", if keeps_text { text } else { "" })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::view::Template;

    #[test]
    fn hashes_are_those_that_kubernetes_computed() {
        let samples = include_str!("../../testdata/template-hashes.txt");
        assert_eq!(samples.lines().count(), 3 * (33..=crate::Features::default().minor).count());
        for (at, line) in samples.lines().enumerate() {
            let (minor, line) = line.split_once(' ').unwrap();
            let minor = minor.parse().unwrap();
            // Kelson's API server does not write the empty time.
            let sample: Value = serde_json::from_str(&line.replace("\"creationTimestamp\":null,", "")).unwrap();
            let template = Template::from(&sample["template"]);
            assert_eq!(
                json!([template.hash(None, minor), template.hash(Some(2), minor)]),
                sample["hashes"],
                "sample {at}"
            );
            let of_revisions = json!([template.revision_hash(None, minor), template.revision_hash(Some(2), minor)]);
            assert_eq!(of_revisions, sample["revisionHashes"], "sample {at}");
        }
    }

    #[test]
    fn unknown_fields_and_odd_quantities_change_the_hash() {
        let specs = [
            json!({}),
            json!({"later": 1}),
            json!({"later": 2}),
            json!({"overhead": {"a": "1.5Gi"}}),
            json!({"overhead": {"a": "ü"}}),
            json!({"overhead": {"a": format!("{}e2147483647", "9".repeat(38))}}),
        ];
        let hashes = specs.iter().map(|spec| of_structures(json!({"spec": spec}), None, 37));
        assert_eq!(hashes.collect::<std::collections::BTreeSet<_>>().len(), specs.len());
    }
}
