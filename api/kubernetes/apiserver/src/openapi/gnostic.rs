//! The version 2 document in protobuf: the message `openapi.v2.Document` of gnostic. kubectl falls back to it for a
//! kind that no version 3 document has. Field numbers are those of gnostic.
//!
//! Parts that no client reads (responses, tags, security) are left out; the JSON form has them.

use kelson_kinds::validate::read::list;
use kelson_tree::{Map, Value};

/// Field numbers of a document, of its definitions, and of a schema.
pub(super) mod field {
    pub const DEFINITIONS: u64 = 9;
    pub const DEFINITION: u64 = 1;
    pub const REFERENCE: u64 = 1;
    pub const FORMAT: u64 = 2;
    pub const DESCRIPTION: u64 = 4;
    pub const DEFAULT: u64 = 5;
    pub const REQUIRED: u64 = 19;
    pub const ADDITIONAL: u64 = 21;
    pub const TYPE: u64 = 22;
    pub const ITEMS: u64 = 23;
    pub const PROPERTIES: u64 = 25;
    pub const EXTENSION: u64 = 31;
}

/// A protobuf message under construction.
#[derive(Default)]
pub(super) struct Message(pub Vec<u8>);

impl Message {
    /// A message with one field.
    pub fn of(field: u64, bytes: &[u8]) -> Message {
        let mut message = Message::default();
        message.bytes(field, bytes);
        message
    }

    /// A message whose only field is this one.
    pub fn inside(self, field: u64) -> Message {
        Message::of(field, &self.0)
    }

    fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push((number as u8) | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    pub fn bytes(&mut self, field: u64, bytes: &[u8]) {
        self.varint(field << 3 | 2);
        self.varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    pub fn flag(&mut self, field: u64, value: bool) {
        if value {
            self.varint(field << 3);
            self.varint(1);
        }
    }

    /// Writes a member of `object` if it is a string.
    fn text(&mut self, field: u64, object: &Value, member: &str) {
        if let Some(text) = object[member].as_str() {
            self.bytes(field, text.as_bytes());
        }
    }

    pub fn message(&mut self, field: u64, message: Message) {
        self.bytes(field, &message.0);
    }

    /// A pair of name (field 1) and value (field 2), as gnostic writes maps.
    pub fn named(&mut self, field: u64, name: &str, value: Message) {
        let mut pair = Message::of(1, name.as_bytes());
        pair.message(2, value);
        self.message(field, pair);
    }

    /// The `x-…` members of an object; each value as YAML, of which JSON is a part.
    fn extensions(&mut self, field: u64, object: &Value) {
        for (name, value) in members(object).filter(|(name, _)| name.starts_with("x-")) {
            self.named(field, name, extension(name, value));
        }
    }
}

fn members(value: &Value) -> impl Iterator<Item = (&kelson_tree::Text, &Value)> {
    value.as_object().into_iter().flat_map(Map::iter)
}

fn any(value: &Value) -> Message {
    any_text(&value.to_string())
}

/// The value of an extension. Clients compare the selectable fields as text in the block style of YAML.
pub(super) fn extension(name: &str, value: &Value) -> Message {
    let block = (name == "x-kubernetes-selectable-fields").then(|| kelson_common::yaml::from_json(&value.into()).ok());
    block.flatten().map_or_else(|| any(value), |text| any_text(&String::from_utf8_lossy(&text)))
}

/// A value as its text.
pub(super) fn any_text(text: &str) -> Message {
    Message::of(2, text.as_bytes())
}

/// A document, or a part of one: parts one after the other are a document.
pub fn encode_part(document: &Value) -> Vec<u8> {
    let mut message = Message::default();
    message.text(1, document, "swagger");
    if document["info"].is_object() {
        let mut info = Message::default();
        info.text(1, &document["info"], "title");
        info.text(2, &document["info"], "version");
        message.message(2, info);
    }
    let mut paths = Message::default();
    for (path, item) in members(&document["paths"]) {
        paths.named(2, path, path_item(item));
    }
    if !paths.0.is_empty() {
        message.message(8, paths);
    }
    let mut definitions = Message::default();
    for (name, definition) in members(&document["definitions"]) {
        definitions.named(field::DEFINITION, name, schema(definition));
    }
    if !definitions.0.is_empty() {
        message.message(field::DEFINITIONS, definitions);
    }
    message.0
}

fn path_item(item: &Value) -> Message {
    let mut message = Message::default();
    for (field, method) in [(2, "get"), (3, "put"), (4, "post"), (5, "delete"), (8, "patch")] {
        if item[method].is_object() {
            message.message(field, operation(&item[method]));
        }
    }
    parameters(&mut message, 9, item);
    message
}

fn operation(operation: &Value) -> Message {
    let mut message = Message::default();
    message.text(5, operation, "operationId");
    for (field, member) in [(6, "produces"), (7, "consumes")] {
        for media_type in list(operation, member).iter().filter_map(Value::as_str) {
            message.bytes(field, media_type.as_bytes());
        }
    }
    parameters(&mut message, 8, operation);
    message.extensions(13, operation);
    message
}

fn parameters(message: &mut Message, field: u64, of: &Value) {
    for parameter in list(of, "parameters") {
        let mut inner = Message::default();
        inner.flag(1, parameter["required"].as_bool().unwrap_or(false));
        inner.text(2, parameter, "in");
        inner.text(3, parameter, "description");
        inner.text(4, parameter, "name");
        let place = match parameter["in"].as_str() {
            Some("query") => 3,
            Some("path") => 4,
            // A body says nothing that a client of this form reads.
            _ => continue,
        };
        // After the name, a query parameter has one field more than a path parameter (whether it may be empty).
        inner.text(if place == 3 { 6 } else { 5 }, parameter, "type");
        message.message(field, inner.inside(place).inside(2).inside(1));
    }
}

pub(super) fn schema(schema_value: &Value) -> Message {
    let mut message = Message::default();
    message.text(field::REFERENCE, schema_value, "$ref");
    message.text(field::FORMAT, schema_value, "format");
    message.text(field::DESCRIPTION, schema_value, "description");
    if !schema_value["default"].is_null() {
        message.message(field::DEFAULT, any(&schema_value["default"]));
    }
    for name in list(schema_value, "required").iter().filter_map(Value::as_str) {
        message.bytes(field::REQUIRED, name.as_bytes());
    }
    match &schema_value["additionalProperties"] {
        Value::Null => {}
        Value::Bool(allowed) => {
            let mut item = Message::default();
            item.flag(2, *allowed);
            message.message(field::ADDITIONAL, item);
        }
        values => message.message(field::ADDITIONAL, schema(values).inside(1)),
    }
    if let Some(kind) = schema_value["type"].as_str() {
        message.message(field::TYPE, Message::of(1, kind.as_bytes()));
    }
    if schema_value["items"].is_object() {
        message.message(field::ITEMS, schema(&schema_value["items"]).inside(1));
    }
    if schema_value["properties"].is_object() {
        let mut properties = Message::default();
        for (name, property) in members(&schema_value["properties"]) {
            properties.named(1, name, schema(property));
        }
        message.message(field::PROPERTIES, properties);
    }
    message.extensions(field::EXTENSION, schema_value);
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    /// The first length-delimited field along a path of field numbers.
    fn at<'a>(mut bytes: &'a [u8], path: &[u64]) -> Option<&'a [u8]> {
        fn varint(bytes: &mut &[u8]) -> Option<u64> {
            let mut number = 0;
            for shift in (0..64).step_by(7) {
                let (&byte, rest) = bytes.split_first()?;
                *bytes = rest;
                number |= u64::from(byte & 0x7f) << shift;
                if byte < 0x80 {
                    return Some(number);
                }
            }
            None
        }
        let Some((wanted, rest)) = path.split_first() else { return Some(bytes) };
        while !bytes.is_empty() {
            let key = varint(&mut bytes)?;
            let length = varint(&mut bytes)? as usize;
            if key & 7 != 2 {
                continue;
            }
            let (body, after) = bytes.split_at_checked(length)?;
            if key >> 3 == *wanted {
                return at(body, rest);
            }
            bytes = after;
        }
        None
    }

