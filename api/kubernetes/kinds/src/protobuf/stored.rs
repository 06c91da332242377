//! Reads stored objects, whichever program wrote them.
//!
//! The watch cache and the fast paths copy, compare and edit text. They rely on the form that Kelson writes: one line
//! of JSON in the storage version, with its defaults, sorted keys and no needless escapes. kube-apiserver writes
//! protobuf, YAML, CBOR, or JSON that ends with a line break. All of these are converted here.

use bytes::Bytes;
use kelson_common::yaml;
use kelson_tree::Value;
use kelson_wire::kube::GroupVersion;

use super::{DecodeError, MAGIC, beta_definition, beta_layouts, beta_versions, cbor, decode_with, type_of};
use crate::kinds::{persistent_volume_claim, service};
use crate::schema::{self, Type};
use crate::validate::read::text;
use crate::{defaults, resources, validate};

/// Go writes the fields of a built-in object in the order of its structure. Those of a custom resource are sorted.
const BUILTIN_START: &[u8] = b"{\"kind\"";

/// The JSON text of a stored object, as Kelson would have written it. A value that is no object stays as it is.
///
/// # Errors
/// If the value is malformed protobuf or CBOR, or a built-in object in a version that cannot be converted.
pub fn stored_json(value: &Bytes) -> Result<Bytes, DecodeError> {
    if value.trim_ascii_start().starts_with(b"{") {
        return from_json(value);
    }
    if value.starts_with(MAGIC) {
        let earlier = |version: &str, kind: &str| {
            Some((beta_versions::stable_type(version, kind)?, beta_layouts::layout(version)))
        };
        return builtin_text(decode_with(value, earlier)?);
    }
    if value.starts_with(cbor::MAGIC) {
        return Ok(cbor::decode(value)?.to_string().into());
    }
    match yaml::to_json(value).map(|converted| Value::from(converted.value)) {
        Ok(object) if has_builtin_group(&object) => builtin_text(object),
        _ => Ok(value.clone()),
    }
}

fn from_json(value: &Bytes) -> Result<Bytes, DecodeError> {
    if let Some(definition) = beta_definition::to_v1(value) {
        return Ok(definition);
    }
    let may_be_builtin = value.starts_with(BUILTIN_START);
    if !may_be_builtin && !has_line_break(value) {
        return Ok(value.clone());
    }

    // Most custom resources differ only by their last byte. Go also escapes `<`, `>` and `&`.
    let trimmed = value.slice_ref(value.trim_ascii());
    let is_normal = !has_line_break(&trimmed) && memchr::memmem::find(&trimmed, b"\\u").is_none();
    if is_normal && !may_be_builtin {
        return Ok(trimmed);
    }
    match kelson_tree::parse(value) {
        Ok(object) if may_be_builtin && has_builtin_group(&object) => builtin_text(object),
        _ if is_normal => Ok(trimmed),
        Ok(object) => Ok(object.to_bytes().into()),
        // An object that is too deep for the parser is still served. No string of JSON contains a line break.
        Err(_) => Ok(trimmed.iter().copied().filter(|byte| !matches!(byte, b'\n' | b'\r')).collect()),
    }
}

fn has_line_break(text: &[u8]) -> bool {
    memchr::memchr(b'\n', text).is_some()
}

fn has_builtin_group(object: &Value) -> bool {
    let GroupVersion { group, version } = GroupVersion::parse(text(object, "apiVersion"));
    !version.is_empty() && (group == "extensions" || schema::packages().iter().any(|package| package.group == group))
}

/// Does what kube-apiserver does when it reads an object: conversion, and the defaults that came after its last write.
fn builtin_text(mut object: Value) -> Result<Bytes, DecodeError> {
    beta_versions::upgrade(&mut object);
    let Some(ty) = type_of(&object) else {
        let version = text(&object, "apiVersion").into();
        return Err(DecodeError::UnknownKind { version, kind: text(&object, "kind").into() });
    };
    normalize(&mut object, ty)?;

    let resource = resources::builtin().iter().find(|resource| resource.ty.index == ty.index);
    if let (Some(storage), Value::Object(fields)) = (resource.and_then(|resource| resource.stored_as), &mut object) {
        (resources::strategy_of(ty).converter.to_storage)(fields);
        fields.insert("apiVersion".into(), resources::strategy_of(storage).api_version.into());
        normalize(&mut object, storage)?;
    }

    match (ty.name, object.get_mut("spec")) {
        ("Service", Some(Value::Object(spec))) => service::default_on_read(spec),
        ("PersistentVolumeClaim", Some(Value::Object(spec))) => persistent_volume_claim::pair_sources(spec),
        _ => {}
    }
    Ok(object.to_bytes().into())
}

/// Removes the zero values of protobuf and the nulls of Go's JSON, and adds defaults.
fn normalize(object: &mut Value, ty: &'static Type) -> Result<(), DecodeError> {
    validate::decode_stored(object, ty).map_err(|error| DecodeError::Invalid(error.0))?;
    defaults::apply(object, ty);
    Ok(())
}
