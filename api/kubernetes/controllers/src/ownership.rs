//! Adoption and release: compares the objects that a controller owns with those that its selector matches.

use std::sync::Arc;

use kelson_common::sort;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::{ApiError, Gvr, Keyed, LabelSelector, ObjectMeta};
use serde_json::json;

use crate::context::ControllerContext;
use crate::control::{self, ResourceClient};
use crate::dependents::Candidates;
use crate::error::Error;
use crate::view::{ControllerRevision, Pod, ReplicaSet};

/// Object that a controller can own.
pub(crate) trait Claimable: Keyed {
    /// Returns the labels.
    fn labels(&self) -> &StringMap {
        &self.meta().labels
    }
}

impl Claimable for Pod {
    fn labels(&self) -> &StringMap {
        &self.labels
    }
}

impl Claimable for ReplicaSet {}

impl Claimable for ControllerRevision {}

/// Objects by what happens to their owner reference.
pub(crate) struct OwnershipChanges<T> {
    pub kept: Vec<Arc<T>>,
    pub released: Vec<Arc<T>>,
    pub adopted: Vec<Arc<T>>,
}

/// Compares the owned objects and the objects without a controller with the selector.
pub(crate) fn compare<T: Claimable>(
    owner: &ObjectMeta,
    selector: &LabelSelector,
    Candidates { owned, orphans }: Candidates<T>,
) -> OwnershipChanges<T> {
    let (kept, mut released): (Vec<_>, Vec<_>) =
        owned.into_iter().partition(|object| selector.matches(object.labels()));
    released.retain(|object| !object.meta().is_terminating());
    let mut adopted = orphans;
    adopted.retain(|object| !object.meta().is_terminating() && selector.matches(object.labels()));
    if owner.is_terminating() {
        // A terminating owner does not adopt, and the garbage collector handles its dependents.
        released.clear();
        adopted.clear();
    }
    OwnershipChanges { kept, released, adopted }
}

/// Writes the changed owner references. Returns the objects that are owned afterwards.
pub(crate) async fn apply<T: Claimable>(
    objects: ResourceClient<'_>,
    owner_gvr: &Gvr,
    owner: &ObjectMeta,
    claims: OwnershipChanges<T>,
) -> Result<Vec<Arc<T>>, Error> {
    let OwnershipChanges { mut kept, released, adopted } = claims;
    for object in &released {
        let metadata = json!({"uid": object.meta().uid, "ownerReferences": [{"$patch": "delete", "uid": owner.uid}]});
        match objects.patch_metadata(object.meta(), metadata).await {
            // The reference does not exist any more.
            Err(Error::Api(ApiError::Status { code: 422, .. })) => {}
            released => released?,
        }
    }
    if !adopted.is_empty() {
        ResourceClient::new(objects.client, owner_gvr).confirm_adopter(owner).await?;
        for object in adopted {
            let owners = [control::controller_ref(owner_gvr, owner)];
            objects.patch_metadata(object.meta(), json!({"uid": object.meta().uid, "ownerReferences": owners})).await?;
            kept.push(object);
        }
    }
    Ok(kept)
}

/// Returns the ControllerRevisions of an owner, in ascending order. Those that its selector matches are adopted, so
/// that a StatefulSet or DaemonSet that is created again has the history of its predecessor.
pub(crate) async fn revisions(
    context: &ControllerContext,
    owner_gvr: &Gvr,
    owner: &ObjectMeta,
    selector: &LabelSelector,
) -> Result<Vec<Arc<ControllerRevision>>, Error> {
    let claims = compare(owner, selector, context.revisions_by_owner.candidates(owner));
    let mut revisions = apply(context.api(&Gvr::CONTROLLER_REVISIONS), owner_gvr, owner, claims).await?;
    sort::by(&mut revisions, |one, other| {
        let first = (one.revision, &one.metadata.creation_timestamp, &one.metadata.name);
        let second = (other.revision, &other.metadata.creation_timestamp, &other.metadata.name);
        first.cmp(&second)
    });
    Ok(revisions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, app: &str) -> Arc<Pod> {
        let mut pod = Pod::default();
        pod.metadata.name = name.into();
        pod.labels = Arc::new([("app".to_string(), app.to_string())].into());
        Arc::new(pod)
    }

    fn names(pods: &[Arc<Pod>]) -> Vec<&str> {
        pods.iter().map(|pod| &*pod.metadata.name).collect()
    }

    #[test]
    fn keeps_releases_and_adopts_by_selector() {
        let selector = LabelSelector { match_labels: [("app".into(), "web".into())].into(), ..Default::default() };
        let owned = vec![pod("kept", "web"), pod("relabelled", "db")];
        let mut terminating = Pod::clone(&pod("terminating", "web"));
        terminating.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
        let orphans = vec![pod("orphan", "web"), pod("stranger", "db"), Arc::new(terminating)];
        let mut owner = ObjectMeta::default();
        let claims = compare(&owner, &selector, Candidates { owned: owned.clone(), orphans: orphans.clone() });
        assert_eq!(names(&claims.kept), ["kept"]);
        assert_eq!(names(&claims.released), ["relabelled"]);
        assert_eq!(names(&claims.adopted), ["orphan"]);
        owner.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
        let claims = compare(&owner, &selector, Candidates { owned, orphans });
        assert_eq!((claims.released.len(), claims.adopted.len()), (0, 0));
    }
}
