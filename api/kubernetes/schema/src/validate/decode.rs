//! Bringing an object into the form in which Kubernetes keeps it.
//!
//! kube-apiserver decodes into Go structures and encodes them again. What that does to an object, this does to a value:
//! unknown fields and nulls go, zero values that would not be written go, structures that are always written appear,
//! quantities and times take their canonical form; and a value of the wrong type is refused in the decoder's words.

use std::borrow::Cow;

use base64::Engine as _;
use kelson_wire::kube::timestamp;
use rustc_hash::FxHashMap;
use serde_json::{Map, Value};

use super::path::{Path, Segment};
use super::strict::{MAX_STRICT_ERRORS, join_findings};
use crate::schema::{self, Field, Shape, Type, quantity};
use crate::versions;

/// Structures of one object at most. Each takes up to some kilobytes with its defaults, and two bytes of a request.
const MAX_STRUCTURES: usize = 250_000;

/// Go's zero time. Decoding removes it, except where [`zero_counts`].
pub(crate) const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// The keywords with a list or a map that the root of a schema cannot have if the status is a subresource.
pub(crate) const COLLECTIONS_BELOW_ROOT: [&str; 7] =
    ["allOf", "anyOf", "definitions", "enum", "oneOf", "patternProperties", "x-kubernetes-list-map-keys"];

/// Go's layouts of times in seconds and in microseconds.
const SECONDS: &str = "2006-01-02T15:04:05Z07:00";
const MICROSECONDS: &str = "2006-01-02T15:04:05.000000Z07:00";

/// A value that does not fit its field, in the words of Kubernetes' decoder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

/// Normalises an object in place and returns a message (`unknown field "spec.x"`) for each field that it had to drop,
/// at most [`MAX_STRICT_ERRORS`]. Whether these are errors, warnings or nothing is the request's `fieldValidation`.
///
/// # Errors
/// If a value has the wrong type; the object is then partly normalized and of no further use.
pub fn decode(object: &mut Value, ty: &'static Type) -> Result<Vec<String>, DecodeError> {
    Ok(Decoder::run(object, &Value::Null, ty)?.findings.unknown)
}

/// [`decode`] for a stored object, which keeps the fields of all versions.
pub(crate) fn decode_stored(object: &mut Value, ty: &'static Type) -> Result<(), DecodeError> {
    let mut decoder = Decoder { knows_all_versions: true, ..Decoder::new(&Value::Null, ty) };
    decoder.visit(object, &Shape::Any, Some(ty), &Path::ROOT)
}

/// What the normal form of a written object no longer shows.
#[derive(Debug, Default)]
pub struct Findings {
    /// As [`decode`] returns them.
    pub unknown: Vec<String>,
    /// Whether it had an empty list or map outside its metadata.
    pub has_empty_collection: bool,
}

/// [`decode`] that refuses each time that Go cannot parse. `old` is the stored object, or null.
///
/// # Errors
/// Also for such a time, unless `old` has one: earlier releases stored `""`.
pub(super) fn decode_strictly(object: &mut Value, old: &Value, ty: &'static Type) -> Result<Findings, DecodeError> {
    let decoder = Decoder::run(object, old, ty)?;
    if let Some(error) = decoder.irregular_time
        && !Decoder::run(&mut old.clone(), old, ty).is_ok_and(|old| old.irregular_time.is_some())
    {
        return Err(error);
    }
    Ok(decoder.findings)
}

/// The fields of an object that its kind does not have, without changing it.
pub fn unknown_fields(object: &Value, ty: &'static Type) -> Vec<String> {
    let mut unknown = Vec::new();
    collect_unknown(object, ty, &Path::ROOT, &mut unknown);
    unknown
}

fn collect_unknown(value: &Value, ty: &Type, path: &Path<'_>, unknown: &mut Vec<String>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        match ty.served_field(key) {
            Some(field) => collect_shape(value, &field.shape, &path.field(key), unknown),
            None if unknown.len() < MAX_STRICT_ERRORS => {
                unknown.push(format!("unknown field {:?}", path.field(key).to_string()));
            }
            None => return,
        }
    }
}

