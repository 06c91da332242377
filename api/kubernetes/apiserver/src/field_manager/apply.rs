//! Server-side apply: the merged object, its conflicts, and the removal of fields that are no longer applied.

use http::StatusCode;
use kelson_tree::Value;
use kelson_wire::kube::timestamp;

use super::managed::{Entry, ManagedFields, Manager, entries, take_entries};
use super::merge::{field_set, merge, remove, with_parents};
use super::set::FieldSet;
use super::update::{FieldManager, SERVER_FIELDS};
use super::versions::Versions;
use super::{configuration, last_applied, nulls};
use crate::object::metadata_text;
use crate::status::{ApiResult, StatusError};

/// The manager of the fields of an object that had no entries.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";
/// For an apply after which kubectl would remove fields on Kubernetes, and does not here.
const KEEPS_FIELDS: &str = "this object had no managedFields, so the fields that the manifest lacks are kept; on \
                            Kubernetes, kubectl would remove them";

/// The fields of another manager that a configuration would change.
struct Conflict {
    manager: Manager,
    fields: FieldSet,
}

/// The result of an apply.
pub(crate) struct Applied {
    /// It is not normalized.
    pub object: Value,
    /// Whether it differs from the live object in more than its entries.
    pub is_changed: bool,
    pub warning: Option<&'static str>,
}

impl FieldManager<'_> {
    /// Merges a configuration into the live object, which is `None` for a new one.
    ///
    /// # Errors
    /// 400 for a configuration of another kind, 500 for one that does not fit the schema. 409 if it changes a field of
    /// another manager, unless `force` is set.
    pub fn apply(&self, live: Option<Value>, config: &Value, force: bool) -> ApiResult<Applied> {
        self.check(config)?;
        let is_kubectl = self.manager.name == last_applied::MANAGER;
        let is_untracked = |live: &Value| entries(live).is_none() && last_applied::is_present(live);
        let warning = (is_kubectl && live.as_ref().is_some_and(is_untracked)).then_some(KEEPS_FIELDS);
        let (mut live, mut managed) = match live {
            Some(mut live) => {
                let managed = self.live_entries(&mut live)?;
                (live, managed)
            }
            None => (self.empty_object(), ManagedFields::default()),
        };
        nulls::add(&mut live, self.ty);
        // The time outlasts an entry whose version is dropped.
        let last_time = managed.time_of(&self.manager);
        let versions = self.versions(&mut managed);
        let last = managed.take(&self.manager);
        let fields = self.without_reset(field_set(config, self.ty));
        let mut own = Entry { manager: self.manager.clone(), time: None, fields };
        let mut new = merge(&live, config, self.ty);
        if let Some(last) = &last {
            new = prune(new, last, &own, &managed, &versions)?;
        }
        let mut conflicts = Vec::new();
        for version in versions.names() {
            let changes = self.changes(&versions, version, &live, &new)?;
            for entry in managed.0.iter().filter(|entry| !force && entry.manager.api_version == version) {
                let fields = entry.fields.intersection(&changes.written);
                conflicts.extend((!fields.is_empty()).then(|| Conflict { manager: entry.manager.clone(), fields }));
            }
            managed.release(version, &changes);
        }
        if is_kubectl && !conflicts.is_empty() {
            let inherited = last_applied::unchanged_fields(&live, self.ty);
            conflicts.iter_mut().for_each(|conflict| conflict.fields.subtract(&inherited));
            conflicts.retain(|conflict| !conflict.fields.is_empty());
        }
        if !conflicts.is_empty() {
            return Err(refusal(conflicts));
        }
        own.time = if new == live { last_time } else { Some(timestamp::now()) };
        own.fields.subtract(&SERVER_FIELDS);
        managed.insert(own);
        if is_kubectl {
            last_applied::refresh(&mut new, config);
        }
        take_entries(&mut new);
        let is_changed = new != live;
        managed.write(&mut new);
        Ok(Applied { object: new, is_changed, warning })
    }

    fn check(&self, config: &Value) -> ApiResult<()> {
        let [version, kind] = ["apiVersion", "kind"].map(|name| config[name].as_str().unwrap_or_default());
        if version != self.manager.api_version || kind != self.kind {
            return Err(StatusError::bad_request(format!("invalid object type: {}", described_kind(config))));
        }
        if entries(config).is_some_and(Value::is_array) {
            return Err(StatusError::bad_request("metadata.managedFields must be nil"));
        }
        configuration::check(config, self.ty).map_err(|why| {
            StatusError::plain(format!("failed to create typed patch object ({}): {why}", described(config)))
        })
    }

    /// Takes the entries out of a stored object. One without entries gets one for all its fields.
    fn live_entries(&self, live: &mut Value) -> ApiResult<ManagedFields> {
        // Earlier releases stored malformed entries, too.
        let managed = ManagedFields::parse(take_entries(live).as_ref()).unwrap_or_default();
        if !managed.0.is_empty() {
            return Ok(managed);
        }
        let manager = Manager { name: BEFORE_FIRST_APPLY.into(), applies: false, ..self.manager.clone() };
        let mut managed = self.record(&manager, managed, &self.empty_object(), live)?;
        // kubectl takes all fields of the manager that has its annotation, and its next apply removes those that the
        // manifest lacks. These would include the fields of controllers.
        let annotation = FieldSet::of_field(&["metadata", "annotations", last_applied::ANNOTATION]);
        managed.0.iter_mut().for_each(|entry| entry.fields.subtract(&annotation));
        Ok(managed)
    }
}

