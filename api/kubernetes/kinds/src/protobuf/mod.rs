//! Kubernetes' protobuf form of objects: kubectl's typed commands (`create job`, `create namespace`) and Go
//! clients send nothing else.
//!
//! A body is `k8s\0` and a `runtime.Unknown` with `apiVersion`, `kind` and the encoded object. The schema says what a
//! field holds; `numbers.txt` says which number it has: a line for each structure with its package's alias, its name,
//! and `field=number`. `number{…}` is a message of its own whose fields JSON shows one level up. `field=number:bool`
//! holds a schema or a bool, `field=number:array` one schema or several.
//!
//! Responses are in [`encode`].

mod alternative;
mod beta_definition;
mod beta_layouts;
mod beta_versions;
mod cbor;
pub mod encode;
mod partial;
mod range_allocation;
mod stored;
mod transcode;
mod writer;

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_tree::{Map, Value};
use kelson_wire::kube::{GroupVersion, timestamp};
use rustc_hash::FxHashMap;

pub use self::range_allocation::RangeAllocation;
pub use self::stored::stored_json;
use crate::schema::{self, Field, Shape, Type};
use crate::{json_scan, validate};
use alternative::Alternative;

/// What every body begins with.
const MAGIC: &[u8] = b"k8s\0";
/// Messages within messages; objects of the API are far shallower.
const MAX_DEPTH: usize = 64;

