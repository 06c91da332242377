//! Updates of an object under a guard on its revision.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kelson_wire::store::{Object, Written};
use serde_json::Value;

use super::metadata_repair;
use super::prepare_update::{check_preconditions, completes_deletion, prepare_update, restore_fixed};
use crate::admission::{self, Attributes, Operation};
use crate::auth::rbac::escalation;
use crate::cluster::{CurrentObject, EntriesTest, MemberPath, WriteResult, serialize_apart};
use crate::fast_path::FastPath;
use crate::fast_path::managed_fields::{self, differ_by_times};
use crate::field_manager;
use crate::kinds;
use crate::object::metadata_mut;
use crate::registry::{ObjectType, Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};
use crate::{protobuf, validate};

/// Attempts of one update at most. Each lost attempt is the success of another writer, and the deadline of the request
/// usually comes first.
const MAX_ATTEMPTS: u64 = 2_000;
/// Attempts that follow each other without a pause.
const IMMEDIATE_ATTEMPTS: u64 = 4;
/// The longest pause before an attempt, in milliseconds. Random pauses keep many writers of one object from repeating
/// their work in each round.
const MAX_PAUSE_MILLIS: u64 = 50;

/// A trait object, so that an update is compiled once.
type Change<'a> = &'a mut (dyn FnMut(&CurrentObject) -> ApiResult<Value> + Send);

/// Updates an object, and retries after conflicts.
///
/// `change` makes the new object from the current one. It runs again after each conflict. A resource version in the
/// new object is a precondition.
///
/// # Errors
/// 404, 409, or what `change`, admission and validation refuse.
pub(crate) async fn guaranteed_update(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    change: Change<'_>,
) -> ApiResult<WriteResult> {
    update(request, subresource, None, &|_| false, &[], change).await
}

/// [`guaranteed_update`] for a replacement or a patch. If the new object names a `version`, `change` runs once.
///
/// `managedFields` stay text if `keeps_entries` says that the request does not change them, and nothing else needs
/// their tree. `change` then returns an object without entries, in the stored version and with its defaults. In
/// the first attempt, the `unread` members may stay text too.
///
/// # Errors
/// As above.
pub(super) async fn recorded_update(
    request: &ApiRequest<'_>,
    version: Option<&str>,
    keeps_entries: EntriesTest<'_>,
    unread: &[MemberPath],
    change: Change<'_>,
) -> ApiResult<WriteResult> {
    let is_stored = request.target.served.is_stored();
    let stays_text =
        |entries: &str| is_stored && managed_fields::stay_text(request, Operation::Update) && keeps_entries(entries);
    update(request, request.target.subresource, version, &stays_text, unread, change).await
}

/// Begins with the object of the watch cache, if there is one. Its revision guards the write. Any other outcome counts
/// only if the store still has the same revision.
async fn update(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    version: Option<&str>,
    stays_text: EntriesTest<'_>,
    unread: &[MemberPath],
    change: Change<'_>,
) -> ApiResult<WriteResult> {
    let target = &request.target;
    let cluster = request.cluster;
    let resource = &**target.resource();
    let wanted = version.map(|version| version.parse().unwrap_or(0));
    let cached = CurrentObject::cached(&target.served.storage, &target.key(), wanted, stays_text, unread);
    let mut is_cached = cached.is_some();
    let mut current = match cached {
        Some(cached) => cached,
        None => {
            let stored = cluster.store.get(target.key()).await?.object;
            let stored = stored.ok_or_else(|| StatusError::not_found(resource, &target.name))?;
            CurrentObject::parse_apart(resource, stored, stays_text)?
        }
    };
    for number in 1..=MAX_ATTEMPTS {
        let outcome = attempt(request, subresource, &mut current, &mut *change).await;
        let settled = match outcome {
            Ok(Outcome::Written(result)) => return Ok(result),
            Ok(Outcome::Conflict(now)) => Err(now),
            Ok(Outcome::Unwritten(result)) => Ok(Ok(result)),
            // The write may have taken place, and must not be repeated on its own result.
            Err(error) if error.code() == http::StatusCode::SERVICE_UNAVAILABLE => return Err(error),
            // A refusal can quote the object.
            Err(error) if !current.unread.is_empty() && error.code().is_client_error() => {
                current = CurrentObject::parse_apart(resource, current.object, stays_text)?;
                continue;
            }
            Err(error) => Ok(Err(error)),
        };
        let mut now = match settled {
            Ok(result) if !is_cached => return result,
            Ok(result) => {
                let now = cluster.store.get(current.object.key.clone()).await?.object;
                if now.as_ref().is_some_and(|now| now.mod_revision == current.object.mod_revision) {
                    return result;
                }
                now
            }
            Err(conflict) => conflict,
        };
        if number >= IMMEDIATE_ATTEMPTS {
            let pause = rand::random_range(0..=MAX_PAUSE_MILLIS.min(2 * number));
            tokio::time::sleep(Duration::from_millis(pause)).await;
            now = cluster.store.get(current.object.key.clone()).await?.object;
        }
        let now = now.ok_or_else(|| StatusError::not_found(resource, &target.name))?;
        if version.is_some() {
            return Err(StatusError::modified(resource, &target.name));
        }
        (current, is_cached) = (CurrentObject::parse_apart(resource, now, stays_text)?, false);
    }
    Err(StatusError::modified(resource, &target.name))
}

