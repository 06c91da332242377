//! CustomResourceDefinition: it stays until its objects are gone, and its resource is served when a write is answered.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_schema::custom::status;
use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::hooks::{DeletionStep, KindHooks};
use crate::object::{has_finalizers, metadata_mut};
use crate::request::ApiRequest;
use crate::status::ApiResult;

pub(super) const HOOKS: KindHooks =
    KindHooks { delete: Some(|_, value| delete(value).map(Some)), wait_applied: Some(wait_served), ..KindHooks::NONE };

/// Keeps a definition until its objects are gone.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
/// How long a write of a definition waits until the resource is served.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A definition stays until its objects are deleted, which removes its finalizer.
fn delete(value: &Value) -> ApiResult<DeletionStep> {
    if value.pointer("/metadata/deletionTimestamp").is_some() {
        return Ok(if has_finalizers(value) { DeletionStep::Leave } else { DeletionStep::Remove });
    }
    let mut marked = value.clone();
    let metadata = metadata_mut(&mut marked)?;
    metadata.insert("deletionTimestamp".into(), timestamp::now().into());
    let finalizers = metadata.entry("finalizers").or_insert_with(|| json!([]));
    if let Some(finalizers) = finalizers.as_array_mut().filter(|list| !list.iter().any(|one| one == CLEANUP)) {
        finalizers.push(CLEANUP.into());
    }
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    status::set_condition(&mut marked, "Terminating", true, "InstanceDeletionPending", message);
    Ok(DeletionStep::Mark(marked))
}

/// Waits until a write of a definition has changed what is served.
fn wait_served<'a>(request: &'a ApiRequest<'_>, revision: i64) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let mut applied = request.cluster.definitions.subscribe();
        let reached = applied.wait_for(|applied| *applied >= revision);
        if tokio::time::timeout(APPLY_TIMEOUT, reached).await.is_err() {
            tracing::warn!(revision, "a CustomResourceDefinition is not served yet");
        }
    })
}