/// Why a body could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")]
    NoMagic,
    #[error("unexpected EOF")]
    Truncated,
    #[error("proto: wrong wireType = {wire} for field {field}")]
    WireType { wire: u8, field: &'static str },
    /// Not returned: such bytes are replaced.
    #[error("proto: a string is not valid UTF-8 (field {0})")]
    NotUtf8(&'static str),
    #[error("proto: the message is nested too deeply")]
    TooDeep,
    #[error("no kind \"{kind}\" is registered for version \"{version}\" in scheme")]
    UnknownKind { version: String, kind: String },
    #[error("proto: embedded JSON is malformed (field {0})")]
    Embedded(&'static str),
    #[error("{0}")]
    Invalid(String),
}

/// What a field number stands for.
#[derive(Clone)]
enum Slot {
    Field(&'static Field),
    /// A schema, or something else in its place.
    Schema(&'static Field, Alternative),
    Inline(Numbers),
}

type Numbers = FxHashMap<u32, Slot>;

/// The field numbers of an earlier API version, by the name of their structure, where they differ from those of `v1`.
type Layout = FxHashMap<&'static str, Numbers>;

/// Finds the type and the layout of a kind that is no longer served, by `apiVersion` and `kind`.
type EarlierKinds = fn(&str, &str) -> Option<(&'static Type, Option<&'static Layout>)>;

/// What the decoder passes down to a message.
#[derive(Clone, Copy)]
struct Scope {
    /// Levels that may still follow.
    depth: usize,
    layout: Option<&'static Layout>,
}

impl Scope {
    fn nested(self) -> Result<Scope, DecodeError> {
        Ok(Scope { depth: self.depth.checked_sub(1).ok_or(DecodeError::TooDeep)?, ..self })
    }
}

/// The numbers of every structure, by its package's alias and its name.
static NUMBERS: LazyLock<FxHashMap<(&'static str, &'static str), Numbers>> = LazyLock::new(|| {
    let mut all = FxHashMap::default();
    for line in include_str!("numbers.txt").lines() {
        let mut words = line.splitn(3, ' ');
        let (Some(alias), Some(name)) = (words.next(), words.next()) else { continue };
        if let Some(ty) = schema::structure(alias, name) {
            all.insert((alias, name), numbers(ty, &mut words.next().unwrap_or_default()));
        }
    }
    all
});

/// Reads `field=1 2{inner=1}` up to the end of the line, or to the brace that closes.
fn numbers(ty: &'static Type, text: &mut &'static str) -> Numbers {
    let mut found = Numbers::default();
    loop {
        *text = text.trim_start_matches(' ');
        let Some(end) = text.find([' ', '{', '}']).or((!text.is_empty()).then_some(text.len())) else { return found };
        let (word, rest) = text.split_at(end);
        if let Some((name, number)) = word.split_once('=') {
            let (number, alternative) = number.split_once(':').unwrap_or((number, ""));
            if let (Some(field), Ok(number)) = (ty.field(name), number.parse()) {
                let alternative = Alternative::parse(alternative);
                found.insert(number, alternative.map_or(Slot::Field(field), |other| Slot::Schema(field, other)));
            }
        }
        *text = rest;
        if let Some(rest) = text.strip_prefix('{') {
            *text = rest;
            let inner = numbers(ty, text);
            if let Ok(number) = word.parse() {
                found.insert(number, Slot::Inline(inner));
            }
        } else if let Some(rest) = text.strip_prefix('}') {
            *text = rest;
            return found;
        }
    }
}

/// The structure of an object by its `apiVersion` and `kind`.
fn type_of(object: &Value) -> Option<&'static Type> {
    let text = |name: &str| object.get(name).and_then(Value::as_str);
    let version = text("apiVersion")?;
    let kind = text("kind")?;
    let GroupVersion { group, version } = GroupVersion::parse(version);
    schema::kind(group, version, kind)
}

/// Encodes an object with `apiVersion` and `kind`. `None` if the kind has no protobuf form.
pub fn encode(object: &Value) -> Option<Vec<u8>> {
    encode_text(object.to_string().as_bytes())
}

/// [`encode()`] for the JSON text of an object. `None` also if the text is malformed.
pub fn encode_text(text: &[u8]) -> Option<Vec<u8>> {
    let member = |name: &str| json_scan::scalar(&text[json_scan::member(text, 0, name)?]);
    let api_version = member("apiVersion")?;
    let kind = member("kind")?;
    let GroupVersion { group, version } = GroupVersion::parse(api_version);

    let mut body = encode::type_meta(api_version, kind);
    body.reserve(text.len());
    writer::nested(2, &mut body, |to| match schema::kind(group, version, kind) {
        Some(ty) => transcode::transcode(text, ty, to),
        None => partial::append(api_version, kind, text, to),
    })?;
    Some(body)
}

/// Decodes a whole body into an object with `apiVersion` and `kind`.
///
/// # Errors
/// If it is no such body, or of a kind that is not known.
pub fn decode(body: &[u8]) -> Result<Value, DecodeError> {
    decode_with(body, |_, _| None)
}

fn decode_with(body: &[u8], earlier: EarlierKinds) -> Result<Value, DecodeError> {
    let body = body.strip_prefix(MAGIC).ok_or(DecodeError::NoMagic)?;
    let mut version = String::new();
    let mut kind = String::new();
    let mut raw = &body[..0];
    let mut reader = Reader(body);
    while let Some((number, wire)) = reader.key()? {
        match number {
            1 => {
                let mut meta = Reader(reader.bytes(wire, "typeMeta")?);
                while let Some((number, wire)) = meta.key()? {
                    match number {
                        1 => version = meta.string(wire, "apiVersion")?,
                        2 => kind = meta.string(wire, "kind")?,
                        _ => meta.skip(wire)?,
                    }
                }
            }
            2 => raw = reader.bytes(wire, "raw")?,
            _ => reader.skip(wire)?,
        }
    }
    let GroupVersion { group, version: short } = GroupVersion::parse(&version);
    let served = schema::kind(group, short, &kind).map(|ty| (ty, None));
    let Some((ty, layout)) = served.or_else(|| earlier(&version, &kind)) else {
        return Err(DecodeError::UnknownKind { version, kind });
    };
    let mut object = Map::new();
    message(raw, ty, &mut object, Scope { depth: MAX_DEPTH, layout })?;
    object.insert("apiVersion".into(), version.into());
    object.insert("kind".into(), kind.into());
    Ok(Value::Object(object))
}

fn message(buffer: &[u8], ty: &'static Type, to: &mut Map, scope: Scope) -> Result<(), DecodeError> {
    let earlier = scope.layout.and_then(|layout| layout.get(ty.name));
    match earlier.or_else(|| NUMBERS.get(&(ty.package().alias, ty.name))) {
        Some(numbers) => fields(buffer, numbers, to, scope),
        None => Ok(()),
    }
}

fn fields(buffer: &[u8], numbers: &Numbers, to: &mut Map, scope: Scope) -> Result<(), DecodeError> {
    let scope = scope.nested()?;
    let mut reader = Reader(buffer);
    while let Some((number, wire)) = reader.key()? {
        match numbers.get(&number) {
            None => reader.skip(wire)?,
            Some(Slot::Inline(inner)) => fields(reader.bytes(wire, "inline")?, inner, to, scope)?,
            Some(Slot::Schema(field, alternative)) => {
                let value = alternative.decode(reader.bytes(wire, field.name)?, field.name, scope)?;
                to.insert(field.name.into(), value);
            }
            Some(Slot::Field(field)) => member(&mut reader, wire, field, to, scope)?,
        }
    }
    Ok(())
}

fn member(
    reader: &mut Reader<'_>,
    wire: u8,
    field: &'static Field,
    to: &mut Map,
    scope: Scope,
) -> Result<(), DecodeError> {
    match &field.shape {
        Shape::List(item) => {
            let list = to.entry(field.name).or_insert_with(|| Value::Array(Default::default()));
            let Value::Array(list) = list else { return Ok(()) };
            list.push(value(reader, wire, item, field.name, scope)?);
        }
        Shape::Map(item) => {
            let map = to.entry(field.name).or_insert_with(|| Value::Object(Map::new()));
            let Value::Object(map) = map else { return Ok(()) };
            let mut entry = Reader(reader.bytes(wire, field.name)?);
            let mut key = String::new();
            let mut content = None;
            while let Some((number, wire)) = entry.key()? {
                match number {
                    1 => key = entry.string(wire, field.name)?,
                    2 => content = Some(value(&mut entry, wire, item, field.name, scope)?),
                    _ => entry.skip(wire)?,
                }
            }
            let zero = || if matches!(**item, Shape::Time) { Value::Null } else { validate::zero_value(item) };
            map.insert(key.into(), content.unwrap_or_else(zero));
        }
        shape => {
            let value = value(reader, wire, shape, field.name, scope)?;
            to.insert(field.name.into(), value);
        }
    }
    Ok(())
}

fn value(
    reader: &mut Reader<'_>,
    wire: u8,
    shape: &Shape,
    name: &'static str,
    scope: Scope,
) -> Result<Value, DecodeError> {
    Ok(match shape {
        Shape::String(_) => reader.string(wire, name)?.into(),
        Shape::Bool => (reader.varint_of(wire, name)? != 0).into(),
        // Negative numbers travel as their 64-bit two's complement.
        Shape::Int32 | Shape::Int64 => (reader.varint_of(wire, name)? as i64).into(),
        Shape::Float64 => float(reader.double(wire, name)?),
        Shape::Bytes => STANDARD.encode(reader.bytes(wire, name)?).into(),
        Shape::Time => time(reader.bytes(wire, name)?, name, false)?,
        Shape::MicroTime => time(reader.bytes(wire, name)?, name, true)?,
        Shape::Quantity => {
            let mut inner = Reader(reader.bytes(wire, name)?);
            let mut text = String::new();
            while let Some((number, wire)) = inner.key()? {
                if number == 1 {
                    text = inner.string(wire, name)?;
                } else {
                    inner.skip(wire)?;
                }
            }
            text.into()
        }
        Shape::IntOrString => {
            let mut inner = Reader(reader.bytes(wire, name)?);
            let mut kind = 0;
            let mut number_value = 0;
            let mut text = String::new();
            while let Some((number, wire)) = inner.key()? {
                match number {
                    1 => kind = inner.varint_of(wire, name)?,
                    2 => number_value = inner.varint_of(wire, name)? as i64,
                    3 => text = inner.string(wire, name)?,
                    _ => inner.skip(wire)?,
                }
            }
            if kind == 0 { number_value.into() } else { text.into() }
        }
        Shape::Any => {
            // `RawExtension` and `FieldsV1`: JSON text in field 1.
            let mut inner = Reader(reader.bytes(wire, name)?);
            let mut raw: &[u8] = &[];
            while let Some((number, wire)) = inner.key()? {
                if number == 1 {
                    raw = inner.bytes(wire, name)?;
                } else {
                    inner.skip(wire)?;
                }
            }
            if raw.is_empty() { Value::Null } else { embedded_json(raw, name)? }
        }
        Shape::List(item) => {
            // A list as a map's value is a message with the elements in field 1.
            let mut inner = Reader(reader.bytes(wire, name)?);
            let mut list = Vec::new();
            let scope = scope.nested()?;
            while let Some((number, wire)) = inner.key()? {
                if number == 1 {
                    list.push(value(&mut inner, wire, item, name, scope)?);
                } else {
                    inner.skip(wire)?;
                }
            }
            Value::Array(list.into())
        }
        Shape::Map(_) => {
            reader.skip(wire)?;
            Value::Null
        }
        Shape::Struct(_) => {
            let buffer = reader.bytes(wire, name)?;
            let mut object = Map::new();
            if let Some(ty) = shape.structure() {
                message(buffer, ty, &mut object, scope)?;
            }
            Value::Object(object)
        }
    })
}

fn embedded_json(raw: &[u8], field: &'static str) -> Result<Value, DecodeError> {
    match serde_json::from_slice(raw) {
        Ok(value) => Ok(value),
        // Malformed managed fields fail no request. A string is no set of fields, so the field manager discards them.
        Err(_) if field == "fieldsV1" => Ok(String::from_utf8_lossy(raw).into()),
        Err(_) => Err(DecodeError::Embedded(field)),
    }
}

/// Go's strings hold any bytes, such as a message that a kubelet has cut within a character. Its JSON has a
/// replacement character for each byte that is no UTF-8.
fn lossy_text(bytes: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// A number as Go writes it: whole ones without a fraction.
fn float(number: f64) -> Value {
    /// Every whole number up to here is exact.
    const MAX_EXACT: f64 = 9_007_199_254_740_992.0;
    if number.fract() == 0.0 && number.abs() <= MAX_EXACT { (number as i64).into() } else { number.into() }
}

/// A `Time`: seconds and nanoseconds. An empty message is the zero time, which JSON shows as null.
fn time(buffer: &[u8], name: &'static str, micro: bool) -> Result<Value, DecodeError> {
    let mut reader = Reader(buffer);
    let mut seconds = None;
    let mut nanos = 0;
    while let Some((number, wire)) = reader.key()? {
        match number {
            1 => seconds = Some(reader.varint_of(wire, name)? as i64),
            2 => nanos = reader.varint_of(wire, name)?,
            _ => reader.skip(wire)?,
        }
    }
    let Some(seconds) = seconds else { return Ok(Value::Null) };
    let nanos = u32::try_from(nanos).unwrap_or(0).min(999_999_999);
    let at = timestamp::from_unix(seconds, nanos).filter(|at| !timestamp::is_zero(*at));
    Ok(at.map_or(Value::Null, |at| if micro { timestamp::format_micro(at) } else { timestamp::format(at) }.into()))
}

/// Reads the wire format.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Field number and wire type of the next field; `None` at the end.
    fn key(&mut self) -> Result<Option<(u32, u8)>, DecodeError> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let key = self.varint()?;
        let number = u32::try_from(key >> 3).map_err(|_| DecodeError::Truncated)?;
        Ok(Some((number, (key & 7) as u8)))
    }

    fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0u64;
        for (position, byte) in self.0.iter().take(10).enumerate() {
            value |= u64::from(byte & 0x7f) << (position * 7);
            if byte & 0x80 == 0 {
                self.0 = &self.0[position + 1..];
                return Ok(value);
            }
        }
        Err(DecodeError::Truncated)
    }

    fn varint_of(&mut self, wire: u8, field: &'static str) -> Result<u64, DecodeError> {
        if wire == 0 { self.varint() } else { Err(DecodeError::WireType { wire, field }) }
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], DecodeError> {
        let length = usize::try_from(length).map_err(|_| DecodeError::Truncated)?;
        let (taken, rest) = self.0.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn bytes(&mut self, wire: u8, field: &'static str) -> Result<&'a [u8], DecodeError> {
        if wire != 2 {
            return Err(DecodeError::WireType { wire, field });
        }
        let length = self.varint()?;
        self.take(length)
    }

    fn string(&mut self, wire: u8, field: &'static str) -> Result<String, DecodeError> {
        self.bytes(wire, field).map(lossy_text)
    }

    fn double(&mut self, wire: u8, field: &'static str) -> Result<f64, DecodeError> {
        if wire != 1 {
            return Err(DecodeError::WireType { wire, field });
        }
        let bytes = self.take(8)?;
        Ok(f64::from_le_bytes(bytes.try_into().map_err(|_| DecodeError::Truncated)?))
    }

    fn skip(&mut self, wire: u8) -> Result<(), DecodeError> {
        match wire {
            0 => self.varint().map(drop),
            1 => self.take(8).map(drop),
            2 => self.bytes(wire, "").map(drop),
            5 => self.take(4).map(drop),
            _ => Err(DecodeError::WireType { wire, field: "unknown" }),
        }
    }
}

#[cfg(test)]
mod tests;
