//! Pruning of custom resources, and the normal form of the metadata in them.

use kelson_tree::{Map, Value};

use super::schema::Schema;
use crate::schema;
use crate::validate::{self, DecodeError, FieldError, MAX_STRICT_ERRORS, Path, Reason};

/// Members of every object, which its schema need not have.
pub(crate) const OBJECT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Removes fields that the schema does not have, and null values that it does not allow. Returns a message for each
/// removed field.
///
/// # Errors
/// If metadata, or the type of an embedded object, has a value of the wrong type.
pub fn decode(object: &mut Value, schema: &Schema) -> Result<Vec<String>, DecodeError> {
    let mut messages = Vec::new();
    if let Some(metadata) = object.get_mut("metadata") {
        decode_metadata(metadata, &Path::ROOT, &mut messages)?;
    }
    let mut pruned = Vec::new();
    let mut embedded = Vec::new();
    prune(object, schema, true, &mut pruned);
    decode_embedded(object, schema, &Path::ROOT, &mut embedded).map_err(|error| DecodeError(error.to_string()))?;
    for mut more in [pruned, embedded] {
        more.sort_unstable();
        messages.append(&mut more);
    }
    messages.truncate(MAX_STRICT_ERRORS);
    Ok(messages)
}

/// Drops malformed fields, and gives a generation to an object without one. The field manager checks `managedFields`.
pub(super) fn repair_root_metadata(metadata: &mut Map) {
    let managed = metadata.remove_entry("managedFields");
    repair_metadata(metadata);
    metadata.entry("generation").or_insert(1.into());
    metadata.extend(managed);
}

/// Removes unknown fields and misplaced nulls; `unknown` gets a message for the former.
pub(crate) fn prune(value: &mut Value, schema: &Schema, is_resource: bool, unknown: &mut Vec<String>) {
    if schema.prunes {
        Pruner { unknown }.value(value, Some(schema), Place { is_resource, keeps_unknown: false }, &Path::ROOT);
    }
}

/// What a value inherits from the one around it.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    /// Whether it is the root of an object.
    pub is_resource: bool,
    /// Whether it is an element of a list that preserves unknown fields.
    pub keeps_unknown: bool,
}

/// What pruning does with a field of an object.
pub(super) enum FieldFate<'s> {
    /// It stays as it is.
    Kept,
    /// It stays, and is pruned by this schema. Without a schema, it loses all fields.
    Pruned(Option<&'s Schema>),
    Dropped,
}

impl Place {
    pub fn of_elements(self, list: Option<&Schema>) -> Place {
        let keeps_unknown = self.keeps_unknown || list.is_some_and(|list| list.preserve_unknown);
        Place { is_resource: false, keeps_unknown }
    }

    pub fn fate<'s>(self, object: Option<&'s Schema>, name: &str) -> FieldFate<'s> {
        let Some(object) = object else { return if self.keeps_unknown { FieldFate::Kept } else { FieldFate::Dropped } };
        match object.field(name) {
            _ if (self.is_resource || object.embedded) && OBJECT_FIELDS.contains(&name) => FieldFate::Kept,
            None if object.allows_additional.is_some() => FieldFate::Pruned(None),
            None if self.keeps_unknown || object.preserve_unknown => FieldFate::Kept,
            None => FieldFate::Dropped,
            field => FieldFate::Pruned(field),
        }
    }
}

struct Pruner<'u> {
    unknown: &'u mut Vec<String>,
}

impl Pruner<'_> {
    fn value(&mut self, value: &mut Value, schema: Option<&Schema>, place: Place, path: &Path<'_>) {
        match value {
            Value::Object(fields) => fields.retain(|name, value| {
                match place.fate(schema, name) {
                    FieldFate::Kept => {}
                    FieldFate::Pruned(field) => self.value(value, field, Place::default(), &path.field(name)),
                    FieldFate::Dropped => {
                        if self.unknown.len() < MAX_STRICT_ERRORS {
                            self.unknown.push(format!("unknown field \"{}\"", path.field(name)));
                        }
                        return false;
                    }
                }
                // A null that has a default is replaced later.
                let is_misplaced = |field: &Schema| !field.nullable && field.default.is_none();
                !(value.is_null() && schema.and_then(|schema| schema.field(name)).is_some_and(is_misplaced))
            }),
            Value::Array(elements) => {
                let items = schema.and_then(|schema| schema.items.as_deref());
                for (at, element) in elements.iter_mut().enumerate() {
                    self.value(element, items, place.of_elements(schema), &path.index(at));
                }
            }
            _ => {}
        }
    }
}