fn collect_shape(value: &Value, shape: &Shape, path: &Path<'_>, unknown: &mut Vec<String>) {
    match (shape, value) {
        (Shape::List(item), Value::Array(values)) => {
            for (at, value) in values.iter().enumerate() {
                collect_shape(value, item, &path.index(at), unknown);
            }
        }
        (Shape::Map(item), Value::Object(values)) => {
            for (key, value) in values {
                collect_shape(value, item, &path.push(Segment::Key(key)), unknown);
            }
        }
        (shape, value) => {
            if let Some(ty) = shape.structure() {
                collect_unknown(value, ty, path, unknown);
            }
        }
    }
}

/// The text of the `BadRequest` for a decoding error: `Pod in version "v1" cannot be handled as a Pod: ...`.
pub fn cannot_be_handled(ty: &Type, error: &dyn std::fmt::Display) -> String {
    format!("{} in version {:?} cannot be handled as a {}: {error}", ty.name, ty.version(), ty.name)
}

/// The same for the strict errors (duplicate and unknown fields) of a request with `fieldValidation=Strict`.
pub fn strict_message(ty: &Type, errors: &[String]) -> String {
    cannot_be_handled(ty, &format_args!("strict decoding error: {}", join_findings(errors)))
}

/// Notes the fields that an object sets: by the index of their structure, one bit for each position.
fn collect_used(value: &Value, ty: &Type, used: &mut FxHashMap<usize, u64>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        let Some(position) = ty.position(key) else { continue };
        *used.entry(ty.index).or_default() |= 1 << position;

        let shape = &ty.fields[position].shape;
        let Some(held) = shape.held().map(|at| &schema::types()[at]) else { continue };
        match (shape, value) {
            (Shape::List(_), Value::Array(items)) => items.iter().for_each(|item| collect_used(item, held, used)),
            (Shape::Map(_), Value::Object(items)) => items.values().for_each(|item| collect_used(item, held, used)),
            _ => collect_used(value, held, used),
        }
    }
}

struct Decoder<'a> {
    minor: u32,
    knows_all_versions: bool,
    /// The stored object, or null, and its structure.
    old: &'a Value,
    root: &'static Type,
    /// [`collect_used`] of `old`, once it is needed.
    used: Option<FxHashMap<usize, u64>>,
    findings: Findings,
    /// Go's error for the first time that only this decoder understands.
    irregular_time: Option<DecodeError>,
    /// The structure being decoded, for the error text.
    structure: &'static str,
    /// Structures so far.
    structures: usize,
}

