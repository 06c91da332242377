//! The representation of values. A copy of one shares its content.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::{Deref, Range};
use std::sync::Arc;

use kelson_common::cidr::IpNet;

use super::access::{Access, Answer};
use super::borrowed::{Elements, Members};
use super::quantity::Quantity;
use super::semver::Semver;
use super::time::Timestamp;
use super::url::Url;
use crate::error::{Outcome, fail};
use crate::schema::ValueSchema;
use crate::types;

/// Levels of lists, maps and optional values that an expression may build. Comparisons and destructors recurse.
const MAX_DEPTH: usize = 100;

/// A value, which can refer to JSON and to its schema.
#[derive(Clone)]
pub enum Value<'v> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'v>),
    Bytes(Arc<[u8]>),
    /// In nanoseconds.
    Duration(i64),
    Timestamp(Timestamp),
    List(List<'v>),
    Map(Map<'v>),
    Optional(Option<Arc<Value<'v>>>),
    /// The name of a type.
    Type(Arc<str>),
    Quantity(Arc<Quantity>),
    Semver(Arc<Semver>),
    Url(Arc<Url>),
    Ip(IpAddr),
    Cidr(IpNet),
    /// The name of a format.
    Format(&'static str),
    Access(Arc<Access>),
    Decision(Arc<Answer>),
}

#[derive(Clone)]
pub enum Text<'v> {
    Borrowed(&'v str),
    Shared(Arc<str>),
}

#[derive(Clone)]
pub struct List<'v> {
    pub(super) items: Items<'v>,
    /// The schema of the list itself. Its list type decides about equality and concatenation.
    pub(super) schema: Option<&'v dyn ValueSchema>,
}

#[derive(Clone)]
pub enum Items<'v> {
    Json(Elements<'v>),
    /// With the depth of the list.
    Built(Arc<Vec<Value<'v>>>, u8),
}

#[derive(Clone)]
pub enum Map<'v> {
    Json { entries: Members<'v>, schema: Option<&'v dyn ValueSchema>, is_resource: bool },
    Built(Arc<BuiltMap<'v>>),
}

#[derive(Clone, Default)]
pub struct BuiltMap<'v> {
    /// Each key as it was written, with its value. An error concerns only the expressions that look at it.
    pub(super) entries: BTreeMap<Key<'v>, (Value<'v>, Outcome<Value<'v>>)>,
    pub(super) depth: u8,
    /// The name of the type, if this is a structure.
    pub(super) name: Option<Arc<str>>,
    /// Whether each missing key has an empty map.
    pub(super) is_open: bool,
}

/// A scalar in a form in which equal numbers of different types are the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key<'v> {
    Null,
    Bool(bool),
    Integer(i128),
    /// The bits of a double that is no integer.
    Fraction(u64),
    String(Text<'v>),
    Bytes(Arc<[u8]>),
    Duration(i64),
    Timestamp(Timestamp),
}

impl<'v> Value<'v> {
    /// The name of the type.
    pub fn type_name(&self) -> &str {
        match self {
            Value::Null => "null_type",
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Uint(_) => "uint",
            Value::Double(_) => "double",
            Value::String(_) => "string",
            Value::Bytes(_) => "bytes",
            Value::Duration(_) => "google.protobuf.Duration",
            Value::Timestamp(_) => "google.protobuf.Timestamp",
            Value::List(_) => "list",
            Value::Map(Map::Built(map)) => map.name.as_deref().unwrap_or("map"),
            Value::Map(_) => "map",
            Value::Optional(_) => "optional_type",
            Value::Type(_) => "type",
            Value::Quantity(_) => types::QUANTITY,
            Value::Semver(_) => types::SEMVER,
            Value::Url(_) => types::URL,
            Value::Ip(_) => types::IP,
            Value::Cidr(_) => types::CIDR,
            Value::Format(_) => types::FORMAT,
            Value::Access(access) => access.type_name,
            Value::Decision(_) => types::DECISION,
        }
    }

    /// The text of a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Value::String(text) = self { Some(text) } else { None }
    }

    /// An optional value.
    pub fn optional(value: Option<Value<'v>>) -> Value<'v> {
        Value::Optional(value.map(Arc::new))
    }

    pub(crate) fn key(&self) -> Option<Key<'v>> {
        Some(match self {
            Value::Null => Key::Null,
            Value::Bool(value) => Key::Bool(*value),
            Value::Int(number) => Key::Integer((*number).into()),
            Value::Uint(number) => Key::Integer((*number).into()),
            Value::Double(number) if number.fract() == 0.0 && number.abs() < 1e20 => Key::Integer(*number as i128),
            Value::Double(number) => Key::Fraction(number.to_bits()),
            Value::String(text) => Key::String(text.clone()),
            Value::Bytes(bytes) => Key::Bytes(bytes.clone()),
            Value::Duration(nanos) => Key::Duration(*nanos),
            Value::Timestamp(time) => Key::Timestamp(*time),
            _ => return None,
        })
    }

    /// The depth of a list, map or optional value that contains this value.
    pub(crate) fn depth_around(&self) -> Outcome<u8> {
        let depth = 1 + match self {
            Value::List(List { items: Items::Built(_, depth), .. }) => *depth,
            Value::Map(Map::Built(map)) => map.depth,
            Value::Optional(Some(inner)) => inner.depth_around()?,
            _ => 0,
        };
        if usize::from(depth) > MAX_DEPTH {
            fail(format!("a value has more than {MAX_DEPTH} levels"))
        } else {
            Ok(depth)
        }
    }

    pub(crate) fn has_schema(&self) -> bool {
        matches!(self, Value::List(List { schema: Some(_), .. }) | Value::Map(Map::Json { schema: Some(_), .. }))
    }

    /// The bytes of a string or of bytes; 0 for other values.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Url(url) => url.len(),
            Value::Semver(version) => version.len(),
            _ => 0,
        }
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        Value::String(Text::Shared(text.into()))
    }
}

impl<'v> From<&'v str> for Value<'v> {
    fn from(text: &'v str) -> Self {
        Value::String(Text::Borrowed(text))
    }
}

impl<'v> Text<'v> {
    /// A part of the text, by offsets in bytes.
    pub fn part(&self, range: Range<usize>) -> Value<'v> {
        Value::String(match self {
            Text::Borrowed(text) => Text::Borrowed(&text[range]),
            Text::Shared(text) => Text::Shared(text[range].into()),
        })
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Text::Borrowed(text) => text,
            Text::Shared(text) => text,
        }
    }
}

impl PartialEq for Text<'_> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text<'_> {}

impl PartialOrd for Text<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}
