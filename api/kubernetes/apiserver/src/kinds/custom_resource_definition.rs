//! CustomResourceDefinition: it stays until its objects are gone, and its resource is served when a write is answered.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_kinds::custom::status;
use kelson_objects::tree::Object;
use kelson_objects::tree::PartialObjectMetadata;
use kelson_tree::Value;
use kelson_wire::kube::timestamp;

use super::hooks::{DeletionStep, KindHooks};
use crate::object::has_finalizers;
use crate::request::ApiRequest;

pub(super) const HOOKS: KindHooks =
    KindHooks { delete: Some(|_, value| Ok(Some(delete(value)))), wait_applied: Some(wait_served), ..KindHooks::NONE };

/// Keeps a definition until its objects are gone.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
/// How long a write of a definition waits until the resource is served.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A definition stays until its objects are deleted, which removes its finalizer.
fn delete(value: &Value) -> DeletionStep {
    if PartialObjectMetadata::of(value).metadata().deletion_timestamp().is_some() {
        return if has_finalizers(value) { DeletionStep::Leave } else { DeletionStep::Remove };
    }
    let mut marked = value.clone();
    let metadata = PartialObjectMetadata::of_mut(&mut marked).metadata_mut();
    metadata.set_deletion_timestamp(timestamp::now());
    if !metadata.finalizers().contains(CLEANUP) {
        metadata.finalizers_mut().push(CLEANUP);
    }
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    status::set_condition(&mut marked, "Terminating", true, "InstanceDeletionPending", message);
    DeletionStep::Mark(marked)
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
