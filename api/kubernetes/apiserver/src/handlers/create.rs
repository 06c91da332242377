//! Creating an object.

use bytes::Bytes;
use http::{Method, StatusCode};
use kelson_kinds::defaults;
use kelson_kinds::versions;
use kelson_tree::Value;

use super::{decode, encode, metadata_repair};
use crate::admission::{self, Attributes};
use crate::auth::rbac::escalation;
use crate::cluster::system_fields::{self, MAX_NAMES, generate_name};
use crate::field_manager::{self, FieldManager};
use crate::object::{check_depth, metadata_mut, metadata_text, new_uid};
use crate::registry::{Resource, strategy};
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, Cause, StatusError};
use crate::{json_scan, kinds};

/// `POST` to a collection.
pub async fn create(request: &ApiRequest<'_>) -> Answer {
    decode::check_options(request)?;
    Box::pin(insert(request, decode::decode(request)?)).await
}

/// Creates a decoded object of the requested version; also for an update or an apply of what does not exist.
pub async fn insert(request: &ApiRequest<'_>, mut value: Value) -> Answer {
    let resource = request.resource();
    let namespace = request.target.namespace.as_str();
    let dry_run = request.query.dry_run()?;
    let is_post = request.parts.method == Method::POST;
    if !is_post {
        // An update or an apply has found the object absent.
        request.require("create", request.target.attributes())?;
    }
    let version = metadata_text(&value, "resourceVersion").to_owned();
    let has_version = is_post && version.parse::<u64>().is_ok_and(|version| version != 0);
    // Before 1.37, an update or an apply can create an object that is being deleted.
    let keeps_deletion = !is_post && !versions::since(37);
    let deletion = ["deletionTimestamp", "deletionGracePeriodSeconds"]
        .map(|name| value["metadata"].get(name).filter(|_| keeps_deletion).map(|kept| (name.to_owned(), kept.clone())));
    system_fields::clear(resource, namespace, &mut value)?;
    metadata_mut(&mut value)?.extend(deletion.into_iter().flatten());
    let served = &request.target.served;
    let inherits_labels = defaults::inherits_labels(&value);
    decode::add_defaults(served, &mut value)?;
    if !field_manager::is_apply(request) {
        metadata_repair::deduplicate_owners(request, &mut value);
        FieldManager::of(request).update(None, &mut value);
    }
    if !served.is_stored() {
        decode::check_skipped_conversion(request, None, &value)?;
        decode::to_storage(served, &mut value)?;
        strategy::add_defaults(resource, &mut value);
    }
    let mut attributes = Attributes::create(request, &value, dry_run);
    metadata_repair::mutate(&mut attributes, &mut value).await?;
    system_fields::stamp(resource, &mut value)?;
    if inherits_labels {
        defaults::remove_inherited_labels(&mut value);
    }
    let hooks = kinds::hooks(resource);
    let base = metadata_text(&value, "generateName").to_string();
    let given = match metadata_text(&value, "name") {
        "" if base.is_empty() && resource.strategy.has_optional_name => new_uid(),
        name => name.to_owned(),
    };
    let generated = given.is_empty() && !base.is_empty();
    // Strategies derive labels from the name, so each generated name begins with the same object.
    let unnamed = (generated && hooks.depends_on_name).then(|| value.clone());
    for attempt in 1.. {
        let name = if generated { generate_name(&base) } else { given.clone() };
        if let Some(unnamed) = unnamed.as_ref().filter(|_| attempt > 1) {
            value = unnamed.clone();
        }
        metadata_mut(&mut value)?.insert("name".into(), name.as_str().into());
        let claims = kinds::claim(request, &mut value, None, dry_run).await?;
        attributes.name = name.clone().into();
        let checked = async {
            if attempt == 1 || unnamed.is_some() {
                check(request, &name, &mut value).await?;
            }
            // A further name must not be charged to a quota again.
            if attempt == 1 { admission::validate(&attributes, &value).await } else { Ok(()) }
        };
        if let Err(refusal) = checked.await {
            claims.undo(request.cluster).await;
            return Err(refusal);
        }
        if dry_run {
            claims.undo(request.cluster).await;
            let taken = request.cluster.store.get(resource.key(namespace, &name).into()).await?.object.is_some();
            if taken {
                return Err(name_taken(request, &name, &base).await);
            }
            if !version.is_empty() {
                metadata_mut(&mut value)?.insert("resourceVersion".into(), version.into());
            }
            return encode::created(request, StatusCode::CREATED, &value);
        }
        // Clients try out changes of existing objects, so that only a real creation refuses a version.
        if has_version {
            claims.undo(request.cluster).await;
            let message = "resourceVersion should not be set on objects to be created";
            return Err(StatusError::plain(message));
        }
        let key = Bytes::from(resource.key(namespace, &name));
        let mut written = request.cluster.write_new(resource, key.clone(), &value).await;
        if written.as_ref().is_err_and(|failure| metadata_repair::shrink(request, failure, &mut value)) {
            written = Box::pin(request.cluster.write_new(resource, key, &value)).await;
        }
        match written {
            Ok(Some(result)) => {
                claims.keep(request.cluster, &Value::Null, Some(&value)).await;
                return encode::written(request, StatusCode::CREATED, &result).await;
            }
            Ok(None) => {
                claims.undo(request.cluster).await;
                if !generated || attempt >= MAX_NAMES {
                    return Err(name_taken(request, &name, &base).await);
                }
            }
            // Whether the write took place may be unknown: its claims stay until they prove abandoned.
            Err(failure) => return Err(failure),
        }
    }
    Err(StatusError::internal("no name could be generated"))
}

