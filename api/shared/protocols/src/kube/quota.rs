//! What objects count against a ResourceQuota. Admission charges for new objects with it, and the quota controller
//! recounts the existing ones ("Resource Quotas" of the Kubernetes documentation).

use std::collections::BTreeMap;
use std::time::Duration;

use kelson_objects::core::{
    Container, ContainerStatus, PersistentVolumeClaim, Pod, PodAffinityTerm, ResourceQuota, ResourceRequirements,
    Service, WeightedPodAffinityTerm,
};
use kelson_objects::resource::ResourceClaim;
use kelson_objects::{List, Map, Object};
use serde_json::Value;

use super::amount::Amount;
use super::pod_requests::{ContainerTotal, is_pod_level_resource};
use super::timestamp;

/// Amounts by resource name.
pub type ResourceList = BTreeMap<String, Amount>;

/// Devices that a request for all devices of a class counts as: the most that one claim can be given.
const ALL_DEVICES: i64 = 32;
pub(super) const CLAIMS_PER_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
pub(super) const IMPLICIT_EXTENDED: &str = "requests.deviceclass.resource.kubernetes.io/";
const STORAGE_CLASS: &str = ".storageclass.storage.k8s.io/";
/// Resources of which a quota demands that each container requests them.
const REQUIRED: [&str; 6] = ["cpu", "limits.cpu", "limits.memory", "memory", "requests.cpu", "requests.memory"];

/// The kinds of objects that quotas count in different ways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Pods,
    Services,
    Claims,
    DeviceClaims,
    /// By number only.
    Objects,
}

impl Counted {
    /// How quotas count the objects of a resource.
    pub fn of(group: &str, plural: &str) -> Counted {
        match (group, plural) {
            ("", "pods") => Counted::Pods,
            ("", "services") => Counted::Services,
            ("", "persistentvolumeclaims") => Counted::Claims,
            ("resource.k8s.io", "resourceclaims") => Counted::DeviceClaims,
            _ => Counted::Objects,
        }
    }

    /// Whether a name in `spec.hard` limits objects of a resource.
    pub fn is_limited_by(self, group: &str, plural: &str, name: &str) -> bool {
        if name == count_name(group, plural) {
            return true;
        }
        match self {
            Counted::Pods => {
                REQUIRED.contains(&name)
                    || matches!(
                        name,
                        "pods" | "ephemeral-storage" | "requests.ephemeral-storage" | "limits.ephemeral-storage"
                    )
                    || name.starts_with("hugepages-")
                    || name.starts_with("requests.hugepages-")
                    || is_extended_request(name)
            }
            Counted::Services => matches!(name, "services" | "services.nodeports" | "services.loadbalancers"),
            Counted::Claims => {
                let name = name.split_once(STORAGE_CLASS).map_or(name, |(_, rest)| rest);
                matches!(name, "persistentvolumeclaims" | "requests.storage")
            }
            Counted::DeviceClaims => name.ends_with(CLAIMS_PER_CLASS),
            Counted::Objects => has_legacy_name(group, plural) && plural == name,
        }
    }
}

/// `count/pods`, `count/deployments.apps`.
pub fn count_name(group: &str, plural: &str) -> String {
    if group.is_empty() { format!("count/{plural}") } else { format!("count/{plural}.{group}") }
}

/// Whether a quota can also count the resource by its plural alone.
fn has_legacy_name(group: &str, plural: &str) -> bool {
    group.is_empty() && matches!(plural, "configmaps" | "resourcequotas" | "replicationcontrollers" | "secrets")
}

fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// Whether a name in `spec.hard` limits an extended resource, such as `requests.example.com/gpu`.
pub fn is_extended_request(name: &str) -> bool {
    name.starts_with("requests.") && (!is_native(name) || name.starts_with(IMPLICIT_EXTENDED))
}

/// The amounts in a map from names to quantities.
pub fn resource_list(value: Option<&Value>) -> ResourceList {
    value.map(|value| amounts(Map::of(value))).unwrap_or_default()
}

fn amounts(quantities: &Map<String>) -> ResourceList {
    let mut list = ResourceList::new();
    for (name, quantity) in quantities.iter() {
        if let Ok(amount) = Amount::parse(quantity) {
            list.insert(name.to_string(), amount);
        }
    }
    list
}

/// The `requests` or `limits`.
fn amounts_of(resources: &ResourceRequirements, field: &str) -> ResourceList {
    resource_list(resources.json().get(field))
}

