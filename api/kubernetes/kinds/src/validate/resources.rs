//! Names and amounts of resources; requests and limits.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use kelson_tree::Value;
use kelson_wire::kube::pod_requests::is_pod_level_resource;

use super::check::{maybe, problems};
use super::error::{Errors, Reason};
use super::format;
use super::path::Path;
use super::read::{child, list, map, text};
use crate::schema::quantity::{Amount, nanos};

/// Nano units of one unit.
pub(crate) const UNIT: i128 = 1_000_000_000;
/// The resources of containers that have plain names.
const COMPUTE: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
/// Numbers of objects that have plain names.
const COUNTS: [&str; 9] = [
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
];

/// Checks the name of a resource.
pub(crate) type NameCheck = fn(&str, &Path<'_>, &mut Errors);

/// A quantity in nano units; 0 if it is absent.
pub(crate) fn amount(value: &Value) -> i128 {
    value.as_str().and_then(|text| nanos(text).ok()).unwrap_or_default()
}

/// Whether a container may be given less than its limit.
pub(crate) fn overcommits(name: &str) -> bool {
    is_native(name) && !name.starts_with("hugepages-")
}

fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// A resource that only the cluster's owner knows: its name has a domain other than Kubernetes' own.
pub(crate) fn is_extended(name: &str) -> bool {
    !is_native(name) && !name.starts_with("requests.") && format::qualified_name(&format!("requests.{name}")).is_empty()
}

/// Whether a quota knows the plain name.
pub(crate) fn is_standard_in_quota(name: &str) -> bool {
    let compute = name.strip_prefix("requests.").or_else(|| name.strip_prefix("limits.")).unwrap_or(name);
    COMPUTE.contains(&compute)
        || COUNTS.contains(&name)
        || name == "requests.storage"
        || name.strip_prefix("requests.").unwrap_or(name).starts_with("hugepages-")
}

/// Any resource.
pub(crate) fn any_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let found = format::qualified_name(name);
    if found.is_empty() && !name.contains('/') && name != "storage" && !is_standard_in_quota(name) {
        errors.invalid(path, name, "must be a standard resource type or fully qualified");
    }
    problems(found, name, path, errors);
}

/// A resource of a container.
pub(crate) fn container_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if COMPUTE.contains(&name) {
        return;
    }
    any_name(name, path, errors);
    if !name.contains('/') && !name.starts_with("hugepages-") {
        errors.invalid(path, name, "must be a standard resource for containers");
    } else if !is_native(name) && !is_extended(name) {
        errors.invalid(path, name, "doesn't follow extended resource name standard");
    }
}

fn pod_level_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let before = errors.0.len();
    any_name(name, path, errors);
    if errors.0.len() == before && !is_pod_level_resource(name) {
        errors.not_supported(path, name, &["cpu", "hugepages-", "memory"]);
    }
}

/// A quantity of a resource: not negative, and whole where the resource cannot be split.
pub(crate) fn quantity(name: &str, value: &Value, path: &Path<'_>, errors: &mut Errors) {
    let found = amount(value);
    if found < 0 {
        errors.invalid(path, value.clone(), "must be greater than or equal to 0");
    }
    if found % UNIT != 0 && (COUNTS.contains(&name) || is_extended(name)) {
        errors.invalid(path, value.clone(), "must be an integer");
    }
}

/// One request or limit; `path` is that of the list.
fn entry(name: &str, value: &Value, check_name: NameCheck, path: &Path<'_>, errors: &mut Errors) {
    let path = path.entry(name);
    check_name(name, &path, errors);
    quantity(name, value, &path, errors);
    if let Some(size) = name.strip_prefix("hugepages-") {
        let size = nanos(size).ok().filter(|size| *size > 0 && size % UNIT == 0);
        if size.is_none_or(|size| amount(value) % size != 0) {
            let detail = format!("{} is not positive integer multiple of {name}", value.as_str().unwrap_or_default());
            errors.invalid(&path, value.clone(), detail);
        }
    }
}

/// `overhead` of a pod or of a RuntimeClass.
pub(crate) fn overhead(overhead: &Value, path: &Path<'_>, errors: &mut Errors) {
    requests_and_limits(&Value::Null, overhead, container_name, path, errors);
}

/// `resources` of a container. `claims`: the names in the pod's `resourceClaims`.
pub(crate) fn requirements(resources: &Value, claims: &BTreeSet<&str>, path: &Path<'_>, errors: &mut Errors) {
    requests_and_limits(child(resources, "requests"), child(resources, "limits"), container_name, path, errors);
    used_claims(list(resources, "claims"), claims, &path.field("claims"), errors);
}