/// The refusal of a name that another object has. `base` is the `generateName` of the new object.
async fn name_taken(request: &ApiRequest<'_>, name: &str, base: &str) -> StatusError {
    let target = &request.target;
    let error = StatusError::already_exists(target.resource(), name);
    let other = request.cluster.read_stored(&target.served, &target.namespace, name).await.ok().flatten();
    let is_leaving = other.is_some_and(|text| json_scan::path(&text, &["metadata", "deletionTimestamp"]).is_some());
    let prefix = if is_leaving { "object is being deleted: " } else { "" };
    let suffix =
        if base.is_empty() { "" } else { ", the server was not able to generate a unique name for the object" };
    let message = format!("{prefix}{}{suffix}", error.message());
    error.with_message(message)
}

/// Brings a named object into its stored form and checks it.
async fn check(request: &ApiRequest<'_>, name: &str, value: &mut Value) -> ApiResult<()> {
    let resource = request.resource();
    check_depth(value)?;
    kinds::check_event(request, value, None)?;
    request.notes.warn_all(strategy::input_warnings(resource, value));
    strategy::create(resource, value)?;
    (kinds::hooks(resource).after_create)(request, value);
    check_name(resource, name)?;
    strategy::reject_invalid(resource, value, &field_manager::check_entries(value).0)?;
    escalation::check(request, None, value).await?;
    request.notes.warn_all(strategy::warnings(resource, value, None));
    Ok(())
}

/// A name must be one path segment, whatever else its kind asks of it.
fn check_name(resource: &Resource, name: &str) -> ApiResult<()> {
    let why = match name {
        "" => "Required value: name or generateName is required".to_string(),
        "." | ".." => format!("Invalid value: {name:?}: may not be '{name}'"),
        _ if name.contains('/') => format!("Invalid value: {name:?}: may not contain '/'"),
        _ if name.contains('%') => format!("Invalid value: {name:?}: may not contain '%'"),
        _ => return Ok(()),
    };
    let reason = if name.is_empty() { "FieldValueRequired" } else { "FieldValueInvalid" };
    Err(StatusError::invalid(resource, name, vec![Cause::new(reason, "metadata.name", why)]))
}