impl<'a> Decoder<'a> {
    fn new(old: &'a Value, root: &'static Type) -> Decoder<'a> {
        Decoder {
            minor: versions::current(),
            knows_all_versions: false,
            old,
            root,
            used: None,
            findings: Findings::default(),
            irregular_time: None,
            structure: root.name,
            structures: 0,
        }
    }

    fn run(object: &mut Value, old: &'a Value, ty: &'static Type) -> Result<Decoder<'a>, DecodeError> {
        let mut decoder = Decoder::new(old, ty);
        decoder.visit(object, &Shape::Any, Some(ty), &Path::ROOT)?;
        Ok(decoder)
    }

    /// Whether a field of another version stays. Clients write back what they have read, so a stored one must.
    #[cold]
    fn keeps_foreign(&mut self, ty: &Type, position: usize) -> bool {
        let used = self.used.get_or_insert_with(|| {
            let mut used = FxHashMap::default();
            collect_used(self.old, self.root, &mut used);
            used
        });
        self.knows_all_versions || used.get(&ty.index).is_some_and(|fields| fields & (1 << position) != 0)
    }

    fn visit(
        &mut self,
        value: &mut Value,
        shape: &Shape,
        ty: Option<&'static Type>,
        path: &Path<'_>,
    ) -> Result<(), DecodeError> {
        if let Some(ty) = ty {
            self.structures += 1;
            if self.structures > MAX_STRUCTURES {
                return Err(DecodeError(format!("the object has more than {MAX_STRUCTURES} structures: split it")));
            }
            let outer = std::mem::replace(&mut self.structure, ty.name);
            let Value::Object(map) = value else {
                self.structure = outer;
                return Err(self.mismatch(value, path, format!("v1.{}", ty.name)));
            };
            self.object(map, ty, path)?;
            self.structure = outer;
            return Ok(());
        }
        match shape {
            Shape::Any => {}
            Shape::String(_) if value.is_string() => {}
            Shape::Bool if value.is_boolean() => {}
            Shape::Float64 if value.is_number() => {}
            Shape::Int64 if value.is_i64() => {}
            Shape::Int32 if value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()) => {}
            Shape::IntOrString => match value {
                Value::String(_) => {}
                Value::Number(number) if number.as_i64().is_some_and(|number| i32::try_from(number).is_ok()) => {}
                other => {
                    let found = describe(other, true);
                    return Err(DecodeError(format!("json: cannot unmarshal {found} into Go value of type int32")));
                }
            },
            Shape::Quantity => canonical_quantity(value, false)?,
            Shape::Time | Shape::MicroTime
                if value.as_str().is_some_and(|text| timestamp::is_normal(text, *shape == Shape::MicroTime)) => {}
            Shape::Time => self.canonical_time(value, SECONDS, timestamp::format)?,
            Shape::MicroTime => self.canonical_time(value, MICROSECONDS, timestamp::format_micro)?,
            Shape::Bytes => match value {
                Value::String(text) => check_base64(text)?,
                other => *other = base64_of_list(other).ok_or_else(|| self.mismatch(other, path, shape.go_name()))?,
            },
            Shape::List(item) => {
                let Value::Array(values) = value else { return Err(self.mismatch(value, path, shape.go_name())) };
                let structure = item.structure();
                for (at, value) in values.iter_mut().enumerate() {
                    if value.is_null() {
                        *value = zero_value(item);
                    }
                    self.visit(value, item, structure, &path.index(at))?;
                }
            }
            Shape::Map(item) => {
                let Value::Object(values) = value else { return Err(self.mismatch(value, path, shape.go_name())) };
                let structure = item.structure();
                for (key, value) in values.iter_mut() {
                    if value.is_null() {
                        *value = zero_value(item);
                    }
                    match **item {
                        Shape::Quantity => canonical_quantity(value, true)?,
                        Shape::Time if value.is_null() => {}
                        _ => self.visit(value, item, structure, &path.push(Segment::Key(key)))?,
                    }
                }
            }
            _ => return Err(self.mismatch(value, path, shape.go_name())),
        }
        Ok(())
    }

    fn object(&mut self, map: &mut Map<String, Value>, ty: &'static Type, path: &Path<'_>) -> Result<(), DecodeError> {
        // The fields that stay, and those that go, by their positions.
        let mut kept = 0u64;
        let mut dropped = 0u64;
        let mut has_unknown = false;
        let absent = ty.absent_in(|| self.minor);
        for (key, value) in map.iter_mut() {
            let path = path.field(key);
            let named = ty.position(key);
            let Some(position) = named.filter(|at| absent & (1 << at) == 0 || self.keeps_foreign(ty, *at)) else {
                dropped |= named.map_or(0, |at| 1 << at);
                if self.findings.unknown.len() < MAX_STRICT_ERRORS {
                    self.findings.unknown.push(format!("unknown field {:?}", path.to_string()));
                }
                has_unknown = true;
                continue;
            };
            let stays = !value.is_null() && self.member(value, ty, &ty.fields[position], &path)?;
            *if stays { &mut kept } else { &mut dropped } |= 1 << position;
        }
        if has_unknown {
            map.retain(|key, _| ty.field(key).is_some());
        }
        while dropped != 0 {
            map.remove(ty.fields[dropped.trailing_zeros() as usize].name);
            dropped &= dropped - 1;
        }
        fill(map, ty, kept | absent);
        Ok(())
    }

    /// Decodes a value other than null, and returns whether it stays.
    fn member(&mut self, value: &mut Value, ty: &Type, field: &Field, path: &Path<'_>) -> Result<bool, DecodeError> {
        self.visit(value, &field.shape, field.shape.structure(), path)?;
        if !is_omitted(field, value) {
            return Ok(true);
        }
        // An empty `policyTypes` gets a default.
        self.findings.has_empty_collection |=
            (value.is_array() || value.is_object()) && ty.name != "ObjectMeta" && field.name != "policyTypes";
        let stays = zero_counts(ty, field) || self.refuses_empty(value, ty, path);
        if stays && value.is_null() {
            *value = ZERO_TIME.into();
        }
        Ok(stays)
    }

    /// Whether an empty list or map is in a field that may not be set at all. It stays, so that the rules refuse it.
    fn refuses_empty(&self, value: &Value, ty: &Type, path: &Path<'_>) -> bool {
        const OF_EPHEMERAL_CONTAINER: [&str; 6] = [
            "ports",
            "resizePolicy",
            "resources.claims",
            "resources.limits",
            "resources.requests",
            "restartPolicyRules",
        ];
        match ty.name {
            "ObjectMeta" if value.is_array() => {
                let path = path.go();
                path.contains(".volumeClaimTemplate.metadata.")
                    || self.root.name == "ResourceClaimTemplate" && path.starts_with("spec.metadata.")
            }
            "EphemeralContainer" | "ResourceRequirements" if value.is_array() || value.is_object() => {
                let path = path.go();
                path.strip_prefix("spec.ephemeralContainers.")
                    .is_some_and(|name| OF_EPHEMERAL_CONTAINER.contains(&name))
            }
            // The defaults remove one at the root again, unless the subresource `status` limits the root.
            "JSONSchemaProps" if value.is_array() || value.is_object() => {
                let path = path.go();
                let at_root = path.strip_prefix("spec.versions.schema.openAPIV3Schema.");
                path.ends_with(".dependencies") || at_root.is_some_and(|name| COLLECTIONS_BELOW_ROOT.contains(&name))
            }
            _ => false,
        }
    }

    fn canonical_time(
        &mut self,
        value: &mut Value,
        layout: &'static str,
        format: fn(std::time::SystemTime) -> String,
    ) -> Result<(), DecodeError> {
        let Value::String(text) = &*value else {
            let found = describe(value, false);
            return Err(DecodeError(format!("json: cannot unmarshal {found} into Go value of type string")));
        };
        let parsed = timestamp::parse(text);
        if parsed.is_none() && !text.is_empty() {
            return Err(malformed_time(text, layout));
        }

        if self.irregular_time.is_none() {
            self.irregular_time = check_layout(text, layout).err();
        }
        *value = parsed.filter(|at| !timestamp::is_zero(*at)).map_or(Value::Null, |at| format(at).into());
        Ok(())
    }

    fn mismatch(&self, value: &Value, path: &Path<'_>, wanted: String) -> DecodeError {
        let numeric = matches!(wanted.as_str(), "int32" | "int64" | "float64");
        let found = describe(value, numeric);
        let go_path = path.go();
        if go_path.is_empty() {
            return DecodeError(format!("json: cannot unmarshal {found} into Go value of type {wanted}"));
        }
        let structure = self.structure;
        DecodeError(format!(
            "json: cannot unmarshal {found} into Go struct field {structure}.{go_path} of type {wanted}"
        ))
    }
}

