//! Decodes pods. What the pods of a template share is decoded once, and the rest borrows from the text.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use kelson_objects::json_view;
use kelson_tree::Value;
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{Affinity, DecodedTexts, Interner, Keyed, ObjectMeta, PodText, Toleration};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use super::fields::{Seconds, seconds};
use super::in_tree::InTreeSource;
use super::pod::{JobPodFailure, NamedPort, Owners, Phase, Pod, PodVolumes};

static LABELS: LazyLock<Interner<StringMap>> = LazyLock::new(Interner::new);
static OWNERS: LazyLock<Interner<Owners>> = LazyLock::new(Interner::new);
static PORTS: LazyLock<Interner<Vec<NamedPort>>> = LazyLock::new(Interner::new);
static TOLERATIONS: LazyLock<Interner<Vec<Toleration>>> = LazyLock::new(Interner::new);
static NAMES: LazyLock<Interner<String>> = LazyLock::new(Interner::new);
/// By [`PodText::shared`].
static SIBLINGS: DecodedTexts<SharedFields> = DecodedTexts::new();

impl Keyed for Pod {
    const READS_TREES: bool = true;

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn decode(text: &str) -> serde_json::Result<Pod> {
        from_text_parts(text).map_or_else(|| serde_json::from_str(text), Ok)
    }

    fn decode_tree(tree: &Value) -> serde_json::Result<Pod> {
        from_tree_parts(tree).map_or_else(|| Pod::deserialize(tree), Ok)
    }
}

impl<'de> Deserialize<'de> for Pod {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Pod, D::Error> {
        let RawPod { mut metadata, mut spec, status } = RawPod::deserialize(deserializer)?;
        let node = std::mem::take(&mut spec.node_name);
        Ok(SharedFields::take(&mut metadata, spec).pod(metadata, node, &status))
    }
}

fn from_text_parts(text: &str) -> Option<Pod> {
    let mut status = "{}";
    let pod = PodText::parse(text, |cursor| cursor.value().map(|text| status = text))?;
    from_siblings(&pod, &serde_json::from_str(status).ok()?)
}

fn from_tree_parts(tree: &Value) -> Option<Pod> {
    let status = tree.get("status").map(Status::deserialize).transpose().ok()?;
    from_siblings(&PodText::of_tree(tree)?, &status.unwrap_or_default())
}

/// Decodes only what the pod does not share with its siblings. `None` if it has to be decoded as a whole.
fn from_siblings(pod: &PodText<'_>, status: &Status<'_>) -> Option<Pod> {
    let shared = SIBLINGS.get(&pod.shared, |text| {
        let RawPod { mut metadata, spec, .. } = serde_json::from_str(text).ok()?;
        Some(SharedFields::take(&mut metadata, spec))
    })?;
    Some(shared.pod(pod.metadata(shared.namespace.clone()), pod.node_name.into(), status))
}

#[json_view]
struct RawPod<'a> {
    metadata: ObjectMeta,
    spec: Spec,
    status: Status<'a>,
}

#[json_view]
struct Spec {
    node_name: String,
    hostname: String,
    subdomain: String,
    restart_policy: String,
    scheduling_group: Option<SchedulingGroup>,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
    tolerations: Vec<Toleration>,
    #[serde(deserialize_with = "null_default")]
    affinity: Affinity,
    volumes: Vec<PodVolume>,
    resource_claims: Vec<ResourceClaimName>,
}

#[json_view]
struct ResourceClaimName {
    resource_claim_name: Option<Box<str>>,
}

#[json_view]
struct SchedulingGroup {
    pod_group_name: Option<String>,
}

/// Volume of a pod, in the part that says whether it is persistent.
#[json_view]
struct PodVolume {
    name: Box<str>,
    persistent_volume_claim: Option<ClaimSource>,
    ephemeral: Option<IgnoredAny>,
    #[serde(flatten, deserialize_with = "InTreeSource::find")]
    in_tree: Option<Box<InTreeSource>>,
}

#[json_view]
struct ClaimSource {
    claim_name: Box<str>,
}

