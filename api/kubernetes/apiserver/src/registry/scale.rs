//! The `Scale` of an object, and the place of its replicas.

use kelson_tree::{Value, json};
use kelson_wire::kube::meta::LabelSelector;
use serde::Deserialize;

use super::Scale;
use crate::nesting::MAX_STORED;
use crate::object::selector_text;
use crate::status::{ApiResult, StatusError};

/// The scale of an object.
pub(crate) fn of(paths: &Scale, object: &Value, revision: i64) -> Value {
    let metadata = object.get("metadata");
    let part = |field: &str| metadata.and_then(|metadata| metadata.get(field)).cloned().unwrap_or(Value::Null);
    let count = |pointer: &str| object.pointer(pointer).and_then(Value::as_i64).unwrap_or(0);
    let selector = match object.pointer(&paths.selector) {
        Some(Value::String(text)) => text.clone(),
        // A ReplicationController has the labels themselves.
        Some(Value::Object(map)) if map.values().all(Value::is_string) => map
            .iter()
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
            .collect::<Vec<_>>()
            .join(",")
            .into(),
        Some(selector) => {
            LabelSelector::deserialize(selector).map(|one| selector_text(&one)).unwrap_or_default().into()
        }
        None => String::new().into(),
    };
    let mut scale = json!({
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": part("name"),
            "namespace": part("namespace"),
            "uid": part("uid"),
            "resourceVersion": revision.to_string(),
            "creationTimestamp": part("creationTimestamp"),
        },
        "spec": {"replicas": count(&paths.spec)},
        "status": {
            "replicas": count(&paths.status),
            "selector": selector,
        },
    });
    for part in ["metadata", "spec", "status"] {
        if let Some(members) = scale[part].as_object_mut() {
            members.retain(|_, value| !(value.is_null() || value == "" || (part == "spec" && value == 0)));
        }
    }
    scale
}

/// Writes the number of replicas at a JSON pointer.
///
/// # Errors
/// 400 if the object cannot have a value there.
pub(crate) fn set_replicas(object: &mut Value, pointer: &str, replicas: Value) -> ApiResult<()> {
    let why = "the specReplicasPath of the definition is too long, or leads through a value that is not an object";
    *place(object, pointer).ok_or_else(|| StatusError::bad_request(why))? = replicas;
    Ok(())
}

/// The value at a JSON pointer; missing objects on the way are created. `None` if it is too deep for a stored object.
pub(crate) fn place<'a>(object: &'a mut Value, pointer: &str) -> Option<&'a mut Value> {
    if pointer.matches('/').count() > MAX_STORED {
        return None;
    }
    pointer.split('/').skip(1).try_fold(object, |value, name| {
        if value.is_null() {
            *value = json!({});
        }
        let name = name.replace("~1", "/").replace("~0", "~");
        value.as_object_mut().map(|map| map.entry(name).or_insert(Value::Null))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_shows_replicas_and_the_selector() {
        let object = json!({
            "metadata": {"name": "web", "namespace": "default", "uid": "u"},
            "spec": {"replicas": 3, "selector": {"matchLabels": {"b": "2", "a": "1"},
                "matchExpressions": [{"key": "t", "operator": "In", "values": ["y", "x"]}]}},
            "status": {"replicas": 2},
        });
        let scale = of(&Scale::default(), &object, 9);
        assert_eq!(scale["status"]["selector"], "a=1,b=2,t in (x,y)");
        assert_eq!(scale["spec"]["replicas"], 3);
        assert_eq!(scale["metadata"]["resourceVersion"], "9");
    }
}
