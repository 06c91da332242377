//! Writes that several controllers use: creation of pods from a template, deletion, adoption and release.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_objects::{Object, core, meta};
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::{ApiError, ApplyOptions, Client, Gvr, Keyed, ObjectMeta, PatchKind};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::error::Error;
use crate::events::Events;
use crate::slow_start::{MAX_IN_FLIGHT, slow_start};
use crate::view::{AnyObject, PartialObject, Pod, Template, now_seconds, rfc3339};

/// Finalizer of an object that is deleted after its dependents.
pub(crate) const FOREGROUND: &str = "foregroundDeletion";
/// Finalizer of an object whose dependents are kept.
pub(crate) const ORPHAN: &str = "orphan";

/// Label of pods with the revision of their template.
pub(crate) const REVISION_LABEL: &str = "controller-revision-hash";

/// Returns an owner reference that makes `owner` the controller.
pub(crate) fn controller_ref(gvr: &Gvr, owner: &ObjectMeta) -> Value {
    json!({
        "apiVersion": gvr.api_version(),
        "kind": gvr.kind,
        "name": owner.name,
        "uid": owner.uid,
        "controller": true,
        "blockOwnerDeletion": true,
    })
}

/// Returns the metadata of a write that fails with a conflict if the object has changed.
pub(crate) fn guard(object: &ObjectMeta) -> meta::ObjectMeta {
    json!({"uid": object.uid, "resourceVersion": object.resource_version}).into()
}

/// Returns the pod for a template, owned by `owner`. Labels, annotations and finalizers of the template are kept.
pub(crate) fn pod_of(template: &Value, gvr: &Gvr, owner: &ObjectMeta) -> Value {
    let template = core::PodTemplateSpec::of(template);
    // The API server shortens long prefixes. A dash at the end is valid because characters follow it.
    let mut metadata = meta::ObjectMeta::from(json!({
        "generateName": format!("{}-", owner.name),
        "namespace": owner.namespace,
        "ownerReferences": [controller_ref(gvr, owner)],
    }));
    if let Some(labels) = template.metadata().labels().present() {
        *metadata.labels_mut() = labels.clone();
    }
    if let Some(annotations) = template.metadata().annotations().present() {
        *metadata.annotations_mut() = annotations.clone();
    }
    if let Some(finalizers) = template.metadata().finalizers().present() {
        *metadata.finalizers_mut() = finalizers.clone();
    }
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template.spec()})
}

/// Returns the text of [`pod_of`], without parsing the spec.
pub(crate) fn encoded_pod_of(template: &Template, gvr: &Gvr, owner: &ObjectMeta) -> serde_json::Result<Box<RawValue>> {
    let (metadata, spec) = template.parts();
    let pod = pod_of(&json!({"metadata": metadata}), gvr, owner);
    let mut fields = BTreeMap::new();
    for (name, value) in pod.as_object().into_iter().flatten() {
        fields.insert(name.as_str(), to_raw_value(value)?);
    }
    fields.extend(spec.map(|spec| ("spec", spec.to_owned())));
    to_raw_value(&fields)
}

/// Completes a new object of the resource `gvr` with its type, and with the namespace of `owner`, which controls it.
pub(crate) fn dependent(gvr: &Gvr, owner_gvr: &Gvr, owner: &ObjectMeta, body: Value) -> Value {
    let mut object = AnyObject::from(body);
    object.set_api_version(gvr.api_version());
    object.set_kind(gvr.kind);
    object.metadata_mut().set_namespace(&*owner.namespace);
    object.metadata_mut().owner_references_mut().push(controller_ref(owner_gvr, owner));
    object.into()
}

/// Returns the merge patch that turns one map into another.
pub(crate) fn map_patch(old: &StringMap, new: &StringMap) -> Value {
    let mut patch = json!(new);
    for gone in old.keys().filter(|name| !new.contains_key(*name)) {
        patch[gone] = Value::Null;
    }
    patch
}

