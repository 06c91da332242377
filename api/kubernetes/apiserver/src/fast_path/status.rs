//! A write of nothing but the status, and the annotations of a workload, made in the object's text. This fast path has
//! the result of the generic handlers, without a tree of the whole object. Kubelets and controllers send such writes.

use std::ops::Range;

use bytes::Bytes;
use http::{Response, StatusCode};
use kelson_common::json::{Cursor, Retention};
use kelson_schema::features::drop_disabled_fields;
use kelson_wire::kube::Body;
use kelson_wire::store::Written;
use serde_json::{Map, Value};

use super::FastPath;
use super::managed_fields::StatusChanges;
use super::status_body::StatusBody;
use crate::admission::{Attributes, Operation, Steps};
use crate::cache::Entry;
use crate::field_manager::FieldManager;
use crate::key_order::sorted;
use crate::object::check_depth;
use crate::patch::{self, PatchKind};
use crate::registry::{ObjectType, Subresource};
use crate::request::ApiRequest;
use crate::request::negotiation::{self, Encoding};
use crate::schema::Type;
use crate::status::ApiResult;
use crate::text_edit::{self, Edit};
use crate::{defaults, handlers, json_scan, validate};

const PATHS: [&[&str]; 10] = [
    &["metadata"],
    &["metadata", "annotations"],
    &["metadata", "deletionGracePeriodSeconds"],
    &["metadata", "deletionTimestamp"],
    &["metadata", "finalizers"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
    &["metadata", "uid"],
    &["spec"],
    &["status"],
];

/// Writes that are tried at most. The cache is often one write behind a controller, and current after the conflict.
const MAX_ATTEMPTS: usize = 2;

/// Writes the status of an object that is as the watch cache has it, by the guard of its revision. `how` is `None` for
/// a replacement. Returns `None` if the fast path does not apply; the caller uses the generic handler.
///
/// # Errors
/// Those of the store.
pub(crate) async fn write(request: &ApiRequest<'_>, how: Option<PatchKind>) -> ApiResult<Option<Response<Body>>> {
    let target = &request.target;
    let cluster = request.cluster;
    if target.subresource != Some(Subresource::Status)
        || target.resource().strategy.status_inputs.is_none()
        || !target.served.is_stored()
        || request.query.has("dryRun")
        || request.query.has("fieldValidation")
        || (how.is_none() && !matches!(negotiation::encoding(&request.parts.headers), Ok(Encoding::Json)))
        || !request.fast_paths.is_on(FastPath::Status)
    {
        return Ok(None);
    }
    let Some(checks) = remaining_checks(request) else { return Ok(None) };

    let mut outdated = None;
    for _ in 0..MAX_ATTEMPTS {
        let key = target.key();
        let Some(entry) = request.cache().get(&key).filter(|entry| Some(entry.revision) != outdated) else { break };
        let text = match patched(request, &entry, how, &checks) {
            // With encryption, an update without a change may have to be written with a newer key.
            Some(Patched::Unchanged) if !cluster.stores.is_encrypted(&key) => {
                // No write guards the revision, and the cache may be behind.
                let stored = cluster.store.get(key).await?.object;
                if stored.is_none_or(|stored| stored.mod_revision != entry.revision) {
                    break;
                }
                request.fast_paths.count(FastPath::Status);
                return handlers::entry(request, StatusCode::OK, &entry).map(Some);
            }
            Some(Patched::Text(text)) if text.len() <= MAX_TEXT.min(cluster.config.max_body) => Bytes::from(text),
            _ => break,
        };
        match cluster.store.try_put(key, text.clone(), entry.revision, entry.lease).await? {
            Written::Done { revision } => {
                request.fast_paths.count(FastPath::Status);
                return handlers::written(request, StatusCode::OK, &text, revision).map(Some);
            }
            Written::Conflict { .. } => outdated = Some(entry.revision),
        }
    }
    Ok(None)
}

fn remaining_checks<'a>(request: &'a ApiRequest<'a>) -> Option<Steps<'a>> {
    let attributes = Attributes::new(request, Operation::Update, false);
    Steps::of(&attributes).on_outline(&attributes)
}

/// Largest result, in bytes. The generic handler drops the entries of an object that the store finds too large.
const MAX_TEXT: usize = 256 << 10;

enum Patched {
    Unchanged,
    /// The text to store.
    Text(Vec<u8>),
}

/// The object with a patched status. `None` where the generic handler decides: for a precondition that does not hold,
/// an update that completes a deletion, unusual entries, and a patch that causes an error or a warning.
fn patched(request: &ApiRequest<'_>, entry: &Entry, how: Option<PatchKind>, checks: &Steps<'_>) -> Option<Patched> {
    let ObjectType::BuiltIn(kind) = request.resource().object else { return None };
    let object = entry.object_bytes();
    let text = std::str::from_utf8(&object).ok()?;
    let patch = match how {
        Some(_) => StatusBody::of_patch(request.body)?,
        None => StatusBody::of_replacement(request.body, text)?,
    };
    let mut found = [const { 0..0 }; PATHS.len()];
    json_scan::find_all(&object, 0, &|path, depth| PATHS[path].get(depth).copied(), &mut found);
    let [metadata, annotated, grace, deletion, finalizers, managed, version, uid, spec, at] = found;
    let part = |range: &Range<usize>| text.get(range.clone()).unwrap_or_default();
    let holds = |wanted: &Option<Value>, range| {
        let found = json_scan::scalar(part(range).as_bytes());
        wanted.as_ref().is_none_or(|wanted| found.is_some() && wanted.as_str() == found)
    };
    let stays = deletion.is_empty() || part(&grace).parse::<i64>().is_ok_and(|grace| grace != 0);
    if !holds(&patch.uid, &uid) || !holds(&patch.version, &version) || !(stays || part(&finalizers).starts_with("[\""))
    {
        return None;
    }
    let inputs = request.resource().strategy.status_inputs?;
    let annotations = match patch.annotations {
        Some(_) if !inputs.is_empty() || uid.is_empty() => return None,
        Some(sent) => Some(with_annotations(part(&annotated), sent, how.is_some())?).filter(|[old, new]| old != new),
        None => None,
    };
    let mut old = Value::Object(Map::from_iter([
        ("kind".to_owned(), kind.name.into()),
        ("spec".to_owned(), members_of(part(&spec), inputs)?),
        ("status".to_owned(), serde_json::from_str(part(&at)).ok()?),
    ]));
    let ty = kind.field("status")?.shape.structure()?;
    defaults::apply(&mut old["status"], ty);
    let mut status = match how {
        None => patch.status,
        Some(PatchKind::Strategic) => patch::strategic(old["status"].clone(), patch.status, ty).ok()?,
        Some(PatchKind::Merge) => patch::merge(old["status"].clone(), patch.status).ok()?,
        Some(PatchKind::Json | PatchKind::Apply) => return None,
    };
    validate::decode_written(&mut status, &old["status"], ty).ok().filter(|findings| findings.unknown.is_empty())?;
    defaults::apply(&mut status, ty);
    let manager = FieldManager::of(request);
    // An object without entries is not tracked.
    let mut changes = (!managed.is_empty()).then(|| StatusChanges::between(&manager, &old["status"], &status));
    if let (Some(changes), Some([old, new])) = (&mut changes, &annotations) {
        changes.add_metadata(&manager, old, new);
    }
    let changes = changes.filter(|changes| !changes.is_empty());

    let status = checked(request, kind, status, &old, checks)?;
    if status == part(&at) && annotations.is_none() {
        return changes.is_none().then_some(Patched::Unchanged);
    }
    let mut edits = Vec::with_capacity(4);
    if let Some([_, new]) = &annotations {
        let text = sorted(&new["annotations"]).to_string();
        let first = metadata.start + 1;
        // No member of metadata sorts before this one.
        edits.push(match annotated.is_empty() {
            true => Edit { at: first..first, text: format!("\"annotations\":{text},") },
            false => Edit { at: annotated, text },
        });
    }
    edits.extend([text_edit::remove(&object, "resourceVersion", &version)?, Edit { at, text: status }]);
    if let Some(changes) = changes {
        edits.push(Edit { text: changes.record(&manager, part(&managed))?, at: managed });
    }
    text_edit::apply(&object, edits).map(Patched::Text)
}

/// Two metadata that have nothing but annotations: the `stored` ones, and those after the write. `None` if these are
/// invalid.
fn with_annotations(stored: &str, sent: Map<String, Value>, is_merged: bool) -> Option<[Value; 2]> {
    let stored: Option<Map<String, Value>> =
        if stored.is_empty() { None } else { Some(serde_json::from_str(stored).ok()?) };
    let mut written = stored.as_ref().filter(|_| is_merged).cloned().unwrap_or_default();
    written.extend(sent);
    let metadata = |annotations: Option<Map<String, Value>>| {
        Value::Object(annotations.into_iter().map(|all| ("annotations".to_owned(), all.into())).collect())
    };
    Some([stored, Some(written)].map(metadata)).filter(|[_, new]| validate::has_valid_annotations(new))
}

/// The text of the final form of a status that admission and validation accept without a warning.
fn checked(
    request: &ApiRequest<'_>,
    kind: &'static Type,
    status: Value,
    old: &Value,
    checks: &Steps<'_>,
) -> Option<String> {
    let mut new = Value::Object(Map::from_iter([("kind".to_owned(), kind.name.into()), ("status".to_owned(), status)]));
    if !checks.is_empty() {
        let mut attributes = Attributes::new(request, Operation::Update, false);
        attributes.old = Some(old);
        checks.accept(&attributes, &new).then_some(())?;
    }

    drop_disabled_fields(kind.name, &mut new, Some(old));
    defaults::prepare_subresource(&mut new, old, kind, Subresource::Status);
    defaults::remove_empty(&mut new, old, kind);
    let is_fine = validate::status(&new, old, kind).is_empty()
        && validate::subresource_warnings(&new, old, kind, Subresource::Status).is_empty()
        && check_depth(&new).is_ok();
    let mut text = is_fine.then(|| Vec::with_capacity(request.body.len() + 512))?;
    serde_json::to_writer(&mut text, &sorted(&new["status"])).ok()?;
    String::from_utf8(text).ok()
}

/// Some members of an object, parsed.
fn members_of(object: &str, names: &[&str]) -> Option<Value> {
    let mut members = Map::new();
    if !names.is_empty() {
        for (key, range) in json_scan::members(object.as_bytes(), 0) {
            if let Some(name) = names.iter().find(|name| name.as_bytes() == key) {
                let text = object.get(range)?;
                let short = matches!(*name, "containers" | "initContainers").then(|| without_programs(text)).flatten();
                members.insert((*name).to_owned(), serde_json::from_str(short.as_deref().unwrap_or(text)).ok()?);
            }
        }
    }
    Some(Value::Object(members))
}

/// A list of containers without their largest members, on which no rule of a status depends.
fn without_programs(containers: &str) -> Option<String> {
    let retention = |key: &str| match key {
        "args" | "command" | "env" | "livenessProbe" | "readinessProbe" | "startupProbe" => Retention::Omit,
        _ => Retention::Keep,
    };
    let mut cursor = Cursor::new(containers);
    cursor.elements(|cursor| cursor.members(|key, cursor| cursor.skip(retention(key))).map(|()| Retention::Keep))?;
    Some(cursor.into_kept())
}
