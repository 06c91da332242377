//! The preconditions of an update, and the final form of the updated object.

use http::Method;
use kelson_tree::{Value, json};

use super::decode;
use crate::cluster::CurrentObject;
use crate::object::{has_finalizers, metadata_mut, metadata_text};
use crate::registry::{ObjectType, Resource, Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, Cause, StatusError};
use crate::{field_manager, kinds};

/// Checks that a replaced or patched object has the name and the namespace of the path.
pub(crate) fn check_name(request: &ApiRequest<'_>, object: &Value) -> ApiResult<()> {
    decode::check_names(request, object)?;
    if metadata_text(object, "name").is_empty() {
        return Err(StatusError::bad_request(format!(
            "the name of the object ({} based on URL) was undeterminable: name must be provided",
            request.target.name
        )));
    }
    Ok(())
}

/// Gives a copy of the current object its resource version, which a patch can test or replace.
pub(super) fn set_version(copy: &mut Value, current: &CurrentObject) -> ApiResult<()> {
    metadata_mut(copy)?.insert("resourceVersion".into(), current.object.mod_revision.to_string().into());
    Ok(())
}

/// The reason in a refusal of [`strategy::normalize`], without the name of the kind.
pub(super) fn decoder_message(error: &StatusError) -> &str {
    error.message().split_once(": ").map_or(error.message(), |(_, why)| why)
}

/// The refusal of a replacement that is meant for another object of the same name.
pub(super) fn uid_mismatch(request: &ApiRequest<'_>, wanted: &str, found: &str) -> StatusError {
    let why = format!(
        "StorageError: invalid object, Code: 4, Key: {}, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: \
         UID in precondition: {wanted}, UID in object meta: {found}",
        String::from_utf8_lossy(&request.target.key())
    );
    StatusError::conflict(request.resource(), &request.target.name, &why)
}

/// Checks the uid and the resource version of the new object against the current one, and removes the version. A patch
/// has no precondition on the uid: validation refuses another one.
pub(super) fn check_preconditions(
    request: &ApiRequest<'_>,
    subresource: Option<Subresource>,
    current: &CurrentObject,
    new: &mut Value,
) -> ApiResult<()> {
    let resource = request.resource();
    let name = &request.target.name;
    let uid = metadata_text(new, "uid");
    let current_uid = metadata_text(&current.value, "uid");
    let is_indirect = matches!(subresource, Some(Subresource::Binding | Subresource::Scale));
    if (is_indirect || request.parts.method != Method::PATCH) && !uid.is_empty() && uid != current_uid {
        return Err(uid_mismatch(request, uid, current_uid));
    }
    let version = metadata_mut(new)?.remove("resourceVersion");
    let version = version.as_ref().and_then(Value::as_str).unwrap_or("");
    let invalid = |detail: &str| vec![Cause::invalid("metadata.resourceVersion", detail)];
    match if version.is_empty() { Ok(0) } else { version.parse::<u64>() } {
        Ok(0) if request.target.served.resource.strategy.conditional_updates && !is_indirect => {
            // The message names the resource in place of the kind, as upstream's does.
            let causes = invalid("0: must be specified for an update");
            Err(StatusError::invalid_kind(&resource.group, &resource.plural, name, causes))
        }
        Ok(version) if version == 0 || i64::try_from(version) == Ok(current.object.mod_revision) => Ok(()),
        Ok(_) => Err(StatusError::modified(resource, name)),
        Err(_) => {
            let causes = invalid(&format!("{version:?}: must be an unsigned integer"));
            Err(StatusError::invalid(resource, name, causes))
        }
    }
}

/// Members of `metadata` that only the server writes.
const SERVER_FIELDS: [&str; 4] = ["name", "namespace", "creationTimestamp", "generation"];
/// Members that an update may leave out, and not change.
const IMMUTABLE_FIELDS: [&str; 3] = ["deletionTimestamp", "deletionGracePeriodSeconds", "uid"];

/// Restores what a write may not change in an object.
pub(super) fn restore_fixed(
    resource: &Resource,
    subresource: Option<Subresource>,
    old: &Value,
    new: &mut Value,
) -> ApiResult<()> {
    // Subresources restore the metadata of the old object, and each of them changes the entries.
    let entries = field_manager::take_entries(new);
    if let Some(subresource) = subresource {
        keep_rest(resource, subresource, old, new)?;
    }
    let old_metadata = old.get("metadata");
    let target = metadata_mut(new)?;
    let before = |field: &str| old_metadata.and_then(|metadata| metadata.get(field));
    for field in SERVER_FIELDS {
        match before(field) {
            Some(value) => target.insert(field.into(), value.clone()),
            None => target.remove(field),
        };
    }
    for field in IMMUTABLE_FIELDS {
        if let Some(value) = before(field).filter(|_| field == IMMUTABLE_FIELDS[0] || !target.contains_key(field)) {
            target.insert(field.into(), value.clone());
        }
    }
    target.remove("selfLink");
    if subresource.is_none() {
        (kinds::hooks(resource).before_update)(new, old);
    }
    field_manager::put_entries(new, entries);
    Ok(())
}

