//! A patch of nothing but the status, written into the object's text. This fast path has the result of the generic
//! handler, without a tree of the whole object. Kubelets and the controllers of workloads send such patches.

use std::ops::Range;

use bytes::Bytes;
use http::{Response, StatusCode};
use kelson_schema::features::drop_disabled_fields;
use kelson_wire::kube::Body;
use kelson_wire::store::Written;
use serde_json::{Map, Value};

use crate::cache::Entry;
use crate::field_manager::FieldManager;
use crate::field_manager::text::StatusChanges;
use crate::patch::{self, PatchKind};
use crate::registry::{ObjectType, Subresource};
use crate::request::ApiRequest;
use crate::schema::Type;
use crate::status::ApiResult;
use crate::text_edit::{self, Edit};
use crate::{admission, defaults, handlers, json_scan, nesting, validate};

const PATHS: [&[&str]; 8] = [
    &["metadata", "deletionGracePeriodSeconds"],
    &["metadata", "deletionTimestamp"],
    &["metadata", "finalizers"],
    &["metadata", "managedFields"],
    &["metadata", "resourceVersion"],
    &["metadata", "uid"],
    &["spec"],
    &["status"],
];

/// A patch of the status, with its preconditions.
struct StatusPatch {
    uid: Option<Value>,
    version: Option<Value>,
    status: Value,
}

impl StatusPatch {
    /// `None` for any other patch, and for one with duplicate fields.
    fn parse(body: &[u8]) -> Option<StatusPatch> {
        let (mut patch, duplicates) = validate::parse_strict(body).ok()?;
        let patch = patch.as_object_mut()?;
        let status = patch.remove("status").filter(Value::is_object)?;
        let mut metadata = match patch.remove("metadata") {
            None => Map::new(),
            Some(Value::Object(metadata)) => metadata,
            Some(_) => return None,
        };
        let (uid, version) = (metadata.remove("uid"), metadata.remove("resourceVersion"));
        let is_all = patch.is_empty() && metadata.is_empty() && duplicates.is_empty();
        // A directive that removes the status leaves no member, which its defaults cannot express.
        (is_all && status.get("$patch").is_none()).then_some(StatusPatch { uid, version, status })
    }
}

/// Patches the status of an object that is as the watch cache has it, by the guard of its revision. `None`: the fast
/// path does not apply; the caller uses the generic handler.
///
/// # Errors
/// Those of the store.
pub(crate) async fn patch(request: &ApiRequest<'_>, how: PatchKind) -> ApiResult<Option<Response<Body>>> {
    let (target, cluster) = (&request.target, request.cluster);
    if target.subresource != Some(Subresource::Status)
        || target.resource().strategy.status_inputs.is_none()
        || !target.served.is_stored()
        || request.query.has("dryRun")
        || request.query.has("fieldValidation")
        || admission::has_hooks(request, admission::Operation::Update)
    {
        return Ok(None);
    }
    let key = target.key();
    let Some(entry) = request.cache().get(&key) else { return Ok(None) };
    let written = match patched(request, &entry, how) {
        // With encryption, an update without a change may have to be written with a newer key.
        Some(Patched::Unchanged) if !cluster.stores.is_encrypted(&key) => {
            // No write guards the revision, and the cache may be behind.
            let stored = cluster.store.get(key).await?.object;
            let is_current = stored.is_some_and(|stored| stored.mod_revision == entry.revision);
            return is_current.then(|| handlers::entry(request, StatusCode::OK, &entry)).transpose();
        }
        Some(Patched::Text(text)) if text.len() <= MAX_TEXT.min(cluster.config.max_body) => Bytes::from(text),
        _ => return Ok(None),
    };
    match cluster.store.put(key, written.clone(), entry.revision, entry.lease).await? {
        Written::Done { revision } => handlers::stored(request, StatusCode::OK, &written, revision).map(Some),
        Written::Conflict { .. } => Ok(None),
    }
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
fn patched(request: &ApiRequest<'_>, entry: &Entry, how: PatchKind) -> Option<Patched> {
    let ObjectType::BuiltIn(kind) = request.resource().object else { return None };
    let patch = StatusPatch::parse(request.body)?;
    let object = entry.object_bytes();
    let text = std::str::from_utf8(&object).ok()?;
    let mut found = [const { 0..0 }; PATHS.len()];
    json_scan::find_all(&object, 0, &|path, depth| PATHS[path].get(depth).copied(), &mut found);
    let [grace, deletion, finalizers, managed, version, uid, spec, at] = found;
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
    let mut old = Value::Object(Map::from_iter([
        ("kind".to_owned(), kind.name.into()),
        ("spec".to_owned(), members_of(part(&spec), request.resource().strategy.status_inputs?)?),
        ("status".to_owned(), serde_json::from_str(part(&at)).ok()?),
    ]));
    let ty = kind.field("status")?.shape.structure()?;
    defaults::apply(&mut old["status"], ty);
    let mut status = match how {
        PatchKind::Strategic => patch::strategic(old["status"].clone(), patch.status, ty).ok()?,
        PatchKind::Merge => patch::merge(old["status"].clone(), patch.status).ok()?,
        PatchKind::Json | PatchKind::Apply => return None,
    };
    validate::decode_written(&mut status, &old["status"], ty).ok().filter(|findings| findings.unknown.is_empty())?;
    defaults::apply(&mut status, ty);
    let manager = FieldManager::of(request);
    // An object without entries is not tracked.
    let changes = (!managed.is_empty()).then(|| StatusChanges::between(&manager, &old["status"], &status));
    let changes = changes.filter(|changes| !changes.is_empty());

    let status = checked(request, kind, status, &old)?;
    if status == part(&at) {
        return changes.is_none().then_some(Patched::Unchanged);
    }
    let mut edits = vec![text_edit::remove(&object, "resourceVersion", &version)?, Edit { at, text: status }];
    if let Some(changes) = changes {
        edits.push(Edit { text: changes.record(&manager, part(&managed))?, at: managed });
    }
    text_edit::apply(&object, edits).map(Patched::Text)
}

/// The text of the final form of a status that admission and validation accept without a warning.
fn checked(request: &ApiRequest<'_>, kind: &'static Type, status: Value, old: &Value) -> Option<String> {
    let mut new = Value::Object(Map::from_iter([("kind".to_owned(), kind.name.into()), ("status".to_owned(), status)]));
    if !admission::admits_status(request, &new, old) {
        return None;
    }
    drop_disabled_fields(kind.name, &mut new, Some(old));
    defaults::prepare_subresource(&mut new, old, kind, Subresource::Status);
    defaults::remove_empty(&mut new, old, kind);
    let is_fine = validate::status(&new, old, kind).is_empty()
        && validate::subresource_warnings(&new, old, kind, Subresource::Status).is_empty()
        && nesting::check(&new).is_ok();
    is_fine.then(|| serde_json::to_string(&new["status"]).ok())?
}

/// Some members of an object, parsed.
fn members_of(object: &str, names: &[&str]) -> Option<Value> {
    let mut members = Map::new();
    if !names.is_empty() {
        for (key, range) in json_scan::members(object.as_bytes(), 0) {
            if let Some(name) = names.iter().find(|name| name.as_bytes() == key) {
                members.insert((*name).to_owned(), serde_json::from_str(object.get(range)?).ok()?);
            }
        }
    }
    Some(Value::Object(members))
}
