//! LimitRanger: the defaults and limits of LimitRanges for containers, pods and claims.

use kelson_generic::config_file::aggregate;
use kelson_tree::{Map, Text, Value, json};
use kelson_wire::kube::amount::Amount;
use kelson_wire::kube::quota::{ResourceList, sum_containers};

use super::amounts::{counted, resource_list};
use super::state::limit_ranges::{self, Limit};
use super::{Attributes, Operation};
use crate::object::metadata_mut;
use crate::registry::Subresource;
use crate::status::ApiResult;

const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// Runs `apply` for each LimitRange that concerns the object.
fn each(attributes: &Attributes<'_>, mut apply: impl FnMut(&[Limit]) -> ApiResult<()>) -> ApiResult<()> {
    let cluster = attributes.request.cluster;
    let cache = &cluster.core.limit_ranges.storage.cache;
    let concerned = match (attributes.subresource, attributes.operation) {
        (Some(Subresource::Resize), Operation::Update) => true,
        (None, Operation::Update) => attributes.is("", "persistentvolumeclaims"),
        (None, Operation::Create) => true,
        _ => false,
    };
    let is_deleted = attributes.old.is_some_and(|old| old.pointer("/metadata/deletionTimestamp").is_some());
    if cache.len() == 0 || !concerned || is_deleted {
        return Ok(());
    }
    let ranges = attributes.request.admission.limit_ranges.get(&[cache], || limit_ranges::all(cluster));
    ranges.value.get(&*attributes.namespace).into_iter().flatten().try_for_each(|limits| apply(limits))
}

/// Adds default requests and limits to the containers of a pod.
pub fn set_defaults(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    each(attributes, |limits| default_resources(pod, limits))
}

fn default_resources(pod: &mut Value, limits: &[Limit]) -> ApiResult<()> {
    let mut requests = Map::new();
    let mut upper = Map::new();
    for limit in limits.iter().filter(|limit| limit.kind == "Container") {
        requests.extend(limit.default_request.clone());
        upper.extend(limit.default.clone());
    }
    let mut notes = Vec::new();
    for (list, called) in [("containers", "container"), ("initContainers", "init container")] {
        let containers = pod.pointer_mut("/spec").and_then(|spec| spec.get_mut(list)).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            let name = container["name"].as_str().unwrap_or_default().to_string();
            for (field, defaults, what) in [("requests", &requests, "request"), ("limits", &upper, "limit")] {
                let added = add_missing(container, field, defaults);
                if !added.is_empty() {
                    notes.push(format!("{} {what} for {called} {name}", added.join(", ")));
                }
            }
        }
    }
    if !notes.is_empty() {
        let annotations = metadata_mut(pod)?.entry("annotations").or_insert_with(|| json!({}));
        if !annotations.is_object() {
            *annotations = json!({});
        }
        annotations[ANNOTATION] = format!("LimitRanger plugin set: {}", notes.join("; ")).into();
    }
    Ok(())
}

/// Adds the resources that a container does not name; returns their names.
fn add_missing(container: &mut Value, field: &str, defaults: &Map) -> Vec<String> {
    let missing = |(name, _): &(&Text, &Value)| container["resources"][field].get(name.as_str()).is_none();
    let missing: Vec<_> = defaults.iter().filter(missing).collect();
    let mut names: Vec<String> = missing.iter().map(|(name, _)| name.to_string()).collect();
    for (name, value) in missing {
        container["resources"][field][name] = value.clone();
    }
    names.sort();
    names
}

/// Checks a pod or claim against minima, maxima and ratios.
///
/// # Errors
/// 403 with everything that one LimitRange refuses.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    each(attributes, |limits| {
        let mut errors = Vec::new();
        let is_pod = attributes.resource().is("", "pods");
        for limit in limits {
            match (limit.kind.as_str(), is_pod) {
                ("Container", true) => {
                    let spec = &object["spec"];
                    let lists = ["containers", "initContainers"].into_iter();
                    for container in lists.filter_map(|list| spec[list].as_array()).flatten() {
                        let resources = &container["resources"];
                        let requests = resource_list(resources.get("requests"));
                        check_limit(limit, &requests, &resource_list(resources.get("limits")), &mut errors);
                    }
                }
                ("Pod", true) => {
                    // A pod is checked by its specification, whatever its containers have at the moment.
                    let plain = json!({"spec": object["spec"]});
                    let requests = sum_containers(&counted(&plain), "requests");
                    let limits = sum_containers(&counted(&plain), "limits");
                    check_limit(limit, &requests, &limits, &mut errors);
                }
                ("PersistentVolumeClaim", false) => {
                    let requests = resource_list(object.pointer("/spec/resources/requests"));
                    check_claim(limit, &requests, &mut errors);
                }
                _ => {}
            }
        }
        let mut seen = std::collections::HashSet::new();
        errors.retain(|error| seen.insert(error.clone()));
        if errors.is_empty() { Ok(()) } else { Err(attributes.forbidden(object, aggregate(&errors))) }
    })
}

