//! Finds the old value that belongs to a new one. An update may keep the errors of values that it leaves unchanged
//! ("Validation ratcheting" of the Kubernetes documentation).

use std::collections::HashMap;

use kelson_tree::Value;

use super::schema::{ListType, Schema};

/// The elements of an old list by their keys. Only the elements of a map list have an identity.
pub(crate) struct OldElements<'a> {
    keys: &'a [String],
    elements: HashMap<Vec<&'a Value>, &'a Value>,
}

/// The keys of an element. `None` if one is absent or no scalar.
fn identity<'v>(element: &'v Value, keys: &[String]) -> Option<Vec<&'v Value>> {
    let is_scalar = |key: &&Value| key.is_string() || key.is_number() || key.is_boolean();
    keys.iter().map(|key| element.get(key).filter(is_scalar)).collect()
}

impl<'a> OldElements<'a> {
    /// Of elements with equal keys the first one counts.
    pub fn new(old: Option<&'a Value>, list: &'a Schema) -> OldElements<'a> {
        let keys: &[String] = if let ListType::Map(keys) = &list.list { keys } else { &[] };
        let elements = old.and_then(Value::as_array).filter(|_| !keys.is_empty()).into_iter().flatten();
        let elements = elements.rev().filter_map(|element| Some((identity(element, keys)?, element))).collect();
        OldElements { keys, elements }
    }

    /// The old element with the keys of a new one.
    pub fn get(&self, element: &'a Value) -> Option<&'a Value> {
        if self.elements.is_empty() {
            return None;
        }
        self.elements.get(&identity(element, self.keys)?).copied()
    }
}

/// Whether a value is its old one. The order of a map list does not count. An object with a field that its schema lacks
/// always counts as changed, as in kube-apiserver.
pub(crate) fn is_unchanged(new: &Value, old: &Value, schema: &Schema) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            new.len() == old.len()
                && new.iter().all(|(name, new)| {
                    old.get(name).zip(schema.field(name)).is_some_and(|(old, field)| is_unchanged(new, old, field))
                })
        }
        (Value::Array(elements), Value::Array(before)) if matches!(schema.list, ListType::Map(_)) => {
            let old = OldElements::new(Some(old), schema);
            let items = schema.items.as_deref();
            elements.len() == before.len()
                && elements
                    .iter()
                    .all(|new| old.get(new).zip(items).is_some_and(|(old, items)| is_unchanged(new, old, items)))
        }
        _ => new == old,
    }
}
