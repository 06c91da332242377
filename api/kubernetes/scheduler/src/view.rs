//! Pods, nodes and other objects, reduced to the fields that the scheduler uses to save memory.

use std::sync::{Arc, LazyLock};

use kelson_sched::{
    ContainerRequests, DisruptionBudget, HostPort, Labels, NodeSpec, PodState, PodTemplate, Protocol, Resources, Taint,
    TaintEffect,
};
use kelson_wire::kube::{DecodedTexts, Interner, Keyed, ObjectMeta, ObjectReference, quantity, timestamp};
use serde::{Deserialize, Deserializer};

use crate::convert::{keyed, meta, term, toleration};
use crate::devices::extended::{self, ContainerResource};
use crate::gate::owners;
use crate::gpu_sharing::view::GpuRole;
use crate::grouper::lineage::Lineage;
use crate::pod_groups::view::{GroupApi, GroupReference};
use crate::pod_parts::PodParts;
use crate::queues::admission::Admission;
use crate::queues::view::JobTerms;
use crate::resizes::{self, SpecRequests};
use crate::{convert, devices, pod_constraints, raw, volumes};

/// Reason of the condition `DisruptionTarget` of a preempted pod.
pub const PREEMPTED: &str = "PreemptionByScheduler";
/// Condition of a waiting pod whose gang runs in part. Not every gang has an object that the scheduler may write.
pub const INTERRUPTED: &str = "kelson.dev/GangInterrupted";

/// Start of the provider ID of most simulated nodes.
const SIMULATED_PROVIDER: &str = "azure:///subscriptions/simulated/";

/// Pods of one owner have equal templates.
static TEMPLATES: LazyLock<Interner<PodTemplate>> = LazyLock::new(Interner::new);
/// Pods without a name, node and status, by their [shared text](kelson_wire::kube::PodText::shared).
static SIBLINGS: DecodedTexts<PodView> = DecodedTexts::new();
/// Labels of nodes. Most have the same keys and values.
static TEXTS: LazyLock<Interner<str>> = LazyLock::new(Interner::new);

/// The `PodScheduled` condition, if its status is not `True`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    pub status: Box<str>,
    pub reason: Box<str>,
    pub message: Box<str>,
    /// The time of the condition [`INTERRUPTED`] if that is true, in milliseconds since 1970.
    pub interrupted: Option<u64>,
}

/// A pod.
#[derive(Clone, Debug)]
pub struct PodView {
    meta: ObjectMeta,
    /// `metadata.generation`, for the conditions that the scheduler writes.
    pub(crate) generation: Option<i64>,
    /// Empty if the pod is not bound.
    pub node_name: Arc<str>,
    pub scheduler_name: Arc<str>,
    /// The phase is `Succeeded` or `Failed`. The pod does not use resources any more.
    pub ended: bool,
    pub has_succeeded: bool,
    pub group: Option<Arc<GroupReference>>,
    /// The pod has scheduling gates.
    pub gated: bool,
    pub priority: i32,
    /// `status.startTime` in milliseconds since 1970. 0 if the pod has not started.
    started: u64,
    /// `preemptionPolicy: Never`.
    pub never_preempts: bool,
    /// `status.nominatedNodeName`.
    pub nominated: Option<Box<str>>,
    /// The pod terminates because a scheduler has preempted it.
    pub preempted: bool,
    /// `PodScheduled` condition, if its status is not `True` and the pod is not bound.
    pub condition: Option<Box<Condition>>,
    pub template: Arc<PodTemplate>,
    pub terms: Option<Arc<JobTerms>>,
    /// It counts only for a bound pod: another one may be a copy.
    pub admission: Option<Arc<Admission>>,
    pub gpu_role: Option<Arc<GpuRole>>,
    /// Controller of the pod, if default spread constraints use its selector.
    pub owner: Option<Arc<Owner>>,
    /// See [`owners::is_replaced`].
    pub is_replaced: bool,
    pub lineage: Option<Arc<Lineage>>,
    /// Extended resources of the containers, which devices may provide. Empty for a bound pod.
    pub extended: Box<[ContainerResource]>,
    /// `status.extendedResourceClaimStatus` is set.
    pub names_extended_claim: bool,
}

impl Keyed for PodView {
    const READS_TREES: bool = true;

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn decode(text: &str) -> serde_json::Result<PodView> {
        PodParts::of_text(text).and_then(PodView::from_siblings).map_or_else(|| serde_json::from_str(text), Ok)
    }