fn persistent_volumes(volumes: Vec<PodVolume>, namespace: &str) -> Option<Box<PodVolumes>> {
    let mut persistent = PodVolumes::default();
    for volume in volumes {
        match volume.persistent_volume_claim {
            Some(source) => persistent.claims.push(source.claim_name),
            None if volume.ephemeral.is_some() => persistent.ephemeral.push(volume.name),
            None => {
                persistent.inline.extend(volume.in_tree.and_then(|source| source.inline_disk(&volume.name, namespace)))
            }
        }
    }
    let is_empty = persistent.claims.is_empty() && persistent.ephemeral.is_empty() && persistent.inline.is_empty();
    (!is_empty).then(|| Box::new(persistent))
}

#[json_view]
struct Container {
    #[serde(deserialize_with = "null_default")]
    name: Box<str>,
    restart_policy: Option<Box<str>>,
    ports: Vec<NamedPort>,
}

/// String that is borrowed if it has no escapes.
#[derive(Default, Deserialize)]
#[serde(transparent)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

fn time(text: Option<&Text<'_>>) -> Seconds {
    seconds(text.map(|text| &*text.0))
}

#[json_view]
struct Status<'a> {
    phase: Text<'a>,
    reason: Option<Text<'a>>,
    start_time: Option<Text<'a>>,
    observed_generation: Option<i64>,
    #[serde(rename = "podIP")]
    pod_ip: Text<'a>,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp<'a>>,
    conditions: Vec<PodCondition<'a>>,
    resource_claim_statuses: Vec<ResourceClaimName>,
    extended_resource_claim_status: Option<ResourceClaimName>,
    init_container_statuses: Vec<ContainerStatus<'a>>,
    container_statuses: Vec<ContainerStatus<'a>>,
    ephemeral_container_statuses: Vec<ContainerStatus<'a>>,
}

#[json_view]
struct PodCondition<'a> {
    #[serde(rename = "type")]
    kind: Text<'a>,
    status: Text<'a>,
    reason: Text<'a>,
    last_transition_time: Option<Text<'a>>,
}

#[json_view]
struct PodIp<'a> {
    ip: Text<'a>,
}

#[json_view]
struct ContainerStatus<'a> {
    name: Text<'a>,
    restart_count: i64,
    state: ContainerState,
}

#[json_view]
struct ContainerState {
    terminated: Option<Terminated>,
    waiting: Option<IgnoredAny>,
}

#[json_view]
struct Terminated {
    exit_code: i64,
    finished_at: Option<String>,
}

fn failed_containers(status: &Status<'_>) -> Vec<(Box<str>, i64)> {
    let containers = status.container_statuses.iter().chain(&status.init_container_statuses);
    let exit_codes =
        containers.filter_map(|one| Some((Box::from(&*one.name.0), one.state.terminated.as_ref()?.exit_code)));
    exit_codes.filter(|(_, code)| *code != 0).collect()
}

/// Returns the time at which the last of these containers finished. 0 if one has not.
fn finish_time<'a>(mut containers: impl Iterator<Item = &'a ContainerState>) -> Seconds {
    let later = |latest: Seconds, container: &ContainerState| {
        let at = seconds(container.terminated.as_ref()?.finished_at.as_deref());
        (at != 0).then_some(latest.max(at))
    };
    containers.try_fold(0, later).unwrap_or(0)
}

/// The fields of a [`Pod`] that follow from [`PodText::shared`].
struct SharedFields {
    namespace: Arc<str>,
    finalizers: Vec<String>,
    labels: Arc<StringMap>,
    owners: Arc<Owners>,
    deletion_cost: i32,
    completion_index: Option<u32>,
    /// Counted and ignored failures of the completion index. `None` unless the controller is a Job.
    index_failures: Option<(u32, u32)>,
    affinity_node: Arc<String>,
    hostname: Arc<String>,
    subdomain: Arc<String>,
    group: Option<Arc<String>>,
    /// Names of the init containers that keep running.
    sidecars: Vec<Box<str>>,
    ports: Arc<Vec<NamedPort>>,
    tolerations: Arc<Vec<Toleration>>,
    restarts_on_failure: bool,
    resource_claims: Vec<ResourceClaimName>,
    volumes: Option<Box<PodVolumes>>,
}

