//! Objects in protobuf, as responses have them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_wire::kube::timestamp;
use serde_json::{Map, Value};

use super::{MAGIC, NUMBERS, Numbers, Slot};
use crate::schema::{Shape, Type};

/// Wire types of the format.
const VARINT: u8 = 0;
const FIXED64: u8 = 1;
const BYTES: u8 = 2;

/// Appends a number.
pub fn varint(mut number: u64, to: &mut Vec<u8>) {
    while number >= 0x80 {
        to.push((number as u8) | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

fn key(field: u32, wire: u8, to: &mut Vec<u8>) {
    varint(u64::from(field) << 3 | u64::from(wire), to);
}

/// Appends a string, bytes or an encoded message.
pub fn bytes(field: u32, bytes: &[u8], to: &mut Vec<u8>) {
    key(field, BYTES, to);
    varint(bytes.len() as u64, to);
    to.extend_from_slice(bytes);
}

pub(super) fn number(field: u32, value: i64, to: &mut Vec<u8>) {
    key(field, VARINT, to);
    // Negative numbers are their 64-bit two's complement.
    varint(value as u64, to);
}

/// Appends a message whose length is known only after it is written.
pub(super) fn nested(field: u32, to: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    key(field, BYTES, to);
    let start = to.len();
    write(to);
    let length = to.len() - start;
    let mut prefix = Vec::with_capacity(5);
    varint(length as u64, &mut prefix);
    to.splice(start..start, prefix);
}

/// `k8s\0` and a `runtime.Unknown` with `apiVersion`, `kind` and the encoded object, up to the object's bytes.
/// `length` is the length of the object.
pub fn head(api_version: &str, kind: &str, length: usize) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    nested(1, &mut head, |to| {
        bytes(1, api_version.as_bytes(), to);
        bytes(2, kind.as_bytes(), to);
    });
    key(2, BYTES, &mut head);
    varint(length as u64, &mut head);
    head
}

/// A whole object.
pub fn object(value: &Value, ty: &'static Type) -> Vec<u8> {
    let text = |name: &str| value.get(name).and_then(Value::as_str).unwrap_or_default();
    let raw = message(value, ty);
    let mut whole = head(text("apiVersion"), text("kind"), raw.len());
    whole.extend_from_slice(&raw);
    whole
}

/// An object without `apiVersion` and `kind`, as lists have it.
pub fn message(value: &Value, ty: &'static Type) -> Vec<u8> {
    let mut raw = Vec::with_capacity(512);
    if let Value::Object(map) = value {
        structure(map, ty, &mut raw);
    }
    raw
}

/// One watch event: its length in four bytes, and a `WatchEvent` with the object.
pub fn event(kind: &str, object: &[u8]) -> Vec<u8> {
    let mut event = vec![0; 4];
    bytes(1, kind.as_bytes(), &mut event);
    nested(2, &mut event, |to| bytes(1, object, to));
    let length = u32::try_from(event.len() - 4).unwrap_or(u32::MAX);
    event[..4].copy_from_slice(&length.to_be_bytes());
    event
}

fn structure(map: &Map<String, Value>, ty: &'static Type, to: &mut Vec<u8>) {
    if let Some(numbers) = NUMBERS.get(&(ty.package().alias, ty.name)) {
        fields(map, numbers, to);
    }
}

fn fields(map: &Map<String, Value>, numbers: &Numbers, to: &mut Vec<u8>) {
    for (number, slot) in numbers {
        match slot {
            // A message of its own in protobuf whose fields are one level up in JSON.
            Slot::Inline(inner) => nested(*number, to, |to| fields(map, inner, to)),
            Slot::Schema(field, alternative) => match map.get(field.name) {
                None | Some(Value::Null) => {}
                Some(value) => alternative.encode(*number, value, to),
            },
            Slot::Field(field) => match (map.get(field.name), &field.shape) {
                (None | Some(Value::Null), _) => {}
                (Some(Value::Array(values)), Shape::List(item)) => {
                    values.iter().for_each(|value| one(*number, value, item, to));
                }
                (Some(Value::Object(values)), Shape::Map(item)) => {
                    for (name, value) in values {
                        nested(*number, to, |to| {
                            bytes(1, name.as_bytes(), to);
                            one(2, value, item, to);
                        });
                    }
                }
                (Some(value), shape) => one(*number, value, shape, to),
            },
        }
    }
}

/// A single value.
fn one(field: u32, value: &Value, shape: &Shape, to: &mut Vec<u8>) {
    let text = || value.as_str().unwrap_or_default();
    match shape {
        Shape::String(_) => bytes(field, text().as_bytes(), to),
        Shape::Bool => number(field, i64::from(value.as_bool().unwrap_or_default()), to),
        Shape::Int32 | Shape::Int64 => number(field, value.as_i64().unwrap_or_default(), to),
        Shape::Float64 => {
            key(field, FIXED64, to);
            to.extend_from_slice(&value.as_f64().unwrap_or_default().to_le_bytes());
        }
        Shape::Bytes => bytes(field, &STANDARD.decode(text()).unwrap_or_default(), to),
        Shape::Time | Shape::MicroTime => nested(field, to, |to| {
            if let Some((seconds, nanos)) = timestamp::parse(text()).map(timestamp::to_unix) {
                number(1, seconds, to);
                number(2, i64::from(nanos), to);
            }
        }),
        Shape::Quantity => nested(field, to, |to| bytes(1, text().as_bytes(), to)),
        Shape::IntOrString => nested(field, to, |to| match value.as_i64() {
            Some(integer) => {
                number(1, 0, to);
                number(2, integer, to);
            }
            None => {
                number(1, 1, to);
                bytes(3, text().as_bytes(), to);
            }
        }),
        // `RawExtension` and `FieldsV1`: JSON text in field 1.
        Shape::Any => nested(field, to, |to| bytes(1, value.to_string().as_bytes(), to)),
        // A list as the value of a map is a message with the elements in field 1.
        Shape::List(item) => nested(field, to, |to| {
            value.as_array().into_iter().flatten().for_each(|value| one(1, value, item, to));
        }),
        Shape::Map(_) => {}
        Shape::Struct(_) => nested(field, to, |to| {
            if let (Some(ty), Value::Object(map)) = (shape.structure(), value) {
                structure(map, ty, to);
            }
        }),
    }
}
