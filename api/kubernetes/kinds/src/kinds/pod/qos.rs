//! The quality of service class of a pod.

use kelson_tree::Value;
use rustc_hash::FxHashMap;

use crate::features::{Gate, enabled};
use crate::schema::quantity::nanos;
use crate::validate::read::child;

/// The quality of service class of a pod: `Guaranteed`, `Burstable` or `BestEffort`.
///
/// CPU and memory count. Guaranteed: every container has limits for both and requests equal to them.
pub fn qos_class(pod: &Value) -> &'static str {
    class_of_spec(child(pod, "spec"))
}

pub(super) fn class_of_spec(spec: &Value) -> &'static str {
    let mut requests: FxHashMap<&str, i128> = FxHashMap::default();
    let mut limits: FxHashMap<&str, i128> = FxHashMap::default();
    let mut guaranteed = true;
    let is_set = |own: &Value| own.get("limits").or(own.get("requests")).is_some();
    let pod_level =
        spec.get("resources").filter(|own| is_set(own) || !enabled(Gate::PodLevelResourcesFixKubeletQOSClass));
    let containers = ["containers", "initContainers"]
        .into_iter()
        .filter_map(|list| spec.get(list).and_then(Value::as_array))
        .flatten()
        .filter(|_| pod_level.is_none())
        .map(|container| container.get("resources"));
    for resources in containers.chain(pod_level.map(Some)) {
        add(&mut requests, resources.and_then(|resources| resources.get("requests")));
        let found = add(&mut limits, resources.and_then(|resources| resources.get("limits")));
        guaranteed &= found == 2;
    }
    if requests.is_empty() && limits.is_empty() {
        return "BestEffort";
    }
    let equal = requests.len() == limits.len() && requests.iter().all(|(name, value)| limits.get(name) == Some(value));
    if guaranteed && equal { "Guaranteed" } else { "Burstable" }
}

/// Adds the positive CPU and memory entries and counts them.
fn add<'a>(sums: &mut FxHashMap<&'a str, i128>, list: Option<&'a Value>) -> usize {
    let mut found = 0;
    for (name, value) in list.and_then(Value::as_object).into_iter().flatten() {
        let value = value.as_str().and_then(|text| nanos(text).ok()).unwrap_or_default();
        if (name == "cpu" || name == "memory") && value > 0 {
            *sums.entry(name).or_default() += value;
            found += 1;
        }
    }
    found
}
