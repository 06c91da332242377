//! Objects inside a custom resource (`x-kubernetes-embedded-resource`) need a type and valid metadata.

use kelson_tree::{Map, Value};

use crate::custom::schema::Schema;
use crate::validate::read::{list, text};
use crate::validate::{Errors, Path, format, meta};

/// Checks all embedded objects in a value, whose metadata has its normal form.
pub(crate) fn check_embedded(value: &Value, schema: &Schema, path: &Path<'_>, errors: &mut Errors) {
    if !schema.has_embedded || errors.is_full() {
        return;
    }
    if let Some(object) = value.as_object().filter(|_| schema.embedded) {
        check_resource(object, path, errors);
    }
    schema.for_each_child(value, path, |child, schema, path| check_embedded(child, schema, path, errors));
}

/// Checks the type and the metadata of one object. It needs no name.
pub(crate) fn check_resource(object: &Map, path: &Path<'_>, errors: &mut Errors) {
    for name in ["apiVersion", "kind"] {
        let path = path.field(name);
        match object.get(name) {
            None => errors.required(&path, ""),
            Some(Value::String(text)) if text.is_empty() => errors.invalid(&path, "", "must not be empty"),
            Some(Value::String(kind)) if name == "kind" => {
                let problems = format::dns_1035_label(&kind.to_lowercase());
                if !problems.is_empty() {
                    let detail = format!("may have mixed case, but should otherwise match: {}", problems.join(","));
                    errors.invalid(&path, kind.as_str(), detail);
                }
            }
            Some(Value::String(version)) if version.matches('/').count() > 1 => {
                errors.invalid(&path, version.as_str(), format!("unexpected GroupVersion string: {version}"));
            }
            Some(Value::String(_)) => {}
            Some(other) => errors.invalid(&path, other.clone(), "must be a string"),
        }
    }
    if let Some(mut metadata) = object.get("metadata").filter(|metadata| metadata.is_object()).cloned() {
        if text(&metadata, "name").is_empty() {
            metadata["name"] = "unnamed".into();
        }
        // Any prefix without a slash or percent sign can begin a path segment.
        if matches!(text(&metadata, "generateName"), "." | "..") {
            metadata["generateName"] = "".into();
        }
        let is_namespaced = !text(&metadata, "namespace").is_empty();
        meta::create(&metadata, is_namespaced, format::path_segment, &path.field("metadata"), errors);
        check_entries(&metadata, &path.field("metadata.managedFields"), errors);
    }
}

/// No field manager replaces the `managedFields` of an embedded object.
fn check_entries(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (at, entry) in list(metadata, "managedFields").iter().enumerate() {
        let operation = text(entry, "operation");
        let format = text(entry, "fieldsType");
        let path = path.index(at);
        if !matches!(operation, "Apply" | "Update") {
            errors.invalid(&path.field("operation"), operation, "must be `Apply` or `Update`");
        }
        if !matches!(format, "" | "FieldsV1") {
            errors.invalid(&path.field("fieldsType"), format, "must be `FieldsV1`");
        }
    }
}