    fn decode_tree(tree: &kelson_tree::Value) -> serde_json::Result<PodView> {
        PodParts::of_tree(tree).and_then(PodView::from_siblings).map_or_else(|| PodView::deserialize(tree), Ok)
    }
}

impl PodView {
    /// Decodes only what the pod does not share with its siblings. `None` if it has to be decoded as a whole.
    fn from_siblings(parts: PodParts<'_>) -> Option<PodView> {
        let PodParts { pod, mut status, conditions } = parts;
        // Most pods with claims have no sibling, and would be decoded twice.
        if pod.shared.contains("\"resourceClaims\":") {
            return None;
        }
        let sibling = SIBLINGS.get(&pod.shared, |text| serde_json::from_str(text).ok())?;
        // These templates depend on the name, uid or status of their pod.
        if sibling.template.uid.is_some() || !sibling.template.claims.is_empty() {
            return None;
        }
        // The shared text lacks the variables of a pod with a fraction, and the status of a reservation.
        if sibling.gpu_role.is_some() {
            return None;
        }
        if pod.node_name.is_empty() || conditions.mention("reason", PREEMPTED) {
            status.conditions = conditions.decode()?;
        }
        let meta = pod.metadata(sibling.meta.namespace.clone());
        let has_condition = || conditions.mention("type", resizes::CONDITION_PREFIX);
        if !pod.node_name.is_empty()
            && resizes::is_unfinished(meta.generation, meta.is_terminating(), status.observed_generation, has_condition)
        {
            return None;
        }
        let generation = meta.generation;
        let meta = ObjectMeta { generation: None, deletion_grace_period_seconds: None, ..meta };
        let mut view = PodView { meta, generation, node_name: pod.node_name.into(), ..PodView::clone(&sibling) };
        view.set_status(&status);
        Some(view)
    }

    /// Sets the fields that depend on the status, or on whether the pod is bound.
    fn set_status(&mut self, status: &raw::PodStatus<'_>) {
        self.ended = matches!(status.phase.as_str(), "Succeeded" | "Failed");
        self.has_succeeded = status.phase == "Succeeded";
        self.started = status.start_time.as_deref().map_or(0, millis);
        self.nominated = Some(&*status.nominated_node_name).filter(|name| !name.is_empty()).map(Into::into);
        self.names_extended_claim = status.extended_resource_claim_status.is_some();
        let target = status.conditions.iter().find(|one| one.kind == "DisruptionTarget");
        self.preempted =
            self.meta.is_terminating() && target.is_some_and(|one| one.status == "True" && one.reason == PREEMPTED);
        if !self.node_name.is_empty() {
            self.extended = Box::default();
            return;
        }
        let condition = status.conditions.iter().find(|one| one.kind == "PodScheduled" && one.status != "True");
        let interruption = status.conditions.iter().find(|one| one.kind == INTERRUPTED && one.status == "True");
        self.condition = condition.map(|one| {
            Box::new(Condition {
                status: one.status.as_str().into(),
                reason: one.reason.as_str().into(),
                message: one.message.as_str().into(),
                interrupted: interruption.and_then(|one| one.last_transition_time.as_deref()).map(millis),
            })
        });
    }

    /// Whether the profile adds the same settings to the templates of both pods.
    pub fn is_sibling_of(&self, other: &PodView) -> bool {
        Arc::ptr_eq(&self.template, &other.template)
            && (&self.owner, &self.scheduler_name, &self.extended)
                == (&other.owner, &other.scheduler_name, &other.extended)
    }

    /// Returns the creation time in milliseconds since 1970, or 0 if it is missing.
    pub fn created(&self) -> u64 {
        self.meta.creation_timestamp.as_deref().map_or(0, millis)
    }

    /// Returns the uid of the Job that owns the pod.
    pub fn job_uid(&self) -> Option<&str> {
        let owner = self.lineage.as_ref()?.owner.as_ref()?;
        (owner.kind == "Job" && owner.api_version == "batch/v1").then_some(owner.uid.as_str())
    }

    /// Returns the state that preemption depends on.
    pub fn state(&self) -> PodState {
        PodState { priority: self.priority, started: self.started, terminating: self.meta.is_terminating() }
    }

