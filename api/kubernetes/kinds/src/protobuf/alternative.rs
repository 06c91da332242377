//! Fields of `JSONSchemaProps` that hold a schema or something else. In protobuf these are messages with a field for
//! each; JSON has the value itself.

use std::sync::LazyLock;

use kelson_tree::{Map, Value};

use super::{DecodeError, Reader, Scope, message};
use crate::schema::{self, Type};
use crate::validate;

/// What such a field may hold in place of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alternative {
    /// `JSONSchemaPropsOrBool`.
    Bool,
    /// `JSONSchemaPropsOrArray`: several schemas.
    Array,
}

pub(super) fn schema_type() -> Option<&'static Type> {
    static TYPE: LazyLock<Option<&Type>> = LazyLock::new(|| schema::structure("apiextensions", "JSONSchemaProps"));
    *TYPE
}

/// A schema without the zero values that only protobuf has.
fn decode_schema(buffer: &[u8], scope: Scope) -> Result<Value, DecodeError> {
    let mut object = Map::new();
    let Some(ty) = schema_type() else { return Ok(Value::Null) };
    message(buffer, ty, &mut object, scope)?;
    let mut schema = Value::Object(object);
    validate::decode(&mut schema, ty).map_err(|error| DecodeError::Invalid(error.0))?;
    Ok(schema)
}

impl Alternative {
    pub fn parse(name: &str) -> Option<Alternative> {
        match name {
            "bool" => Some(Alternative::Bool),
            "array" => Some(Alternative::Array),
            _ => None,
        }
    }

    pub(super) fn decode(self, buffer: &[u8], name: &'static str, scope: Scope) -> Result<Value, DecodeError> {
        let mut reader = Reader(buffer);
        let mut schema = None;
        let mut is_allowed = false;
        let mut schemas = Vec::new();
        while let Some((number, wire)) = reader.key()? {
            match (self, number) {
                (Alternative::Bool, 1) => is_allowed = reader.varint_of(wire, name)? != 0,
                (Alternative::Bool, 2) | (Alternative::Array, 1) => {
                    schema = Some(decode_schema(reader.bytes(wire, name)?, scope)?);
                }
                (Alternative::Array, 2) => schemas.push(decode_schema(reader.bytes(wire, name)?, scope)?),
                _ => reader.skip(wire)?,
            }
        }
        Ok(match (self, schema) {
            (Alternative::Array, _) if !schemas.is_empty() => schemas.into(),
            (_, Some(schema)) => schema,
            (Alternative::Bool, None) => is_allowed.into(),
            (Alternative::Array, None) => Value::Null,
        })
    }
}
