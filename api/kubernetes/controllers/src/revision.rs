//! Writes to the ControllerRevisions of DaemonSets and StatefulSets.

use std::sync::Arc;

use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, ObjectMeta, PatchKind};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::control::{self, ResourceClient};
use crate::error::Error;
use crate::view::{ControllerRevision, Template};

/// Maximum length of a DNS subdomain, in bytes.
const MAX_NAME: usize = 253;

/// Returns `owner-hash`, with the owner's name shortened as far as a valid name needs.
pub(crate) fn hashed_name(owner: &str, hash: &str) -> String {
    let prefix = owner.get(..MAX_NAME - hash.len() - 1).unwrap_or(owner);
    format!("{}-{hash}", prefix.trim_end_matches('.'))
}

/// The revision of the current template of an owner.
pub(crate) struct NewRevision<'a> {
    pub name: &'a str,
    pub number: i64,
    pub template: &'a Template,
    /// Key and value of the label with the hash of the template.
    pub hash_label: (&'a str, &'a str),
    /// `status.collisionCount` of the owner.
    pub collisions: Option<i64>,
    /// The minor version of Kubernetes.
    pub minor: u32,
}

/// Creates a revision. Returns whether it exists afterwards. If its name is used for another template, the collision
/// is counted in the status of the owner, so that the next run uses another name.
pub(crate) async fn create(
    owners: ResourceClient<'_>,
    owner: &ObjectMeta,
    new: NewRevision<'_>,
) -> Result<bool, Error> {
    let ResourceClient { client, gvr } = owners;
    let mut labels = new.template.pod().metadata().labels().clone();
    let (label, hash) = new.hash_label;
    labels.insert(label, hash);
    let metadata = json!({"name": new.name, "labels": labels, "annotations": owner.annotations});
    let body = json!({"metadata": metadata, "data": new.template.restoring_patch(new.minor), "revision": new.number});
    let body = control::dependent(&Gvr::CONTROLLER_REVISIONS, gvr, owner, body);
    match client.create::<IgnoredAny>(&Gvr::CONTROLLER_REVISIONS, &owner.namespace, &body).await {
        Ok(_) => return Ok(true),
        Err(error) if error.is_already_exists() => {}
        Err(error) => return Err(error.into()),
    }

    let found: ControllerRevision = client.get(&Gvr::CONTROLLER_REVISIONS, &owner.namespace, new.name).await?;
    if found.template() == new.template.canonical() {
        return Ok(true);
    }
    owners.set_status(owner, json!({"collisionCount": new.collisions.unwrap_or(0) + 1})).await?;
    Ok(false)
}

/// Returns what an owner would be with the template of a revision, to which the API server adds today's defaults.
pub(crate) async fn dry_run_rollback<T: Keyed>(
    ResourceClient { client, gvr }: ResourceClient<'_>,
    owner: &T,
    revision: &ControllerRevision,
) -> Result<Option<T>, Error> {
    let ObjectMeta { namespace, name, .. } = owner.meta();
    match client.dry_run_patch(gvr, namespace, name, PatchKind::Strategic, &revision.data.value()).await {
        // The API server does not accept the old template any more, or the role allows no dry run.
        Err(ApiError::Status { code: 400 | 403 | 422, .. }) => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

/// Gives a revision another number.
pub(crate) async fn renumber(client: &Client, revision: &ObjectMeta, number: i64) -> Result<(), Error> {
    let patch = json!({"metadata": control::guard(revision), "revision": number});
    ResourceClient::new(client, &Gvr::CONTROLLER_REVISIONS).patch(revision, &patch).await
}

/// Deletes old revisions. It comes last in a run, so that a refusal holds up neither pods nor the status.
pub(crate) async fn delete_all(client: &Client, revisions: &[Arc<ControllerRevision>]) -> Result<(), Error> {
    for revision in revisions {
        ResourceClient::new(client, &Gvr::CONTROLLER_REVISIONS).delete(&revision.metadata).await?;
    }
    Ok(())
}
