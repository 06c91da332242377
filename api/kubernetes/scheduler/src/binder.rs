//! Requests to the API server: bindings, evictions and status reports.

use std::collections::BTreeMap;

use kelson_objects::core::{PodCondition, PodStatus};
use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, PatchKind, timestamp};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::json;

use crate::binding::{BindingResult, Eviction, PodBinding, StatusReport};
use crate::view::{PREEMPTED, PodView};

/// The Job controller counts only pods with this finalizer.
const JOB_TRACKING: &str = "batch.kubernetes.io/job-tracking";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BindingBody<'a> {
    api_version: &'static str,
    kind: &'static str,
    metadata: BindingMeta<'a>,
    target: Target<'a>,
}

#[derive(Serialize)]
struct BindingMeta<'a> {
    name: &'a str,
    namespace: &'a str,
    /// Prevents binding another pod that was created with the same name.
    uid: &'a str,
    /// The API server copies these to the pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<&'a BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: BTreeMap<&'static str, &'a String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Target<'a> {
    api_version: &'static str,
    kind: &'static str,
    name: &'a str,
}

fn binding_body(binding: &PodBinding) -> BindingBody<'_> {
    let meta = binding.view.meta();
    let of_gpus = binding.gpus.iter().flat_map(|gpus| &gpus.annotations).map(|(key, value)| (*key, value));
    BindingBody {
        api_version: "v1",
        kind: "Binding",
        metadata: BindingMeta {
            name: &meta.name,
            namespace: &meta.namespace,
            uid: &meta.uid,
            labels: binding.gpus.as_ref().map(|gpus| &gpus.labels),
            annotations: binding.admission.iter().map(|(key, value)| (*key, value)).chain(of_gpus).collect(),
        },
        target: Target { api_version: "v1", kind: "Node", name: &binding.node },
    }
}

/// Asks whether the API server would accept a binding.
///
/// # Errors
/// Returns the error of the API server.
pub async fn try_binding(client: &Client, binding: &PodBinding) -> Result<(), ApiError> {
    let meta = binding.view.meta();
    client.dry_run_create_sub(&Gvr::PODS, &meta.namespace, &meta.name, "binding", &binding_body(binding)).await
}

/// Asks whether the API server would delete a victim.
///
/// # Errors
/// Returns the error of the API server, unless the pod is gone.
pub async fn try_deletion(client: &Client, eviction: &Eviction) -> Result<(), ApiError> {
    let meta = eviction.victim.meta();
    let options = json!({"dryRun": ["All"], "preconditions": {"uid": &*meta.uid}});
    match client.delete(&Gvr::PODS, &meta.namespace, &meta.name, &options).await {
        Err(error) if error.is_not_found() || error.code() == 409 => Ok(()),
        answer => answer,
    }
}

/// Binds a pod. The API server rejects the binding if the pod is already bound.
pub async fn bind(client: &Client, binding: &PodBinding) -> BindingResult {
    let meta = binding.view.meta();
    let body = binding_body(binding);
    let answer: Result<IgnoredAny, ApiError> =
        client.create_sub(&Gvr::PODS, &meta.namespace, &meta.name, "binding", &body).await;
    match answer {
        Ok(_) => BindingResult::Bound,
        Err(error) if error.is_not_found() => BindingResult::Gone,
        // The pod is bound (possibly by a request whose answer was lost), terminating, or replaced by another pod.
        Err(ApiError::Status { code: 409, message, .. }) => refusal(client, binding, message).await,
        // Timeouts, overload and server errors leave open whether the pod was bound.
        Err(ApiError::Status { code: code @ 400..500, message, .. }) if code != 408 && code != 429 => {
            BindingResult::Refused(message)
        }
        Err(error) => BindingResult::Unknown(error.to_string()),
    }
}

/// Returns the result of a binding that has failed with this message, unless the pod has changed.
pub async fn refusal(client: &Client, binding: &PodBinding, message: String) -> BindingResult {
    match get_pod(client, binding).await {
        BindingResult::Changed(view) if view.node_name.is_empty() && !view.meta().is_terminating() => {
            BindingResult::Refused(message)
        }
        outcome => outcome,
    }
}

/// Writes the chosen node to `status.nominatedNodeName`, so that autoscalers keep the node while volumes or devices are
/// prepared, or victims terminate. A failure does not stop the binding.
pub async fn announce(client: &Client, binding: &PodBinding) {
    if let Err(error) = patch_status(client, &binding.view, json!({"nominatedNodeName": &*binding.node})).await {
        tracing::debug!(%error, pod = binding.view.meta().key(), "nominated node not written");
    }
}

/// Reads the current state of the pod.
pub async fn get_pod(client: &Client, binding: &PodBinding) -> BindingResult {
    let meta = binding.view.meta();
    match client.get::<PodView>(&Gvr::PODS, &meta.namespace, &meta.name).await {
        Ok(view) => BindingResult::Changed(Box::new(view)),
        Err(error) if error.is_not_found() => BindingResult::Gone,
        Err(error) => BindingResult::Unknown(error.to_string()),
    }
}

