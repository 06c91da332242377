//! Pods reduced to about half a kilobyte. Pods of one owner share equal parts.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::json_view;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::{ObjectMeta, OwnerReference, Toleration};
use serde::Deserialize;

use super::disk::Disk;
use super::fields::{Port, Seconds};

/// `status.phase`. Unknown values count as `Unknown`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    Pending,
    Unknown,
    Running,
    Succeeded,
    Failed,
}

impl From<&str> for Phase {
    fn from(text: &str) -> Phase {
        match text {
            "" | "Pending" => Phase::Pending,
            "Running" => Phase::Running,
            "Succeeded" => Phase::Succeeded,
            "Failed" => Phase::Failed,
            _ => Phase::Unknown,
        }
    }
}

/// Owner references. They can be compared, so that equal ones are shared.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(transparent)]
pub(crate) struct Owners(pub Vec<OwnerReference>);

impl Eq for Owners {}

impl Hash for Owners {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.iter().for_each(|owner| owner.uid.hash(state));
    }
}

/// Named container port that a Service can refer to.
#[json_view]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct NamedPort {
    pub name: String,
    pub container_port: Port,
    pub protocol: String,
}

/// A pod. Its labels and owner references are separate fields; those in `metadata` are empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pod {
    pub metadata: ObjectMeta,
    pub labels: Arc<StringMap>,
    pub owners: Arc<Owners>,
    /// `controller.kubernetes.io/pod-deletion-cost`.
    pub deletion_cost: i32,
    /// `batch.kubernetes.io/job-completion-index`.
    pub completion_index: Option<u32>,
    pub created: Seconds,
    /// `status.startTime`. 0 if the pod was not accepted by a node yet.
    pub started: Seconds,
    /// Time at which the pod must be deleted, in seconds since 1970. 0 if it is not terminating.
    pub deleted: Seconds,
    /// Name of the node. Empty if the pod is not bound.
    pub node: Arc<String>,
    /// Node name to which affinity restricts the pod. Empty if it allows several nodes. For daemon pods that are not
    /// bound yet, this is their node.
    pub affinity_node: Arc<String>,
    pub hostname: Arc<String>,
    pub subdomain: Arc<String>,
    pub phase: Phase,
    /// Whether the `Ready` condition is true.
    pub ready: bool,
    /// Time of the last transition of the `Ready` condition.
    pub ready_since: Seconds,
    /// `status.podIPs`: IPv4 and IPv6 addresses.
    pub ips: Box<[Box<str>]>,
    pub ports: Arc<Vec<NamedPort>>,
    pub tolerations: Arc<Vec<Toleration>>,
    /// `restartPolicy: OnFailure`.
    pub restarts_on_failure: bool,
    /// Sum of the restarts of all containers, and the maximum of one container.
    pub restarts: i64,
    pub most_restarts: i64,
    /// Time at which all containers and sidecars had finished. 0 if one has not.
    pub finished: Seconds,
    /// Time since which the condition `DisruptionTarget` is true, unless the kubelet has set it. Otherwise 0.
    pub disrupted_since: Seconds,
    /// Whether a container may be running: its status says neither that it waits nor that it has ended.
    pub has_running_containers: bool,
    /// Whether the kubelet has not finished applying the latest spec, such as a new size.
    pub is_changing: bool,
    /// Whether `status.reason` is `Evicted`.
    pub is_evicted: bool,
    /// Set for failed and terminating pods of Jobs.
    pub failure: Option<Box<JobPodFailure>>,
    /// Name of its PodGroup.
    pub group: Option<Arc<String>>,
    /// Whether the pod has or needs ResourceClaims.
    pub has_resource_claims: bool,
    /// Whether one of them comes from a template.
    pub has_claim_templates: bool,
    /// Names of its ResourceClaims, as far as they are known.
    pub resource_claims: Box<[Box<str>]>,
    /// Set for pods with persistent volumes.
    pub volumes: Option<Box<PodVolumes>>,
}

/// Persistent volumes of a pod.
#[derive(Clone, Debug, Default)]
pub(crate) struct PodVolumes {
    /// Names of the claims that the pod refers to.
    pub claims: Vec<Box<str>>,
    /// Names of the generic ephemeral volumes. Their claims are named `POD-VOLUME`.
    pub ephemeral: Vec<Box<str>>,
    /// Attachable disks that the pod names without a claim.
    pub inline: Vec<Disk>,
}

/// Fields of a failed or terminating pod that the policies of its Job use.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobPodFailure {
    /// Name and exit code of failed containers. Init containers are last.
    pub exit_codes: Vec<(Box<str>, i64)>,
    /// Type and status of the conditions.
    pub conditions: Vec<(Box<str>, Box<str>)>,
    /// `batch.kubernetes.io/job-index-failure-count`: earlier failures of the completion index.
    pub index_failures: u32,
    /// `batch.kubernetes.io/job-index-ignored-failure-count`.
    pub ignored_index_failures: u32,
}