    /// Returns the reference for events.
    pub fn reference(&self) -> ObjectReference {
        ObjectReference {
            api_version: "v1".into(),
            kind: "Pod".into(),
            namespace: self.meta.namespace.clone(),
            name: self.meta.name.clone(),
            uid: self.meta.uid.clone(),
            field_path: String::new(),
        }
    }
}

impl<'de> Deserialize<'de> for PodView {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PodView, D::Error> {
        Ok(raw::Pod::deserialize(deserializer)?.into())
    }
}

keyed!(NodeView from raw::Node<'_>, NamespaceView from raw::Namespace<'_>, BudgetView from raw::DisruptionBudget<'_>);

/// A node.
#[derive(Debug)]
pub struct NodeView {
    meta: ObjectMeta,
    pub spec: NodeSpec,
    /// The node simulator or KWOK plays the node, so no containers run on it.
    pub is_simulated: bool,
}

/// A namespace.
#[derive(Debug)]
pub struct NamespaceView {
    meta: ObjectMeta,
    pub labels: Labels,
}

impl From<raw::Namespace<'_>> for NamespaceView {
    fn from(raw: raw::Namespace<'_>) -> NamespaceView {
        NamespaceView { meta: meta(&raw.metadata), labels: convert::pairs(&raw.metadata.labels) }
    }
}

/// A PodDisruptionBudget.
#[derive(Debug)]
pub struct BudgetView {
    meta: ObjectMeta,
    /// The namespace and the name.
    pub key: Arc<str>,
    pub budget: DisruptionBudget,
    /// The names in `status.disruptedPods`.
    pub disrupted: Vec<String>,
}

impl From<raw::DisruptionBudget<'_>> for BudgetView {
    fn from(raw: raw::DisruptionBudget<'_>) -> BudgetView {
        let budget = DisruptionBudget {
            namespace: raw.metadata.namespace.as_str().into(),
            selector: convert::selector(&raw.spec.selector),
            allowed: raw.status.disruptions_allowed,
        };
        let disrupted = raw.status.disrupted_pods.keys().map(str::to_string).collect();
        let meta = meta(&raw.metadata);
        BudgetView { key: meta.key().into(), meta, budget, disrupted }
    }
}

/// Kinds of controllers whose selectors define default spread constraints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OwnerKind {
    ReplicationController,
    ReplicaSet,
    StatefulSet,
}

/// Controller of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub kind: OwnerKind,
    pub name: Box<str>,
}

/// Parses a time into milliseconds since 1970. Returns 0 for invalid text.
pub(crate) fn millis(text: &str) -> u64 {
    let since = timestamp::parse(text).and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

impl From<raw::Pod<'_>> for PodView {
    fn from(pod: raw::Pod<'_>) -> PodView {
        let template = template(&pod.metadata, &pod.spec, &pod.status);
        let extended = if pod.spec.node_name.is_empty() && !template.requests.resources.extended.is_empty() {
            let containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
            extended::of_containers(&pod.spec, containers.map(requests).collect::<Vec<_>>().iter())
        } else {
            Box::default()
        };
        let group = GroupReference::of(&pod.metadata, &pod.spec);
        let has_foreign_group = group.as_ref().is_some_and(|group| group.key.api != GroupApi::Kai);
        let mut view = PodView {
            meta: meta(&pod.metadata),
            generation: pod.metadata.generation,
            node_name: pod.spec.node_name.as_str().into(),
            scheduler_name: pod.spec.scheduler_name.as_str().into(),
            ended: false,
            has_succeeded: false,
            group,
            lineage: Lineage::of(&pod.metadata, has_foreign_group),
            gated: !pod.spec.scheduling_gates.is_empty(),
            priority: pod.spec.priority.unwrap_or(0),
            started: 0,
            never_preempts: pod.spec.preemption_policy == "Never",
            nominated: None,
            preempted: false,
            condition: None,
            admission: Admission::of(&pod.metadata.annotations),
            gpu_role: GpuRole::of(&pod, &template.requests.resources),
            template: TEMPLATES.share(template),
            owner: owner(&pod.metadata),
            is_replaced: owners::is_replaced(&pod.metadata, &pod.spec),
            terms: JobTerms::of_pod(&pod.metadata, &pod.spec),
            extended,
            names_extended_claim: false,
        };
        view.set_status(&pod.status);
        view
    }
}

