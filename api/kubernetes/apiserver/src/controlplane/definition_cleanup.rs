//! Deletes the objects of a deleted CustomResourceDefinition, and then its finalizer.

use std::time::Duration;

use http::StatusCode;
use kelson_kinds::custom::status;
use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;

use super::served_definition::{ServedDefinition, has_builtin_keys};
use crate::cache::Entry;
use crate::cluster::CurrentObject;
use crate::kinds::custom_resource_definition::CLEANUP;
use crate::object::{has_finalizers, list_at, metadata_mut, metadata_text};
use crate::registry::Storage;
use crate::request::DeleteOptions;
use crate::server::ServerState;
use crate::status::ApiResult;
use crate::{handlers, json_scan};

/// How long a definition that other finalizers keep is `Terminating` at least, so that clients which poll see it.
const LEAST_TERMINATION: Duration = Duration::from_secs(2);

/// Whether a definition is deleted and waits for the deletion of its objects.
pub(super) fn has_cleanup_finalizer(definition: &Value) -> bool {
    !metadata_text(definition, "deletionTimestamp").is_empty()
        && list_at(definition, "/metadata/finalizers").iter().any(|name| name == CLEANUP)
}

/// One round for a definition. `served` is `None` if it was never established.
pub(super) async fn run(gateway: &ServerState, definition: &Entry, served: Option<&ServedDefinition>) -> ApiResult<()> {
    let Some(served) = served else {
        return finish(gateway, definition, "NeverEstablished", "resource was never established").await;
    };
    let Storage { resource, cache, .. } = &*served.storage;
    if has_builtin_keys(gateway, resource) {
        let message = "instances overlap with built-in resources in storage";
        return finish(gateway, definition, "OverlappingBuiltInResource", message).await;
    }
    cache.wait_current(&*gateway.cluster.store).await?;
    let snapshot = cache.snapshot(resource.prefix("").as_bytes(), b"", 0);
    if let Some(key) = snapshot.undecodable.first() {
        return Err(cache.decode_error(key));
    }
    if snapshot.entries.is_empty() {
        return finish(gateway, definition, "InstanceDeletionCompleted", "removed all instances").await;
    }
    // The others wait for their finalizers, unless no client could remove those.
    let has_member = |object: &Entry, name| json_scan::path(&object.object_bytes(), &["metadata", name]).is_some();
    let mut objects = snapshot.entries;
    let is_waiting = |object: &Entry| has_member(object, "deletionTimestamp") && has_member(object, "finalizers");
    objects.retain(|object| served.is_unreachable || !is_waiting(object));
    if objects.is_empty() || load(gateway, definition).await?.is_none() {
        return Ok(());
    }
    let options = DeleteOptions::default();
    for object in &objects {
        if served.is_unreachable {
            gateway.cluster.store.delete(object.key.clone(), object.revision).await?;
            continue;
        }
        let named = (&**resource, object.namespace(), object.name());
        let deleted = handlers::delete_object(&gateway.cluster, named, &options, false, None).await;
        if let Err(error) = deleted
            && error.code() != StatusCode::NOT_FOUND
        {
            return Err(error);
        }
    }
    Ok(())
}

/// The definition as the store has it. `None` if it is gone, or another one has its name, which the cache may not know.
async fn load(gateway: &ServerState, definition: &Entry) -> ApiResult<Option<CurrentObject>> {
    let Some(stored) = gateway.cluster.store.get(definition.key.clone()).await?.object else { return Ok(None) };
    let current = CurrentObject::parse(&gateway.cluster, &gateway.cluster.core.definitions.storage.resource, stored)?;
    let text = definition.object_bytes();
    let uid = json_scan::path(&text, &["metadata", "uid"]).and_then(|range| json_scan::scalar(&text[range]));
    Ok((metadata_text(&current.value, "uid") == uid.unwrap_or_default()).then_some(current))
}

/// Removes the finalizer, and the definition if it has no other one. After a conflict the next round tries again.
async fn finish(gateway: &ServerState, definition: &Entry, reason: &str, message: &str) -> ApiResult<()> {
    let Some(CurrentObject { object, mut value, .. }) = load(gateway, definition).await? else { return Ok(()) };
    let metadata = metadata_mut(&mut value)?;
    let Some(Value::Array(finalizers)) = metadata.get_mut("finalizers") else { return Ok(()) };
    finalizers.retain(|name| name != CLEANUP);
    if has_finalizers(&value) {
        let deleted = timestamp::parse(metadata_text(&value, "deletionTimestamp"));
        let age = deleted.and_then(|at| clock::now().duration_since(at).ok());
        if age.is_some_and(|age| age < LEAST_TERMINATION) {
            return Ok(());
        }
        status::set_condition(&mut value, "Terminating", false, reason, message);
        gateway.cluster.store.put(object.key, value.to_bytes().into(), object.mod_revision, 0).await?;
    } else {
        gateway.cluster.store.delete(object.key, object.mod_revision).await?;
    }
    Ok(())
}
