//! Writes to volumes and claims before a pod is bound. Each contains the resource version that it is based on.

use std::sync::Arc;

use kelson_objects::Object;
use kelson_objects::core::PersistentVolume;
use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, ObjectMeta, PatchKind};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::binding::PodBinding;
use crate::devices::Key;
use crate::retry::retry;
use crate::volumes::view::{BOUND_BY_CONTROLLER, ClaimView, SELECTED_NODE, VolumeView};

/// Maximum number of attempts per write. After the last one the pod is scheduled again.
const ATTEMPTS: u32 = 5;

/// Writes that are needed before a pod can be bound.
#[derive(Debug, Default)]
pub struct VolumeWrites {
    /// Volumes to bind, as last seen, each with its claim.
    pub volumes: Vec<(Arc<VolumeView>, Arc<ClaimView>)>,
    /// Claims, as last seen, for which a volume must be provisioned on the node.
    pub claims: Vec<Arc<ClaimView>>,
    pub node: Arc<str>,
}

/// Resource versions of the writes. The watch must show at least these versions.
#[derive(Debug, Default)]
pub struct WrittenVolumes {
    /// Name and version of each volume, and the name of its claim.
    pub volumes: Vec<(Arc<str>, i64, Arc<str>)>,
    /// Name and version of each claim that waits for provisioning.
    pub claims: Vec<(Arc<str>, i64)>,
}

impl WrittenVolumes {
    /// Returns the keys of all claims.
    pub(super) fn keys(&self, binding: &PodBinding) -> Vec<Key> {
        let namespace = &binding.view.meta().namespace;
        let names = self.volumes.iter().map(|(.., claim)| claim).chain(self.claims.iter().map(|(name, _)| name));
        names.map(|name| (namespace.clone(), name.clone())).collect()
    }
}

/// Executes the writes, volumes first.
///
/// # Errors
/// Returns the first error of the API server. Earlier writes are kept, as in kube-scheduler: the volumes stay reserved
/// for their claims.
pub async fn write(client: &Client, writes: &VolumeWrites) -> Result<WrittenVolumes, ApiError> {
    let mut written = WrittenVolumes::default();
    for (volume, claim) in &writes.volumes {
        let revision = bind(client, volume, claim).await?;
        written.volumes.push((volume.meta().name.clone(), revision, claim.meta().name.clone()));
    }
    for claim in &writes.claims {
        let revision = select(client, claim, &writes.node).await?;
        written.claims.push((claim.meta().name.clone(), revision));
    }
    Ok(written)
}

/// Writes the claim reference of a volume.
async fn bind(client: &Client, volume: &VolumeView, claim: &ClaimView) -> Result<i64, ApiError> {
    let meta = volume.meta();
    let claim = claim.meta();
    let is_for = |volume: &VolumeView| {
        let reference = volume.volume.claim.as_ref();
        reference.is_some_and(|one| one.namespace == claim.namespace && one.name == claim.name && one.uid == claim.uid)
    };
    if is_for(volume) {
        return Ok(meta.revision());
    }
    let mut patch = json!({
        "metadata": guard(meta),
        "spec": {"claimRef": {
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": &*claim.namespace, "name": &*claim.name,
            "uid": &*claim.uid, "resourceVersion": &*claim.resource_version,
        }},
    });
    // The annotation marks references that the scheduler created. They are removed with the claim, unlike those of
    // users.
    if volume.volume.claim.is_none() && !volume.by_controller {
        PersistentVolume::of_mut(&mut patch).metadata_mut().annotations_mut().insert(BOUND_BY_CONTROLLER, "yes");
    }
    guarded(client, &Gvr::VOLUMES, meta, &patch, is_for).await
}

/// Writes the node on which the volume of a claim must be provisioned.
async fn select(client: &Client, claim: &ClaimView, node: &str) -> Result<i64, ApiError> {
    let meta = claim.meta();
    let is_there = |claim: &ClaimView| claim.claim.selected_node.as_deref() == Some(node);
    if is_there(claim) {
        return Ok(meta.revision());
    }
    let mut metadata = guard(meta);
    metadata.annotations_mut().insert(SELECTED_NODE, node);
    let patch = json!({ "metadata": metadata });
    guarded(client, &Gvr::VOLUME_CLAIMS, meta, &patch, is_there).await
}

fn guard(meta: &ObjectMeta) -> kelson_objects::meta::ObjectMeta {
    json!({ "uid": &*meta.uid, "resourceVersion": &*meta.resource_version }).into()
}