impl SharedFields {
    /// Takes labels, annotations, owners and finalizers out of `metadata`.
    fn take(metadata: &mut ObjectMeta, spec: Spec) -> SharedFields {
        let annotations = std::mem::take(&mut metadata.annotations);
        let number = |name: &str| annotations.get(name).and_then(|number| number.parse::<u32>().ok());
        let mut sidecars = spec.init_containers;
        sidecars.retain(|container| container.restart_policy.as_deref() == Some("Always"));
        let sidecar_names = sidecars.iter().map(|sidecar| sidecar.name.clone()).collect();
        let mut ports: Vec<NamedPort> =
            spec.containers.into_iter().chain(sidecars).flat_map(|container| container.ports).collect();
        ports.retain(|port| !port.name.is_empty());
        let of_job =
            metadata.owner_references.iter().any(|owner| owner.controller == Some(true) && owner.kind == "Job");
        SharedFields {
            namespace: metadata.namespace.clone(),
            finalizers: std::mem::take(&mut metadata.finalizers),
            labels: LABELS.share(std::mem::take(&mut metadata.labels)),
            owners: OWNERS.share(Owners(std::mem::take(&mut metadata.owner_references))),
            deletion_cost: annotations
                .get("controller.kubernetes.io/pod-deletion-cost")
                .and_then(|cost| cost.parse().ok())
                .unwrap_or(0),
            completion_index: number("batch.kubernetes.io/job-completion-index"),
            index_failures: of_job.then(|| {
                let counted = number("batch.kubernetes.io/job-index-failure-count");
                let ignored = number("batch.kubernetes.io/job-index-ignored-failure-count");
                (counted.unwrap_or(0), ignored.unwrap_or(0))
            }),
            affinity_node: NAMES.share(spec.affinity.node_name().unwrap_or_default().to_string()),
            hostname: NAMES.share(spec.hostname),
            subdomain: NAMES.share(spec.subdomain),
            group: spec.scheduling_group.and_then(|group| group.pod_group_name).map(|name| NAMES.share(name)),
            sidecars: sidecar_names,
            ports: PORTS.share(ports),
            tolerations: TOLERATIONS.share(spec.tolerations),
            restarts_on_failure: spec.restart_policy == "OnFailure",
            resource_claims: spec.resource_claims,
            volumes: persistent_volumes(spec.volumes, &metadata.namespace),
        }
    }

