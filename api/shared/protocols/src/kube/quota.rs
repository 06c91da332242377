//! What objects count against a ResourceQuota. Admission charges for new objects with it, and the quota controller
//! recounts the existing ones ("Resource Quotas" of the Kubernetes documentation).

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::amount::Amount;
use super::pod_requests::{ContainerTotal, is_pod_level_resource};
use super::timestamp;

/// Amounts by resource name.
pub type ResourceList = BTreeMap<String, Amount>;

/// Devices that a request for all devices of a class counts as: the most that one claim can be given.
const ALL_DEVICES: i64 = 32;
const CLAIMS_PER_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
const IMPLICIT_EXTENDED: &str = "requests.deviceclass.resource.kubernetes.io/";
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
            Counted::Objects => legacy_name(group, plural) == Some(name),
        }
    }
}

/// `count/pods`, `count/deployments.apps`.
pub fn count_name(group: &str, plural: &str) -> String {
    if group.is_empty() { format!("count/{plural}") } else { format!("count/{plural}.{group}") }
}

/// The old name of an object count.
fn legacy_name(group: &str, plural: &str) -> Option<&'static str> {
    match (group, plural) {
        ("", "configmaps") => Some("configmaps"),
        ("", "resourcequotas") => Some("resourcequotas"),
        ("", "replicationcontrollers") => Some("replicationcontrollers"),
        ("", "secrets") => Some("secrets"),
        _ => None,
    }
}

fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

fn is_extended_request(name: &str) -> bool {
    name.starts_with("requests.") && (!is_native(name) || name.starts_with(IMPLICIT_EXTENDED))
}

/// The amounts in a map from names to quantities.
pub fn resource_list(value: Option<&Value>) -> ResourceList {
    let entries = value.and_then(Value::as_object).into_iter().flatten();
    entries.filter_map(|(name, amount)| Some((name.clone(), Amount::parse(amount.as_str()?).ok()?))).collect()
}

/// What one object uses.
pub fn usage(group: &str, plural: &str, object: &Value) -> ResourceList {
    let mut list = ResourceList::from([(count_name(group, plural), Amount::count(1))]);
    match Counted::of(group, plural) {
        Counted::Pods => {
            if !is_finished(object) {
                list.extend(compute_usage(&pod_requests(object), &pod_limits(object)));
            }
        }
        Counted::Services => service_usage(object, &mut list),
        Counted::Claims => claim_usage(object, &mut list),
        Counted::DeviceClaims => device_usage(object, &mut list),
        Counted::Objects => {
            if let Some(name) = legacy_name(group, plural) {
                list.insert(name.to_string(), Amount::count(1));
            }
        }
    }
    list
}

/// Whether a pod no longer counts: it has ended, or should have.
fn is_finished(pod: &Value) -> bool {
    if matches!(pod.pointer("/status/phase").and_then(Value::as_str), Some("Succeeded" | "Failed")) {
        return true;
    }
    let metadata = &pod["metadata"];
    let deleted = metadata["deletionTimestamp"].as_str().and_then(timestamp::parse);
    let grace = metadata["deletionGracePeriodSeconds"].as_u64().map(Duration::from_secs);
    let end = deleted.zip(grace).and_then(|(deleted, grace)| deleted.checked_add(grace));
    end.is_some_and(|end| SystemTime::now() > end)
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
    add(&mut total, &resource_list(pod.pointer("/spec/overhead")));
    total
}

