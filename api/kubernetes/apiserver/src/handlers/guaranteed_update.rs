//! Updates of an object under a guard on its revision.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kelson_kinds::validate;
use kelson_tree::Value;
use kelson_wire::store::{Object, Written};

use super::metadata_repair;
use super::prepare_update::{check_preconditions, completes_deletion, prepare_update, restore_fixed};
use crate::admission::{self, Attributes, Operation};
use crate::auth::rbac::escalation;
use crate::cluster::{CurrentObject, Encoded, WriteResult, serialize};
use crate::field_manager;
use crate::kinds;
use crate::object::metadata_mut;
use crate::registry::{ObjectType, Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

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
    conditional_update(request, subresource, None, change).await
}

/// [`guaranteed_update`] whose new object may name a `version`. `change` then runs once.
///
/// It begins with the object of the watch cache, if there is one, whose revision guards the write. Any other outcome
/// counts only if the store still has the same revision.
///
/// # Errors
/// As above.
pub(super) async fn conditional_update(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    version: Option<&str>,
    change: Change<'_>,
) -> ApiResult<WriteResult> {
    let target = &request.target;
    let cluster = request.cluster;
    let resource = &**target.resource();
    let wanted = version.map(|version| version.parse().unwrap_or(0));
    let cached = CurrentObject::cached(cluster, &target.served.storage, &target.key(), wanted);
    let mut is_cached = cached.is_some();
    let mut current = match cached {
        Some(cached) => cached,
        None => {
            let stored = cluster.store.get(target.key()).await?.object;
            let stored = stored.ok_or_else(|| StatusError::not_found(resource, &target.name))?;
            CurrentObject::parse(cluster, resource, stored)?
        }
    };
    for number in 1..=MAX_ATTEMPTS {
        let outcome = attempt(request, subresource, &current, &mut *change).await;
        let settled = match outcome {
            Ok(Outcome::Written(result)) => return Ok(result),
            Ok(Outcome::Conflict(now)) => Err(now),
            Ok(Outcome::Unwritten(result)) => Ok(Ok(result)),
            // The write may have taken place, and must not be repeated on its own result.
            Err(error) if error.code() == http::StatusCode::SERVICE_UNAVAILABLE => return Err(error),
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
        (current, is_cached) = (CurrentObject::parse(cluster, resource, now)?, false);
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

/// Makes the new object and writes it if the store still has the current one.
async fn attempt(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    current: &CurrentObject,
    change: Change<'_>,
) -> ApiResult<Outcome> {
    let cluster = request.cluster;
    let resource = &**request.target.resource();
    let dry_run = request.query.dry_run()?;
    let revision = current.object.mod_revision;
    let mut new = change(current)?;
    check_preconditions(request, subresource, current, &mut new)?;
    let mut attributes = Attributes::existing(request, Operation::Update, (&current.value, revision), dry_run);
    attributes.subresource = subresource;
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
    drop(attributes);
    let mut outcome = write(request, current, &new, ending).await;
    if outcome.as_ref().is_err_and(|failure| metadata_repair::shrink(request, failure, &mut new)) {
        outcome = Box::pin(write(request, current, &new, ending)).await;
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

/// Stores the final form of an object, or removes the object if `ending` is set.
async fn write(request: &ApiRequest<'_>, current: &CurrentObject, new: &Value, ending: bool) -> ApiResult<Outcome> {
    let (cluster, resource, old) = (request.cluster, &**request.resource(), &current.object);
    let object = match &resource.codec {
        // Nothing is stored, so the object stays in the version of the request.
        Some(_) if ending => Encoded { tree: new.clone(), text: new.to_bytes().into() },
        _ => serialize(new, resource, cluster.config.max_body)?,
    };
    let is_unwritten = request.query.dry_run()?
        || (!ending && current.is_stored_as(&object) && !Box::pin(needs_rewriting(request, old, &object)).await?);
    if is_unwritten {
        return Ok(Outcome::Unwritten(WriteResult { object, revision: old.mod_revision, is_removed: ending }));
    }
    let written = if ending {
        cluster.store.try_delete(old.key.clone(), old.mod_revision).await?
    } else {
        let lease = cluster.lease_for(resource, old.lease).await?;
        cluster.put(resource, old.key.clone(), &object, (old.mod_revision, lease)).await?
    };
    Ok(match written {
        Written::Done { revision } => Outcome::Written(WriteResult { object, revision, is_removed: ending }),
        Written::Conflict { current: now, .. } => Outcome::Conflict(now),
    })
}

/// Whether an unchanged object is stored with an earlier key of encryption, or in another version.
async fn needs_rewriting(request: &ApiRequest<'_>, old: &Object, object: &Encoded) -> ApiResult<bool> {
    let (cluster, resource) = (request.cluster, request.resource());
    let stored = cluster.stored_form(resource, &object.text);
    Ok(cluster.stores.is_stale(&old.key).await? || cluster.has_outdated_version(resource, &old.key, &stored).await?)
}