/// Whether an object has a finalizer.
pub(crate) fn has_finalizer(object: &ObjectMeta, finalizer: &str) -> bool {
    object.finalizers.iter().any(|one| one == finalizer)
}

/// Requests for the objects of one resource.
#[derive(Clone, Copy)]
pub(crate) struct ResourceClient<'a> {
    pub client: &'a Client,
    pub gvr: &'a Gvr,
}

impl<'a> ResourceClient<'a> {
    pub(crate) fn new(client: &'a Client, gvr: &'a Gvr) -> ResourceClient<'a> {
        ResourceClient { client, gvr }
    }

    /// Reads an object from the API server. `None` if it does not exist.
    pub(crate) async fn get_live<T: DeserializeOwned>(self, namespace: &str, name: &str) -> Result<Option<T>, Error> {
        match self.client.get(self.gvr, namespace, name).await {
            Err(error) if error.is_not_found() => Ok(None),
            outcome => Ok(Some(outcome?)),
        }
    }

    /// Creates an object.
    pub(crate) async fn create(self, namespace: &str, object: &impl Serialize) -> Result<(), ApiError> {
        self.client.create::<IgnoredAny>(self.gvr, namespace, object).await.map(drop)
    }

    /// Replaces an object, or its subresource `part` if that is not empty.
    pub(crate) async fn update(self, object: &ObjectMeta, part: &str, new: &impl Serialize) -> Result<(), Error> {
        self.client.update::<IgnoredAny>(self.gvr, &object.namespace, &object.name, part, new).await?;
        Ok(())
    }

    /// Applies a merge patch to an object, or to its subresource `part` if that is not empty. Returns the object.
    pub(crate) async fn patch_part<T: DeserializeOwned>(
        self,
        object: &ObjectMeta,
        part: &str,
        patch: &impl Serialize,
    ) -> Result<T, Error> {
        Ok(self.client.patch(self.gvr, &object.namespace, &object.name, part, PatchKind::Merge, patch).await?)
    }

    /// Applies a merge patch to an object.
    pub(crate) async fn patch(self, object: &ObjectMeta, patch: &impl Serialize) -> Result<(), Error> {
        self.patch_part::<IgnoredAny>(object, "", patch).await.map(drop)
    }

    /// Applies a merge patch to the status of an object.
    pub(crate) async fn patch_status(self, object: &ObjectMeta, patch: &Value) -> Result<(), Error> {
        Ok(self.client.patch_status(self.gvr, &object.namespace, &object.name, PatchKind::Merge, patch).await?)
    }

    /// Takes over fields of an object, or of its subresource `part`, with a server-side apply. The write fails with a
    /// conflict if `object` has a resource version, and has changed since.
    pub(crate) async fn apply(
        self,
        object: &ObjectMeta,
        part: &str,
        manager: &str,
        fields: Value,
    ) -> Result<(), Error> {
        let mut body = AnyObject::from(fields);
        body.set_api_version(self.gvr.api_version());
        body.set_kind(self.gvr.kind);
        body.metadata_mut().set_name(&*object.name);
        body.metadata_mut().set_uid(&*object.uid);
        if !object.resource_version.is_empty() {
            body.metadata_mut().set_resource_version(&*object.resource_version);
        }
        let path = self.gvr.path(&object.namespace, &object.name, part);
        Ok(self.client.apply(&path, ApplyOptions { manager, force: true }, &body).await?)
    }

    /// Applies a strategic merge patch to the status of an object, which merges conditions by their type.
    pub(crate) async fn patch_conditions(self, object: &ObjectMeta, patch: &Value) -> Result<(), ApiError> {
        self.client.patch_status(self.gvr, &object.namespace, &object.name, PatchKind::Strategic, patch).await
    }

    /// Merges fields into the status. The write fails if the object was replaced by another of its name.
    pub(crate) async fn set_status(self, object: &ObjectMeta, status: Value) -> Result<(), Error> {
        self.patch_status(object, &json!({"metadata": {"uid": object.uid}, "status": status})).await
    }

    /// Merges fields into the status. The write fails with a conflict if the object has changed.
    pub(crate) async fn set_status_if_unchanged(self, object: &ObjectMeta, status: Value) -> Result<(), Error> {
        self.patch_status(object, &json!({"metadata": guard(object), "status": status})).await
    }

    /// Applies a strategic merge patch to the metadata of an object, unless that was deleted or replaced.
    pub(crate) async fn patch_metadata(self, object: &ObjectMeta, patch: Value) -> Result<(), Error> {
        let ObjectMeta { namespace, name, .. } = object;
        let patch = json!({"metadata": patch});
        ignore_gone(self.client.patch::<IgnoredAny>(self.gvr, namespace, name, "", PatchKind::Strategic, &patch).await)
    }

    /// Makes the API server store an object again, with the defaults that were added since. Returns the object.
    pub(crate) async fn rewrite<T: Keyed>(self, object: &ObjectMeta) -> Result<Arc<T>, Error> {
        self.patch_part(object, "", &json!({"metadata": {"uid": object.uid}})).await.map(Arc::new)
    }

    /// Deletes an object if it still has the same uid. An object that does not exist any more is not an error.
    pub(crate) async fn delete(self, object: &ObjectMeta) -> Result<(), Error> {
        self.delete_with(object, &json!({"preconditions": {"uid": object.uid}})).await
    }

    /// Deletes an object because of its content. The write fails with a conflict if the object has changed.
    pub(crate) async fn delete_if_unchanged(self, object: &ObjectMeta) -> Result<(), Error> {
        self.delete_with(object, &json!({"preconditions": guard(object)})).await
    }

    /// Deletes an object with these `DeleteOptions`. It is no error if the object does not exist.
    pub(crate) async fn delete_with(self, object: &ObjectMeta, options: &Value) -> Result<(), Error> {
        or_absent(self.client.delete(self.gvr, &object.namespace, &object.name, options).await.map_err(Error::from))
    }

    /// Fails unless the API confirms that an owner still exists and is not terminating. A run that went on without the
    /// adoption would replace the objects that the owner's deletion has orphaned.
    pub(crate) async fn confirm_adopter(self, owner: &ObjectMeta) -> Result<(), Error> {
        let fresh = self.get_live::<PartialObject>(&owner.namespace, &owner.name).await?;
        if fresh.is_none_or(|fresh| fresh.metadata.uid != owner.uid || fresh.metadata.is_terminating()) {
            let message = format!("the cache does not show the deletion of {} {} yet", self.gvr.kind, owner.key());
            return Err(Error::Pending(message));
        }
        Ok(())
    }

    /// Adds a finalizer. The write fails with a conflict if the object has changed.
    pub(crate) async fn add_finalizer(self, object: &ObjectMeta, finalizer: &str) -> Result<(), Error> {
        let all = object.finalizers.iter().map(String::as_str).chain([finalizer]).collect();
        self.set_finalizers(object, all).await
    }

    /// Removes a finalizer. The write fails with a conflict if the object has changed.
    pub(crate) async fn remove_finalizer(self, object: &ObjectMeta, finalizer: &str) -> Result<(), Error> {
        let kept = object.finalizers.iter().map(String::as_str).filter(|one| *one != finalizer).collect();
        self.set_finalizers(object, kept).await
    }

    async fn set_finalizers(self, object: &ObjectMeta, finalizers: Vec<&str>) -> Result<(), Error> {
        let metadata = json!({"uid": object.uid, "resourceVersion": object.resource_version, "finalizers": finalizers});
        or_absent(self.patch(object, &json!({"metadata": metadata})).await)
    }
}

