//! The steps that the server takes with a written object.

use std::borrow::Cow;

use kelson_tree::Value;

use super::recording::{Base, Outcome};
use crate::defaults::edit::copy_field;
use crate::resources::{builtin, is_namespaced, strategy_of};
use crate::schema::Type;
use crate::strategy::Generation;
use crate::validate::{self, FieldError};
use crate::{Subresource, defaults, features};

/// What Kelson makes of the write with `object` as its body.
pub(super) fn run(base: &Base, mut object: Value) -> Outcome {
    let served = base.ty();
    let stored_as = builtin().iter().find(|resource| std::ptr::eq(resource.ty, served)).unwrap().stored_as;
    let ty = stored_as.unwrap_or(served);
    let mut old = Cow::Borrowed(&base.old);
    let decoded = validate::decode_written(&mut object, &old, served).ok();
    let Some(findings) = decoded.filter(|_| stored_as.is_none() || to_storage(&mut object, served, ty)) else {
        return Outcome::Refused(vec!["decode".to_owned()]);
    };
    if stored_as.is_some() && !old.is_null() {
        assert!(to_storage(old.to_mut(), served, ty));
    }
    let mut result = match base.step.as_str() {
        "create" => create(&mut object, ty),
        "update" => update(&mut object, &old, ty, None),
        name => update(&mut object, &old, ty, Some(Subresource::parse(name).unwrap())),
    };
    if base.step == "update" && findings.has_empty_collection && strategy_of(ty).counts_empty_collections {
        count_generation(&mut object, &old);
    }
    if served.group() == "events.k8s.io" {
        let mut errors = result.as_ref().err().cloned().unwrap_or_default();
        validate::events_v1(&object, Some(&*old).filter(|old| !old.is_null()), &mut errors);
        result = refuse(errors).and(result);
    }
    if stored_as.is_some() {
        (strategy_of(served).converter.to_served)(object.as_object_mut().unwrap());
        object["apiVersion"] = strategy_of(served).api_version.into();
    }
    let first_line = |error: &FieldError| error.to_string().lines().next().unwrap_or_default().to_owned();
    match result {
        Ok(warnings) => Outcome::Accepted { stored: object, warnings },
        Err(errors) => Outcome::Refused(errors.iter().map(first_line).collect()),
    }
}

/// Converts an object to the version in which it is stored. Returns whether the result can be decoded.
fn to_storage(object: &mut Value, served: &'static Type, stored: &'static Type) -> bool {
    defaults::apply(object, served);
    (strategy_of(served).converter.to_storage)(object.as_object_mut().unwrap());
    object["apiVersion"] = strategy_of(stored).api_version.into();
    let is_decoded = validate::decode(object, stored).is_ok();
    defaults::apply(object, stored);
    is_decoded
}

fn refuse(errors: Vec<FieldError>) -> Result<(), Vec<FieldError>> {
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Returns the warnings.
fn create(object: &mut Value, ty: &'static Type) -> Result<Vec<String>, Vec<FieldError>> {
    let metadata = &mut object["metadata"];
    metadata["uid"] = "6e7a1c5e-0000-4000-8000-000000000001".into();
    metadata["creationTimestamp"] = "2026-01-01T00:00:00Z".into();
    if is_namespaced(ty) {
        metadata["namespace"] = "default".into();
    }
    if strategy_of(ty).generation != Generation::None {
        metadata["generation"] = 1.into();
    }
    if strategy_of(ty).has_optional_name && metadata.get("name").is_none() {
        metadata["name"] = metadata["uid"].clone();
    }
    let inherits_labels = defaults::inherits_labels(object);
    defaults::apply(object, ty);
    if inherits_labels {
        defaults::remove_inherited_labels(object);
    }
    features::drop_disabled_fields(ty.name, object, None);
    let mut warnings = validate::input_warnings(object, ty);
    defaults::prepare_create(object, ty);
    refuse(validate::create(object, ty))?;
    defaults::remove_empty(object, &Value::Null, ty);
    warnings.extend(validate::warnings(object, None, ty));
    Ok(warnings)
}

/// Returns the warnings.
fn update(
    object: &mut Value,
    old: &Value,
    ty: &'static Type,
    subresource: Option<Subresource>,
) -> Result<Vec<String>, Vec<FieldError>> {
    let strategy = strategy_of(ty);
    if subresource == Some(Subresource::Status) {
        let written = std::mem::replace(object, old.clone());
        for name in ["metadata", "status"] {
            copy_field(object.as_object_mut().unwrap(), &written, name);
        }
    } else if let Some(written) = subresource {
        strategy.keep_rest(written, object, old);
    }
    object["metadata"]["resourceVersion"] = "7".into();
    defaults::apply(object, ty);
    features::drop_disabled_fields(ty.name, object, Some(old));
    let warnings = if let Some(written) = subresource {
        defaults::prepare_subresource(object, old, ty, written);
        refuse(validate::subresource(object, old, ty, written))?;
        if written == Subresource::Status {
            refuse(validate::status(object, old, ty))?;
        }
        validate::subresource_warnings(object, old, ty, written)
    } else {
        defaults::prepare_update(object, old, ty);
        refuse(validate::update(object, old, ty))?;
        validate::warnings(object, Some(old), ty)
    };
    defaults::remove_empty(object, old, ty);
    object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    if subresource != Some(Subresource::Status) && strategy.generation.advances(object, old) {
        count_generation(object, old);
    }
    Ok(warnings)
}

fn count_generation(object: &mut Value, old: &Value) {
    object["metadata"]["generation"] = (old["metadata"]["generation"].as_i64().unwrap_or_default() + 1).into();
}
