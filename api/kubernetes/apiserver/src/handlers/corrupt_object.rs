//! The errors of a get or a list that meets a value which cannot be decrypted or decoded.
//!
//! With the gate `AllowUnsafeMalformedObjectDeletion` they name the objects for [`super::unsafe_delete`].

use bytes::Bytes;
use http::StatusCode;
use kelson_kinds::features::{self, Gate};
use kelson_wire::store::{ListOptions, Object, StoreError};

use crate::cache::Entry;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

/// Keys that the error of a list names, as in kube-apiserver.
const MAX_CAUSES: usize = 100;
const REMEDY: &str = "the value is damaged or encrypted; check the encryption keys, then restore or delete it";

/// Reads the target of a request. Unlike a get, a list also returns a value that cannot be decrypted.
pub(super) async fn read_any_value(request: &ApiRequest<'_>) -> Result<Option<Object>, StoreError> {
    let key = request.target.key();
    let listed = request.cluster.store.list(key.clone(), ListOptions { limit: 1, ..ListOptions::default() }).await?;
    Ok(listed.objects.into_iter().find(|object| object.key == key))
}

/// The error for a get that the store has failed.
pub(super) async fn failed_get(request: &ApiRequest<'_>, error: StoreError) -> StatusError {
    // The store also rejects reads of sound values, for example without a permission.
    if let StoreError::Rejected(why) = &error
        && is_enabled()
        && let Ok(Some(object)) = read_any_value(request).await
        && Entry::new(request.resource(), &object).is_none()
    {
        let why = format!("data from the storage is not transformable revision=0: {why}");
        return StatusError::internal(storage_error(&stored_key(request, &object.key), &why));
    }
    error.into()
}

/// The error for a get of a value that is no object.
pub(super) fn undecodable(request: &ApiRequest<'_>, object: &Object) -> StatusError {
    if !is_enabled() {
        return StatusError::undecodable(&request.cluster.stores.prefix, &object.key);
    }
    let why = format!("object not decodable revision={}: {REMEDY}", object.mod_revision);
    StatusError::internal(storage_error(&stored_key(request, &object.key), &why))
}

/// # Errors
/// 500 if a list has any such `keys`. The cache does not keep the reason for each, which a get reports.
pub(super) fn check_list<'a>(request: &ApiRequest<'_>, keys: impl Iterator<Item = &'a Bytes>) -> ApiResult<()> {
    let keys: Vec<_> = keys.take(MAX_CAUSES).map(|key| stored_key(request, key)).collect();
    let Some((first, others)) = keys.split_first() else { return Ok(()) };
    if !is_enabled() {
        let key = String::from_utf8_lossy(first);
        return Err(StatusError::internal(format!("unable to transform key {key:?}: {REMEDY}")));
    }

    let resource = request.resource();
    let more = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
    let mut message = format!("failed to read one or more {} from the storage", resource.qualified());
    if request.cluster.config.features.emulated_minor() >= 37 {
        message = format!("{message}: {}{more}", storage_error(first, REMEDY));
    }
    let mut error = StatusError::new(StatusCode::INTERNAL_SERVER_ERROR, "StorageReadError", message);
    for key in &keys {
        error = error.with_cause("UnexpectedServerResponse", storage_error(key, REMEDY), &String::from_utf8_lossy(key));
    }
    if keys.len() == MAX_CAUSES {
        error = error.with_cause("FieldValueTooMany", "too many errors, the list is truncated", "");
    }
    Err(error.about(&resource.group, &resource.plural, "list"))
}

/// The key as etcdctl needs it.
fn stored_key(request: &ApiRequest<'_>, key: &Bytes) -> Bytes {
    request.cluster.stores.prefix.stored(key.clone())
}

fn is_enabled() -> bool {
    features::enabled(Gate::AllowUnsafeMalformedObjectDeletion)
}

fn storage_error(key: &[u8], why: &str) -> String {
    let key = String::from_utf8_lossy(key);
    format!("StorageError: corrupt object, Code: 7, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: {why}")
}
