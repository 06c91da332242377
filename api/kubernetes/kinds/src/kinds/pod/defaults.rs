//! Computed defaults of pods and of their parts. Templates get those of the parts.

use kelson_tree::Text;
use kelson_tree::{Map, Value, json};
use kelson_wire::kube::pod_requests::is_pod_level_resource;

use super::image::default_pull_policy;
use crate::defaults::edit::{child_mut, items_mut, map_text, remove_annotations, set_default, wanted_items_mut};
use crate::features::{Gate, enabled};
use crate::schema::quantity::Amount;
use crate::validate::resources::container_totals;

/// `imagePullPolicy` follows the image's tag.
pub(super) fn container(container: &mut Map) {
    if !container.contains_key("imagePullPolicy") {
        let policy = default_pull_policy(map_text(container, "image"));
        container.insert("imagePullPolicy".into(), policy.into());
    }
}

/// A volume without a source is an empty directory.
pub(super) fn volume(volume: &mut Map) {
    if !volume.keys().any(|key| key != "name") {
        volume.insert("emptyDir".into(), json!({}));
    }
    if let Some(Value::Object(image)) = volume.get_mut("image") {
        let policy = default_pull_policy(map_text(image, "reference"));
        set_default(image, "pullPolicy", policy);
    }
}

/// `serviceAccount` is the old name of `serviceAccountName`; both are written.
pub(super) fn pod_spec(spec: &mut Map) {
    let name = match (map_text(spec, "serviceAccountName"), map_text(spec, "serviceAccount")) {
        ("", "") => return,
        ("", old) => old.to_owned(),
        (name, old) if name == old => return,
        (name, _) => name.to_owned(),
    };
    spec.insert("serviceAccount".into(), name.clone().into());
    spec.insert("serviceAccountName".into(), name.into());
}

/// Removes the annotations that held init containers before they had a field. Old kubelets would run them unchecked.
pub(super) fn template(template: &mut Map) {
    const OBSOLETE: [&str; 4] = [
        "pod.alpha.kubernetes.io/init-container-statuses",
        "pod.alpha.kubernetes.io/init-containers",
        "pod.beta.kubernetes.io/init-container-statuses",
        "pod.beta.kubernetes.io/init-containers",
    ];
    remove_annotations(template, &OBSOLETE);
}

/// What only pods get, and templates do not: requests from limits, service links, host ports.
pub(super) fn pod(pod: &mut Map) {
    const GRACE: &str = "terminationGracePeriodSeconds";
    template(pod);
    let Some(Value::Object(spec)) = pod.get_mut("spec") else { return };
    if spec.get(GRACE).and_then(Value::as_i64).is_some_and(i64::is_negative) {
        spec[GRACE] = 1.into();
    }
    for list in ["containers", "initContainers"] {
        for container in wanted_items_mut(spec, list, |container| lacks_request(&container["resources"])) {
            if let Some(Value::Object(resources)) = container.get_mut("resources") {
                requests_from_limits(resources, |_| true);
            }
        }
    }
    if spec.contains_key("resources") && !enabled(Gate::PodLevelResourcesFixDefaulting) {
        pod_level_huge_pages(spec);
        if spec["resources"].get("limits").is_some() {
            pod_level_requests(spec);
        }
    }
    set_default(spec, "enableServiceLinks", true);
    if spec.get("hostNetwork") == Some(&Value::Bool(true)) {
        for list in ["containers", "initContainers"] {
            let lacks_port = |port: &Value| port.get("hostPort").is_none();
            let has_such_port =
                |container: &Value| container["ports"].as_array().is_some_and(|all| all.iter().any(lacks_port));
            for container in wanted_items_mut(spec, list, has_such_port) {
                for port in items_mut(container, "ports") {
                    if let Some(number) = port.get("containerPort").cloned() {
                        set_default(port, "hostPort", number);
                    }
                }
            }
        }
    }
}

fn lacks_request(resources: &Value) -> bool {
    let requests = &resources["requests"];
    resources["limits"].as_object().is_some_and(|limits| limits.keys().any(|name| requests.get(name).is_none()))
}

