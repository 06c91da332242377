//! Which clients have written the fields of an object, by its `managedFields`.

use serde_json::Value;

/// The managers of a field or of anything below it. `field` is a JSON pointer into `fieldsV1`, such as `/f:spec`.
pub fn managers<'a>(object: &'a Value, field: &'a str) -> impl Iterator<Item = &'a str> {
    let entries = object.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten();
    entries.filter_map(move |entry| {
        entry.get("fieldsV1")?.pointer(field)?;
        entry.get("manager")?.as_str()
    })
}

/// Whether another client than the add-ons has set a field.
pub fn is_edited(object: &Value, field: &str) -> bool {
    managers(object, field).any(|manager| !["kelson-addons", "kelson-manifests"].contains(&manager))
}