/// Brings the metadata of the object at `path` into its normal form.
fn decode_metadata(metadata: &mut Value, path: &Path<'_>, unknown: &mut Vec<String>) -> Result<(), DecodeError> {
    let Some(ty) = schema::structure("meta", "ObjectMeta") else { return Ok(()) };
    if metadata.is_null() {
        *metadata = Map::new().into();
    }
    for message in validate::decode(metadata, ty)? {
        if unknown.len() < MAX_STRICT_ERRORS {
            // The messages name fields from the structure on.
            unknown.push(message.replacen('"', &format!("\"{}.", path.field("metadata")), 1));
        }
    }
    Ok(())
}

/// Checks the types of `apiVersion` and `kind` of one object, and brings its metadata into the normal form.
///
/// # Errors
/// A value has the wrong type.
pub(crate) fn decode_resource(object: &mut Map, path: &Path<'_>, unknown: &mut Vec<String>) -> Result<(), FieldError> {
    for name in OBJECT_FIELDS {
        let Some(value) = object.get_mut(name).filter(|value| name == "metadata" || !value.is_string()) else {
            continue;
        };
        let written = value.clone();
        let detail = match name {
            "metadata" => decode_metadata(value, path, unknown).err().map(|error| error.0),
            _ => Some("must be a string".to_string()),
        };
        if let Some(detail) = detail {
            value.clone_from(&written);
            let field = path.field(name).to_string();
            return Err(FieldError { field, reason: Reason::Invalid, bad_value: Some(written.into()), detail });
        }
    }
    Ok(())
}

/// [`decode_resource`] for all embedded objects in a value.
///
/// # Errors
/// The first value of a wrong type.
pub(crate) fn decode_embedded(
    value: &mut Value,
    schema: &Schema,
    path: &Path<'_>,
    unknown: &mut Vec<String>,
) -> Result<(), FieldError> {
    match (value, &schema.items) {
        _ if !schema.has_embedded => {}
        (Value::Object(fields), _) => {
            if schema.embedded {
                decode_resource(fields, path, unknown)?;
            }
            for (name, value) in fields {
                if let Some(field) = schema.field(name) {
                    decode_embedded(value, field, &schema.path_of(name, path), unknown)?;
                }
            }
        }
        (Value::Array(elements), Some(items)) => {
            for (at, element) in elements.iter_mut().enumerate() {
                decode_embedded(element, items, &path.index(at), unknown)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Brings each field into its normal form, or drops it.
fn repair_metadata(metadata: &mut Map) {
    for field in std::mem::take(metadata) {
        let mut alone = Value::Object(Map::from_iter([field]));
        if let (Ok(()), Value::Object(decoded)) = (decode_metadata(&mut alone, &Path::ROOT, &mut Vec::new()), alone) {
            metadata.extend(decoded);
        }
    }
}

/// [`decode_resource`] that drops what is malformed.
pub(super) fn repair_resource(object: &mut Map) {
    object.retain(|name, value| value.is_string() || !matches!(name.as_str(), "apiVersion" | "kind"));
    match object.get_mut("metadata") {
        Some(Value::Object(metadata)) => repair_metadata(metadata),
        Some(metadata @ Value::Null) => *metadata = Map::new().into(),
        _ => {}
    }
}

/// [`repair_resource`] for all embedded objects in a value. What is stored must stay readable.
pub(super) fn repair_embedded(value: &mut Value, schema: &Schema) {
    match (value, &schema.items) {
        _ if !schema.has_embedded => {}
        (Value::Object(fields), _) => {
            if schema.embedded {
                repair_resource(fields);
            }
            for (name, value) in fields {
                if let Some(field) = schema.field(name) {
                    repair_embedded(value, field);
                }
            }
        }
        (Value::Array(elements), Some(items)) => elements.iter_mut().for_each(|one| repair_embedded(one, items)),
        _ => {}
    }
}