/// Brings a changed object into its final form, checks it, and counts its generation.
/// Returns the warnings of [`strategy::update`].
pub(super) fn prepare_update(
    resource: &Resource,
    subresource: Option<Subresource>,
    old: &Value,
    new: &mut Value,
) -> ApiResult<Vec<String>> {
    // Strategies may restore the metadata of the old object.
    let entries = field_manager::take_entries(new);
    // The rules want to see a version. Which one does not matter: the guard is the store's.
    metadata_mut(new)?.insert("resourceVersion".into(), "1".into());
    let warnings = strategy::update(resource, subresource, old, new)?;
    metadata_mut(new)?.remove("resourceVersion");
    field_manager::put_entries(new, entries);
    // Earlier releases accepted any name of a manager.
    let errors = field_manager::check_entries(new).0;
    if !errors.is_empty() && field_manager::check_entries(old).0.is_empty() {
        strategy::reject_invalid(resource, new, &errors)?;
    }
    // Bindings and annotations that controllers write with the status are no change of what the user asked for.
    let counts = !matches!(subresource, Some(Subresource::Binding | Subresource::Status));
    if counts && resource.generation.advances(new, old) {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or(0);
        metadata_mut(new)?.insert("generation".into(), json!(generation.saturating_add(1)));
    }
    Ok(warnings)
}

/// Restores everything that a subresource does not write. Built-in kinds take metadata along with a status.
fn keep_rest(resource: &Resource, subresource: Subresource, old: &Value, new: &mut Value) -> ApiResult<()> {
    if subresource != Subresource::Status {
        resource.strategy.keep_rest(subresource, new, old);
        return Ok(());
    }
    let status = new.as_object_mut().and_then(|map| map.remove("status"));
    let written = std::mem::take(metadata_mut(new)?);
    let is_builtin = matches!(resource.object, ObjectType::BuiltIn(_));
    *new = old.clone();
    let Value::Object(restored) = new else { return Ok(()) };
    match status {
        Some(status) => restored.insert("status".into(), status),
        None => restored.remove("status"),
    };
    if is_builtin {
        restored.insert("metadata".into(), Value::Object(written));
    }
    Ok(())
}

/// Whether an update takes away the last thing that kept a deleted object.
pub(super) fn completes_deletion(resource: &Resource, old: &Value, new: &Value) -> bool {
    if old["metadata"].get("deletionTimestamp").is_none() || has_finalizers(new) {
        return false;
    }
    (kinds::hooks(resource).can_go)(new, old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;

    #[test]
    fn a_status_write_changes_nothing_else() {
        let resource = &registry::find("", "nodes");
        let old = json!({"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "n", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"unschedulable": true}, "status": {}});
        let mut new = json!({"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "m", "labels": {"a": "b"}}, "spec": {}, "status": {"phase": "Running"}});
        restore_fixed(resource, Some(Subresource::Status), &old, &mut new).unwrap();
        prepare_update(resource, Some(Subresource::Status), &old, &mut new).unwrap();
        assert_eq!(new["spec"]["unschedulable"], true);
        assert_eq!(new["metadata"]["name"], "n");
        assert_eq!(new["metadata"]["uid"], "u");
        assert_eq!(new["metadata"]["labels"]["a"], "b");
        assert_eq!(new["status"]["phase"], "Running");
    }

    #[test]
    fn annotations_count_as_a_new_generation_only_without_the_status() {
        let resource = &registry::find("apps", "deployments");
        let template =
            json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        let mut old = json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "d", "namespace": "n", "uid": "u", "generation": 1},
            "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}});
        kelson_kinds::defaults::apply(&mut old, kelson_kinds::schema::kind("apps", "v1", "Deployment").unwrap());
        for (subresource, generation) in [(Some(Subresource::Status), 1), (None, 2)] {
            let mut new = old.clone();
            new["metadata"]["annotations"] = json!({"deployment.kubernetes.io/revision": "1"});
            prepare_update(resource, subresource, &old, &mut new).unwrap();
            assert_eq!(new["metadata"]["generation"], generation);
            assert_eq!(new["metadata"]["annotations"]["deployment.kubernetes.io/revision"], "1");
        }
    }
}