/// What one object uses.
pub fn usage(group: &str, plural: &str, object: &Value) -> ResourceList {
    let mut list = ResourceList::from([(count_name(group, plural), Amount::count(1))]);
    match Counted::of(group, plural) {
        Counted::Pods => {
            if !is_finished(Pod::of(object)) {
                list.extend(compute_usage(&pod_requests(object), &pod_limits(object)));
            }
        }
        Counted::Services => service_usage(Service::of(object), &mut list),
        Counted::Claims => claim_usage(PersistentVolumeClaim::of(object), &mut list),
        Counted::DeviceClaims => device_usage(ResourceClaim::of(object), &mut list),
        Counted::Objects if has_legacy_name(group, plural) => _ = list.insert(plural.to_string(), Amount::count(1)),
        Counted::Objects => {}
    }
    list
}

/// Whether a pod no longer counts: it has ended, or should have.
fn is_finished(pod: &Pod) -> bool {
    if matches!(pod.status().phase(), "Succeeded" | "Failed") {
        return true;
    }
    let deleted = pod.metadata().deletion_timestamp().and_then(timestamp::parse);
    let grace = pod.metadata().deletion_grace_period_seconds();
    let grace = grace.and_then(|seconds| u64::try_from(seconds).ok()).map(Duration::from_secs);
    let end = deleted.zip(grace).and_then(|(deleted, grace)| deleted.checked_add(grace));
    end.is_some_and(|end| crate::clock::now() > end)
}

/// The names under which quotas count requests and limits.
fn compute_usage(requests: &ResourceList, limits: &ResourceList) -> ResourceList {
    let mut list = ResourceList::from([("pods".to_string(), Amount::count(1))]);
    for (name, amount) in requests {
        let is_basic = matches!(name.as_str(), "cpu" | "memory" | "ephemeral-storage");
        if is_basic || name.starts_with("hugepages-") {
            list.insert(name.clone(), *amount);
            list.insert(format!("requests.{name}"), *amount);
        } else if !is_native(name) || name.starts_with("deviceclass.resource.kubernetes.io/") {
            list.insert(format!("requests.{name}"), *amount);
        }
    }
    for name in ["cpu", "memory", "ephemeral-storage"] {
        if let Some(amount) = limits.get(name) {
            list.insert(format!("limits.{name}"), *amount);
        }
    }
    list
}

/// What a pod requests, with its overhead.
pub fn pod_requests(pod: &Value) -> ResourceList {
    let mut total = sum_containers(pod, "requests");
    add(&mut total, &amounts(Pod::of(pod).spec().overhead()));
    total
}

/// The limits of a pod, with its overhead.
pub fn pod_limits(pod: &Value) -> ResourceList {
    let mut limits = sum_containers(pod, "limits");
    for (name, amount) in amounts(Pod::of(pod).spec().overhead()) {
        // A container without a limit has none because of the overhead.
        if let Some(limit) = limits.get_mut(&name).filter(|limit| !limit.is_zero()) {
            *limit = *limit + amount;
        }
    }
    limits
}

/// The `requests` or `limits` of a pod without its overhead, by the rule of [`super::pod_requests`]. A request at pod
/// level never lowers the result here, because containers in a resize can hold more than their spec says.
pub fn sum_containers(pod: &Value, field: &str) -> ResourceList {
    let pod = Pod::of(pod);
    let spec = pod.spec();
    let read = |containers: &List<Container>, statuses: &List<ContainerStatus>| -> Vec<(ResourceList, bool)> {
        let one =
            |one: &Container| (container_resources(pod, statuses, one, field), one.restart_policy() == Some("Always"));
        containers.iter().map(one).collect()
    };
    let containers = read(spec.containers(), pod.status().container_statuses());
    let init_containers = read(spec.init_containers(), pod.status().init_container_statuses());
    let mut totals = BTreeMap::<&String, ContainerTotal>::new();
    for (name, amount) in containers.iter().flat_map(|(own, _)| own) {
        totals.entry(name).or_default().add_container(Some(*amount));
    }
    for (own, is_sidecar) in &init_containers {
        for (name, amount) in own {
            totals.entry(name).or_default().add_init_container(Some(*amount), *is_sidecar);
        }
    }
    let mut total: ResourceList =
        totals.into_iter().filter_map(|(name, total)| Some((name.clone(), total.amount()?))).collect();
    for (name, amount) in amounts_of(spec.resources(), field) {
        if is_pod_level_resource(&name) {
            let least = total.get(&name).copied().filter(|_| field == "requests");
            total.insert(name, least.map_or(amount, |least| least.max(amount)));
        }
    }
    total
}