enum Outcome {
    Written(WriteResult),
    /// There was nothing to write, or the request is a dry run.
    Unwritten(WriteResult),
    /// The store has another revision, or no object.
    Conflict(Option<Object>),
}

/// Makes the new object and writes it if the store still has the current one, whose tree it may drop.
async fn attempt(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    current: &mut CurrentObject,
    change: Change<'_>,
) -> ApiResult<Outcome> {
    let cluster = request.cluster;
    let resource = &**request.target.resource();
    let dry_run = request.query.dry_run()?;
    let revision = current.object.mod_revision;
    let mut new = change(current)?;
    if !current.unread.is_empty() {
        request.fast_paths.count(FastPath::Members);
        current.unread.remove_from(&mut new);
    }
    let stored_entries = current.entries.as_deref();
    let recorded = |stored| managed_fields::record(request, Some(stored), Some(&current.value), &new);
    let mut entries = stored_entries.and_then(recorded);
    check_preconditions(request, subresource, current, &mut new)?;
    let mut attributes = Attributes::existing(request, Operation::Update, (&current.value, revision), dry_run);
    attributes.subresource = subresource;
    attributes.is_partial = stored_entries.is_some();
    // What a binding changes was admitted as a `Binding`.
    let is_admitted = subresource == Some(Subresource::Binding);
    if !is_admitted {
        metadata_repair::mutate(&mut attributes, &mut new).await?;
    }
    restore_fixed(resource, subresource, &current.value, &mut new)?;
    let claims = kinds::claim(request, &mut new, Some(&current.value), dry_run).await?;
    let checked = async {
        check(request, subresource, current, &mut new).await?;
        if is_admitted { Ok(()) } else { admission::validate(&attributes, &new).await }
    };
    if let Err(refusal) = checked.await {
        claims.undo(cluster).await;
        return Err(refusal);
    }
    let ending = completes_deletion(resource, &current.value, &new);
    if let (Some(stored), Some(written)) = (stored_entries, &mut entries)
        && written != stored
        && new == current.value
        && differ_by_times(stored, written)
    {
        stored.clone_into(written);
    }
    drop(attributes);
    let text = text_of(request, current, &new, entries.as_deref(), ending);
    if text.is_ok() && !kinds::is_read_after_write(resource) {
        (new, current.value) = (Value::Null, Value::Null);
    }
    let mut outcome = write(request, &current.object, text.clone(), ending).await;
    if let Err(failure) = &outcome {
        metadata_repair::restore_tree(&mut new, &text, entries.as_deref());
        if metadata_repair::shrink(request, failure, &mut new, &mut entries) {
            outcome = write(request, &current.object, text_of(request, current, &new, None, ending), ending).await;
        }
    }
    // After an error, whether the write took place may be unknown: its claims stay until they prove abandoned.
    let outcome = outcome?;
    match outcome {
        Outcome::Written(_) => {
            if let Some(after_write) = kinds::hooks(resource).after_write {
                after_write(request, &new, &current.value);
            }
            claims.keep(cluster, &current.value, if ending { None } else { Some(&new) }).await;
        }
        Outcome::Unwritten(_) | Outcome::Conflict(_) => claims.undo(cluster).await,
    }
    Ok(outcome)
}