impl Pod {
    /// Whether the pod is neither finished nor terminating. Such pods count as replicas.
    pub(crate) fn is_active(&self) -> bool {
        self.phase < Phase::Succeeded && self.deleted == 0
    }

    /// Whether the phase is `Succeeded` or `Failed`.
    pub(crate) fn is_finished(&self) -> bool {
        self.phase >= Phase::Succeeded
    }

    /// Whether the pod is bound to a node, and has neither finished nor stopped for its deletion.
    pub(crate) fn needs_volumes(&self) -> bool {
        !self.node.is_empty() && !self.is_finished() && (self.deleted == 0 || self.has_running_containers)
    }

    /// Whether the pod has been ready for at least `min_ready_seconds`.
    pub(crate) fn is_available(&self, min_ready_seconds: i64, now: Seconds) -> bool {
        self.ready && (min_ready_seconds == 0 || self.ready_since + min_ready_seconds <= now)
    }

    /// Returns the time until the next ready pod becomes available.
    pub(crate) fn next_available(pods: &[Arc<Pod>], min_ready_seconds: i64, now: Seconds) -> Option<Duration> {
        let waiting = pods.iter().filter(|pod| pod.ready && !pod.is_available(min_ready_seconds, now));
        let next = waiting.map(|pod| pod.ready_since + min_ready_seconds - now).min()?;
        Some(Duration::from_secs(u64::try_from(next).unwrap_or(1).max(1)))
    }

    /// Returns the controlling owner.
    pub(crate) fn controller(&self) -> Option<&OwnerReference> {
        self.owners.0.iter().find(|owner| owner.controller == Some(true))
    }

    /// Returns the key of its PodGroup.
    pub(crate) fn group_key(&self) -> Option<Arc<str>> {
        self.group.as_ref().map(|name| format!("{}/{name}", self.metadata.namespace).into())
    }

    /// Returns the keys of the volume claims that the pod uses.
    pub(crate) fn claim_keys(&self) -> Vec<Arc<str>> {
        let Some(volumes) = &self.volumes else { return Vec::new() };
        let namespace = &self.metadata.namespace;
        let name = &self.metadata.name;
        let own = volumes.ephemeral.iter().map(|volume| format!("{namespace}/{name}-{volume}").into());
        volumes.claims.iter().map(|claim| format!("{namespace}/{claim}").into()).chain(own).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sidecars_have_ports_and_must_end_before_their_pod_has() {
        let container = |name: &str, policy: Option<&str>| serde_json::json!({"name": name, "restartPolicy": policy, "ports": [{"name": name, "containerPort": 1}]});
        let ended = serde_json::json!([{"state": {"terminated": {"finishedAt": "2026-01-01T00:00:05Z"}}}]);
        let pod: Pod = serde_json::from_value(serde_json::json!({
            "spec": {"initContainers": [container("setup", None), container("proxy", Some("Always"))]},
            "status": {"containerStatuses": ended, "initContainerStatuses": [{"name": "proxy"}]},
        }))
        .unwrap();
        assert_eq!((pod.ports.len(), pod.ports[0].name.as_str(), pod.finished), (1, "proxy", 0));
    }

    #[test]
    fn a_pod_is_small_and_shares_what_its_siblings_have() {
        let text = |name: &str| {
            format!(
                r#"{{"metadata":{{"name":"{name}","namespace":"n","labels":{{"app":"web"}},"annotations":{{"controller.kubernetes.io/pod-deletion-cost":"-7"}},
                "ownerReferences":[{{"apiVersion":"apps/v1","kind":"ReplicaSet","name":"web","uid":"u","controller":true}}],
                "deletionTimestamp":null}},
                "spec":{{"nodeName":"n1","containers":[{{"name":"c","ports":[{{"name":"http","containerPort":80,"protocol":"TCP"}}]}}],"tolerations":null}},
                "status":{{"phase":"Running","podIPs":[{{"ip":"10.0.0.1"}}],"conditions":[{{"type":"Ready","status":"True","lastTransitionTime":"2026-01-01T00:00:10Z"}}],
                "containerStatuses":[{{"restartCount":2,"state":{{"terminated":{{"finishedAt":"2026-01-01T00:00:05Z"}}}}}}]}}}}"#
            )
        };
        let one: Pod = serde_json::from_str(&text("a")).unwrap();
        let two: Pod = serde_json::from_str(&text("b")).unwrap();
        assert!(Arc::ptr_eq(&one.labels, &two.labels) && Arc::ptr_eq(&one.owners, &two.owners));
        assert!(Arc::ptr_eq(&one.ports, &two.ports) && Arc::ptr_eq(&one.node, &two.node));
        assert!(std::mem::size_of::<Pod>() <= 656, "{}", std::mem::size_of::<Pod>());
        assert!(one.controller().unwrap().uid == "u" && one.is_active() && one.ready);
        assert_eq!((one.deletion_cost, one.restarts, one.ports[0].container_port), (-7, 2, 80));
        assert_eq!(one.ready_since - one.finished, 5);
        assert!(one.is_available(10, one.ready_since + 10) && !one.is_available(10, one.ready_since + 9));
    }
}