fn requests_from_limits(resources: &mut Map, wanted: impl Fn(&str) -> bool) {
    let Some(Value::Object(limits)) = resources.get("limits") else { return };
    let missing: Vec<(Text, Value)> = limits
        .iter()
        .filter(|(name, _)| wanted(name))
        .filter(|(name, _)| resources.get("requests").is_none_or(|requests| requests.get(name.as_str()).is_none()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    if missing.is_empty() {
        return;
    }
    if let Some(requests) = child_mut(resources, "requests") {
        requests.extend(missing);
    }
}

/// Completes the resources of a pod after admission, which may have added containers.
pub(super) fn pod_level(spec: &mut Map) {
    let is_set = spec.get("resources").is_some_and(|own| own.get("limits").or(own.get("requests")).is_some());
    if is_set && enabled(Gate::PodLevelResourcesFixDefaulting) {
        pod_level_huge_pages(spec);
        pod_level_requests(spec);
        pod_level_limits(spec);
    }
}

/// A pod-level request gets a limit if every container has one: their total, and at least the request.
fn pod_level_limits(spec: &mut Map) {
    let lists = ["containers", "initContainers", "ephemeralContainers"].map(|name| spec.get(name));
    let containers = || lists.iter().flatten().filter_map(|list| list.as_array()).flatten();
    let mut found = Vec::new();
    for (name, total) in container_totals(lists[0], lists[1], "limits") {
        if let Some(Ok(request)) = spec["resources"]["requests"][name].as_str().map(Amount::parse)
            && is_pod_level_resource(name)
            && containers().all(|container| container["resources"]["limits"].get(name).is_some())
        {
            found.push((name.to_owned(), request.max(total).to_string()));
        }
    }
    add_pod_limits(spec, found);
}

/// A pod with resources of its own is limited to the huge pages of its containers together, unless it names them.
fn pod_level_huge_pages(spec: &mut Map) {
    let Some(own) = spec.get("resources").filter(|own| own.get("limits").or(own.get("requests")).is_some()) else {
        return;
    };
    let totals = container_totals(spec.get("containers"), spec.get("initContainers"), "limits");
    let missing: Vec<(String, String)> = totals
        .into_iter()
        .filter(|(name, _)| name.starts_with("hugepages-") && own["requests"].get(name).is_none())
        .map(|(name, total)| (name.to_owned(), total.to_string()))
        .collect();
    add_pod_limits(spec, missing);
}

fn add_pod_limits(spec: &mut Map, missing: Vec<(String, String)>) {
    for (name, total) in missing {
        if let Some(limits) = child_mut(spec, "resources").and_then(|resources| child_mut(resources, "limits")) {
            set_default(limits, &name, total);
        }
    }
}

/// A pod-level limit without a request takes what the containers ask for together, or else the limit itself.
fn pod_level_requests(spec: &mut Map) {
    let totals = container_totals(spec.get("containers"), spec.get("initContainers"), "requests");
    let asked = ["cpu", "memory"].map(|name| (name, totals.get(name).map(Amount::to_string)));
    let Some(Value::Object(resources)) = spec.get_mut("resources") else { return };
    if let Some(requests) = child_mut(resources, "requests") {
        for (name, total) in asked {
            total.into_iter().for_each(|total| set_default(requests, name, total));
        }
    }
    requests_from_limits(resources, is_pod_level_resource);
}

/// `podIP` and the first of `podIPs` are the same; `podIP` decides, since old kubelets know only that.
pub(super) fn pod_status(status: &mut Map) {
    let first = status.get("podIPs").and_then(|ips| ips.get(0)).and_then(|ip| ip.get("ip")).cloned();
    match (status.get("podIP").cloned(), first) {
        (Some(ip), first) if first.as_ref() != Some(&ip) => {
            status.insert("podIPs".into(), json!([{ "ip": ip }]));
        }
        (None, Some(first)) => {
            status.insert("podIP".into(), first);
        }
        _ => {}
    }
}