/// Brings a changed object into its final form and checks it.
async fn check(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    current: &CurrentObject,
    new: &mut Value,
) -> ApiResult<()> {
    let resource = &**request.resource();
    let old = &current.value;
    kinds::check_event(request, new, Some(old))?;
    request.notes.warn_all(prepare_update(resource, subresource, old, new)?);
    kinds::check_empty_data(request, new, old)?;
    let has_empty_collection = request.notes.has_empty_collection.load(Ordering::Relaxed);
    if has_empty_collection && resource.strategy.counts_empty_collections {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or_default();
        metadata_mut(new)?.insert("generation".into(), generation.saturating_add(1).into());
    }
    escalation::check(request, Some(old), new).await?;
    (kinds::hooks(resource).after_update)(request, new, old);
    if subresource == Some(Subresource::Status) {
        strategy::check_status(resource, old, new)?;
    }
    match (subresource, &resource.object) {
        (None, _) => request.notes.warn_all(strategy::warnings(resource, new, Some(old))),
        (Some(written), ObjectType::BuiltIn(ty)) => {
            request.notes.warn_all(validate::subresource_warnings(new, old, ty, written));
        }
        (Some(_), ObjectType::Custom(_)) => {}
    }
    field_manager::keep_times(old, new);
    current.check_depth(new)
}

/// The text of the final form of an object.
fn text_of(
    request: &ApiRequest<'_>,
    current: &CurrentObject,
    new: &Value,
    entries: Option<&str>,
    ending: bool,
) -> ApiResult<Bytes> {
    if ending && request.resource().codec.is_some() {
        // Nothing is stored, so the object stays in the version of the request.
        return Ok(serde_json::to_vec(new).map_err(StatusError::internal)?.into());
    }
    let limit = request.cluster.config.max_body;
    let text = serialize_apart(new, entries, request.resource(), limit)?;
    if current.unread.is_empty() {
        return Ok(text);
    }
    // After a refusal the update is repeated on the whole object.
    let whole = current.unread.put_back(&text).filter(|whole| whole.len() <= limit);
    whole.map(Bytes::from).ok_or_else(|| StatusError::bad_request("the patch needs the whole object"))
}

/// Stores the result of [`text_of`], or removes the object if `ending` is set.
async fn write(request: &ApiRequest<'_>, old: &Object, text: ApiResult<Bytes>, ending: bool) -> ApiResult<Outcome> {
    let cluster = request.cluster;
    let bytes = text?;
    let stored = cluster.stored_form(request.resource(), &bytes);
    // An old object from the watch cache is always JSON. One from the store may have another program's encoding.
    let is_same = || protobuf::stored_json(&old.value).is_ok_and(|old| old == bytes);
    let is_unwritten = request.query.dry_run()?
        || (!ending
            && is_same()
            && !cluster.stores.is_stale(&old.key).await?
            && !Box::pin(cluster.has_outdated_version(request.resource(), &old.key, &stored)).await?);
    if is_unwritten {
        return Ok(Outcome::Unwritten(WriteResult { bytes, revision: old.mod_revision, is_removed: ending }));
    }
    let written = if ending {
        cluster.store.try_delete(old.key.clone(), old.mod_revision).await?
    } else {
        let lease = cluster.lease_for(request.resource(), old.lease).await?;
        cluster.store.try_put(old.key.clone(), stored, old.mod_revision, lease).await?
    };
    Ok(match written {
        Written::Done { revision } => Outcome::Written(WriteResult { bytes, revision, is_removed: ending }),
        Written::Conflict { current: now, .. } => Outcome::Conflict(now),
    })
}
