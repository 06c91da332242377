//! Deleting objects: at once, gracefully, or once their finalizers are gone.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Response, StatusCode};
use kelson_wire::kube::{Body, timestamp};
use kelson_wire::store::{Object, Written};
use serde_json::{Value, json};

use super::{deletion_outline, effects, encode, list};
use crate::admission::{self, Attributes, Operation};
use crate::cluster::{ClusterState, CurrentObject, serialize};
use crate::kinds::{self, DeletionStep};
use crate::object::{FOREGROUND, ORPHAN, has_finalizers, metadata_mut, metadata_text, set_collector_finalizer};
use crate::registry::Resource;
use crate::request::{ApiRequest, DeleteOptions};
use crate::status::{ApiResult, StatusError};

/// Deletions of one collection that run at a time.
const MAX_PARALLEL: usize = 16;
/// Attempts against others that write the same object.
const MAX_ATTEMPTS: usize = 64;
/// Bytes by which the marks of a deletion may exceed the largest object, so that it can be deleted as well.
const MARK_BYTES: usize = 1024;

/// How far a deletion got.
pub(crate) struct Deleted {
    /// The object as it is now, or as it last was.
    pub bytes: Bytes,
    pub revision: i64,
    pub uid: String,
    /// Whether it is gone.
    pub gone: bool,
}

/// The options of a request, and whether it is a dry run.
fn options(request: &ApiRequest<'_>) -> ApiResult<(DeleteOptions, bool)> {
    let (options, dry_run) = DeleteOptions::of(request)?;
    let has_policy = options.propagation_policy.is_some() || options.orphan_dependents.is_some();
    request.notes.warn_all(kinds::hooks(request.resource()).orphan_warning.filter(|_| !has_policy).map(String::from));
    Ok((options, dry_run))
}

/// `DELETE` of an object.
pub async fn delete(request: &ApiRequest<'_>) -> ApiResult<Response<Body>> {
    let (options, dry_run) = options(request)?;
    let target = &request.target;
    let object = (&**target.resource(), target.namespace.as_str(), target.name.as_str());
    let deleted = delete_object(request.cluster, object, &options, dry_run, Some(request)).await?;
    effects::wait_applied(request, deleted.revision).await;
    let code =
        if !deleted.gone && options.orphan_dependents == Some(false) { StatusCode::ACCEPTED } else { StatusCode::OK };
    if deleted.gone && !target.resource().strategy.returns_deleted {
        return Ok(encode::success(request, code, &deleted.uid));
    }
    encode::stored(request, code, &deleted.bytes, deleted.revision)
}

