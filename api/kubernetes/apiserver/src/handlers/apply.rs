//! Server-side apply of a configuration.

use http::StatusCode;
use kelson_kinds::validate;
use kelson_kinds::versions;
use kelson_tree::Value;

use super::decode::{self, FieldValidation};
use super::prepare_update::{check_name, decoder_message, set_version};
use super::update::served_view;
use super::{create, encode, guaranteed_update};
use crate::field_manager::{self, Applied, FieldManager};
use crate::object::metadata_text;
use crate::registry::strategy;
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, StatusError};

/// Attempts against others that create or delete the same object.
const MAX_ATTEMPTS: usize = 16;

/// `PATCH` with a configuration to apply. Creates an object that does not exist.
pub async fn apply(request: &ApiRequest<'_>) -> Answer {
    let served = &request.target.served;
    let name = &request.target.name;
    let config = configuration(request)?;
    for _ in 0..MAX_ATTEMPTS {
        let updated = guaranteed_update(request, request.target.subresource, &mut |current| {
            let old = served_view(request, current)?;
            let mut live = old.as_ref().clone();
            set_version(&mut live, current)?;
            let Applied { object: mut new, is_changed, .. } = merged(request, Some(live), &config, &old)?;
            check_name(request, &new)?;
            if is_changed {
                strategy::add_defaults(&served.resource, &mut new);
                decode::check_skipped_conversion(request, Some(&current.object.value[..]), &new)?;
                decode::to_storage(served, &mut new)?;
            } else {
                // Neither a conversion nor the defaults of this version may turn it into a change.
                let entries = field_manager::take_entries(&mut new);
                new = current.value.clone();
                set_version(&mut new, current)?;
                field_manager::put_entries(&mut new, entries);
            }
            Ok(new)
        })
        .await;
        match updated {
            Ok(outcome) => return encode::written(request, StatusCode::OK, &outcome).await,
            Err(error) if error.code() == StatusCode::NOT_FOUND && request.target.subresource.is_none() => {}
            Err(error) => return Err(error),
        }
        let new = merged(request, None, &config, &Value::Null)?.object;
        let uid = metadata_text(&new, "uid");
        if !uid.is_empty() {
            let why =
                format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
            return Err(StatusError::conflict(&served.resource, name, &why));
        }
        check_name(request, &new)?;
        match create::insert(request, new).await {
            Err(error) if error.reason() == "AlreadyExists" => {}
            created => return created,
        }
    }
    Err(StatusError::modified(&served.resource, name))
}

/// The configuration in the body of a request.
///
/// # Errors
/// 400 if it is malformed, or has duplicate fields under strict validation.
pub(crate) fn configuration(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let (config, duplicates) = validate::parse_strict_yaml(request.body).map_err(|error| {
        let step = match versions::since(37) {
            // JSON needs no encoding, and is then read as YAML.
            true if request.body.starts_with(b"{") && validate::parse_strict(request.body).is_ok() => {
                "decoding patch: error converting YAML to JSON"
            }
            true => "encoding patch",
            false => "decoding YAML: error converting YAML to JSON",
        };
        StatusError::bad_request(format!("error {step}: {error}"))
    })?;
    match FieldValidation::of(request) {
        FieldValidation::Strict if !duplicates.is_empty() => {
            let why = format!("error converting YAML to JSON: {}", validate::join_findings(&duplicates));
            let subject = if versions::since(37) { "patch" } else { "YAML" };
            return Err(StatusError::bad_request(format!("error strict decoding {subject}: {why}")));
        }
        FieldValidation::Warn => request.notes.warn_all(duplicates),
        _ => {}
    }
    Ok(config)
}

/// The live object with the configuration, normalized. For a new object, `live` is `None` and its copy `old` is null.
fn merged(request: &ApiRequest<'_>, live: Option<Value>, config: &Value, old: &Value) -> ApiResult<Applied> {
    let mut applied = FieldManager::of(request).apply(live, config, request.query.flag("force"))?;
    request.notes.warn_all(applied.warning.map(String::from));
    let new = &mut applied.object;
    let unpruned = request.resource().codec.is_some().then(|| new.clone());
    decode::normalize_written(request, new, old)
        .map_err(|error| field_manager::undecodable(config, decoder_message(&error)))?;
    if let Some(unpruned) = unpruned {
        restore_nulls(new, &unpruned);
    }
    Ok(applied)
}

/// Puts back the nulls that pruning has removed, outside of lists and metadata. An apply does not drop a null that the
/// schema of a custom resource forbids, but is refused for it.
fn restore_nulls(new: &mut Value, unpruned: &Value) {
    let (Value::Object(new), Value::Object(unpruned)) = (new, unpruned) else { return };
    for (name, value) in unpruned.iter().filter(|(name, _)| *name != "metadata") {
        if let Some(field) = new.get_mut(name) {
            restore_nulls(field, value);
        } else if value.is_null() {
            new.insert(name.clone(), Value::Null);
        }
    }
}
