//! Defaults of custom resources.

use kelson_tree::Value;

use super::decode::{repair_embedded, repair_resource};
use super::schema::Schema;

/// Bytes of JSON after which no more defaults are added. The object is then too large to be stored. Each element of a
/// list gets its own copy of a default.
const MAX_DEFAULT_BYTES: usize = 4 << 20;

/// Sets absent fields, and nulls that their schema does not allow, to their defaults, up to [`MAX_DEFAULT_BYTES`].
pub(super) fn apply_defaults(value: &mut Value, schema: &Schema) {
    add_defaults(value, schema, &mut 0);
}

fn add_defaults(value: &mut Value, schema: &Schema, added: &mut usize) {
    if !schema.has_defaults || *added > MAX_DEFAULT_BYTES {
        return;
    }
    let before = *added;
    if let Some(default) = schema.default.as_deref().filter(|_| value.is_null() && !schema.nullable) {
        *value = default.into();
        *added += value.text_length();
        repair_embedded(value, schema);
    }
    match (value, &schema.items) {
        (Value::Object(fields), _) => {
            for (name, default) in schema.properties.defaults() {
                if !fields.contains_key(name) {
                    let mut default = Value::from(default);
                    *added += name.len() + 3 + default.text_length();
                    if let Some(property) = schema.properties.get(name) {
                        repair_embedded(&mut default, property);
                    }
                    fields.insert(name.into(), default);
                }
            }
            for (name, value) in fields.iter_mut() {
                if let Some(field) = schema.field(name) {
                    add_defaults(value, field, added);
                }
            }
            // The definition may have defaults for fields that metadata lacks.
            if schema.embedded && *added > before {
                repair_resource(fields);
            }
        }
        (Value::Array(elements), Some(items)) => elements.iter_mut().for_each(|one| add_defaults(one, items, added)),
        _ => {}
    }
}
