//! Merge patch, RFC 7386.

use kelson_tree::{Map, Value};

use super::PatchError;

/// Applies a merge patch: maps merge, `null` deletes, everything else replaces. Unlike RFC 7386, Kubernetes
/// also drops the null members of maps within a new list.
///
/// # Errors
/// If the patch is no object or array.
pub fn merge(mut object: Value, patch: Value) -> Result<Value, PatchError> {
    match patch {
        Value::Object(patch) => {
            apply(&mut object, patch);
            Ok(object)
        }
        Value::Array(_) => Ok(patch),
        _ => Err(PatchError::BadRequest("Invalid JSON Patch".to_owned())),
    }
}

fn apply(target: &mut Value, patch: Map) {
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let Value::Object(map) = target else { return };
    for (key, value) in patch {
        match value {
            Value::Null => {
                map.remove(&key);
            }
            Value::Object(patch) => apply(map.entry(key).or_insert(Value::Null), patch),
            mut value => {
                if !map.get(&key).is_some_and(Value::is_object) {
                    remove_nulls(&mut value);
                }
                map.insert(key, value);
            }
        }
    }
}

/// Removes the members that are null, at all levels.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(members) => members.retain(|_, member| {
            remove_nulls(member);
            !member.is_null()
        }),
        Value::Array(elements) => elements.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