    #[test]
    fn writes_fields_where_gnostic_reads_them() {
        let document = json!({
            "swagger": "2.0",
            "info": {"title": "t", "version": "v"},
            "paths": {"/p": {"patch": {
                "operationId": "patchP",
                "parameters": [{"in": "body", "name": "body"}, {"in": "query", "name": "fieldValidation", "type": "string"}],
                "x-kubernetes-group-version-kind": {"kind": "P"},
            }}},
            "definitions": {"A": {
                "type": "object",
                "required": ["b"],
                "properties": {"b": {"type": "array", "items": {"$ref": "#/definitions/B"}}},
                "x-k": [1],
            }},
        });
        let encoded = encode_part(&document);
        let found = |path: &[u64]| at(&encoded, path).map(String::from_utf8_lossy).unwrap_or_default().into_owned();
        assert_eq!((found(&[1]), found(&[2, 2])), ("2.0".into(), "v".into()));
        assert_eq!((found(&[8, 2, 1]), found(&[8, 2, 2, 8, 5])), ("/p".into(), "patchP".into()));
        assert_eq!(found(&[8, 2, 2, 8, 8, 1, 2, 3, 4]), "fieldValidation");
        assert_eq!(found(&[8, 2, 2, 8, 13, 2, 2]), "{\"kind\":\"P\"}");
        assert_eq!((found(&[9, 1, 1]), found(&[9, 1, 2, 22, 1])), ("A".into(), "object".into()));
        assert_eq!((found(&[9, 1, 2, 19]), found(&[9, 1, 2, 25, 1, 1])), ("b".into(), "b".into()));
        assert_eq!(found(&[9, 1, 2, 25, 1, 2, 23, 1, 1]), "#/definitions/B");
        assert_eq!((found(&[9, 1, 2, 31, 1]), found(&[9, 1, 2, 31, 2, 2])), ("x-k".into(), "[1]".into()));
    }
}
