//! Empty lists in fields that Go always writes. kube-apiserver stores protobuf, which has no empty list, so they are
//! null when the object is read. Decoding keeps them, because the manager of a request gets such a field.

use std::sync::LazyLock;

use serde_json::Value;

use crate::schema::{self, Field, Shape, Type};
use crate::versions::RELEASES;

/// For each structure, the positions of the fields that are such a list or map, or have one below them.
static WALKED: LazyLock<Vec<Vec<usize>>> = LazyLock::new(|| {
    let mut walked: Vec<Vec<usize>> = vec![Vec::new(); schema::types().len()];
    loop {
        let leads_to_one =
            |field: &Field| is_kept(field) || field.shape.held().is_some_and(|at| !walked[at].is_empty());
        let positions = |ty: &Type| (0..ty.fields.len()).filter(|at| leads_to_one(&ty.fields[*at])).collect();
        let next: Vec<Vec<usize>> = schema::types().iter().map(positions).collect();
        if next == walked {
            return walked;
        }
        walked = next;
    }
});

/// Whether some version always writes this list or map.
fn is_kept(field: &Field) -> bool {
    matches!(field.shape, Shape::List(_) | Shape::Map(_)) && RELEASES.iter().any(|(minor, _)| field.is_kept_in(*minor))
}

/// Removes the empty lists and maps that `old` lacks, so that the rules of an update see no change in them.
pub(super) fn remove_unchanged(object: &mut Value, old: &Value, ty: &Type) {
    remove(object, old, ty, |_, before| before.is_null());
}

/// Removes the empty lists and maps of a valid object, except those that `old` has: earlier releases stored them, also
/// in immutable fields. `old` is null for a new object.
pub fn remove_empty(object: &mut Value, old: &Value, ty: &Type) {
    remove(object, old, ty, |empty, before| empty != before);
}

/// Whether an empty value goes, given the old one.
type Goes = fn(&Value, &Value) -> bool;

fn remove(object: &mut Value, old: &Value, ty: &Type, goes: Goes) {
    let Value::Object(members) = object else { return };
    for field in WALKED[ty.index].iter().map(|at| &ty.fields[*at]) {
        let Some(value) = members.get_mut(field.name) else { continue };
        let before = &old[field.name];
        let is_empty =
            value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(|map| map.is_empty());
        if is_empty && is_kept(field) && goes(value, before) {
            members.remove(field.name);
        } else {
            remove_below(value, before, &field.shape, goes);
        }
    }
}

fn remove_below(value: &mut Value, old: &Value, shape: &Shape, goes: Goes) {
    match (shape, value) {
        (Shape::List(item), Value::Array(values)) => {
            values.iter_mut().enumerate().for_each(|(at, value)| remove_below(value, &old[at], item, goes));
        }
        (Shape::Map(item), Value::Object(values)) => {
            values.iter_mut().for_each(|(key, value)| remove_below(value, &old[key], item, goes));
        }
        (shape, value) => shape.structure().into_iter().for_each(|ty| remove(value, old, ty, goes)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_empty_list_stays_only_where_the_stored_object_has_it() {
        let ty = schema::kind("", "v1", "Pod").unwrap();
        let pod = |projected: Value| json!({"spec": {"volumes": [{"name": "a", "projected": projected}]}});
        let with = pod(json!({"sources": []}));
        let without = pod(json!({}));
        for (old, expected) in [(&Value::Null, &without), (&without, &without), (&with, &with)] {
            let mut written = with.clone();
            remove_empty(&mut written, old, ty);
            assert_eq!(&written, expected);
        }
    }
}
