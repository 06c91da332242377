//! Small changes of decoded objects, of which the defaults and strategies of the kinds are made.

use kelson_tree::{Map, Value};

/// The text of a field; empty if it is absent or no string.
pub(crate) fn map_text<'a>(map: &'a Map, name: &str) -> &'a str {
    map.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The structure in a field, made if absent; `None` if something else is there.
pub(crate) fn child_mut<'a>(map: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    map.entry(name).or_insert_with(|| Value::Object(Map::new())).as_object_mut()
}

/// The structures in a list field.
pub(crate) fn items_mut<'a>(map: &'a mut Map, name: &str) -> impl Iterator<Item = &'a mut Map> {
    map.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

/// The structures in a list field for which `is_wanted` holds. Nothing is copied for the others.
pub(crate) fn wanted_items_mut<'a>(
    map: &'a mut Map,
    name: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> impl Iterator<Item = &'a mut Map> {
    let has_any = map.get(name).and_then(Value::as_array).is_some_and(|items| items.iter().any(&is_wanted));
    let items = if has_any { map.get_mut(name).and_then(Value::as_array_mut) } else { None };
    items.into_iter().flatten().filter(move |item| is_wanted(item)).filter_map(Value::as_object_mut)
}

/// Sets a field that is absent.
pub(crate) fn set_default(map: &mut Map, name: &str, value: impl Into<Value>) {
    if !map.contains_key(name) {
        map.insert(name.into(), value.into());
    }
}

/// Sets a number that is absent or 0.
pub(crate) fn set_if_zero(map: &mut Map, name: &str, value: i64) {
    if map.get(name).is_none_or(|number| *number == 0) {
        map.insert(name.into(), value.into());
    }
}

/// Gives a field the value that it has in another structure.
pub(crate) fn copy_field(to: &mut Map, from: &Value, name: &str) {
    match from.get(name) {
        Some(value) => drop(to.insert(name.into(), value.clone())),
        None => drop(to.remove(name)),
    }
}

/// Removes fields of `spec` whose feature is off, unless the old object has them.
pub(crate) fn drop_unused_in_spec(object: &mut Map, old: &Value, names: &[&str]) {
    if let Some(Value::Object(spec)) = object.get_mut("spec") {
        spec.retain(|name, _| !names.contains(&name.as_str()) || old["spec"].get(name).is_some());
    }
}

/// Counts a new generation if a member differs: for changes that the strategy is about to drop.
pub(crate) fn count_change(object: &mut Map, old: &Value, name: &str) {
    if object.get(name) != old.get(name)
        && let Some(metadata) = child_mut(object, "metadata")
    {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or_default();
        metadata.insert("generation".into(), generation.saturating_add(1).into());
    }
}

/// Removes annotations of an object or template, and their map if that leaves it empty.
pub(crate) fn remove_annotations(object: &mut Map, names: &[&str]) {
    let present = object.get("metadata").and_then(|metadata| metadata.get("annotations")?.as_object());
    if present.is_none_or(|present| !present.is_empty() && !names.iter().any(|name| present.contains_key(name))) {
        return;
    }
    let Some(Value::Object(metadata)) = object.get_mut("metadata") else { return };
    let Some(Value::Object(annotations)) = metadata.get_mut("annotations") else { return };
    names.iter().for_each(|name| drop(annotations.remove(*name)));
    if annotations.is_empty() {
        metadata.remove("annotations");
    }
}

pub(crate) fn status_of(object: &mut Value) -> Option<&mut Map> {
    object.get_mut("status")?.as_object_mut()
}

/// The members of `metadata` that [`keep_metadata`] does not restore, and that an update does not overwrite either.
const UNRESET_METADATA: [&str; 3] = ["deletionGracePeriodSeconds", "generateName", "uid"];

/// Gives members of `metadata` the values that they have in another object.
pub(crate) fn copy_metadata(object: &mut Value, from: &Value, names: &[&str]) {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        names.iter().for_each(|name| copy_field(metadata, &from["metadata"], name));
    }
}

/// Restores the labels, annotations, finalizers, owners and deletion time: for kinds whose `/status` ignores them.
pub(crate) fn keep_metadata(object: &mut Value, old: &Value) {
    copy_metadata(object, old, &["annotations", "deletionTimestamp", "finalizers", "labels", "ownerReferences"]);
}

/// [`keep_metadata`] for kinds whose `/status` ignores all metadata.
pub(crate) fn keep_all_metadata(object: &mut Value, old: &Value) {
    keep_metadata(object, old);
    copy_metadata(object, old, &UNRESET_METADATA);
}

/// Replaces an object with the old one, and returns it. The metadata that upstream's subresources do not reset stays as
/// written, so that validation refuses a change of its immutable fields.
pub(crate) fn restore(object: &mut Value, old: &Value) -> Value {
    let written = std::mem::replace(object, old.clone());
    copy_metadata(object, &written, &UNRESET_METADATA);
    written
}

/// [`restore`] except for one field of one member: for subresources that write only that field.
pub(crate) fn keep_all_but(object: &mut Value, old: &Value, member: &str, field: &str) {
    let written = restore(object, old).get_mut(member).and_then(|member| member.get_mut(field)).map(Value::take);
    if let Some(member) = object.as_object_mut().and_then(|object| child_mut(object, member)) {
        match written {
            Some(value) => drop(member.insert(field.into(), value)),
            None => drop(member.remove(field)),
        }
    }
}

/// Removes items of a list field, and the field if none is left.
pub(crate) fn remove_items(map: &mut Map, name: &str, mut is_removed: impl FnMut(&Value) -> bool) {
    let Some(Value::Array(items)) = map.get_mut(name) else { return };
    items.retain(|item| !is_removed(item));
    if items.is_empty() {
        map.remove(name);
    }
}