/// What Go's decoder calls a JSON value; it quotes a number only where a number of another form was wanted.
fn describe(value: &Value, numeric: bool) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(_) => "bool".to_owned(),
        Value::Number(number) if numeric => format!("number {number}"),
        Value::Number(_) => "number".to_owned(),
        Value::String(_) => "string".to_owned(),
        Value::Array(_) => "array".to_owned(),
        Value::Object(_) => "object".to_owned(),
    }
}

/// Whether Go would leave the field out.
fn is_omitted(field: &Field, value: &Value) -> bool {
    if field.keep || field.optional {
        return value.is_null();
    }
    match value {
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_i64() == Some(0) && field.shape != Shape::IntOrString,
        Value::String(text) => text.is_empty() && field.shape != Shape::IntOrString,
        Value::Array(values) => values.is_empty() && !field.is_kept_in(versions::current()),
        Value::Object(values) => values.is_empty() && matches!(field.shape, Shape::Map(_)),
        Value::Null => true,
    }
}

/// The fields in which the rules of a kind treat an empty list, or the zero time, differently from an absent value.
fn zero_counts(ty: &Type, field: &Field) -> bool {
    matches!(
        (ty.name, field.name),
        ("HPAScalingRules", "policies")
            | ("PersistentVolumeStatus", "lastPhaseTransitionTime")
            | ("PodStatus", "resourceClaimStatuses")
    )
}

/// Adds the fields that Go writes even if they are not set. `present` has a bit for each field of the map.
fn fill(map: &mut Map<String, Value>, ty: &Type, present: u64) {
    for field in ty.fills.iter().filter(|at| present & (1 << **at) == 0).map(|at| &ty.fields[*at]) {
        map.insert(field.name.to_owned(), zero_value(&field.shape));
    }
}

/// Go also reads bytes from a list of numbers, in which null counts as 0.
fn base64_of_list(list: &Value) -> Option<Value> {
    let byte = |item: &Value| if item.is_null() { Some(0) } else { u8::try_from(item.as_u64()?).ok() };
    let bytes: Vec<u8> = list.as_array()?.iter().map(byte).collect::<Option<_>>()?;
    Some(base64::Engine::encode(&base64::engine::general_purpose::STANDARD, bytes).into())
}

