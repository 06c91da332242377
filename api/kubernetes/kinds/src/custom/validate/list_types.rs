//! Elements of sets and map lists must be unique.

use std::collections::HashMap;

use kelson_tree::Value;

use crate::custom::schema::{ListType, Schema};
use crate::validate::{Errors, Path};

/// Checks all lists in a value.
pub(crate) fn check_list_types(value: &Value, schema: &Schema, path: &Path<'_>, errors: &mut Errors) {
    if !schema.has_unique_lists || errors.is_full() {
        return;
    }
    if let Value::Array(elements) = value {
        check_list(elements, &schema.list, path, errors);
    }
    schema.for_each_child(value, path, |child, schema, path| check_list_types(child, schema, path, errors));
}

/// Reports the second occurrence of each value or key.
fn check_list(elements: &[Value], list: &ListType, path: &Path<'_>, errors: &mut Errors) {
    let keys = match list {
        ListType::Atomic => return,
        ListType::Set => None,
        ListType::Map(keys) => Some(keys),
    };
    if keys.is_some()
        && let Some(at) = elements.iter().position(|element| !element.is_object() && !element.is_null())
    {
        let detail = "must be an object for an array of list-type map";
        return errors.invalid(&path.index(at), elements[at].clone(), detail);
    }
    let mut counts: HashMap<Vec<(&str, &Value)>, usize> = HashMap::with_capacity(elements.len());
    for (at, element) in elements.iter().enumerate() {
        let identity = || match (keys, element) {
            (None, _) => vec![("", element)],
            (Some(keys), Value::Object(fields)) => {
                keys.iter().filter_map(|key| Some((key.as_str(), fields.get(key)?))).collect()
            }
            (Some(_), _) => Vec::new(),
        };
        let count = counts.entry(identity()).or_default();
        *count += 1;
        if *count == 2 {
            let fields = identity().into_iter().map(|(key, value)| (key.to_string(), value.clone()));
            errors.duplicate(&path.index(at), if keys.is_some() { fields.collect() } else { element.clone() });
        }
    }
}