/// Returns the condition `DisruptionTarget` for a pod that is about to be deleted.
pub(crate) fn disruption_target(pod: &ObjectMeta, reason: &str, message: &str) -> Value {
    json!({
        "type": "DisruptionTarget", "status": "True", "reason": reason, "message": message,
        "observedGeneration": pod.generation, "lastTransitionTime": rfc3339(now_seconds()),
    })
}

/// Sets the condition `DisruptionTarget` of a pod, and deletes it.
pub(crate) async fn evict(client: &Client, pod: &ObjectMeta, reason: &str, message: &str) -> Result<(), Error> {
    let patch =
        json!({"metadata": {"uid": pod.uid}, "status": {"conditions": [disruption_target(pod, reason, message)]}});
    let pods = ResourceClient::new(client, &Gvr::PODS);
    match pods.patch_conditions(pod, &patch).await {
        Ok(()) => pods.delete(pod).await,
        failed => ignore_gone(failed),
    }
}

/// Returns `null` for 0, so that a merge patch removes the field.
pub(crate) fn or_null(number: i64) -> Value {
    if number == 0 { Value::Null } else { number.into() }
}

/// A write to an object that was deleted or replaced is not an error.
pub(crate) fn ignore_gone<T>(outcome: Result<T, ApiError>) -> Result<(), Error> {
    match outcome {
        Err(error) if !error.is_gone() => Err(error.into()),
        _ => Ok(()),
    }
}