/// The resources of a container: during a resize the larger of what is asked for and what it has. A size that
/// the node can never provide does not count.
fn container_resources(
    pod: &Pod,
    statuses: &List<ContainerStatus>,
    container: &Container,
    field: &str,
) -> ResourceList {
    let mut own = amounts_of(container.resources(), field);
    let status = statuses.iter().find(|status| status.name() == container.name());
    if let Some(status) = status.filter(|status| status.resources().is_present()) {
        let mut conditions = pod.status().conditions().iter();
        if conditions.any(|one| one.r#type() == "PodResizePending" && one.reason() == "Infeasible") {
            own.clear();
        }
        raise(&mut own, &amounts_of(status.resources(), field));
        if field == "requests" {
            raise(&mut own, &amounts(status.allocated_resources()));
        }
    }
    own
}

/// Adds the amounts of another list.
pub fn add(total: &mut ResourceList, other: &ResourceList) {
    for (name, amount) in other {
        total.entry(name.clone()).and_modify(|sum| *sum = *sum + *amount).or_insert(*amount);
    }
}

/// Raises amounts to those of another list.
fn raise(list: &mut ResourceList, other: &ResourceList) {
    for (name, amount) in other {
        list.entry(name.clone()).and_modify(|top| *top = (*top).max(*amount)).or_insert(*amount);
    }
}

fn service_usage(service: &Service, list: &mut ResourceList) {
    let spec = service.spec();
    let ports = spec.ports();
    let number = |count: usize| Amount::count(i64::try_from(count).unwrap_or(i64::MAX));
    let (balancers, node_ports) = match spec.r#type() {
        "NodePort" => (0, ports.len()),
        "LoadBalancer" if spec.allocate_load_balancer_node_ports() == Some(false) => {
            (1, ports.iter().filter(|port| port.node_port() != 0).count())
        }
        "LoadBalancer" => (1, ports.len()),
        _ => (0, 0),
    };
    list.insert("services".into(), Amount::count(1));
    list.insert("services.loadbalancers".into(), Amount::count(balancers));
    list.insert("services.nodeports".into(), number(node_ports));
}

fn claim_usage(claim: &PersistentVolumeClaim, list: &mut ResourceList) {
    let annotated = claim.metadata().annotations().get("volume.beta.kubernetes.io/storage-class");
    let class = annotated.or(claim.spec().storage_class_name()).unwrap_or("");
    let mut charge = |name: &str, amount: Amount| {
        list.insert(name.to_string(), amount);
        if !class.is_empty() {
            list.insert(format!("{class}{STORAGE_CLASS}{name}"), amount);
        }
    };
    charge("persistentvolumeclaims", Amount::count(1));
    let storage = |quantities: &Map<String>| Amount::parse(quantities.get("storage")?).ok();
    if let Some(requested) = storage(claim.spec().resources().requests()) {
        let allocated = storage(claim.status().allocated_resources());
        charge("requests.storage", allocated.map_or(requested, |allocated| allocated.max(requested)).whole());
    }
}

fn device_usage(claim: &ResourceClaim, list: &mut ResourceList) {
    for request in claim.spec().devices().requests() {
        let mut wanted = ResourceList::new();
        let mut want = |class: &str, mode: &str, count: i64| {
            let devices = Amount::count(match mode {
                "ExactCount" => count,
                "All" => ALL_DEVICES,
                _ => 0,
            });
            let most = wanted.entry(format!("{class}{CLAIMS_PER_CLASS}")).or_insert(devices);
            *most = (*most).max(devices);
        };
        for one in request.first_available() {
            want(one.device_class_name(), one.allocation_mode(), one.count());
        }
        if let Some(exactly) = request.exactly().present().filter(|_| request.first_available().is_empty()) {
            want(exactly.device_class_name(), exactly.allocation_mode(), exactly.count());
        }
        add(list, &wanted);
    }
}

/// Resources that a quota limits and that containers do not request, with the names of these containers, as part of an
/// error message.
pub fn missing_requests(pod: &Value, limited: &[String]) -> Option<String> {
    let spec = Pod::of(pod).spec();
    if spec.resources().requests().keys().chain(spec.resources().limits().keys()).any(is_pod_level_resource) {
        return None;
    }
    let mut missing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for container in spec.containers().iter().chain(spec.init_containers()) {
        let resources = container.resources();
        let used = compute_usage(&amounts(resources.requests()), &amounts(resources.limits()));
        for name in limited.iter().filter(|name| REQUIRED.contains(&name.as_str()) && !used.contains_key(*name)) {
            missing.entry(name).or_default().push(container.name());
        }
    }
    let listed = missing.into_iter().map(|(resource, mut containers)| {
        containers.sort_unstable();
        containers.dedup();
        format!("{resource} for: {}", containers.join(","))
    });
    let listed: Vec<String> = listed.collect();
    (!listed.is_empty()).then(|| format!("must specify {}", listed.join("; ")))
}