/// Writes the `DisruptionTarget` condition to a pod and deletes it.
///
/// # Errors
/// Returns the error of the API server. The pod may still exist then. A pod that is already deleted is not an error.
pub async fn evict(client: &Client, eviction: &Eviction) -> Result<(), ApiError> {
    let meta = eviction.victim.meta();
    let condition = json!({
        "type": "DisruptionTarget",
        "status": "True",
        "reason": PREEMPTED,
        "message": eviction.condition_message(),
        "observedGeneration": eviction.victim.generation,
        "lastTransitionTime": timestamp::now(),
    });
    match patch_status(client, &eviction.victim, json!({"conditions": [condition]})).await {
        Err(error) if error.is_gone() => return Ok(()),
        patched => patched?,
    }
    if eviction.is_uncounted {
        set_tracked(client, &eviction.victim, false).await?;
    }
    let options = json!({ "preconditions": { "uid": &*meta.uid } });
    match client.delete(&Gvr::PODS, &meta.namespace, &meta.name, &options).await {
        Err(error) if error.is_not_found() => Ok(()),
        Err(error) if eviction.is_uncounted => {
            // The Job would miss the success of a pod that runs on. One that terminates takes no new finalizer.
            set_tracked(client, &eviction.victim, true).await.and(Err(error))
        }
        answer => answer,
    }
}

/// Sets whether the Job of a pod counts it. The Job controller also ends that before it deletes a pod itself. A refusal
/// is no error, so that it cannot keep a queue from its quota.
async fn set_tracked(client: &Client, pod: &PodView, is_tracked: bool) -> Result<(), ApiError> {
    let meta = pod.meta();
    let field = if is_tracked { "finalizers" } else { "$deleteFromPrimitiveList/finalizers" };
    let patch = json!({"metadata": {"uid": &*meta.uid, field: [JOB_TRACKING]}});
    match client.patch::<IgnoredAny>(&Gvr::PODS, &meta.namespace, &meta.name, "", PatchKind::Strategic, &patch).await {
        Err(error) if error.is_gone() => Ok(()),
        Err(error) if matches!(error.code(), 400 | 403 | 422) => {
            tracing::warn!(%error, pod = meta.key(), "Job may miscount the pod; let the scheduler patch pods");
            Ok(())
        }
        answer => answer.map(drop),
    }
}

/// Writes the `PodScheduled` condition and the nominated node of a pod.
///
/// # Errors
/// Returns the error of the API server. The report is lost then.
pub async fn report(client: &Client, report: &StatusReport) -> Result<(), ApiError> {
    let mut condition = PodCondition::from(json!({
        "type": "PodScheduled",
        "status": "False",
        "reason": report.reason,
        "message": &*report.message,
        "observedGeneration": report.view.generation,
    }));
    // The transition time changes with the status of the condition, not with its message.
    if report.view.condition.as_ref().is_none_or(|condition| &*condition.status != "False") {
        condition.set_last_transition_time(timestamp::now());
    }
    let mut status = PodStatus::from(json!({}));
    if report.has_condition() {
        status.conditions_mut().push(condition);
    }
    if let Some(node) = &report.nominated {
        status.set_nominated_node_name(&**node);
    }
    patch_status(client, &report.view, status.into()).await
}

/// Merges fields into the status of a pod, unless another pod has taken its name.
///
/// # Errors
/// Returns the error of the API server.
pub async fn patch_status(client: &Client, pod: &PodView, status: Value) -> Result<(), ApiError> {
    let meta = pod.meta();
    let patch = json!({"metadata": {"uid": &*meta.uid}, "status": status});
    client.patch_status(&Gvr::PODS, &meta.namespace, &meta.name, PatchKind::Strategic, &patch).await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelson_sched::PodId;

    use super::*;
    use crate::binding::EvictionCause;
    use crate::scripted_api::ScriptedApi;

    /// Reclaims a pod of a Job, with these status codes as answers. Returns whether that succeeds, and the requests.
    async fn reclaim(codes: &[u16]) -> (bool, Vec<(String, Value)>) {
        let answers: Vec<_> = codes.iter().map(|code| Some((*code, json!({"kind": "Status", "code": code})))).collect();
        let script = Arc::new(ScriptedApi::new(answers));
        let pod = json!({"metadata": {"name": "p", "namespace": "d", "uid": "u", "generation": 2}});
        let eviction = Eviction {
            id: PodId(1),
            victim: Arc::new(serde_json::from_str(&pod.to_string()).unwrap()),
            cause: EvictionCause::Reclaim,
            is_uncounted: true,
            queue: None,
            preemptor: "other".into(),
            scheduler: "s".into(),
            node: "n".into(),
        };
        let outcome = evict(&Client::new(script.clone(), "test"), &eviction).await;
        let asked = std::mem::take(&mut *script.asked.lock());
        assert_eq!(asked.len(), codes.len());
        (outcome.is_ok(), asked)
    }

    #[tokio::test]
    async fn a_reclaimed_pod_is_deleted_even_if_it_keeps_the_finalizer_of_its_job() {
        for code in [200, 403] {
            let (is_evicted, asked) = reclaim(&[200, code, 200]).await;
            assert!(is_evicted);
            assert_eq!(asked[0].1["status"]["conditions"][0]["observedGeneration"], 2);
            assert_eq!(asked[1].1["metadata"]["$deleteFromPrimitiveList/finalizers"], json!([JOB_TRACKING]));
            assert_eq!(asked[2].0, "DELETE /api/v1/namespaces/d/pods/p");
        }
    }

    #[tokio::test]
    async fn a_pod_that_cannot_be_deleted_gets_the_finalizer_of_its_job_back() {
        let (is_evicted, asked) = reclaim(&[200, 200, 403, 200]).await;
        assert!(!is_evicted);
        assert_eq!(asked[3].1, json!({"metadata": {"uid": "u", "finalizers": [JOB_TRACKING]}}));
    }
}