/// The limits of a pod, with its overhead.
pub fn pod_limits(pod: &Value) -> ResourceList {
    let mut limits = sum_containers(pod, "limits");
    for (name, amount) in resource_list(pod.pointer("/spec/overhead")) {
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
    let spec = &pod["spec"];
    let read = |list: &str, statuses: &str| -> Vec<(ResourceList, bool)> {
        let containers = spec[list].as_array().into_iter().flatten();
        containers
            .map(|one| (container_resources(pod, statuses, one, field), one["restartPolicy"] == "Always"))
            .collect()
    };
    let containers = read("containers", "containerStatuses");
    let init_containers = read("initContainers", "initContainerStatuses");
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
    for (name, amount) in resource_list(spec.pointer("/resources").and_then(|resources| resources.get(field))) {
        if is_pod_level_resource(&name) {
            let least = total.get(&name).copied().filter(|_| field == "requests");
            total.insert(name, least.map_or(amount, |least| least.max(amount)));
        }
    }
    total
}

/// The resources of a container: during a resize the larger of what is asked for and what it has. A size that
/// the node can never provide does not count.
fn container_resources(pod: &Value, statuses: &str, container: &Value, field: &str) -> ResourceList {
    let mut own = resource_list(container.pointer("/resources").and_then(|resources| resources.get(field)));
    let statuses = pod.pointer("/status").and_then(|status| status.get(statuses)).and_then(Value::as_array);
    let status = statuses.into_iter().flatten().find(|status| status["name"] == container["name"]);
    if let Some(status) = status.filter(|status| status["resources"].is_object()) {
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        if conditions.any(|one| one["type"] == "PodResizePending" && one["reason"] == "Infeasible") {
            own.clear();
        }
        raise(&mut own, &resource_list(status["resources"].get(field)));
        if field == "requests" {
            raise(&mut own, &resource_list(status.get("allocatedResources")));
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

fn service_usage(service: &Value, list: &mut ResourceList) {
    let spec = &service["spec"];
    let ports = spec["ports"].as_array().map(Vec::as_slice).unwrap_or_default();
    let number = |count: usize| Amount::count(i64::try_from(count).unwrap_or(i64::MAX));
    let (balancers, node_ports) = match spec["type"].as_str() {
        Some("NodePort") => (0, ports.len()),
        Some("LoadBalancer") if spec["allocateLoadBalancerNodePorts"] == false => {
            (1, ports.iter().filter(|port| port["nodePort"].as_i64().unwrap_or(0) != 0).count())
        }
        Some("LoadBalancer") => (1, ports.len()),
        _ => (0, 0),
    };
    list.insert("services".into(), Amount::count(1));
    list.insert("services.loadbalancers".into(), Amount::count(balancers));
    list.insert("services.nodeports".into(), number(node_ports));
}

fn claim_usage(claim: &Value, list: &mut ResourceList) {
    let annotated = claim.pointer("/metadata/annotations/volume.beta.kubernetes.io~1storage-class");
    let class = annotated.or_else(|| claim.pointer("/spec/storageClassName")).and_then(Value::as_str).unwrap_or("");
    let mut charge = |name: &str, amount: Amount| {
        list.insert(name.to_string(), amount);
        if !class.is_empty() {
            list.insert(format!("{class}{STORAGE_CLASS}{name}"), amount);
        }
    };
    charge("persistentvolumeclaims", Amount::count(1));
    let storage = |pointer: &str| Amount::parse(claim.pointer(pointer)?.as_str()?).ok();
    if let Some(requested) = storage("/spec/resources/requests/storage") {
        let allocated = storage("/status/allocatedResources/storage");
        charge("requests.storage", allocated.map_or(requested, |allocated| allocated.max(requested)).whole());
    }
}

fn device_usage(claim: &Value, list: &mut ResourceList) {
    let devices = |request: &Value| match request["allocationMode"].as_str() {
        Some("ExactCount") => request["count"].as_i64().unwrap_or(0),
        Some("All") => ALL_DEVICES,
        _ => 0,
    };
    let class = |request: &Value| format!("{}{CLAIMS_PER_CLASS}", request["deviceClassName"].as_str().unwrap_or(""));
    for request in claim.pointer("/spec/devices/requests").and_then(Value::as_array).into_iter().flatten() {
        let mut wanted = ResourceList::new();
        if let Some(alternatives) = request["firstAvailable"].as_array().filter(|list| !list.is_empty()) {
            for request in alternatives {
                raise(&mut wanted, &ResourceList::from([(class(request), Amount::count(devices(request)))]));
            }
        } else if request["exactly"].is_object() {
            let request = &request["exactly"];
            wanted.insert(class(request), Amount::count(devices(request)));
        }
        add(list, &wanted);
    }
}

/// Resources that a quota limits and that containers do not request, with the names of these containers, as part of an
/// error message.
pub fn missing_requests(pod: &Value, limited: &[String]) -> Option<String> {
    let spec = &pod["spec"];
    let pod_level = |field: &str| {
        let resources = spec["resources"][field].as_object().into_iter().flatten();
        resources.map(|(name, _)| name).any(|name| is_pod_level_resource(name))
    };
    if pod_level("requests") || pod_level("limits") {
        return None;
    }
    let mut missing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for list in ["containers", "initContainers"] {
        for container in spec[list].as_array().into_iter().flatten() {
            let resources = &container["resources"];
            let used =
                compute_usage(&resource_list(resources.get("requests")), &resource_list(resources.get("limits")));
            for name in limited.iter().filter(|name| REQUIRED.contains(&name.as_str()) && !used.contains_key(*name)) {
                missing.entry(name).or_default().push(container["name"].as_str().unwrap_or_default());
            }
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
    let spec = &quota["spec"];
    let scopes = spec["scopes"].as_array().into_iter().flatten();
    let selectors = spec["scopeSelector"]["matchExpressions"].as_array().into_iter().flatten();
    scopes.filter_map(Value::as_str).all(|scope| matches_scope(group, plural, object, scope, "Exists", &[]))
        && selectors.into_iter().all(|selector| {
            let text = |field: &str| selector[field].as_str().unwrap_or_default();
            let values = selector["values"].as_array().map(Vec::as_slice).unwrap_or_default();
            matches_scope(group, plural, object, text("scopeName"), text("operator"), values)
        })
}

fn matches_scope(group: &str, plural: &str, object: &Value, scope: &str, operator: &str, values: &[Value]) -> bool {
    let spec = &object["spec"];
    // Whether a label with one of these values, or none, matches.
    let selects = |names: &[&str]| match operator {
        "In" => names.iter().any(|name| values.iter().any(|value| value == name)),
        "NotIn" => names.is_empty() || names.iter().any(|name| values.iter().all(|value| value != name)),
        "DoesNotExist" => names.is_empty(),
        _ => !names.is_empty(),
    };
    match (Counted::of(group, plural), scope) {
        (Counted::Pods, "Terminating") => is_terminating(object),
        (Counted::Pods, "NotTerminating") => !is_terminating(object),
        (Counted::Pods, "BestEffort") => is_best_effort(object),
        (Counted::Pods, "NotBestEffort") => !is_best_effort(object),
        (Counted::Pods, "PriorityClass") => {
            let class = spec["priorityClassName"].as_str().filter(|name| !name.is_empty());
            selects(class.as_slice())
        }
        (Counted::Pods, "CrossNamespacePodAffinity") => has_cross_namespace_affinity(spec),
        (Counted::Claims, "VolumeAttributesClass") => {
            let status = &object["status"];
            let names = [
                &spec["volumeAttributesClassName"],
                &status["currentVolumeAttributesClassName"],
                &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
            ];
            let names = names.into_iter().filter_map(Value::as_str).filter(|name| !name.is_empty());
            selects(&names.collect::<Vec<_>>())
        }
        _ => false,
    }
}

/// Whether a pod has a deadline.
pub fn is_terminating(pod: &Value) -> bool {
    pod.pointer("/spec/activeDeadlineSeconds").and_then(Value::as_i64).is_some_and(|seconds| seconds >= 0)
}

/// Whether a pod has neither requests nor limits of CPU and memory.
pub fn is_best_effort(pod: &Value) -> bool {
    if let Some(class) = pod.pointer("/status/qosClass").and_then(Value::as_str).filter(|class| !class.is_empty()) {
        return class == "BestEffort";
    }
    let spec = &pod["spec"];
    let lists = ["containers", "initContainers"].into_iter().filter_map(|name| spec[name].as_array()).flatten();
    lists.map(|container| &container["resources"]).chain([&spec["resources"]]).all(|resources| {
        ["requests", "limits"].into_iter().all(|field| {
            let list = resource_list(resources.get(field));
            !list.iter().any(|(name, amount)| matches!(name.as_str(), "cpu" | "memory") && !amount.is_zero())
        })
    })
}

fn has_cross_namespace_affinity(spec: &Value) -> bool {
    let crosses = |term: &Value| {
        term["namespaces"].as_array().is_some_and(|names| !names.is_empty()) || term["namespaceSelector"].is_object()
    };
    ["podAffinity", "podAntiAffinity"].into_iter().map(|kind| &spec["affinity"][kind]).any(|affinity| {
        let terms = |field: &str| affinity[field].as_array().into_iter().flatten();
        terms("requiredDuringSchedulingIgnoredDuringExecution").any(crosses)
            || terms("preferredDuringSchedulingIgnoredDuringExecution").any(|term| crosses(&term["podAffinityTerm"]))
    })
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
