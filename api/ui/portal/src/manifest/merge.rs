//! Three-way merge of an edited object: only what the user changed is sent.

use serde_json::{Map, Value};

/// RFC 7386 merge patch that turns `base` into `edited`. `None` if they are equal.
pub fn patch(base: &Value, edited: &Value) -> Option<Value> {
    let (Value::Object(before), Value::Object(after)) = (base, edited) else {
        return (base != edited).then(|| edited.clone());
    };
    let mut changes = Map::new();
    for (name, value) in after {
        let change = before.get(name).map_or_else(|| Some(value.clone()), |old| patch(old, value));
        changes.extend(change.map(|change| (name.clone(), change)));
    }
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        changes.insert(name.clone(), Value::Null);
    }
    (!changes.is_empty()).then_some(Value::Object(changes))
}

/// Fields that `patch` changes and that are not any more what they were in `base`, as dotted paths.
pub fn conflicts(base: &Value, current: &Value, patch: &Value) -> Vec<String> {
    let mut found = Vec::new();
    collect(base, current, patch, "", &mut found);
    found
}

fn collect(base: &Value, current: &Value, patch: &Value, path: &str, found: &mut Vec<String>) {
    match patch {
        Value::Object(changes) if base.is_object() && current.is_object() => {
            for (name, change) in changes {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                collect(&base[name], &current[name], change, &path, found);
            }
        }
        // Both made the same change.
        _ if current == patch => {}
        _ if base != current => found.push(path.into()),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_difference_is_sent() {
        let base = json!({"a": 1, "b": {"c": [1, 2], "d": "x"}, "gone": true});
        let edited = json!({"a": 1, "b": {"c": [1], "d": "x", "new": {}}});
        assert_eq!(patch(&base, &edited), Some(json!({"b": {"c": [1], "new": {}}, "gone": null})));
        assert_eq!(patch(&base, &base), None);
    }

    #[test]
    fn a_change_by_another_user_is_a_conflict_only_in_the_same_field() {
        let base = json!({"spec": {"replicas": 1, "image": "a"}});
        let patch = json!({"spec": {"image": "b"}});
        let conflicts = |current: Value| conflicts(&base, &current, &patch);
        assert!(conflicts(json!({"spec": {"replicas": 9, "image": "a"}})).is_empty());
        assert!(conflicts(json!({"spec": {"replicas": 9, "image": "b"}})).is_empty());
        assert_eq!(conflicts(json!({"spec": {"replicas": 1, "image": "c"}})), ["spec.image"]);
        assert_eq!(conflicts(json!({"spec": {"replicas": 1}})), ["spec.image"]);
    }
}
