//! From values to text and to JSON.

use std::fmt;

use base64::Engine;
use kelson_common::strconv::format_float;
use serde_json::{Number, Value as Json};

use super::data::{Items, Map, Value};
use super::time;
use crate::meter::Meter;

/// Units that one conversion to JSON may spend: 128 MB. A value can contain another one many times.
const JSON_LIMIT: u64 = 1_000_000;

impl Value<'_> {
    /// The JSON form. `None` if there is none, or if it is too large. Absent optional values in lists and maps are
    /// left out.
    pub fn to_json(&self) -> Option<Json> {
        self.json(&Meter::new(JSON_LIMIT))
    }

    fn json(&self, meter: &Meter) -> Option<Json> {
        meter.work(2 * size_of::<Json>() + self.bytes()).ok()?;
        let is_absent = |value: &Value<'_>| matches!(value, Value::Optional(None));
        Some(match self {
            Value::Null => Json::Null,
            Value::Bool(value) => (*value).into(),
            Value::Int(number) => (*number).into(),
            Value::Uint(number) => (*number).into(),
            Value::Double(number) => Json::Number(Number::from_f64(*number)?),
            Value::String(_) | Value::Duration(_) | Value::Timestamp(_) => self.to_string().into(),
            Value::Bytes(bytes) => base64::engine::general_purpose::STANDARD.encode(bytes).into(),
            Value::Optional(Some(value)) => value.json(meter)?,
            Value::List(list) => {
                let present = list.iter(meter).filter(|value| !value.as_ref().is_ok_and(is_absent));
                present.map(|value| value.ok()?.json(meter)).collect::<Option<_>>()?
            }
            Value::Map(map) => {
                let present = map.iter(meter).filter(|entry| !entry.as_ref().is_ok_and(|(_, value)| is_absent(value)));
                let entries = present.map(|entry| {
                    let (key, value) = entry.ok()?;
                    meter.work(key.bytes()).ok()?;
                    Some((key.to_string(), value.json(meter)?))
                });
                Json::Object(entries.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }

    /// Checks that each structure in a value has the type that its place asks for, such as `Object.spec` for the field
    /// `spec` of an `Object`. The value must have a JSON form, which bounds its size.
    ///
    /// # Errors
    /// The first structure with another type.
    pub fn check_structure_names(&self, wanted: &str) -> Result<(), String> {
        match self {
            Value::Map(Map::Built(map)) => {
                if let Some(name) = map.name.as_deref().filter(|name| *name != wanted) {
                    let why = "which matches field name path from root Object type";
                    return Err(format!("unexpected type name {name:?}, expected {wanted:?}, {why}"));
                }
                map.entries.values().try_for_each(|(key, value)| match (value, &map.name) {
                    (Ok(value), Some(_)) => value.check_structure_names(&format!("{wanted}.{key}")),
                    (Ok(value), None) => value.check_structure_names(wanted),
                    (Err(_), _) => Ok(()),
                })
            }
            Value::List(list) => match &list.items {
                Items::Built(items, _) => items.iter().try_for_each(|item| item.check_structure_names(wanted)),
                Items::Json(_) => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// A scalar as `string()` converts it; of other values the name of the type.
impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("null"),
            Value::Bool(value) => write!(f, "{value}"),
            Value::Int(number) => write!(f, "{number}"),
            Value::Uint(number) => write!(f, "{number}"),
            Value::Double(number) => f.write_str(&format_float(number)),
            Value::String(text) => f.write_str(text),
            Value::Bytes(bytes) => f.write_str(&String::from_utf8_lossy(bytes)),
            Value::Duration(nanos) => write!(f, "{}s", time::seconds(*nanos)),
            Value::Timestamp(at) => f.write_str(&time::format(at)),
            Value::Type(name) => f.write_str(name),
            Value::Ip(address) => write!(f, "{address}"),
            Value::Cidr(network) => write!(f, "{network}"),
            other => f.write_str(other.type_name()),
        }
    }
}

impl fmt::Debug for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
