//! Applies the rules of metadata, and those in the [`Strategy`] of a kind, to an object.

use kelson_tree::Value;

use super::decode::{DecodeError, Findings, decode_strictly};
use super::error::{Errors, FieldError};
use super::path::Path;
use super::read::child;
use super::warnings::Warnings;
use super::{format, meta, ratchet};
use crate::resources::{is_namespaced, strategy_of};
use crate::schema::Type;
use crate::strategy::{Revalidation, Strategy};
use crate::subresource::Subresource;
use crate::versions::wording;

/// [`super::decode()`] for an object that a client writes. `old` is the stored object, or null.
///
/// # Errors
/// Also for a time that Go cannot parse, unless `old` has one, and for a value that kube-apiserver cannot convert.
pub fn decode_written(object: &mut Value, old: &Value, ty: &'static Type) -> Result<Findings, DecodeError> {
    let findings = decode_strictly(object, old, ty)?;
    (strategy_of(ty).check_decoded)(object).map_err(DecodeError)?;
    Ok(findings)
}

/// Checks an object that is to be created. It is decoded and defaulted, and has its name, namespace and uid.
pub fn create(object: &Value, ty: &'static Type) -> Vec<FieldError> {
    let strategy = strategy_of(ty);
    let mut errors = Errors::default();
    if strategy.checks_metadata {
        let metadata = child(object, "metadata");
        let path = Path::ROOT.field("metadata");
        meta::create(metadata, is_namespaced(ty), strategy.name_rule, &path, &mut errors);
    }
    if !strategy.allows_any_finalizer {
        meta::reserved_finalizers(object, &mut errors);
    }
    contents(object, strategy, &mut errors);
    (strategy.validate_create)(object, &mut errors);
    wording::adapt(ty.name, errors.0)
}

/// The rules of a kind that do not depend on an old object.
fn contents(object: &Value, strategy: &Strategy, errors: &mut Errors) {
    (strategy.validate)(object, errors);
    (strategy.validate_spec)(child(object, "spec"), &Path::ROOT.field("spec"), errors);
}

/// Checks an object that is to replace `old`: its own rules, and what may not change.
///
/// Unchanged parts are not validated again, and an error may stay if only an earlier release or version can have
/// stored it.
pub fn update(object: &Value, old: &Value, ty: &'static Type) -> Vec<FieldError> {
    let found = changes(object, old, ty);
    // The finalizers of a deleted object must be removable.
    if !found.is_empty() || child(old, "metadata").get("deletionTimestamp").is_some() {
        return found;
    }
    let mut errors = Errors::default();
    (strategy_of(ty).validate_skipped)(object, &mut errors);
    wording::adapt(ty.name, errors.0)
}

/// The errors that an update adds. For a subresource, the caller has restored the rest from the old object.
fn changes(object: &Value, old: &Value, ty: &'static Type) -> Vec<FieldError> {
    let strategy = strategy_of(ty);
    let mut errors = Errors::default();
    meta::of_update(object, old, &mut errors);
    if !strategy.allows_any_finalizer {
        ratchet::check(object, old, &mut errors, meta::reserved_finalizers);
    }
    if has_changed(object, old, ty, strategy) {
        if strategy.ratchets {
            ratchet::check(object, old, &mut errors, |object, errors| contents(object, strategy, errors));
        }
        for field in strategy.immutable {
            match field.strip_prefix("spec.") {
                Some(name) => {
                    meta::immutable(&object["spec"], &old["spec"], name, &Path::ROOT.field("spec"), &mut errors)
                }
                None => meta::immutable(object, old, field, &Path::ROOT, &mut errors),
            }
        }
        (strategy.validate_update)(object, old, &mut errors);
    }
    wording::adapt(ty.name, errors.0)
}

/// Whether anything has changed that the rules of the kind read.
fn has_changed(object: &Value, old: &Value, ty: &Type, strategy: &Strategy) -> bool {
    let mut fields =
        ty.fields.iter().filter(|field| !["metadata", "status", "apiVersion", "kind"].contains(&field.name));
    match strategy.revalidation {
        Revalidation::Always => true,
        Revalidation::ContentOrAnnotations if object["metadata"]["annotations"] != old["metadata"]["annotations"] => {
            true
        }
        _ => fields.any(|field| object.get(field.name) != old.get(field.name)),
    }
}

/// [`update`] for an object that was written through a subresource. A status also needs [`status`].
pub fn subresource(object: &Value, old: &Value, ty: &'static Type, written: Subresource) -> Vec<FieldError> {
    let Some(rules) = strategy_of(ty).subresource(written) else { return changes(object, old, ty) };
    let mut found = if rules.validates_as_update { changes(object, old, ty) } else { Vec::new() };
    let mut errors = Errors::default();
    (rules.validate)(object, old, &mut errors);
    found.extend(wording::adapt(ty.name, errors.0));
    found
}

/// Checks an object whose status was written.
pub fn status(object: &Value, old: &Value, ty: &Type) -> Vec<FieldError> {
    let strategy = strategy_of(ty);
    let mut errors = Errors::default();
    ratchet::check(object, old, &mut errors, |object, errors| {
        (strategy.validate_status)(child(object, "status"), &Path::ROOT.field("status"), errors);
    });
    (strategy.validate_status_update)(object, old, &mut errors);
    wording::adapt(ty.name, errors.0)
}

/// Warnings about an accepted object; `old` is the object that it replaces.
pub fn warnings(object: &Value, old: Option<&Value>, ty: &Type) -> Vec<String> {
    let strategy = strategy_of(ty);
    let mut warnings = Warnings::default();
    match old {
        None => (strategy.warn_create)(object, &mut warnings),
        Some(old) => (strategy.warn_update)(object, old, &mut warnings),
    }
    (strategy.warn_write)(object, &mut warnings);
    if old.is_none_or(|old| object.get("spec") != old.get("spec")) {
        (strategy.warn)(object, &mut warnings);
    }
    warnings.0
}

/// Warnings about a new object that its preparation would hide.
pub fn input_warnings(object: &Value, ty: &Type) -> Vec<String> {
    let mut warnings = Warnings::default();
    (strategy_of(ty).warn_input)(object, &mut warnings);
    warnings.0
}

/// Warnings about an accepted write through a subresource.
pub fn subresource_warnings(object: &Value, old: &Value, ty: &Type, written: Subresource) -> Vec<String> {
    let mut warnings = Warnings::default();
    if written == Subresource::Status {
        (strategy_of(ty).warn_status)(object, old, &mut warnings);
    }
    warnings.0
}

/// Whether the annotations in the metadata of an object have valid keys and an allowed size.
pub fn has_valid_annotations(metadata: &Value) -> bool {
    let mut errors = Errors::default();
    meta::annotations(metadata, &Path::ROOT, &mut errors);
    errors.0.is_empty()
}

/// Checks the metadata of a custom resource; `old` is the object that it replaces.
pub fn custom_metadata(object: &Value, old: Option<&Value>, namespaced: bool) -> Errors {
    let mut errors = Errors::default();
    let metadata = child(object, "metadata");
    let path = Path::ROOT.field("metadata");
    match old {
        None => meta::create(metadata, namespaced, format::dns_subdomain, &path, &mut errors),
        Some(old) => meta::update(metadata, child(old, "metadata"), &path, &mut errors),
    }
    errors
}
