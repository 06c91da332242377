//! Reservation pods, which take a shared GPU from the device plugin.
//!
//! The init container writes the GPU to its termination message, so the pod needs no access to the API. The kubelet
//! gives the device of an init container to the container that follows it, which then holds it.

use kelson_sched::GpuShare;
use kelson_wire::kube::{ApiError, Client, Gvr, ObjectMeta};
use serde_json::{Value, json};

use crate::gpu_sharing::grant::GROUP_LABEL;
use crate::gpu_sharing::settings::SharingSettings;
use crate::raw;

/// The label `app` of reservations, and the namespace of those that KAI has made.
pub const APP: &str = "kai-resource-reservation";
/// The conventional ID of the user without any rights.
const USER: u32 = 65534;

pub fn name(group: &str) -> String {
    format!("gpu-reservation-{group}")
}

/// Returns the reservation for a GPU of a node.
pub fn pod(settings: &SharingSettings, node: &str, group: &str) -> Value {
    let container = |name: &str, command: &[&str]| {
        json!({
            "name": name,
            "image": settings.image,
            "imagePullPolicy": "IfNotPresent",
            "command": command,
            "resources": {"limits": {GpuShare::RESOURCE: "1"}},
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        })
    };
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name(group),
            "labels": {"app": APP, GROUP_LABEL: group},
            "annotations": {"karpenter.sh/do-not-disrupt": "true"},
        },
        "spec": {
            "nodeName": node,
            "runtimeClassName": Some(&settings.runtime_class).filter(|name| !name.is_empty()),
            "priorityClassName": settings.priority_class,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 0,
            // No taint may end the reservation before the pods that use its GPU.
            "tolerations": [{"operator": "Exists"}],
            "securityContext": {"runAsNonRoot": true, "runAsUser": USER, "seccompProfile": {"type": "RuntimeDefault"}},
            "initContainers": [container("report", &["sh", "-c", "nvidia-smi -L >/dev/termination-log"])],
            "containers": [container("hold", &["sleep", "infinity"])],
        },
    })
}

/// Returns the UUID that a reservation of this scheduler or of KAI has reported.
pub fn reported_device(pod: &raw::Pod<'_>) -> Option<String> {
    let of_kai = pod.metadata.annotations.reserved_gpu.as_str();
    if is_uuid(of_kai) || of_kai.parse::<u8>().is_ok() {
        return Some(of_kai.into());
    }
    let ended = pod.status.init_container_statuses.first()?.state().terminated();
    only_gpu(ended.message()).filter(|_| ended.exit_code() == 0).map(Into::into)
}

/// Reads the output of `nvidia-smi -L`. Further lines mean further GPUs, or MIG instances.
fn only_gpu(list: &str) -> Option<&str> {
    let line = Some(list.trim()).filter(|line| !line.contains('\n'))?;
    let (_, rest) = line.rsplit_once("(UUID: ")?;
    rest.strip_suffix(')').filter(|text| is_uuid(text))
}

fn is_uuid(text: &str) -> bool {
    text.strip_prefix("GPU-").is_some_and(|rest| uuid::Uuid::try_parse(rest).is_ok() && rest.len() == 36)
}

/// Creates the reservations that do not exist.
///
/// # Errors
/// Returns the first error of the API server.
pub async fn create(client: &Client, namespace: &str, pods: &[Value]) -> Result<(), ApiError> {
    for pod in pods {
        match client.create_named(&Gvr::PODS, namespace, pod).await {
            Ok(_) | Err(ApiError::Status { code: 409, .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Deletes a reservation. A failure is logged, and the model asks again.
pub async fn delete(client: &Client, meta: &ObjectMeta) {
    let options = json!({"preconditions": {"uid": &*meta.uid}, "gracePeriodSeconds": 0});
    if let Err(error) = client.delete(&Gvr::PODS, &meta.namespace, &meta.name, &options).await
        && !error.is_not_found()
    {
        tracing::warn!(%error, pod = meta.key(), "unused GPU reservation not deleted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_gpu_is_a_report() {
        let uuid = "GPU-0a1b2c3d-0000-1111-2222-333344445555";
        let gpu = format!("GPU 0: NVIDIA A100 (UUID: {uuid})\n");
        assert_eq!(only_gpu(&gpu), Some(uuid));
        let instance = format!("{gpu}  MIG 1g.5gb Device 0: (UUID: MIG-0a1b2c3d-0000-1111-2222-333344445555)\n");
        for list in [&gpu.repeat(2), &instance, "", "No devices found.", "GPU 0: x (UUID: all)"] {
            assert_eq!(only_gpu(list), None, "{list}");
        }
    }
}