    /// Adds the fields of one version of one pod.
    fn pod(&self, mut metadata: ObjectMeta, node: String, status: &Status<'_>) -> Pod {
        metadata.finalizers.clone_from(&self.finalizers);
        let phase = Phase::from(&*status.phase.0);
        let condition = |kind: &str| status.conditions.iter().find(|one| one.kind.0 == kind);
        let ready = condition("Ready");
        let disruption = condition("DisruptionTarget")
            .filter(|target| target.status.0 == "True" && target.reason.0 != "TerminationByKubelet");
        let containers = || status.init_container_statuses.iter().chain(&status.container_statuses);
        let long_running = || {
            let init_containers = status.init_container_statuses.iter();
            let sidecars = init_containers.filter(|one| self.sidecars.iter().any(|name| **name == *one.name.0));
            sidecars.chain(&status.container_statuses)
        };
        let claims = self.resource_claims.iter().chain(&status.resource_claim_statuses);
        let claims = claims.chain(&status.extended_resource_claim_status);
        let resource_claims: Box<[Box<str>]> = claims.filter_map(|claim| claim.resource_claim_name.clone()).collect();
        let mut ips: Vec<Box<str>> = status.pod_ips.iter().map(|entry| Box::from(&*entry.ip.0)).collect();
        if ips.is_empty() && !status.pod_ip.0.is_empty() {
            ips.push(Box::from(&*status.pod_ip.0));
        }
        let is_failing = phase == Phase::Failed || metadata.deletion_timestamp.is_some();
        let failure = self.index_failures.filter(|_| is_failing).map(|(index_failures, ignored_index_failures)| {
            let conditions = status.conditions.iter().map(|one| (Box::from(&*one.kind.0), Box::from(&*one.status.0)));
            Box::new(JobPodFailure {
                exit_codes: failed_containers(status),
                conditions: conditions.collect(),
                index_failures,
                ignored_index_failures,
            })
        });
        let is_resizing = |one: &PodCondition<'_>| one.kind.0.starts_with("PodResize") && one.reason.0 != "Infeasible";
        Pod {
            labels: self.labels.clone(),
            owners: self.owners.clone(),
            deletion_cost: self.deletion_cost,
            completion_index: self.completion_index,
            created: seconds(metadata.creation_timestamp.as_deref()),
            started: time(status.start_time.as_ref()),
            deleted: metadata.deletion_timestamp.as_deref().map_or(0, |at| seconds(Some(at)).max(1)),
            node: NAMES.share(node),
            affinity_node: self.affinity_node.clone(),
            hostname: self.hostname.clone(),
            subdomain: self.subdomain.clone(),
            phase,
            ready: ready.is_some_and(|ready| ready.status.0 == "True"),
            ready_since: ready.map_or(0, |ready| time(ready.last_transition_time.as_ref())),
            ips: ips.into(),
            ports: self.ports.clone(),
            tolerations: self.tolerations.clone(),
            restarts_on_failure: self.restarts_on_failure,
            restarts: containers().map(|container| container.restart_count).sum(),
            most_restarts: long_running().map(|container| container.restart_count).max().unwrap_or(0),
            finished: finish_time(long_running().map(|container| &container.state)),
            disrupted_since: disruption.map_or(0, |target| time(target.last_transition_time.as_ref()).max(1)),
            has_running_containers: containers()
                .chain(&status.ephemeral_container_statuses)
                .any(|container| container.state.terminated.is_none() && container.state.waiting.is_none()),
            is_changing: status.observed_generation.is_some_and(|seen| Some(seen) < metadata.generation)
                || status.conditions.iter().any(is_resizing),
            is_evicted: status.reason.as_ref().is_some_and(|reason| reason.0 == "Evicted"),
            failure,
            group: self.group.clone(),
            has_claim_templates: self.resource_claims.iter().any(|claim| claim.resource_claim_name.is_none()),
            has_resource_claims: !self.resource_claims.is_empty() || !resource_claims.is_empty(),
            resource_claims,
            volumes: self.volumes.clone(),
            metadata,
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{self, Extreme, sample};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_the_same_if_it_is_decoded_from_its_siblings_or_from_a_tree() {
        let base = json!({
            "metadata": {
                "name": "work-1", "namespace": "n", "uid": "u", "resourceVersion": "7", "finalizers": ["f"],
                "annotations": {"batch.kubernetes.io/job-index-failure-count": "2"},
                "ownerReferences": [{"kind": "Job", "name": "work", "controller": true}],
            },
            "spec": {
                "containers": [{"name": "c", "ports": [{"name": "http"}], "volumeMounts": [{}]}],
                "volumes": [{"name": "token", "projected": {}}, {"name": "scratch", "ephemeral": {}}],
            },
            "status": {"phase": "Failed", "conditions": [{"type": "Ready", "status": "True", "reason": "\"r\""}]},
        });
        let tree_of = |text: &str| kelson_tree::parse(text.as_bytes()).unwrap();
        assert!(from_text_parts(&base.to_string()).is_some());
        assert!(from_tree_parts(&tree_of(&base.to_string())).is_some());
        for extreme in Extreme::ALL {
            let extremes = sample(schema::kind("", "v1", "Pod").unwrap(), extreme);
            for part in ["metadata", "spec", "status"] {
                for (field, value) in extremes[part].as_object().unwrap() {
                    let mut pod = base.clone();
                    pod[part][field] = value.clone();
                    let text = pod.to_string();
                    let whole: Pod = serde_json::from_str(&text).unwrap();
                    assert_eq!(format!("{:?}", Pod::decode(&text).unwrap()), format!("{whole:?}"), "{field}");
                    let tree = tree_of(&text);
                    for pod in [Pod::decode_tree(&tree), Pod::deserialize(&tree)] {
                        assert_eq!(format!("{:?}", pod.unwrap()), format!("{whole:?}"), "{field}");
                    }
                }
            }
        }
    }
}