/// Removes the fields of a manager's last entry that are neither in its new entry nor in that of another manager.
fn prune(
    merged: Value,
    last: &Entry,
    own: &Entry,
    others: &ManagedFields,
    versions: &Versions<'_>,
) -> ApiResult<Value> {
    let version = last.manager.api_version.as_str();
    let own_version = own.manager.api_version.as_str();
    if version == own_version && own.fields.contains(&last.fields) {
        return Ok(merged);
    }
    let present = |object: &Value, version: &str| {
        let ty = versions.ty(version);
        with_parents(field_set(object, ty), ty)
    };
    let whole = versions.convert(&merged, own_version, version)?;
    let candidates = with_parents(last.fields.clone(), versions.ty(version));
    let mut rest = remove(&whole, &candidates, versions.ty(version));
    let mut rest_version = version;
    // Each version restores what its managers own. The version of the last entry is first, because a conversion may
    // need those fields.
    for next in [version].into_iter().chain(versions.names().filter(|name| *name != version)) {
        let mut owned = FieldSet::default();
        let owners = others.0.iter().chain([own]).filter(|entry| entry.manager.api_version == next);
        owned.add_all(owners.map(|entry| entry.fields.clone()));
        if owned.is_empty() {
            continue;
        }
        let converted = versions.convert(&merged, own_version, next)?;
        let mut unowned = present(&converted, next);
        unowned.subtract(&present(&*versions.convert(&rest, rest_version, next)?, next));
        unowned.subtract(&with_parents(owned, versions.ty(next)));
        (rest, rest_version) = (remove(&converted, &unowned, versions.ty(next)), next);
    }
    // Fields without an owner stay, unless they are below a removed one.
    let mut gone = present(&whole, version).intersection(&candidates);
    gone.subtract(&present(&*versions.convert(&rest, rest_version, version)?, version));
    let pruned = remove(&whole, &gone, versions.ty(version));
    Ok(versions.convert(&pruned, version, own_version)?.into_owned())
}

/// The refusal of a configuration that fits the schema and cannot be decoded all the same.
pub(crate) fn undecodable(config: &Value, why: &str) -> StatusError {
    StatusError::plain(format!("failed to convert new object ({}) to proper version: {why}", described(config)))
}

fn described_kind(config: &Value) -> String {
    let [version, kind] = ["apiVersion", "kind"].map(|name| config[name].as_str().unwrap_or_default());
    format!("{}{version}, Kind={kind}", if version.contains('/') { "" } else { "/" })
}

fn described(config: &Value) -> String {
    format!("{}/{}; {}", metadata_text(config, "namespace"), metadata_text(config, "name"), described_kind(config))
}

/// Length of the paths in a refusal, in bytes, after which it names no further manager.
const MAX_CONFLICT_BYTES: usize = 1 << 20;

/// The refusal that names the other managers and their fields.
fn refusal(mut conflicts: Vec<Conflict>) -> StatusError {
    conflicts.sort_by_cached_key(|conflict| conflict.manager.sort_key());
    let mut paths = Vec::<(String, Vec<String>)>::new();
    let mut bytes = 0;
    for conflict in &conflicts {
        let own = conflict.fields.paths();
        bytes += own.iter().map(String::len).sum::<usize>();
        paths.push((conflict.manager.shown(), own));
        if bytes > MAX_CONFLICT_BYTES {
            break;
        }
    }
    let count: usize = paths.iter().map(|(_, paths)| paths.len()).sum();
    let message = match paths.as_slice() {
        [(manager, paths)] if count == 1 => {
            format!("Apply failed with 1 conflict: conflict with {manager}: {}", paths.concat())
        }
        all => {
            let lines = all.iter().flat_map(|(manager, paths)| {
                std::iter::once(format!("conflicts with {manager}:"))
                    .chain(paths.iter().map(|path| format!("- {path}")))
            });
            format!("Apply failed with {count} conflicts: {}", lines.collect::<Vec<_>>().join("\n"))
        }
    };
    let causes =
        paths.into_iter().flat_map(|(manager, paths)| paths.into_iter().map(move |path| (manager.clone(), path)));
    causes.fold(StatusError::new(StatusCode::CONFLICT, "Conflict", message), |error, (manager, path)| {
        error.with_cause("FieldManagerConflict", format!("conflict with {manager}"), &path)
    })
}
