//! The rules of `metadata`, which all kinds share.

use std::collections::BTreeSet;

use kelson_tree::Value;

use super::check::{named, non_negative, problems};
use super::error::{Errors, quote};
use super::format::{self, Problems};
use super::path::Path;
use super::read::{boolean, int, list, map, text};
use crate::versions::since;

/// All keys and values of an object's annotations together, in bytes.
const ANNOTATIONS_MAX: usize = 256 << 10;

/// The message for a field that may not change.
pub(crate) const IMMUTABLE: &str = "field is immutable";

/// Names of an object of this kind.
pub(crate) type NameRule = fn(&str) -> Problems;

/// Checks `metadata` of a new object.
pub(crate) fn create(metadata: &Value, namespaced: bool, name_rule: NameRule, path: &Path<'_>, errors: &mut Errors) {
    generate_name(metadata, name_rule, path, errors);
    let name = text(metadata, "name");
    if name.is_empty() {
        errors.required(&path.field("name"), "name or generateName is required");
    } else {
        problems(name_rule(name), name, &path.field("name"), errors);
    }
    if namespaced {
        named(metadata, "namespace", format::dns_label, path, errors);
    } else if !text(metadata, "namespace").is_empty() {
        errors.forbidden(&path.field("namespace"), "not allowed on this type");
    }
    non_negative(metadata, &["generation"], path, errors);
    contents(metadata, path, errors);
}

/// The prefix from which a name is generated.
pub(crate) fn generate_name(metadata: &Value, name_rule: NameRule, path: &Path<'_>, errors: &mut Errors) {
    let prefix = text(metadata, "generateName");
    if !prefix.is_empty() {
        problems(format::generate_name(prefix, name_rule), prefix, &path.field("generateName"), errors);
    }
}

/// Checks `metadata` of an object that replaces another.
pub(crate) fn update(metadata: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    changes(metadata, old, path, errors);
    contents(metadata, path, errors);
}

/// Checks `metadata` of a built-in object that replaces another. It may keep the errors that the old one has.
pub(crate) fn of_update(object: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("metadata");
    super::ratchet::check(object, old, errors, |object, errors| contents(&object["metadata"], &path, errors));
    changes(&object["metadata"], &old["metadata"], &path, errors);
}

/// What an update may not change in `metadata`.
pub(crate) fn changes(metadata: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    if old.get("deletionTimestamp").is_some() {
        let before: BTreeSet<&str> = list(old, "finalizers").iter().filter_map(Value::as_str).collect();
        let extra: BTreeSet<&str> = list(metadata, "finalizers")
            .iter()
            .filter_map(Value::as_str)
            .filter(|name| !before.contains(name))
            .collect();
        if !extra.is_empty() {
            let extra: Vec<String> = extra.into_iter().map(quote).collect();
            let detail = format!(
                "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
                extra.join(", ")
            );
            errors.forbidden(&path.field("finalizers"), detail);
        }
    }
    if text(metadata, "name").is_empty() {
        errors.required(&path.field("name"), "name or generateName is required");
    }
    if text(metadata, "resourceVersion").is_empty() {
        errors.invalid(&path.field("resourceVersion"), "", "must be specified for an update");
    }
    let generation = int(metadata, "generation").unwrap_or_default();
    if generation < int(old, "generation").unwrap_or_default() {
        errors.invalid(&path.field("generation"), generation, "must not be decremented");
    }
    for name in ["name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"] {
        immutable(metadata, old, name, path, errors);
    }
}

/// Labels, annotations, owners and finalizers.
pub(crate) fn contents(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    labels(metadata.get("labels"), &path.field("labels"), errors);
    annotations(metadata, &path.field("annotations"), errors);
    owners(metadata, &path.field("ownerReferences"), errors);
    finalizers(metadata, &path.field("finalizers"), errors);
}

/// `metadata` in the template of a claim: labels and annotations. A controller gives the claim its identity.
pub(crate) fn of_template(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    annotations(metadata, &path.field("annotations"), errors);
    labels(metadata.get("labels"), &path.field("labels"), errors);
    for name in metadata.as_object().into_iter().flat_map(|fields| fields.keys()) {
        match name.as_str() {
            "annotations" | "labels" => {}
            "uid" => errors.forbidden(&path.field("uID"), "cannot be set"),
            name => errors.forbidden(&path.field(name), "cannot be set"),
        }
    }
}