fn owner(meta: &raw::Meta<'_>) -> Option<Arc<Owner>> {
    let reference = meta.owner_references.iter().find(|reference| reference.controller)?;
    let kind = match (reference.api_version.as_str(), reference.kind.as_str()) {
        ("v1", "ReplicationController") => OwnerKind::ReplicationController,
        ("apps/v1", "ReplicaSet") => OwnerKind::ReplicaSet,
        ("apps/v1", "StatefulSet") => OwnerKind::StatefulSet,
        _ => return None,
    };
    Some(Arc::new(Owner { kind, name: reference.name.as_str().into() }))
}

fn requests(container: &raw::Container<'_>) -> ContainerRequests {
    ContainerRequests { sidecar: container.restart_policy == "Always", ..container_requests(&container.resources) }
}

fn template(meta: &raw::Meta<'_>, spec: &raw::PodSpec<'_>, status: &raw::PodStatus<'_>) -> PodTemplate {
    let requested = SpecRequests {
        containers: spec.containers.iter().map(requests).collect(),
        init_containers: spec.init_containers.iter().map(requests).collect(),
        pod_level: spec.resources.as_ref().map(container_requests),
        overhead: (!spec.overhead.0.is_empty()).then(|| resources(&spec.overhead).0),
    };
    let node_affinity = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let tolerated = |one: &raw::Toleration<'_>| toleration(&one.key, &one.operator, &one.value, &one.effect);
    let mut template = PodTemplate {
        requests: requested.in_use(meta, spec, status),
        node_name: None,
        node_selector: convert::pairs(&spec.node_selector),
        required: node_affinity
            .and_then(|affinity| affinity.required.as_ref())
            .map(|required| required.node_selector_terms.iter().map(term).collect()),
        preferred: node_affinity
            .map(|affinity| affinity.preferred.iter().map(|one| (one.weight, term(&one.preference))).collect())
            .unwrap_or_default(),
        tolerations: spec.tolerations.iter().filter_map(tolerated).collect(),
        host_ports: host_ports(spec),
        images: spec.init_containers.iter().chain(&spec.containers).map(|one| one.image.as_str().into()).collect(),
        ..pod_constraints::template(meta, spec)
    };
    let volume_images = spec.volumes.iter().map(|volume| volume.image().reference()).filter(|name| !name.is_empty());
    template.images.extend(volume_images.map(Into::into));
    let mut restart_rules =
        spec.init_containers.iter().chain(&spec.containers).flat_map(|one| &one.restart_policy_rules);
    if restart_rules.any(|rule| rule.action() == "RestartAllContainers") {
        template.features.push("RestartAllContainersOnContainerExits".into());
    }
    volumes::view::complete(&mut template, meta, spec);
    devices::view::complete(&mut template, meta, spec, status);
    template
}

/// Parses a resource list. The flags are whether CPU and memory are set. Invalid amounts count as more than any node
/// has.
fn resources(list: &raw::StringMap<'_>) -> (Resources, bool, bool) {
    let mut resources = Resources::default();
    let mut cpu = false;
    let mut memory = false;
    for (name, amount) in &list.0 {
        let units = || quantity::units(amount).unwrap_or(i64::MAX);
        match name.as_str() {
            "cpu" => {
                resources.milli_cpu = quantity::millis(amount).unwrap_or(i64::MAX);
                cpu = true;
            }
            "memory" => {
                resources.memory = units();
                memory = true;
            }
            "ephemeral-storage" => resources.ephemeral_storage = units(),
            "pods" => {}
            name => resources.set_extended(name, units()),
        }
    }
    (resources, cpu, memory)
}

/// Reads the requests of a container. Limits are used as defaults, as in the API.
fn container_requests(list: &raw::Requirements<'_>) -> ContainerRequests {
    let mut merged = raw::StringMap(list.requests.0.clone());
    for (name, amount) in &list.limits.0 {
        if !merged.0.iter().any(|(have, _)| have == name) {
            merged.0.push((name.clone(), amount.clone()));
        }
    }
    let (resources, cpu, memory) = resources(&merged);
    ContainerRequests {
        milli_cpu: cpu.then_some(resources.milli_cpu),
        memory: memory.then_some(resources.memory),
        ephemeral_storage: resources.ephemeral_storage,
        extended: resources.extended,
        sidecar: false,
    }
}

