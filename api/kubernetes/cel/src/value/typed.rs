//! From JSON to values, with or without a schema.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

use super::borrowed::Json;
use super::data::{Items, List, Map, Value};
use super::time;
use crate::error::{EvaluationError, Outcome, fail};
use crate::schema::{SchemaKind, ValueSchema};

impl<'v> Value<'v> {
    /// JSON as it is written: integers, doubles, strings, and maps with the names of their members.
    pub fn from_json(json: &'v serde_json::Value) -> Value<'v> {
        Value::untyped(json.into())
    }

    /// [`Value::from_json`] for a tree.
    #[doc(hidden)]
    pub fn from_tree(tree: &'v kelson_tree::Value) -> Value<'v> {
        Value::untyped(tree.into())
    }

    pub(super) fn untyped(json: Json<'v>) -> Value<'v> {
        match json {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Bool(value),
            Json::Number(number) => {
                number.as_i64().map_or_else(|| Value::Double(number.as_f64().unwrap_or_default()), Value::Int)
            }
            Json::String(text) => text.into(),
            Json::Array(items) => Value::List(List { items: Items::Json(items), schema: None }),
            Json::Object(entries) => Value::Map(Map::Json { entries, schema: None, is_resource: false }),
        }
    }

    /// JSON with the types of its schema: strings with a format have the type of that format, properties have escaped
    /// names, and lists have their list type.
    ///
    /// # Errors
    /// If the value itself does not fit the schema. Errors in its parts show when an expression looks at them.
    pub fn from_schema(
        json: &'v serde_json::Value,
        schema: &'v dyn ValueSchema,
        is_resource: bool,
    ) -> Outcome<Value<'v>> {
        Value::typed(json.into(), schema, is_resource)
    }

    /// [`Value::from_schema`] for a tree.
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    pub fn from_typed_tree(
        tree: &'v kelson_tree::Value,
        schema: &'v dyn ValueSchema,
        is_resource: bool,
    ) -> Outcome<Value<'v>> {
        Value::typed(tree.into(), schema, is_resource)
    }

    fn typed(json: Json<'v>, schema: &'v dyn ValueSchema, is_resource: bool) -> Outcome<Value<'v>> {
        let facts = schema.facts();
        let expected = |what: &str| fail(format!("invalid data, expected {what}"));
        match (facts.kind, json) {
            (_, Json::Null) if facts.is_nullable => Ok(Value::Null),
            (_, Json::Null) => fail("invalid data, got null for schema with nullable=false"),
            (SchemaKind::Object, Json::Object(entries)) => {
                let is_resource = is_resource || facts.is_embedded;
                Ok(Value::Map(Map::Json { entries, schema: Some(schema), is_resource }))
            }
            (SchemaKind::Array, Json::Array(items)) => {
                Ok(Value::List(List { items: Items::Json(items), schema: Some(schema) }))
            }
            (SchemaKind::String, Json::String(text)) => formatted(text, facts.format),
            (SchemaKind::Number, Json::Number(number)) => Ok(Value::Double(number.as_f64().unwrap_or_default())),
            (SchemaKind::Integer | SchemaKind::IntOrString, Json::Number(number)) if number.is_i64() => {
                Ok(Value::untyped(json))
            }
            (SchemaKind::IntOrString, Json::String(_))
            | (SchemaKind::Boolean, Json::Bool(_))
            | (SchemaKind::Any, _) => Ok(Value::untyped(json)),
            (SchemaKind::IntOrString, _) => expected("XIntOrString value to be either a string or integer"),
            (SchemaKind::Object, _) => expected("a map for the provided schema with type=object"),
            (SchemaKind::Array, _) => expected("an array for the provided schema with type=array"),
            (SchemaKind::String, _) => expected(&format!("string, got {}", json.go_type())),
            (SchemaKind::Number, _) => expected(&format!("float, got {}", json.go_type())),
            (SchemaKind::Integer, _) => expected(&format!("int, got {}", json.go_type())),
            (SchemaKind::Boolean, _) => expected(&format!("bool, got {}", json.go_type())),
        }
    }

    /// A part of a list or map.
    pub(super) fn from_part(json: Json<'v>, schema: Option<&'v dyn ValueSchema>) -> Outcome<Value<'v>> {
        schema.map_or_else(|| Ok(Value::untyped(json)), |schema| Value::typed(json, schema, false))
    }
}

fn formatted<'v>(text: &'v str, format: &str) -> Outcome<Value<'v>> {
    let invalid = |why: &str| EvaluationError::new(format!("Invalid {format} formatted string {text}: {why}"));
    match format {
        "duration" => match time::parse_duration(text).or_else(|| time::parse_worded_duration(text)) {
            Some(nanos) => Ok(Value::Duration(nanos)),
            None => fail(format!("Invalid duration {text}: unable to parse {text} as duration")),
        },
        "date" => time::parse_date(text).map(Value::Timestamp).ok_or_else(|| invalid("not a date")),
        "date-time" if text.is_empty() => time::from_seconds(0).map(Value::Timestamp),
        "date-time" => {
            let time = time::parse(text).or_else(|| time::parse(&format!("{text}Z")));
            time.map(Value::Timestamp).ok_or_else(|| invalid("not a date and time"))
        }
        // Kubernetes validates this format with the standard alphabet, but decodes it with that of URLs.
        "byte" => {
            let lenient = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
            let decoder = GeneralPurpose::new(&base64::alphabet::URL_SAFE, lenient);
            let bytes = decoder.decode(text).map_err(|_| {
                let is_foreign = |next: char| !next.is_ascii_alphanumeric() && !"-_=".contains(next);
                invalid(&format!(
                    "illegal base64 data at input byte {}",
                    text.find(is_foreign).unwrap_or(text.len() / 4 * 4)
                ))
            });
            bytes.map(|bytes| Value::Bytes(bytes.into()))
        }
        _ => Ok(text.into()),
    }
}