/// A field that keeps its value.
pub(crate) fn immutable(new: &Value, old: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    if new.get(name) != old.get(name) {
        let value = new.get(name).cloned().unwrap_or(match old.get(name) {
            Some(Value::String(_)) if !name.ends_with("Timestamp") => Value::String(String::new().into()),
            _ => Value::Null,
        });
        errors.invalid(&path.field(name), value, IMMUTABLE);
    }
}

/// Keys and values of labels.
pub(crate) fn labels(labels: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    for (key, value) in labels.and_then(Value::as_object).into_iter().flatten() {
        label_name(key, path, errors);
        let value = value.as_str().unwrap_or_default();
        problems(format::label_value(value), value, path, errors);
    }
}

/// A label's key.
pub(crate) fn label_name(key: &str, path: &Path<'_>, errors: &mut Errors) {
    problems(format::qualified_name(key), key, path, errors);
}

/// Keys of annotations, and their size.
pub(crate) fn annotations(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut size = 0;
    for (key, value) in map(metadata, "annotations").into_iter().flatten() {
        size += key.len() + value.as_str().map_or(0, str::len);
        let checked = if key.bytes().any(|byte| byte.is_ascii_uppercase()) {
            format::qualified_name(&key.to_lowercase())
        } else {
            format::qualified_name(key)
        };
        problems(checked, key, path, errors);
    }
    if size > ANNOTATIONS_MAX {
        errors.too_long(path, ANNOTATIONS_MAX);
    }
}

fn owners(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    const OWNER: &str = "meta/OwnerReference";
    let mut controller: Option<String> = None;
    for (reference, indexed) in path.items(list(metadata, "ownerReferences")) {
        let own_path = if since(37) { &indexed } else { path };
        let version = text(reference, "apiVersion");
        if version.is_empty() && since(37) {
            errors.required(&own_path.field("apiVersion"), "must not be empty");
        } else if version.is_empty() || version.ends_with('/') || version.matches('/').count() > 1 {
            let detail = if since(37) { "must be <group>/<version> or <version>" } else { "version must not be empty" };
            errors.invalid(&own_path.field("apiVersion"), version, detail);
        }
        for name in ["kind", "name", "uid"].into_iter().filter(|name| text(reference, name).is_empty()) {
            let path = own_path.field(name);
            match crate::versions::current() {
                37.. => errors.required(&path, "must not be empty"),
                34.. => errors.invalid(&path, "", "must not be empty"),
                _ => errors.invalid(&path, "", format!("{name} must not be empty")),
            }
        }
        if matches!(version, "v1" | "/v1") && text(reference, "kind") == "Event" {
            errors.invalid_internal(own_path, reference, OWNER, "/v1, Kind=Event is disallowed from being an owner");
        }
        if boolean(reference, "controller") {
            let this = format!("{}/{}", text(reference, "kind"), text(reference, "name"));
            match &controller {
                // The message has the whole list, so one message is enough.
                Some(first) => {
                    let rule = "Only one reference can have Controller set to true";
                    let detail = format!("{rule}. Found \"true\" in references for {first} and {this}");
                    return errors.invalid_internal(path, &metadata["ownerReferences"], OWNER, &detail);
                }
                None => controller = Some(this),
            }
        }
    }
}

/// Finalizers of most built-in kinds have a domain, but for the few that Kubernetes knows itself.
pub(crate) fn reserved_finalizers(object: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("metadata.finalizers");
    for (at, name) in list(&object["metadata"], "finalizers").iter().filter_map(Value::as_str).enumerate() {
        reserved_finalizer(name, &path.index(at), errors);
    }
}

/// One such finalizer.
pub(crate) fn reserved_finalizer(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if !name.contains('/') && !["orphan", "foregroundDeletion", "kubernetes"].contains(&name) {
        errors.invalid(path, name, "name is neither a standard finalizer name nor is it fully qualified");
    }
}

fn finalizers(metadata: &Value, path: &Path<'_>, errors: &mut Errors) {
    let names = list(metadata, "finalizers");
    for name in names.iter().filter_map(Value::as_str) {
        problems(format::qualified_name(name), name, path, errors);
    }
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has("orphan") && has("foregroundDeletion") {
        let detail = "finalizer orphan and foregroundDeletion cannot be both set";
        errors.invalid(path, names.to_vec(), detail);
    }
}
