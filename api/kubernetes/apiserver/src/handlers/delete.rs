//! Deleting objects: at once, gracefully, or once their finalizers are gone.

use futures_util::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use kelson_tree::Value;
use kelson_wire::store::{BackendError, Object, StoreError, Written};

use super::deletion_marks::{DeletionMarks, positive};
use super::{encode, list, unsafe_delete};
use crate::admission::{self, Attributes, Operation};
use crate::cluster::{ClusterState, CurrentObject, Encoded, serialize};
use crate::kinds::{self, DeletionStep, GraceInputs};
use crate::object::metadata_text;
use crate::registry::Resource;
use crate::request::{ApiRequest, DeleteOptions};
use crate::status::{Answer, ApiResult, StatusError};

/// Deletions of one collection that run at a time.
const MAX_PARALLEL: usize = 16;
/// Attempts against others that write the same object.
const MAX_ATTEMPTS: usize = 64;
/// Bytes by which the marks of a deletion may exceed the largest object, so that it can be deleted as well.
const MARK_BYTES: usize = 1024;

/// How far a deletion got.
pub(crate) struct Deleted {
    /// The object as it is now, or as it last was. The text of one that is not changed is in the encoding of the store.
    pub object: Encoded,
    pub revision: i64,
    /// Whether the store was changed.
    is_written: bool,
    /// Whether it is gone.
    pub gone: bool,
}

/// The options of a request, and whether it is a dry run.
fn options(request: &ApiRequest<'_>) -> ApiResult<(DeleteOptions, bool)> {
    let (options, dry_run) = request.delete_options()?;
    let has_policy = options.propagation_policy.is_some() || options.orphan_dependents.is_some();
    request.notes.warn_all(kinds::hooks(request.resource()).orphan_warning.filter(|_| !has_policy).map(String::from));
    Ok((options, dry_run))
}

/// `DELETE` of an object.
pub async fn delete(request: &ApiRequest<'_>) -> Answer {
    let (options, dry_run) = options(request)?;
    if options.is_unsafe() {
        return Box::pin(unsafe_delete::delete(request, dry_run)).await;
    }

    let target = &request.target;
    if let Some(why) = (kinds::hooks(target.resource()).forbids_deletion)(&target.name) {
        return Err(StatusError::forbidden(target.resource(), &target.name, why));
    }

    let object = (&**target.resource(), target.namespace.as_str(), target.name.as_str());
    let deleted = delete_object(request.cluster, object, &options, dry_run, Some(request)).await?;
    kinds::wait_applied(request, deleted.revision).await;
    let code =
        if !deleted.gone && options.orphan_dependents == Some(false) { StatusCode::ACCEPTED } else { StatusCode::OK };
    if deleted.gone && !target.served.resource.strategy.returns_deleted {
        return Ok(encode::success(request, code, metadata_text(&deleted.object.tree, "uid")));
    }
    let Deleted { object, revision, .. } = &deleted;
    encode::brief(request, code, &object.tree, *revision)
        .map_or_else(|| encode::stored(request, code, &object.text, *revision), Ok)
}

/// `DELETE` of a collection, narrowed by selectors.
pub async fn delete_collection(request: &ApiRequest<'_>) -> Answer {
    let (options, dry_run) = options(request)?;
    let page = list::page(request).await?;
    let resource = request.resource();
    let options = &options;
    let deletions = page.entries.clone().into_iter().map(|entry| async move {
        let object = (&**resource, entry.namespace(), entry.name());
        match delete_object(request.cluster, object, options, dry_run, Some(request)).await {
            Ok(deleted) => Ok(deleted.revision),
            // Another request deleted it first.
            Err(failure) if failure.code() == StatusCode::NOT_FOUND => Ok(0),
            Err(failure) => Err(failure),
        }
    });
    let revisions = stream::iter(deletions).buffer_unordered(MAX_PARALLEL).try_collect::<Vec<i64>>().await?;
    if let Some(last) = revisions.into_iter().max() {
        kinds::wait_applied(request, last).await;
    }
    list::respond(request, page).await
}

/// Deletes one object, which its resource, namespace and name identify, as far as that is possible now. Admission
/// decides about the deletion if it is what `request` asks for.
///
/// # Errors
/// 404, 409 for a precondition that does not hold, and what admission refuses.
pub(crate) async fn delete_object(
    cluster: &ClusterState,
    (resource, namespace, name): (&Resource, &str, &str),
    options: &DeleteOptions,
    dry_run: bool,
    request: Option<&ApiRequest<'_>>,
) -> ApiResult<Deleted> {
    cluster.urgency.note_deletion(tokio::time::Instant::now());
    let deletion = Deletion { cluster, resource, name, options, dry_run, request };
    let mut current = match Box::pin(deletion.of_cached(namespace)).await? {
        Some(Attempt::Done(deleted)) => return Ok(deleted),
        Some(Attempt::Conflict(now)) => CurrentObject::parse(cluster, resource, now)?,
        None => cluster.load(resource, namespace, name).await?,
    };
    for _ in 0..MAX_ATTEMPTS {
        match Box::pin(deletion.attempt(&current)).await? {
            Attempt::Done(deleted) => return Ok(deleted),
            Attempt::Conflict(now) => current = CurrentObject::parse(cluster, resource, now)?,
        }
    }
    Err(StatusError::modified(resource, name))
}

