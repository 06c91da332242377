//! Objects in protobuf, as responses have them.

use kelson_tree::Value;

use super::MAGIC;
use super::transcode::transcode;
use super::writer::{BYTES, key, nested};
pub use super::writer::{bytes, varint};
use crate::schema::Type;

/// `k8s\0` and a `runtime.Unknown` with `apiVersion`, `kind` and the encoded object, up to the object's bytes.
/// `length` is the length of the object.
pub fn head(api_version: &str, kind: &str, length: usize) -> Vec<u8> {
    let mut head = type_meta(api_version, kind);
    key(2, BYTES, &mut head);
    varint(length as u64, &mut head);
    head
}

/// [`head`] up to the field of the object.
pub(super) fn type_meta(api_version: &str, kind: &str) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    nested(1, &mut head, |to| {
        bytes(1, api_version.as_bytes(), to);
        bytes(2, kind.as_bytes(), to);
    });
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
    message_of_text(value.to_string().as_bytes(), ty).unwrap_or_default()
}

/// [`message`] for the JSON text of an object. `None` if the text is malformed.
pub fn message_of_text(text: &[u8], ty: &'static Type) -> Option<Vec<u8>> {
    // Most of an object is `managedFields`, which stays JSON.
    let mut raw = Vec::with_capacity(text.len());
    transcode(text, ty, &mut raw).map(|()| raw)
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