/// Whether an object is in all scopes of a quota.
pub fn is_in_scope(group: &str, plural: &str, object: &Value, quota: &Value) -> bool {
    let spec = ResourceQuota::of(quota).spec();
    let counted = Counted::of(group, plural);
    let mut selectors = spec.scope_selector().match_expressions().iter();
    spec.scopes().iter().all(|scope| matches_scope(counted, object, scope, "Exists", &List::default()))
        && selectors.all(|one| matches_scope(counted, object, one.scope_name(), one.operator(), one.values()))
}

fn matches_scope(counted: Counted, object: &Value, scope: &str, operator: &str, values: &List<String>) -> bool {
    // Whether a label with one of these values, or none, matches.
    let selects = |names: &[&str]| match operator {
        "In" => names.iter().any(|name| values.contains(name)),
        "NotIn" => names.is_empty() || names.iter().any(|name| !values.contains(name)),
        "DoesNotExist" => names.is_empty(),
        _ => !names.is_empty(),
    };
    match (counted, scope) {
        (Counted::Pods, "Terminating") => is_terminating(object),
        (Counted::Pods, "NotTerminating") => !is_terminating(object),
        (Counted::Pods, "BestEffort") => is_best_effort(object),
        (Counted::Pods, "NotBestEffort") => !is_best_effort(object),
        (Counted::Pods, "PriorityClass") => {
            let class = Some(Pod::of(object).spec().priority_class_name()).filter(|name| !name.is_empty());
            selects(class.as_slice())
        }
        (Counted::Pods, "CrossNamespacePodAffinity") => has_cross_namespace_affinity(Pod::of(object)),
        (Counted::Claims, "VolumeAttributesClass") => {
            let claim = PersistentVolumeClaim::of(object);
            let names = [
                claim.spec().volume_attributes_class_name().unwrap_or_default(),
                claim.status().current_volume_attributes_class_name().unwrap_or_default(),
                claim.status().modify_volume_status().target_volume_attributes_class_name(),
            ];
            let names = names.into_iter().filter(|name| !name.is_empty());
            selects(&names.collect::<Vec<_>>())
        }
        _ => false,
    }
}

/// Whether a pod has a deadline.
pub fn is_terminating(pod: &Value) -> bool {
    Pod::of(pod).spec().active_deadline_seconds().is_some_and(|seconds| seconds >= 0)
}

/// Whether a pod has neither requests nor limits of CPU and memory.
pub fn is_best_effort(pod: &Value) -> bool {
    let pod = Pod::of(pod);
    let class = pod.status().qos_class();
    if !class.is_empty() {
        return class == "BestEffort";
    }
    let has_none = |quantities: &Map<String>| {
        !amounts(quantities).iter().any(|(name, amount)| matches!(name.as_str(), "cpu" | "memory") && !amount.is_zero())
    };
    let containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
    let mut all = containers.map(Container::resources).chain([pod.spec().resources()]);
    all.all(|resources| has_none(resources.requests()) && has_none(resources.limits()))
}