/// The JSON that Go writes for an unset value of this shape.
pub fn zero_value(shape: &Shape) -> Value {
    match shape {
        Shape::String(_) | Shape::Bytes => Value::String(String::new()),
        Shape::Bool => Value::Bool(false),
        Shape::Int32 | Shape::Int64 | Shape::Float64 | Shape::IntOrString => Value::Number(0.into()),
        Shape::Quantity => Value::String("0".to_owned()),
        Shape::Any | Shape::Time | Shape::MicroTime => Value::Null,
        Shape::List(_) => Value::Array(Vec::new()),
        Shape::Map(_) => Value::Object(Map::new()),
        Shape::Struct(_) => {
            let mut map = Map::new();
            if let Some(ty) = shape.structure() {
                fill(&mut map, ty, ty.absent_in(versions::current));
            }
            Value::Object(map)
        }
    }
}

/// Rewrites a quantity; `in_list` if it is one of a list of resources, where it is an amount.
fn canonical_quantity(value: &mut Value, in_list: bool) -> Result<(), DecodeError> {
    let canonical = if in_list { quantity::canonical_amount } else { quantity::canonical };
    let rewritten = match &*value {
        Value::String(text) => match canonical(text.trim()) {
            Ok(Cow::Borrowed(same)) if same.len() == text.len() => return Ok(()),
            other => other.map(Cow::into_owned),
        },
        other => canonical(&other.to_string()).map(Cow::into_owned),
    };
    *value = Value::String(rewritten.map_err(|error| DecodeError(error.to_string()))?);
    Ok(())
}

fn malformed_time(text: &str, layout: &str) -> DecodeError {
    DecodeError(format!(r#"parsing time {text:?} as "{layout}": cannot parse {text:?} as "2006""#))
}

/// Refuses the forms of RFC 3339 that a layout of Go lacks: lower case, leap seconds, and for microseconds any other
/// number of decimals than six. `text` is empty, or a time of RFC 3339.
fn check_layout(text: &str, layout: &str) -> Result<(), DecodeError> {
    const DATE: usize = "2006-01-02".len();
    const WHOLE_SECONDS: usize = "2006-01-02T15:04:05".len();
    let Some((whole, rest)) = text.split_at_checked(WHOLE_SECONDS) else { return Err(malformed_time(text, layout)) };
    let mismatch = |found: &str, part: &str| {
        Err(DecodeError(format!(r#"parsing time {text:?} as "{layout}": cannot parse {found:?} as "{part}""#)))
    };

    if whole.as_bytes()[DATE] != b'T' {
        return mismatch(text.get(DATE..).unwrap_or_default(), "T");
    }
    if whole.ends_with("60") {
        return Err(DecodeError(format!("parsing time {text:?}: second out of range")));
    }

    let decimals = rest.strip_prefix('.').map(|digits| digits.bytes().take_while(u8::is_ascii_digit).count());
    let zone = match decimals {
        Some(6..) if layout == MICROSECONDS => &rest[".000000".len()..],
        _ if layout == MICROSECONDS => return mismatch(rest, ".000000"),
        Some(count) => &rest[1 + count..],
        None => rest,
    };
    if zone.starts_with(['Z', '+', '-']) { Ok(()) } else { mismatch(zone, "Z07:00") }
}

fn check_base64(text: &str) -> Result<(), DecodeError> {
    use base64::DecodeError as Bad;
    // Go's decoder skips line breaks, which YAML block scalars bring along.
    let cleaned;
    let bytes = if text.contains(['\n', '\r']) {
        cleaned = text.replace(['\n', '\r'], "");
        cleaned.as_bytes()
    } else {
        text.as_bytes()
    };
    match base64::engine::general_purpose::STANDARD.decode(bytes) {
        Ok(_) => Ok(()),
        Err(Bad::InvalidByte(at, _) | Bad::InvalidLastSymbol { offset: at, .. }) => {
            Err(DecodeError(format!("illegal base64 data at input byte {at}")))
        }
        Err(Bad::InvalidLength(_) | Bad::InvalidPadding) => {
            Err(DecodeError(format!("illegal base64 data at input byte {}", bytes.len() / 4 * 4)))
        }
    }
}

#[cfg(test)]
#[path = "decode_tests.rs"]
mod tests;