/// Patches an object if it has not changed. Returns its new version. An object that already has the result needs no
/// patch: an earlier answer may have been lost, or another pod may use the same claim.
async fn guarded<T: Keyed + DeserializeOwned>(
    client: &Client,
    gvr: &Gvr,
    meta: &ObjectMeta,
    patch: &Value,
    is_done: impl Fn(&T) -> bool,
) -> Result<i64, ApiError> {
    let patched: Result<T, ApiError> =
        retry(Some(ATTEMPTS), || client.patch(gvr, &meta.namespace, &meta.name, "", PatchKind::Merge, patch)).await;
    match patched {
        Err(error @ ApiError::Status { code: 409, .. }) => {
            let found: Result<T, ApiError> =
                retry(Some(ATTEMPTS), || client.get(gvr, &meta.namespace, &meta.name)).await;
            let found = found.ok().filter(|found| found.meta().uid == meta.uid && is_done(found));
            found.map(|found| found.meta().revision()).ok_or(error)
        }
        patched => patched.map(|patched| patched.meta().revision()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scripted_api::ScriptedApi;

    fn claim(version: &str, annotations: &Value) -> Value {
        json!({"metadata": {"name": "data", "namespace": "d", "uid": "c", "resourceVersion": version,
            "annotations": annotations}, "spec": {}})
    }

    fn volume(version: &str, reference: &Value) -> Value {
        json!({"metadata": {"name": "pv", "uid": "v", "resourceVersion": version}, "spec": {"claimRef": reference}})
    }

    fn ours() -> Value {
        json!({"namespace": "d", "name": "data", "uid": "c"})
    }

    fn view<T: DeserializeOwned>(json: &Value) -> Arc<T> {
        Arc::new(serde_json::from_str(&json.to_string()).unwrap())
    }

    fn conflict() -> Option<(u16, Value)> {
        Some((409, json!({"kind": "Status", "reason": "Conflict", "message": "the object has been modified"})))
    }

    type Run = (Result<WrittenVolumes, ApiError>, Vec<(String, Value)>);

    async fn run(writes: VolumeWrites, answers: Vec<Option<(u16, Value)>>) -> Run {
        let script = Arc::new(ScriptedApi::new(answers));
        let outcome = write(&Client::new(script.clone(), "test"), &writes).await;
        assert!(script.answers.lock().is_empty(), "it was not asked for all of them");
        let asked = std::mem::take(&mut *script.asked.lock());
        (outcome, asked)
    }

    fn binding_queue(reference: &Value) -> VolumeWrites {
        let volumes = vec![(view(&volume("7", reference)), view(&claim("5", &json!({}))))];
        VolumeWrites { volumes, ..VolumeWrites::default() }
    }

    fn to_make() -> VolumeWrites {
        VolumeWrites { claims: vec![view(&claim("5", &json!({})))], node: "n".into(), ..VolumeWrites::default() }
    }

    #[tokio::test]
    async fn a_volume_is_given_its_claim_if_it_is_as_it_was_seen() {
        let (outcome, asked) = run(binding_queue(&Value::Null), vec![Some((200, volume("9", &ours())))]).await;
        assert_eq!(outcome.unwrap().volumes, [("pv".into(), 9, "data".into())]);
        let (path, patch) = &asked[0];
        assert_eq!(path, "PATCH /api/v1/persistentvolumes/pv");
        assert_eq!((&patch["metadata"]["resourceVersion"], &patch["metadata"]["uid"]), (&json!("7"), &json!("v")));
        assert_eq!(patch["metadata"]["annotations"], json!({"pv.kubernetes.io/bound-by-controller": "yes"}));
        let reference = &patch["spec"]["claimRef"];
        assert_eq!((&reference["uid"], &reference["kind"]), (&json!("c"), &json!("PersistentVolumeClaim")));
        // A reference that a user created is completed and keeps its owner.
        let users = json!({"namespace": "d", "name": "data"});
        let (_, asked) = run(binding_queue(&users), vec![Some((200, volume("9", &ours())))]).await;
        assert_eq!(asked[0].1["metadata"]["annotations"], Value::Null);
        let (outcome, asked) = run(binding_queue(&ours()), vec![]).await;
        assert_eq!((outcome.unwrap().volumes[0].1, asked.len()), (7, 0), "it is so already");
    }

    #[tokio::test]
    async fn an_answer_that_was_lost_is_asked_for_again() {
        let selected = claim("9", &json!({"volume.kubernetes.io/selected-node": "n"}));
        // The first request was successful: the second attempt reads the object and finds the result.
        let (outcome, asked) = run(to_make(), vec![None, conflict(), Some((200, selected.clone()))]).await;
        assert_eq!(outcome.unwrap().claims, [("data".into(), 9)]);
        assert_eq!(asked[1].1["metadata"]["resourceVersion"], "5", "guarded each time");
        assert_eq!(asked[2].0, "GET /api/v1/namespaces/d/persistentvolumeclaims/data");
        let busy = || Some((503, json!({"kind": "Status", "message": "busy"})));
        let (outcome, _) = run(to_make(), vec![busy(), Some((200, selected))]).await;
        assert!(outcome.is_ok());
        let (outcome, asked) = run(to_make(), (0..5).map(|_| None).collect()).await;
        assert_eq!((outcome.unwrap_err().to_string().as_str(), asked.len()), ("the answer was lost", 5));
    }

    #[tokio::test]
    async fn changes_of_other_clients_are_kept() {
        let others = volume("9", &json!({"namespace": "d", "name": "other", "uid": "o"}));
        let (outcome, _) = run(binding_queue(&Value::Null), vec![conflict(), Some((200, others))]).await;
        assert!(outcome.unwrap_err().to_string().contains("the object has been modified"));
        let elsewhere = claim("9", &json!({"volume.kubernetes.io/selected-node": "m"}));
        let (outcome, _) = run(to_make(), vec![conflict(), Some((200, elsewhere))]).await;
        assert!(outcome.is_err());
    }
}