fn has_cross_namespace_affinity(pod: &Pod) -> bool {
    let crosses = |term: &PodAffinityTerm| !term.namespaces().is_empty() || term.namespace_selector().is_present();
    let any_crosses = |required: &List<PodAffinityTerm>, preferred: &List<WeightedPodAffinityTerm>| {
        required.iter().any(crosses) || preferred.iter().any(|weighted| crosses(weighted.pod_affinity_term()))
    };
    let towards = pod.spec().affinity().pod_affinity();
    let away = pod.spec().affinity().pod_anti_affinity();
    any_crosses(
        towards.required_during_scheduling_ignored_during_execution(),
        towards.preferred_during_scheduling_ignored_during_execution(),
    ) || any_crosses(
        away.required_during_scheduling_ignored_during_execution(),
        away.preferred_during_scheduling_ignored_during_execution(),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(list: &ResourceList) -> String {
        list.iter().map(|(name, amount)| format!("{name}={amount}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn pods_count_their_requests_and_limits() {
        let container = |cpu: &str| {
            json!({"name": "c", "resources": {"requests": {"cpu": cpu, "example.com/gpu": "1"},
            "limits": {"memory": "1Gi"}}})
        };
        let mut sidecar = container("100m");
        sidecar["restartPolicy"] = json!("Always");
        let mut pod = json!({"spec": {
            "containers": [container("200m"), container("300m")],
            "initContainers": [sidecar, container("800m")],
            "overhead": {"cpu": "50m"},
        }});
        assert_eq!(
            shown(&usage("", "pods", &pod)),
            "count/pods=1 cpu=950m limits.memory=3Gi pods=1 requests.cpu=950m requests.example.com/gpu=3"
        );
        pod["status"] = json!({"phase": "Succeeded"});
        assert_eq!(shown(&usage("", "pods", &pod)), "count/pods=1");
    }

    #[test]
    fn a_pod_in_a_resize_counts_the_larger_size() {
        let pod = json!({
            "spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]},
            "status": {"containerStatuses": [{"name": "c", "resources": {"requests": {"cpu": "2"}}}]},
        });
        assert_eq!(shown(&pod_requests(&pod)), "cpu=2");
    }

    #[test]
    fn an_infeasible_size_does_not_count() {
        let pod = json!({
            "spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "100"}}}]},
            "status": {
                "conditions": [{"type": "PodResizePending", "reason": "Infeasible"}],
                "containerStatuses": [{"name": "c", "resources": {"requests": {"cpu": "2"}}}],
            },
        });
        assert_eq!(shown(&pod_requests(&pod)), "cpu=2");
    }

    #[test]
    fn other_kinds_count_what_quotas_name() {
        let service = json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 1}, {"port": 2}]}});
        assert_eq!(
            shown(&usage("", "services", &service)),
            "count/services=1 services=1 services.loadbalancers=1 services.nodeports=2"
        );
        let claim = json!({"spec": {"storageClassName": "gold", "resources": {"requests": {"storage": "1500m"}}}});
        assert_eq!(
            shown(&usage("", "persistentvolumeclaims", &claim)),
            "count/persistentvolumeclaims=1 gold.storageclass.storage.k8s.io/persistentvolumeclaims=1 \
             gold.storageclass.storage.k8s.io/requests.storage=2 persistentvolumeclaims=1 requests.storage=2"
        );
        assert_eq!(shown(&usage("apps", "deployments", &json!({}))), "count/deployments.apps=1");
        assert_eq!(shown(&usage("", "secrets", &json!({}))), "count/secrets=1 secrets=1");
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "allocationMode": "All"}});
        let claim = json!({"spec": {"devices": {"requests": [request]}}});
        assert_eq!(
            shown(&usage("resource.k8s.io", "resourceclaims", &claim)),
            "count/resourceclaims.resource.k8s.io=1 gpu.deviceclass.resource.k8s.io/devices=32"
        );
    }

    #[test]
    fn quotas_apply_to_the_names_of_a_kind() {
        let limited = |plural: &str, name: &str| Counted::of("", plural).is_limited_by("", plural, name);
        assert!(limited("pods", "requests.cpu") && limited("pods", "requests.example.com/gpu"));
        assert!(limited("pods", "count/pods") && !limited("pods", "services"));
        assert!(limited("persistentvolumeclaims", "gold.storageclass.storage.k8s.io/requests.storage"));
        assert!(!limited("configmaps", "secrets") && limited("secrets", "secrets"));
    }

    #[test]
    fn scopes_select_pods() {
        let pod = json!({"spec": {"priorityClassName": "high", "activeDeadlineSeconds": 5, "containers": [{}]}});
        let scoped = |spec: Value| is_in_scope("", "pods", &pod, &json!({ "spec": spec }));
        let select = |operator: &str, values: Value| {
            let expression = json!({"scopeName": "PriorityClass", "operator": operator, "values": values});
            json!({"scopeSelector": {"matchExpressions": [expression]}})
        };
        assert!(scoped(json!({})) && scoped(json!({"scopes": ["Terminating", "BestEffort"]})));
        assert!(!scoped(json!({"scopes": ["Terminating", "NotBestEffort"]})));
        assert!(scoped(select("In", json!(["high", "low"]))) && !scoped(select("NotIn", json!(["high"]))));
        assert!(scoped(select("Exists", json!([]))) && !scoped(select("DoesNotExist", json!([]))));
        assert!(!is_in_scope("", "services", &json!({}), &json!({"spec": {"scopes": ["BestEffort"]}})));
    }

    #[test]
    fn containers_must_request_what_is_limited() {
        let pod =
            json!({"spec": {"containers": [{"name": "b"}, {"name": "a", "resources": {"requests": {"cpu": "1"}}}]}});
        let limited = ["pods".to_string(), "requests.cpu".into(), "memory".into()];
        assert_eq!(
            missing_requests(&pod, &limited).as_deref(),
            Some("must specify memory for: a,b; requests.cpu for: b")
        );
        assert_eq!(missing_requests(&pod, &["pods".to_string()]), None);
    }
}