fn requests_and_limits(requests: &Value, limits: &Value, check_name: NameCheck, path: &Path<'_>, errors: &mut Errors) {
    let limits_path = path.field("limits");
    let requests_path = path.field("requests");
    for (name, value) in limits.as_object().into_iter().flatten() {
        entry(name, value, check_name, &limits_path, errors);
    }
    for (name, value) in requests.as_object().into_iter().flatten() {
        entry(name, value, check_name, &requests_path, errors);
        let Some(limit) = limits.get(name) else {
            if !overcommits(name) {
                errors.required(&limits_path, "Limit must be set for non overcommitable resources");
            }
            continue;
        };
        let relation = match amount(value).cmp(&amount(limit)) {
            Ordering::Equal => continue,
            _ if !overcommits(name) => "equal to",
            Ordering::Greater => "less than or equal to",
            Ordering::Less => continue,
        };
        let detail = format!("must be {relation} {name} limit of {}", limit.as_str().unwrap_or_default());
        errors.invalid(&requests_path, value.clone(), detail);
    }
    let named = |wanted: fn(&str) -> bool| {
        [limits, requests].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys()).any(|name| wanted(name))
    };
    if named(|name| name.starts_with("hugepages-")) && !named(|name| name == "cpu" || name == "memory") {
        errors.forbidden(path, "HugePages require cpu or memory");
    }
}

/// A container uses a claim of its pod once: as a whole, or request by request.
fn used_claims(used: &[Value], claims: &BTreeSet<&str>, path: &Path<'_>, errors: &mut Errors) {
    /// Most names that a message lists.
    const SHOWN: usize = 32;
    let mut names = HashSet::new();
    let mut pairs = HashSet::new();
    for (claim, path) in path.items(used) {
        let name = text(claim, "name");
        let request = text(claim, "request");
        if name.is_empty() {
            errors.required(&path, "");
            continue;
        }
        maybe(claim, "request", format::dns_label, &path, errors);
        let is_first = names.insert(name);
        if pairs.contains(&(name, "")) || request.is_empty() && !is_first {
            errors.duplicate(&path, name);
        } else if !pairs.insert((name, request)) {
            errors.duplicate(&path, format!("{name}/{request}"));
        }
        if !claims.contains(name) {
            let known: Vec<&str> = claims.iter().copied().filter(|name| name.len() < 64).take(SHOWN).collect();
            let known =
                if claims.is_empty() { " which is empty".to_owned() } else { format!(": {}", known.join(", ")) };
            let detail = format!("must be one of the names in pod.spec.resourceClaims{known}");
            errors.push(&path, Reason::NotFound, Some(name.into()), detail);
        }
    }
}

/// `spec.resources` of a pod. Quotas and the scheduler count them in place of the containers', so they cover those.
pub(crate) fn pod_level(spec: &Value, claims: &BTreeSet<&str>, path: &Path<'_>, errors: &mut Errors) {
    let (Some(resources), path) = (spec.get("resources"), path.field("resources")) else { return };
    if spec["os"]["name"] == "windows" {
        return errors.forbidden(&path, "may not be set for a windows pod");
    }
    if resources.get("claims").is_some() {
        errors.forbidden(&path.field("claims"), "claims may not be set for Resources at pod-level");
    }
    let limits = child(resources, "limits");
    requests_and_limits(child(resources, "requests"), limits, pod_level_name, &path, errors);
    used_claims(list(resources, "claims"), claims, &path.field("claims"), errors);
    for part in ["requests", "limits"] {
        for (name, total) in container_totals(spec.get("containers"), spec.get("initContainers"), part) {
            let own = text(child(resources, part), name);
            let adds_up = part == "requests" || name.starts_with("hugepages-");
            if adds_up && Amount::parse(own).is_ok_and(|parsed| !own.is_empty() && parsed < total) {
                let detail = format!("must be greater than or equal to aggregate container {part} of {total}");
                errors.invalid(&path.field(part).entry(name), own, detail);
            }
        }
    }
    for (at, container) in list(spec, "containers").iter().enumerate() {
        for (name, limit) in map(child(container, "resources"), "limits").into_iter().flatten() {
            if limits.get(name).is_some_and(|of_pod| amount(of_pod) < amount(limit)) {
                let detail = format!("must be less than or equal to pod limits of {}", text(limits, name));
                errors.invalid(&path.field("containers").index(at).entry(name).field("limits"), limit.clone(), detail);
            }
        }
    }
}

/// The `requests` or `limits` of a pod's containers together: the sum of the containers and sidecars, or the largest
/// init container with the sidecars started before it.
pub(crate) fn container_totals<'a>(
    containers: Option<&'a Value>,
    inits: Option<&'a Value>,
    part: &str,
) -> BTreeMap<&'a str, Amount> {
    let elements = |list: Option<&'a Value>| list.and_then(Value::as_array).into_iter().flatten();
    let amounts = |container: &'a Value| {
        let amounts = container["resources"][part].as_object().into_iter().flatten();
        amounts.filter_map(|(name, value)| Some((name.as_str(), Amount::parse(value.as_str()?).ok()?)))
    };
    let plus =
        |sums: &BTreeMap<&str, Amount>, name: &str, value: Amount| sums.get(name).map_or(value, |sum| *sum + value);
    let mut totals = BTreeMap::new();
    let mut peaks = Vec::new();
    for container in elements(inits) {
        for (name, value) in amounts(container) {
            let running = plus(&totals, name, value);
            if container["restartPolicy"] == "Always" {
                totals.insert(name, running);
            }
            peaks.push((name, running));
        }
    }
    for (name, value) in elements(containers).flat_map(amounts) {
        totals.insert(name, plus(&totals, name, value));
    }
    for (name, peak) in peaks {
        totals.entry(name).and_modify(|total| *total = peak.max(*total)).or_insert(peak);
    }
    totals
}