/// The deletion of one object.
#[derive(Clone, Copy)]
struct Deletion<'a> {
    cluster: &'a ClusterState,
    resource: &'a Resource,
    name: &'a str,
    options: &'a DeleteOptions,
    dry_run: bool,
    request: Option<&'a ApiRequest<'a>>,
}

enum Attempt {
    Done(Deleted),
    /// The store has this other revision.
    Conflict(Object),
}

impl Deletion<'_> {
    /// An attempt on the object of the watch cache, whose revision guards the write. Any other outcome counts only if
    /// the store still has the same revision. `None` if the cache cannot be asked.
    async fn of_cached(&self, namespace: &str) -> ApiResult<Option<Attempt>> {
        let storage = self.request.map(|request| &request.target.served.storage);
        let storage = storage.filter(|storage| std::ptr::eq(&*storage.resource, self.resource));
        let key = self.resource.key(namespace, self.name);
        let cached = storage.and_then(|storage| CurrentObject::cached(self.cluster, storage, key.as_bytes(), None));
        let Some(current) = cached else { return Ok(None) };
        let outcome = self.attempt(&current).await;
        let is_final = match &outcome {
            Ok(Attempt::Done(deleted)) => deleted.is_written,
            Ok(Attempt::Conflict(_)) => true,
            // The write may have taken place.
            Err(error) => error.code() == StatusCode::SERVICE_UNAVAILABLE,
        };
        if !is_final {
            let now = self.cluster.store.get(current.object.key).await?.object;
            if now.as_ref().is_none_or(|now| now.mod_revision != current.object.mod_revision) {
                return self.conflict(now).map(Some);
            }
        }
        outcome.map(Some)
    }

    async fn attempt(&self, current: &CurrentObject) -> ApiResult<Attempt> {
        let Deletion { cluster, resource, options, .. } = *self;
        let CurrentObject { object, value, .. } = current;
        let marks = DeletionMarks::of(value);
        let uid = metadata_text(value, "uid");
        let hooks = kinds::hooks(resource);
        check_preconditions(resource, self.name, options, uid, object.mod_revision)?;
        let is_pending = marks.is_pending(resource, options) || (hooks.is_deletion_pending)(value);
        if let Some(request) = self.request.filter(|_| !is_pending) {
            let completed = self.completed_options(request, value);
            let mut attributes =
                Attributes::existing(request, Operation::Delete, (value, object.mod_revision), self.dry_run);
            attributes.delete_options = Some(&completed);
            admission::delete(&mut attributes, value).await?;
        }
        let step = match hooks.delete.map_or(Ok(None), |delete| delete(options, value))? {
            Some(own) => own,
            None => {
                match marks.next_step(resource, options, || (hooks.grace_period)(options, GraceInputs::of(value))) {
                    DeletionStep::Leave => DeletionStep::Leave,
                    DeletionStep::Mark(marks) => DeletionStep::Mark(marks.written_to(value)?),
                    DeletionStep::Remove => DeletionStep::Remove,
                }
            }
        };
        let gone = matches!(step, DeletionStep::Remove);
        let is_written = !self.dry_run && !matches!(step, DeletionStep::Leave);
        let last = match step {
            DeletionStep::Mark(marked) => {
                serialize(&marked, resource, cluster.config.max_body.saturating_add(MARK_BYTES))?
            }
            DeletionStep::Remove if resource.strategy.graceful => {
                serialize(&marks.last_state(resource).written_to(value)?, resource, usize::MAX)?
            }
            DeletionStep::Remove | DeletionStep::Leave => Encoded { tree: value.clone(), text: object.value.clone() },
        };
        let planned = Deleted { object: last, revision: object.mod_revision, is_written, gone };
        if !is_written {
            Ok(Attempt::Done(planned))
        } else if gone && marks.precede_removal(resource) {
            self.mark_and_remove(object, planned).await
        } else {
            self.write(object, planned, value).await
        }
    }

    /// The options as webhooks and policies get them: with the grace period that applies to the object, and for the
    /// kinds with a deletion of their own with its uid. Those of a collection stay as they were sent.
    fn completed_options(&self, request: &ApiRequest<'_>, object: &Value) -> DeleteOptions {
        let mut completed = self.options.clone();
        if request.target.name.is_empty() {
            return completed;
        }

        let hooks = kinds::hooks(self.resource);
        let is_first = metadata_text(object, "deletionTimestamp").is_empty();
        if hooks.delete.is_some() {
            let preconditions = completed.preconditions.get_or_insert_default();
            preconditions.uid = Some(metadata_text(object, "uid").into());
        } else if self.resource.strategy.graceful && is_first {
            completed.grace_period_seconds = Some((hooks.grace_period)(self.options, GraceInputs::of(object)));
        } else {
            completed.grace_period_seconds = completed.grace_period_seconds.map(positive);
        }
        completed
    }

    /// Removes or replaces the object. `tree` has the allocations of a Service.
    async fn write(&self, object: &Object, planned: Deleted, tree: &Value) -> ApiResult<Attempt> {
        let Deletion { cluster, resource, .. } = *self;
        let key = object.key.clone();
        let expected = object.mod_revision;
        let written = if planned.gone {
            cluster.store.try_delete(key, expected).await?
        } else {
            let lease = cluster.lease_for(resource, object.lease).await?;
            cluster.put(resource, key, &planned.object, (expected, lease)).await?
        };
        match written {
            Written::Done { revision } => {
                if planned.gone && kinds::is_service(resource) {
                    Box::pin(kinds::release(cluster, tree)).await;
                }
                Ok(Attempt::Done(Deleted { revision, ..planned }))
            }
            Written::Conflict { current: now, .. } => self.conflict(now),
        }
    }

    /// Stores the last state of a pod and then removes it, so that watches report the marks in both events, as those of
    /// kube-apiserver do. If the request ends in between, the next deletion or update removes the pod.
    async fn mark_and_remove(&self, object: &Object, planned: Deleted) -> ApiResult<Attempt> {
        let Deletion { cluster, resource, .. } = *self;
        let guard = (object.mod_revision, object.lease);
        let written = cluster.put(resource, object.key.clone(), &planned.object, guard).await;
        let marked = match written {
            Ok(Written::Done { revision }) => revision,
            Ok(Written::Conflict { current: now, .. }) => return self.conflict(now),
            // A lack of room must not prevent the request that makes room.
            Err(BackendError::NotApplied(StoreError::NoSpace) | BackendError::TooLarge { .. }) => {
                return self.write(object, planned, &Value::Null).await;
            }
            Err(error) => return Err(error.into()),
        };

        let mut expected = marked;
        for _ in 0..MAX_ATTEMPTS {
            let now = match cluster.store.try_delete(object.key.clone(), expected).await? {
                Written::Done { revision } => return Ok(Attempt::Done(Deleted { revision, ..planned })),
                Written::Conflict { current: now, .. } => now,
            };
            let now = now.map(|now| CurrentObject::parse(cluster, resource, now)).transpose()?;
            match now.filter(|now| metadata_text(&now.value, "uid") == metadata_text(&planned.object.tree, "uid")) {
                Some(changed) => expected = changed.object.mod_revision,
                // Another request has removed it, and the name may belong to a new pod.
                None => return Ok(Attempt::Done(Deleted { revision: marked, ..planned })),
            }
        }
        Err(StatusError::modified(resource, self.name))
    }

    /// The outcome of a write that found `now` in the store.
    fn conflict(&self, now: Option<Object>) -> ApiResult<Attempt> {
        now.map(Attempt::Conflict).ok_or_else(|| StatusError::not_found(self.resource, self.name))
    }
}