fn check_limit(limit: &Limit, requests: &ResourceList, limits: &ResourceList, errors: &mut Vec<String>) {
    let kind = &limit.kind;
    for (name, min) in &limit.min {
        errors.extend(below_min(kind, name, *min, requests.get(name), limits.get(name)));
    }
    for (name, max) in &limit.max {
        let text = format!("maximum {name} usage per {kind} is {max}");
        match (limits.get(name), requests.get(name)) {
            (None, _) => errors.push(format!("{text}.  No limit is specified")),
            (Some(limit), _) if limit > max => errors.push(format!("{text}, but limit is {limit}")),
            (_, Some(request)) if request > max => errors.push(format!("{text}, but request is {request}")),
            _ => {}
        }
    }
    for (name, ratio) in &limit.ratio {
        errors.extend(above_ratio(kind, name, *ratio, requests.get(name), limits.get(name)));
    }
}

fn below_min(kind: &str, name: &str, min: Amount, request: Option<&Amount>, limit: Option<&Amount>) -> Option<String> {
    let text = format!("minimum {name} usage per {kind} is {min}");
    match (request, limit) {
        (None, _) => Some(format!("{text}.  No request is specified")),
        (Some(request), _) if *request < min => Some(format!("{text}, but request is {request}")),
        (_, Some(limit)) if *limit < min => Some(format!("{text}, but limit is {limit}")),
        _ => None,
    }
}

fn above_ratio(
    kind: &str,
    name: &str,
    ratio: Amount,
    request: Option<&Amount>,
    limit: Option<&Amount>,
) -> Option<String> {
    let text = format!("{name} max limit to request ratio per {kind} is {ratio}");
    let Some(request) = request.filter(|request| !request.is_zero()) else {
        return Some(format!("{text}, but no request is specified or request is 0"));
    };
    let Some(limit) = limit.filter(|limit| !limit.is_zero()) else {
        return Some(format!("{text}, but no limit is specified or limit is 0"));
    };
    let provided = limit.millis() as f64 / request.millis() as f64;
    (provided * 1000.0 > ratio.millis() as f64).then(|| format!("{text}, but provided ratio is {provided:.6}"))
}

fn check_claim(limit: &Limit, requests: &ResourceList, errors: &mut Vec<String>) {
    let kind = &limit.kind;
    for (name, min) in &limit.min {
        errors.extend(below_min(kind, name, *min, requests.get(name), None));
    }
    for (name, max) in &limit.max {
        let text = format!("maximum {name} usage per {kind} is {max}");
        match requests.get(name) {
            None => errors.push(format!("{text}.  No request is specified")),
            Some(request) if request > max => errors.push(format!("{text}, but request is {request}")),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_get_what_they_do_not_name() {
        let limit = Limit::parse(&json!({
            "type": "Container", "default": {"cpu": "1", "memory": "1Gi"}, "defaultRequest": {"cpu": "500m"},
        }));
        let mut pod =
            json!({"spec": {"containers": [{"name": "a"}, {"name": "b", "resources": {"limits": {"cpu": "2"}}}]}});
        default_resources(&mut pod, &[limit]).unwrap();
        let containers = &pod["spec"]["containers"];
        assert_eq!(
            containers[0]["resources"],
            json!({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "500m"}})
        );
        assert_eq!(containers[1]["resources"]["limits"]["cpu"], "2");
        assert_eq!(
            pod["metadata"]["annotations"][ANNOTATION],
            "LimitRanger plugin set: cpu request for container a; cpu, memory limit for container a; cpu request for \
             container b; memory limit for container b"
        );
    }

    #[test]
    fn limits_are_explained_as_upstream_does() {
        let limit = Limit::parse(&json!({
            "type": "Container", "min": {"cpu": "100m"}, "max": {"cpu": "1"}, "maxLimitRequestRatio": {"cpu": "2"},
        }));
        let found = |requests: Value, limits: Value| {
            let mut errors = Vec::new();
            check_limit(&limit, &resource_list(Some(&requests)), &resource_list(Some(&limits)), &mut errors);
            errors
        };
        assert!(found(json!({"cpu": "500m"}), json!({"cpu": "1"})).is_empty());
        assert_eq!(
            found(json!({"cpu": "50m"}), json!({"cpu": "2"})),
            [
                "minimum cpu usage per Container is 100m, but request is 50m",
                "maximum cpu usage per Container is 1, but limit is 2",
                "cpu max limit to request ratio per Container is 2, but provided ratio is 40.000000",
            ]
        );
        assert_eq!(
            found(json!({}), json!({}))[..2],
            [
                "minimum cpu usage per Container is 100m.  No request is specified",
                "maximum cpu usage per Container is 1.  No limit is specified",
            ]
        );
    }
}