/// `DELETE` of a collection, narrowed by selectors.
pub async fn delete_collection(request: &ApiRequest<'_>) -> ApiResult<Response<Body>> {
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
        effects::wait_applied(request, last).await;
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
    let deletion = Deletion { cluster, resource, name, options, dry_run, request };
    // The revision of a cached object guards a write. Any other outcome needs the object of the store.
    let outline = request.filter(|_| !dry_run).and_then(|request| deletion_outline::cached(request, namespace, name));
    let mut known = None;
    if let Some(outline) = outline
        && let Ok(step @ (DeletionStep::Mark(_) | DeletionStep::Remove)) = deletion.plan(&outline, true).await
    {
        match deletion.run(step, &outline, true).await? {
            Attempt::Done(deleted) => return Ok(deleted),
            Attempt::Conflict(now) => known = Some(now),
        }
    }
    let mut current = match known {
        Some(now) => CurrentObject::parse(resource, now)?,
        None => cluster.load(resource, namespace, name).await?,
    };
    for _ in 0..MAX_ATTEMPTS {
        let step = deletion.plan(&current, false).await?;
        match deletion.run(step, &current, false).await? {
            Attempt::Done(deleted) => return Ok(deleted),
            Attempt::Conflict(now) => current = CurrentObject::parse(resource, now)?,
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
    /// Checks the deletion, and decides what becomes of the object.
    async fn plan(&self, current: &CurrentObject, is_outline: bool) -> ApiResult<DeletionStep> {
        let Deletion { resource, options, .. } = *self;
        check_preconditions(resource, self.name, options, current)?;
        if let Some(request) = self.request.filter(|_| !is_pending(resource, options, &current.value)) {
            let old = (&current.value, current.object.mod_revision);
            let mut attributes = Attributes::existing(request, Operation::Delete, old, self.dry_run);
            attributes.delete_options = Some(options);
            attributes.is_partial = is_outline;
            admission::delete(&mut attributes, &current.value).await?;
        }
        let own = kinds::hooks(resource).delete.map_or(Ok(None), |delete| delete(options, &current.value))?;
        own.map_or_else(|| next_step(resource, options, &current.value), Ok)
    }

    async fn run(&self, step: DeletionStep, current: &CurrentObject, is_outline: bool) -> ApiResult<Attempt> {
        let Deletion { cluster, resource, .. } = *self;
        let Object { key, value: text, mod_revision: revision, lease, .. } = &current.object;
        let text_of = |value: &Value, limit| match is_outline {
            true => deletion_outline::serialize(text, value),
            false => serialize(value, resource, limit),
        };
        let (gone, is_written) = (matches!(step, DeletionStep::Remove), !matches!(step, DeletionStep::Leave));
        let bytes = match step {
            DeletionStep::Mark(value) => text_of(&value, cluster.config.max_body.saturating_add(MARK_BYTES))?,
            DeletionStep::Remove if resource.strategy.graceful => {
                text_of(&last_state(resource, &current.value)?, usize::MAX)?
            }
            DeletionStep::Remove | DeletionStep::Leave => text.clone(),
        };
        let uid = metadata_text(&current.value, "uid").to_string();
        let written = if self.dry_run || !is_written {
            return Ok(Attempt::Done(Deleted { bytes, revision: *revision, uid, gone }));
        } else if gone {
            cluster.store.delete(key.clone(), *revision).await?
        } else {
            cluster.store.put(key.clone(), cluster.stored_form(resource, &bytes), *revision, *lease).await?
        };
        match written {
            Written::Done { revision } => {
                if gone && kinds::is_service(resource) {
                    Box::pin(kinds::release(cluster, resource, &current.value)).await;
                }
                Ok(Attempt::Done(Deleted { bytes, revision, uid, gone }))
            }
            Written::Conflict { current: now, .. } => {
                now.map(Attempt::Conflict).ok_or_else(|| StatusError::not_found(resource, self.name))
            }
        }
    }
}

fn check_preconditions(
    resource: &Resource,
    name: &str,
    options: &DeleteOptions,
    current: &CurrentObject,
) -> ApiResult<()> {
    let Some(preconditions) = &options.preconditions else { return Ok(()) };
    let version = current.object.mod_revision.to_string();
    for (field, wanted, found, cause) in [
        ("UID", &preconditions.uid, metadata_text(&current.value, "uid"), "deleted and then recreated"),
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

/// The grace period in seconds that is running for an object, if there is one.
fn running_grace(resource: &Resource, value: &Value) -> Option<i64> {
    let metadata = &value["metadata"];
    let is_running = resource.strategy.graceful && metadata["deletionTimestamp"].is_string();
    metadata["deletionGracePeriodSeconds"].as_i64().filter(|grace| is_running && *grace != 0).map(positive)
}

/// A negative grace period means "at once, but let the agent know".
fn positive(grace: i64) -> i64 {
    if grace < 0 { 1 } else { grace }
}

/// Whether a deletion changes nothing: a grace period can only be made shorter.
fn is_pending(resource: &Resource, options: &DeleteOptions, value: &Value) -> bool {
    let asked = options.grace_period_seconds.map(positive);
    running_grace(resource, value).is_some_and(|running| asked.is_none_or(|asked| asked >= running))
}

fn next_step(resource: &Resource, options: &DeleteOptions, value: &Value) -> ApiResult<DeletionStep> {
    if is_pending(resource, options, value) {
        return Ok(DeletionStep::Leave);
    }
    let now = SystemTime::now();
    let terminating = value["metadata"]["deletionTimestamp"].as_str().map(|end| timestamp::parse(end).unwrap_or(now));
    let (end, grace) = match (terminating, running_grace(resource, value)) {
        (None, _) => {
            let grace =
                if resource.strategy.graceful { (kinds::hooks(resource).grace_period)(options, value) } else { 0 };
            (after(now, grace), grace)
        }
        (Some(end), None) => (end.min(now), 0),
        (Some(end), Some(running)) => {
            let grace = options.grace_period_seconds.map_or(0, positive);
            // An end that the calendar has cut short does not say when the deletion began.
            let began = end.checked_sub(Duration::from_secs(running.unsigned_abs()));
            let end = after(began.filter(|began| *began >= UNIX_EPOCH && end < last_time()).unwrap_or(now), grace);
            if end < now { (now, grace.min(1)) } else { (end, grace) }
        }
    };
    let mut marked = value.clone();
    set_finalizers(options, resource, &mut marked)?;
    if grace == 0 && !has_finalizers(&marked) {
        return Ok(DeletionStep::Remove);
    }
    mark(&mut marked, end, grace)?;
    Ok(if marked == *value { DeletionStep::Leave } else { DeletionStep::Mark(marked) })
}

/// Sets the end of an object. The first time counts as a new generation.
fn mark(value: &mut Value, end: SystemTime, grace: i64) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    let is_first = metadata.insert("deletionTimestamp".into(), timestamp::format(end).into()).is_none();
    metadata.insert("deletionGracePeriodSeconds".into(), json!(grace));
    if let Some(generation) =
        metadata.get("generation").and_then(Value::as_i64).filter(|number| is_first && *number > 0)
    {
        metadata.insert("generation".into(), json!(generation.saturating_add(1)));
    }
    Ok(())
}

/// The last state of a removed object of a kind with graceful deletion. It shows that its period is over.
fn last_state(resource: &Resource, current: &Value) -> ApiResult<Value> {
    let mut value = current.clone();
    // An object whose period had already ended is returned with the finalizers that it had.
    if value["metadata"]["deletionTimestamp"].is_null() || running_grace(resource, &value).is_some() {
        set_collector_finalizer(metadata_mut(&mut value)?, None);
    }
    mark(&mut value, SystemTime::now(), 0)?;
    Ok(value)
}

/// Adds or takes away the two finalizers of garbage collection.
fn set_finalizers(options: &DeleteOptions, resource: &Resource, value: &mut Value) -> ApiResult<()> {
    let policy = match (options.propagation_policy.as_deref(), options.orphan_dependents) {
        // The garbage collector does not look at Events: it would never take a finalizer off.
        _ if resource.strategy.expires => "Background",
        (Some(policy), _) => policy,
        (None, Some(true)) => "Orphan",
        (None, Some(false)) => "Background",
        (None, None) => {
            let finalizers = value["metadata"]["finalizers"].as_array();
            match finalizers.into_iter().flatten().find(|one| *one == ORPHAN || *one == FOREGROUND) {
                Some(first) if first == FOREGROUND => "Foreground",
                None if !resource.strategy.orphans => "Background",
                _ => "Orphan",
            }
        }
    };
    let wanted = match policy {
        "Orphan" => Some(ORPHAN),
        "Foreground" => Some(FOREGROUND),
        _ => None,
    };
    set_collector_finalizer(metadata_mut(value)?, wanted);
    Ok(())
}

/// The last time that a timestamp can express: the end of the year 9999.
fn last_time() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(253_402_300_799)
}

/// The end of a grace period.
fn after(start: SystemTime, seconds: i64) -> SystemTime {
    start.checked_add(Duration::from_secs(seconds.unsigned_abs())).unwrap_or_else(last_time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;

    fn step(plural: &str, options: Value, value: &Value) -> Option<Value> {
        let options = DeleteOptions::from_value(options).unwrap();
        match next_step(&registry::find("", plural), &options, value).unwrap() {
            DeletionStep::Leave => Some(Value::Null),
            DeletionStep::Mark(marked) => Some(marked),
            DeletionStep::Remove => None,
        }
    }

    #[test]
    fn pods_get_their_grace_once() {
        let pod = json!({"metadata": {"name": "a", "generation": 1}, "spec": {"nodeName": "n", "terminationGracePeriodSeconds": 10}});
        let marked = step("pods", json!({}), &pod).unwrap();
        assert_eq!(marked["metadata"]["deletionGracePeriodSeconds"], 10);
        assert_eq!(marked["metadata"]["generation"], 2);
        assert_eq!(step("pods", json!({}), &marked), Some(Value::Null));
        assert_eq!(step("pods", json!({"gracePeriodSeconds": 20}), &marked), Some(Value::Null));
        let shorter = step("pods", json!({"gracePeriodSeconds": 5}), &marked).unwrap();
        assert_eq!(shorter["metadata"]["deletionGracePeriodSeconds"], 5);
        assert!(shorter["metadata"]["deletionTimestamp"].as_str() < marked["metadata"]["deletionTimestamp"].as_str());
        assert_eq!(step("pods", json!({"gracePeriodSeconds": 0}), &marked), None);
    }

    #[test]
    fn nothing_to_wait_for_means_at_once() {
        assert_eq!(step("pods", json!({}), &json!({"metadata": {}, "spec": {}})), None);
        let done = json!({"metadata": {}, "spec": {"nodeName": "n"}, "status": {"phase": "Succeeded"}});
        assert_eq!(step("pods", json!({}), &done), None);
        assert_eq!(step("configmaps", json!({"gracePeriodSeconds": 9}), &json!({"metadata": {}})), None);
    }

    #[test]
    fn propagation_becomes_a_finalizer() {
        let object = json!({"metadata": {"finalizers": ["a/b", "orphan"]}});
        let marked = step("configmaps", json!({"propagationPolicy": "Foreground"}), &object).unwrap();
        assert_eq!(marked["metadata"]["finalizers"], json!(["a/b", "foregroundDeletion"]));
        assert_eq!(marked["metadata"]["deletionGracePeriodSeconds"], 0);
        let background = step("configmaps", json!({"propagationPolicy": "Background"}), &object).unwrap();
        assert_eq!(background["metadata"]["finalizers"], json!(["a/b"]));
        let plain = json!({"metadata": {}});
        assert!(step("configmaps", json!({"propagationPolicy": "Orphan"}), &plain).is_some());
        assert!(step("configmaps", json!({}), &plain).is_none());
    }
}
