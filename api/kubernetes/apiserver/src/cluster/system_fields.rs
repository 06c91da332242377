//! The metadata that only the server gives a new object.

use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use crate::object::{metadata_mut, new_uid};
use crate::registry::{Generation, Resource};
use crate::status::ApiResult;

/// Stamps what the server gives a new object.
pub(crate) fn fill(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    clear(resource, namespace, value)?;
    stamp(resource, value)
}

/// Removes from a new object what only the server writes, and sets its namespace.
pub(crate) fn clear(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    for field in
        ["creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "resourceVersion", "selfLink", "uid"]
    {
        metadata.remove(field);
    }
    set_namespace(resource, namespace, value)
}

/// Gives an object the namespace of its request, or none if the resource has no namespaces.
pub(crate) fn set_namespace(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    if resource.namespaced {
        metadata.insert("namespace".into(), namespace.into());
    } else {
        metadata.remove("namespace");
    }
    Ok(())
}

/// Gives a new object its identity.
pub(crate) fn stamp(resource: &Resource, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    metadata.insert("uid".into(), new_uid().into());
    metadata.insert("creationTimestamp".into(), timestamp::now().into());
    if resource.generation != Generation::None {
        metadata.insert("generation".into(), json!(1));
    }
    Ok(())
}