fn host_ports(spec: &raw::PodSpec<'_>) -> Vec<HostPort> {
    let sidecars = spec.init_containers.iter().filter(|one| one.restart_policy == "Always");
    let ports = spec.containers.iter().chain(sidecars).flat_map(|container| &container.ports);
    let mut taken = Vec::new();
    for port in ports {
        let number = if port.host_port == 0 && spec.host_network { port.container_port } else { port.host_port };
        let protocol = match port.protocol.as_str() {
            "UDP" => Protocol::Udp,
            "SCTP" => Protocol::Sctp,
            _ => Protocol::Tcp,
        };
        if let Ok(port_number @ 1..) = u16::try_from(number) {
            taken.push(HostPort { protocol, port: port_number, ip: port.host_ip.as_str().into() });
        }
    }
    taken.sort_unstable();
    taken.dedup();
    taken
}

impl From<raw::Node<'_>> for NodeView {
    fn from(node: raw::Node<'_>) -> NodeView {
        let meta = meta(&node.metadata);
        let shared = |text: &raw::Text<'_>| match text.as_str() == &*meta.name {
            true => meta.name.clone(),
            false => TEXTS.share(text.as_str()),
        };
        let pods = node.status.allocatable.0.iter().find(|(name, _)| *name == "pods");
        let taint = |taint: &raw::Taint<'_>| {
            let effect = TaintEffect::parse(&taint.effect)?;
            Some(Taint { key: taint.key.to_string(), value: taint.value.to_string(), effect })
        };
        let images = node.status.images.iter().flat_map(|image| {
            let size = image.size_bytes;
            image.names.iter().map(move |name| (name.as_str().into(), size))
        });
        let (mut allocatable, ..) = resources(&node.status.allocatable);
        // Invalid amounts count as 0.
        for amount in [&mut allocatable.milli_cpu, &mut allocatable.memory, &mut allocatable.ephemeral_storage] {
            *amount = if *amount == i64::MAX { 0 } else { *amount };
        }
        allocatable.extended.retain(|(_, amount)| *amount != i64::MAX);
        let annotations = &node.metadata.annotations;
        NodeView {
            is_simulated: node.spec.provider_id.starts_with(SIMULATED_PROVIDER)
                || annotations.simulated == "true"
                || annotations.kwok == "fake",
            spec: NodeSpec {
                name: meta.name.clone(),
                allocatable,
                pods: pods.and_then(|(_, amount)| quantity::units(amount)).unwrap_or(0),
                labels: node.metadata.labels.0.iter().map(|(key, value)| (shared(key), shared(value))).collect(),
                taints: node.spec.taints.iter().filter_map(taint).collect(),
                unschedulable: node.spec.unschedulable,
                images: images.collect(),
                features: node.status.declared_features.iter().map(shared).collect(),
            },
            meta,
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{self, Extreme, sample};
    use kelson_sched::{Disk, Operator, PodResourceClaim, PodVolume};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_the_same_if_it_is_decoded_from_its_siblings_or_from_a_tree() {
        let base = json!({
            "metadata": {"name": "web-1", "namespace": "n", "uid": "u", "resourceVersion": "7", "ownerReferences": [
                {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": true}]},
            "spec": {
                "containers": [{"name": "c", "resources": {"requests": {"a.b/gpu": "1"}}, "volumeMounts": [{}]}],
                "volumes": [{"name": "token", "projected": {}}, {"persistentVolumeClaim": {"claimName": "data"}}],
            },
            "status": {"phase": "Failed", "startTime": "2026-01-02T03:04:05Z", "conditions": [
                {"type": "PodScheduled", "status": "False", "message": "\"m\""}]},
        });
        let tree_of = |text: &str| kelson_tree::parse(text.as_bytes()).unwrap();
        assert!(PodParts::of_text(&base.to_string()).and_then(PodView::from_siblings).is_some());
        assert!(PodParts::of_tree(&tree_of(&base.to_string())).and_then(PodView::from_siblings).is_some());
        for extreme in Extreme::ALL {
            let extremes = sample(schema::kind("", "v1", "Pod").unwrap(), extreme);
            for part in ["metadata", "spec", "status"] {
                for (field, value) in extremes[part].as_object().unwrap() {
                    let mut pod = base.clone();
                    pod[part][field] = value.clone();
                    let text = pod.to_string();
                    let whole: PodView = serde_json::from_str(&text).unwrap();
                    assert_eq!(format!("{:?}", PodView::decode(&text).unwrap()), format!("{whole:?}"), "{field}");
                    let tree = tree_of(&text);
                    for pod in [PodView::decode_tree(&tree), PodView::deserialize(&tree)] {
                        assert_eq!(format!("{:?}", pod.unwrap()), format!("{whole:?}"), "{field}");
                    }
                }
            }
        }
    }

    #[test]
    fn the_tree_of_a_bound_pod_shows_its_preemption_and_its_resize() {
        let cpu = |amount: &str| json!({"requests": {"cpu": amount}});
        let decode = |condition: serde_json::Value| {
            let pod = json!({
                "metadata": {"name": "bound", "generation": 3, "deletionTimestamp": "2026-01-02T03:04:05Z"},
                "spec": {"nodeName": "node", "containers": [{"name": "c", "resources": cpu("1")}]},
                "status": {"observedGeneration": 3, "conditions": [condition], "containerStatuses": [
                    {"name": "c", "resources": cpu("2")}]},
            });
            let text = pod.to_string();
            let view = PodView::decode_tree(&kelson_tree::parse(text.as_bytes()).unwrap()).unwrap();
            assert_eq!(format!("{view:?}"), format!("{:?}", serde_json::from_str::<PodView>(&text).unwrap()));
            view
        };
        let preempted = decode(json!({"type": "DisruptionTarget", "status": "True", "reason": PREEMPTED}));
        let resized = decode(json!({"type": "PodResizeInProgress", "status": "True"}));
        assert!(preempted.preempted && preempted.template != resized.template);
    }

    #[test]
    fn a_pod_is_read_in_full() {
        let pod: PodView = serde_json::from_str(
            r#"{"metadata":{"name":"web","namespace":"shop","uid":"u1","resourceVersion":"7","labels":{"a":"b"},
                "creationTimestamp":"2026-01-02T03:04:05Z"},
              "spec":{"schedulerName":"default-scheduler","priority":10,"hostNetwork":true,
                "nodeSelector":{"zone":"a","disk":"ssd"},
                "containers":[
                  {"name":"c","image":"nginx","resources":{"requests":{"cpu":"250m","memory":"64Mi"},"limits":{"cpu":1,"example.com/gpu":"2"}},
                   "ports":[{"containerPort":80},{"containerPort":81,"hostPort":8081,"protocol":"UDP","hostIP":"10.0.0.1"}]},
                  {"name":"d","image":"tool","resources":{"limits":{"cpu":2}},"env":[{"name":"x","value":"esc\u00e4ped"}]}],
                "initContainers":[{"name":"i","restartPolicy":"Always","resources":{"requests":{"cpu":"100m"}}}],
                "overhead":{"memory":"1Mi"},
                "tolerations":[{"key":"gpu","operator":"Exists","effect":"NoSchedule"},{"effect":"Bogus"}],
                "affinity":{"nodeAffinity":{
                  "requiredDuringSchedulingIgnoredDuringExecution":{"nodeSelectorTerms":[
                    {"matchExpressions":[{"key":"cores","operator":"Gt","values":["4"]}]}]},
                  "preferredDuringSchedulingIgnoredDuringExecution":[
                    {"weight":5,"preference":{"matchFields":[{"key":"metadata.name","operator":"In","values":["n1"]}]}}]}}},
              "status":{"phase":"Pending","conditions":[{"type":"PodScheduled","status":"False","reason":"Unschedulable","message":"m"}]}}"#,
        )
        .unwrap();
        let template = &pod.template;
        assert_eq!(template.requests.resources.milli_cpu, 250 + 2000 + 100);
        assert_eq!(template.requests.resources.memory, 65 << 20);
        assert_eq!(template.requests.resources.extended, [("example.com/gpu".into(), 2)]);
        assert_eq!(template.node_selector, [("disk".into(), "ssd".into()), ("zone".into(), "a".into())]);
        assert_eq!(template.tolerations.len(), 1);
        assert_eq!(template.required.as_ref().unwrap()[0].expressions[0].operator, Operator::Gt);
        assert_eq!(template.preferred[0].0, 5);
        assert_eq!(template.host_ports.len(), 2);
        assert_eq!((pod.priority, pod.ended, pod.gated), (10, false, false));
        assert_eq!(pod.condition.as_ref().unwrap().reason.as_ref(), "Unschedulable");
        assert_eq!(pod.created(), 1_767_323_045_000);
    }

    #[test]
    fn volumes_are_read_in_full() {
        let pod: PodView = serde_json::from_str(
            r#"{"metadata":{"name":"db-0","uid":"u1"},"spec":{"volumes":[
                {"name":"a","persistentVolumeClaim":{"claimName":"data"}},{"name":"b","emptyDir":{}},
                {"name":"scratch","ephemeral":{"volumeClaimTemplate":{}}},
                {"name":"c","gcePersistentDisk":{"pdName":"pd","readOnly":true}},
                {"name":"d","awsElasticBlockStore":{"volumeID":"vol-1"}},
                {"name":"e","iscsi":{"iqn":"iqn.1","lun":0}},
                {"name":"f","rbd":{"monitors":["m1","m2"],"image":"i"}}]}}"#,
        )
        .unwrap();
        assert_eq!(
            pod.template.volumes,
            [
                PodVolume::Claim("data".into()),
                PodVolume::Ephemeral("db-0-scratch".into()),
                PodVolume::Disk(Disk::Gce { name: "pd".into(), read_only: true }),
                PodVolume::Disk(Disk::Ebs { id: "vol-1".into() }),
                PodVolume::Disk(Disk::Iscsi { iqn: "iqn.1".into(), read_only: false }),
                PodVolume::Disk(Disk::Rbd {
                    monitors: vec!["m1".into(), "m2".into()],
                    pool: "rbd".into(),
                    image: "i".into(),
                    read_only: false,
                }),
            ]
        );
        assert_eq!(pod.template.uid.as_deref(), Some("u1"), "it owns a claim");
        let shared: PodView = serde_json::from_str(
            r#"{"metadata":{"name":"a","uid":"u2"},"spec":{"volumes":[{"persistentVolumeClaim":{"claimName":"x"}}]}}"#,
        )
        .unwrap();
        assert_eq!(shared.template.uid, None, "pods with one claim are one class");
    }

    #[test]
    fn nulls_and_absences_are_empty() {
        let pod: PodView = serde_json::from_str(
            r#"{"metadata":{"name":"a","creationTimestamp":null},"spec":{"containers":[{"resources":{},"ports":null}],
                "nodeSelector":null,"tolerations":null,"affinity":null,"nodeName":""},"status":{}}"#,
        )
        .unwrap();
        assert!(pod.node_name.is_empty() && pod.template.tolerations.is_empty());
        assert_eq!(pod.template.requests.scored_milli_cpu, kelson_sched::DEFAULT_MILLI_CPU);
        let bare: PodView = serde_json::from_str(r#"{"metadata":{"name":"a"}}"#).unwrap();
        assert!(!bare.ended);
    }

    #[test]
    fn claims_are_named_or_made() {
        let pod: PodView = serde_json::from_str(
            r#"{"metadata":{"name":"web-0","uid":"u1"},"spec":{"resourceClaims":[{"name":"a","resourceClaimName":"gpu"},
                {"name":"b","resourceClaimTemplateName":"t"},{"name":"c","resourceClaimTemplateName":"t"},
                {"name":"d","resourceClaimTemplateName":"t"}]},
              "status":{"resourceClaimStatuses":[{"name":"b","resourceClaimName":"web-0-b-x"},{"name":"c"}]}}"#,
        )
        .unwrap();
        let made = PodResourceClaim::Generated { claim: "web-0-b-x".into(), pod: "web-0".into() };
        let awaited = PodResourceClaim::Awaited { pod: "web-0".into() };
        assert_eq!(pod.template.claims, [PodResourceClaim::Named("gpu".into()), made, awaited]);
        assert_eq!(pod.template.uid.as_deref(), Some("u1"));
    }

    #[test]
    fn a_node_is_read_in_full() {
        let node: NodeView = serde_json::from_str(
            r#"{"metadata":{"name":"n1","labels":{"zone":"a"}},
              "spec":{"unschedulable":true,"taints":[{"key":"k","effect":"NoExecute"},{"key":"z","effect":"Odd"}]},
              "status":{"allocatable":{"cpu":"4","memory":"32Gi","pods":"110","ephemeral-storage":"nonsense","gpu":"2"},
                "images":[{"names":["a:1","a@sha256:0"],"sizeBytes":42}]}}"#,
        )
        .unwrap();
        let spec = &node.spec;
        assert_eq!((spec.allocatable.milli_cpu, spec.allocatable.memory, spec.pods), (4000, 32 << 30, 110));
        assert_eq!((spec.allocatable.ephemeral_storage, spec.allocatable.extended("gpu")), (0, 2));
        assert_eq!((spec.taints.len(), spec.unschedulable, spec.images.len()), (1, true, 2));
    }
}