/// # Errors
/// 409 if the object has another uid or revision than the options ask for.
pub(crate) fn check_preconditions(
    resource: &Resource,
    name: &str,
    options: &DeleteOptions,
    uid: &str,
    revision: i64,
) -> ApiResult<()> {
    let Some(preconditions) = &options.preconditions else { return Ok(()) };
    let version = preconditions.resource_version.as_ref().map(|_| revision.to_string()).unwrap_or_default();
    for (field, wanted, found, cause) in [
        ("UID", &preconditions.uid, uid, "deleted and then recreated"),
        ("ResourceVersion", &preconditions.resource_version, version.as_str(), "modified"),
    ] {
        let Some(wanted) = wanted.as_deref().filter(|wanted| *wanted != found) else { continue };
        // The kinds with a deletion of their own have their own words for it.
        if kinds::hooks(resource).delete.is_some() {
            let why =
                format!("Precondition failed: {field} in precondition: {wanted}, {field} in object meta: {found}");
            return Err(StatusError::conflict(resource, name, &why));
        }
        let why = format!(
            "the {field} in the precondition ({wanted}) does not match the {field} in record ({found}). The object \
             might have been {cause}"
        );
        return Err(StatusError::conflict_kind(&resource.group, &resource.kind, name, &why));
    }
    Ok(())
}