/// Turns the error for an object that does not exist into an empty result.
pub(crate) fn or_absent<T: Default>(outcome: Result<T, Error>) -> Result<T, Error> {
    if outcome.as_ref().is_err_and(Error::is_not_found) { Ok(T::default()) } else { outcome }
}

/// Deletes pods of a workload, with an event for each.
pub(crate) async fn delete_pods(
    client: &Client,
    events: &Events,
    gvr: &Gvr,
    owner: &ObjectMeta,
    pods: &[Arc<Pod>],
) -> Result<(), Error> {
    let (_, outcome) = slow_start(pods.len(), MAX_IN_FLIGHT, async |at| {
        let pod = &pods[at].metadata;
        let deleted = ResourceClient::new(client, &Gvr::PODS).delete(pod).await;
        // A conflict means that another pod has the name by now.
        if let Some(error) = deleted.as_ref().err().filter(|error| !error.is_stale()) {
            events.warning(gvr, owner, "FailedDelete", &format!("Error deleting: {error}"));
        }
        deleted?;
        events.normal(gvr, owner, "SuccessfulDelete", &format!("Deleted pod: {}", pod.name));
        Ok(())
    })
    .await;
    outcome
}

/// Reports that pods of a workload were not created. That is no error in a namespace that is being deleted.
pub(crate) fn failed_create(events: &Events, gvr: &Gvr, owner: &ObjectMeta, error: Error) -> Result<(), Error> {
    if matches!(&error, Error::Api(error) if error.is_namespace_terminating()) {
        return Ok(());
    }
    events.warning(gvr, owner, "FailedCreate", &format!("Error creating: {error}"));
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_pod_has_the_content_of_a_parsed_one() {
        let owner = ObjectMeta { name: "web".into(), namespace: "n".into(), uid: "u".into(), ..ObjectMeta::default() };
        let spec = json!({"containers": [{"name": "c", "args": ["\"a\""]}]});
        let metadata = json!({"name": "ignored", "labels": {"a": "b"}, "annotations": {"c": "d"}, "finalizers": ["f"]});
        for template in [json!({"metadata": metadata, "spec": spec}), json!({"spec": spec}), json!({}), Value::Null] {
            let encoded = encoded_pod_of(&Template::from(&template), &Gvr::REPLICA_SETS, &owner).unwrap();
            assert_eq!(encoded.get().parse::<Value>().unwrap(), pod_of(&template, &Gvr::REPLICA_SETS, &owner));
        }
    }
}
