//! `autoscaling/v1`, which has fields for the CPU utilization, and JSON in annotations for everything else.

use kelson_tree::Text;
use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{child_mut, remove_annotations, set_default};
use crate::schema;
use crate::validate::decode;
use crate::validate::read::text;
use crate::versions::since;

const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
const CURRENT_METRICS: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";

/// The annotations that no stored object has.
pub(super) const ANNOTATIONS: [&str; 6] = [
    METRICS,
    CURRENT_METRICS,
    BEHAVIOR,
    CONDITIONS,
    "autoscaling.alpha.kubernetes.io/scale-down-tolerance",
    "autoscaling.alpha.kubernetes.io/scale-up-tolerance",
];

/// The order in which kube-apiserver writes the members of all structures in the annotations.
const ORDER: &str = "type status lastTransitionTime reason message object pods resource containerResource external \
    kind target name apiVersion metricName metricSelector targetValue currentValue targetAverageUtilization \
    currentAverageUtilization targetAverageValue currentAverageValue selector averageValue container matchLabels \
    matchExpressions key operator values ScaleUp ScaleDown StabilizationWindowSeconds SelectPolicy Policies Tolerance \
    Type Value PeriodSeconds observedGeneration";

/// The fields of a metric's source: its name in `v1`, and its place in `v2`. `*` is `target` in the spec and `current`
/// in the status.
fn source_fields(source: &str) -> &'static [[&'static str; 3]] {
    const NAME: [&str; 3] = ["metricName", "metric", "name"];
    const SELECTOR: [&str; 3] = ["selector", "metric", "selector"];
    const VALUE: [&str; 3] = ["*Value", "*", "value"];
    const AVERAGE: [&str; 3] = ["*AverageValue", "*", "averageValue"];
    match source {
        "object" => &[NAME, SELECTOR, VALUE, ["averageValue", "*", "averageValue"]],
        "pods" => &[NAME, SELECTOR, AVERAGE],
        "external" => &[NAME, ["metricSelector", "metric", "selector"], VALUE, AVERAGE],
        _ => &[AVERAGE, ["*AverageUtilization", "*", "averageUtilization"]],
    }
}

/// The quantity of a source that `v1` cannot leave out.
fn required_quantity(source: &str, side: &str) -> Option<String> {
    match (source, side) {
        ("object", _) | ("external", "current") => Some(format!("{side}Value")),
        ("pods", _) | (_, "current") => Some(format!("{side}AverageValue")),
        _ => None,
    }
}

fn sources(metric: &mut Value) -> impl Iterator<Item = (&str, &mut Map)> {
    let members = metric.as_object_mut().into_iter().flatten();
    members.filter_map(|(name, source)| Some((name.as_str(), source.as_object_mut()?)))
}

/// A metric of `v2` in the flat form of the annotations. `side` is `target` or `current`.
fn flatten(mut metric: Value, side: &str) -> Value {
    for (kind, source) in sources(&mut metric) {
        let identifier = source.remove("metric");
        let values = source.remove(side);
        for [flat, parent, name] in source_fields(kind) {
            let parent = if *parent == "*" { &values } else { &identifier };
            let value = parent.as_ref().and_then(|parent| parent.get(name));
            source.extend(value.map(|value| (flat.replace('*', side), value.clone())));
        }
        if let Some(name) = required_quantity(kind, side) {
            source.entry(name).or_insert_with(|| "0".into());
        }
        let described = source.remove("describedObject");
        source.extend(described.map(|described| ("target".to_owned(), described)));
    }
    metric
}

/// The reverse of [`flatten`].
fn nest(mut metric: Value, side: &str) -> Value {
    for (kind, source) in sources(&mut metric) {
        let described = source.remove("target");
        source.extend(described.map(|described| ("describedObject".to_owned(), described)));
        if let Some(name) = required_quantity(kind, side) {
            source.entry(name).or_insert_with(|| "0".into());
        }
        for [flat, parent, name] in source_fields(kind) {
            if let Some(value) = source.remove(&flat.replace('*', side))
                && let Some(parent) = child_mut(source, &parent.replace('*', side))
            {
                parent.insert((*name).into(), value);
            }
        }
        if let Some(target) = child_mut(source, side).filter(|_| side == "target") {
            set_target_type(kind, target);
        }
    }
    metric
}

fn set_target_type(source: &str, target: &mut Map) {
    let is_average = source == "object" && target.contains_key("averageValue");
    if is_average && target.get("value").is_some_and(|value| value == "0") && since(36) {
        target.remove("value");
    }
    let kind = match (target.contains_key("averageUtilization"), target.contains_key("value") && !is_average) {
        (true, _) => "Utilization",
        (false, true) => "Value",
        (false, false) => "AverageValue",
    };
    target.insert("type".into(), kind.into());
}

/// Changes the first letter of each key.
fn with_initials(value: Value, change: fn(&mut str)) -> Value {
    let rename = |(name, member): (Text, Value)| {
        let mut name = String::from(name);
        name.get_mut(..1).into_iter().for_each(change);
        (name, with_initials(member, change))
    };
    match value {
        Value::Object(members) => Value::Object(members.into_iter().map(rename).collect()),
        Value::Array(items) => items.into_iter().map(|item| with_initials(item, change)).collect(),
        other => other,
    }
}

/// The behavior as kube-apiserver's internal type has it: capitalized, with null for absent fields.
fn internal_behavior(behavior: &Value) -> Value {
    let rules = |rules: &Value| {
        let names = ["stabilizationWindowSeconds", "selectPolicy", "policies", "tolerance"];
        let members = names.into_iter().map(|name| (name.to_owned(), rules[name].clone()));
        if rules.is_null() { Value::Null } else { Value::Object(members.collect()) }
    };
    let both = json!({"scaleUp": rules(&behavior["scaleUp"]), "scaleDown": rules(&behavior["scaleDown"])});
    with_initials(both, str::make_ascii_uppercase)
}

/// JSON text with the members in [`ORDER`].
fn ordered(value: &Value) -> String {
    match value {
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_cached_key(|(name, _)| ORDER.split(' ').position(|known| known == *name));
            let member = |(name, value): (&Text, &Value)| {
                let text = if name == "matchLabels" { value.to_string() } else { ordered(value) };
                format!("{}:{text}", Value::from(name.as_str()))
            };
            format!("{{{}}}", members.into_iter().map(member).collect::<Vec<_>>().join(","))
        }
        Value::Array(items) => format!("[{}]", items.iter().map(ordered).collect::<Vec<_>>().join(",")),
        other => other.to_string(),
    }
}

/// The list in a field, which is removed.
fn take_list(object: &mut Map, name: &str) -> Vec<Value> {
    match object.remove(name) {
        Some(Value::Array(list)) => list.into_vec(),
        _ => Vec::new(),
    }
}

fn cpu_utilization(metric: &Value, side: &str) -> Option<Value> {
    let is_cpu = text(metric, "type") == "Resource" && metric["resource"]["name"] == "cpu";
    metric["resource"][side].get("averageUtilization").filter(|_| is_cpu).cloned()
}

pub(super) fn to_v1(object: &mut Map) {
    let Some(spec) = child_mut(object, "spec") else { return };
    let mut metrics = take_list(spec, "metrics");
    let target = metrics.iter().find_map(|metric| cpu_utilization(metric, "target"));
    spec.extend(target.map(|target| ("targetCPUUtilizationPercentage".to_owned(), target)));
    metrics.retain(|metric| cpu_utilization(metric, "target").is_none());
    let behavior = spec.remove("behavior").map(|behavior| internal_behavior(&behavior));
    let Some(status) = child_mut(object, "status") else { return };
    let current = take_list(status, "currentMetrics");
    let mut conditions = take_list(status, "conditions");
    let utilization = current.iter().rev().find_map(|metric| cpu_utilization(metric, "current"));
    status.extend(utilization.map(|share| ("currentCPUUtilizationPercentage".to_owned(), share)));
    status.entry("currentReplicas").or_insert_with(|| 0.into());
    for condition in conditions.iter_mut().filter_map(Value::as_object_mut) {
        condition.entry("lastTransitionTime").or_insert(Value::Null);
    }
    let flat = |list: Vec<Value>, side| list.into_iter().map(|metric| flatten(metric, side)).collect::<Vec<_>>();
    let lists =
        [(METRICS, flat(metrics, "target")), (CURRENT_METRICS, flat(current, "current")), (CONDITIONS, conditions)];
    let lists =
        lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(name, list)| (name, Value::Array(list.into())));
    for (name, value) in lists.chain(behavior.map(|behavior| (BEHAVIOR, behavior))) {
        if let Some(annotations) = child_mut(object, "metadata").and_then(|metadata| child_mut(metadata, "annotations"))
        {
            annotations.insert(name.into(), ordered(&value).into());
        }
    }
}

/// The value as a structure of `v2`; `None` if it is none.
fn decoded(mut value: Value, structure: &str) -> Option<Value> {
    decode(&mut value, schema::structure("autoscaling2", structure)?).ok().map(|_| value)
}

/// Rules in the annotation are validated before they get defaults, so they must name their policies.
fn without_default_policies(mut behavior: Value) -> Value {
    sources(&mut behavior).for_each(|(_, rules)| set_default(rules, "policies", json!([])));
    behavior
}

/// A malformed annotation is ignored.
pub(super) fn to_v2(object: &mut Map) {
    let annotation = |name: &str| {
        let text = object.get("metadata")?.get("annotations")?.get(name)?.as_str()?;
        serde_json::from_str::<Value>(text).ok()
    };
    let list = |name: &str, structure: &str, convert: fn(Value) -> Value| {
        let Value::Array(items) = annotation(name)? else { return None };
        items.into_iter().map(|item| decoded(convert(item), structure)).collect::<Option<Vec<Value>>>()
    };
    let mut metrics = list(METRICS, "MetricSpec", |metric| nest(metric, "target")).unwrap_or_default();
    let current = list(CURRENT_METRICS, "MetricStatus", |metric| nest(metric, "current"));
    let conditions = list(CONDITIONS, "HorizontalPodAutoscalerCondition", |condition| condition);
    let behavior = annotation(BEHAVIOR)
        .and_then(|value| decoded(with_initials(value, str::make_ascii_lowercase), "HorizontalPodAutoscalerBehavior"))
        .filter(|behavior| *behavior != json!({}))
        .map(without_default_policies);
    remove_annotations(object, &ANNOTATIONS);
    let Some(spec) = child_mut(object, "spec") else { return };
    if let Some(share) = spec.remove("targetCPUUtilizationPercentage") {
        let target = json!({"type": "Utilization", "averageUtilization": share});
        metrics.push(json!({"type": "Resource", "resource": {"name": "cpu", "target": target}}));
    }
    spec.extend((!metrics.is_empty()).then(|| ("metrics".to_owned(), metrics.into())));
    spec.extend(behavior.map(|behavior| ("behavior".to_owned(), behavior)));
    let Some(status) = child_mut(object, "status") else { return };
    let cpu = status.remove("currentCPUUtilizationPercentage").map(|share| {
        vec![json!({"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": share}}})]
    });
    status.extend(current.or(cpu).map(|metrics| ("currentMetrics".to_owned(), metrics.into())));
    status.extend(conditions.map(|conditions| ("conditions".to_owned(), conditions.into())));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn autoscalers_survive_both_ways() {
        let stored = json!({
            "metadata": {"name": "a"},
            "spec": {"maxReplicas": 3, "behavior": {"scaleDown": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 2}]}}, "metrics": [
                {"type": "Pods", "pods": {"metric": {"name": "qps"}, "target": {"type": "AverageValue", "averageValue": "5"}}},
                {"type": "Object", "object": {"describedObject": {"kind": "Service", "name": "s"}, "metric": {"name": "m"},
                    "target": {"type": "Value", "value": "7"}}},
                {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}},
            ]},
            "status": {"currentReplicas": 1, "currentMetrics": [
                {"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 40, "averageValue": "1"}}},
            ], "conditions": [{"type": "AbleToScale", "status": "True"}]},
        });
        let mut object = stored.as_object().unwrap().clone();
        to_v1(&mut object);
        assert_eq!(object["spec"], json!({"maxReplicas": 3, "targetCPUUtilizationPercentage": 50}));
        assert_eq!(object["status"], json!({"currentReplicas": 1, "currentCPUUtilizationPercentage": 40}));
        assert_eq!(object["metadata"]["annotations"].as_object().unwrap().len(), 4);
        to_v2(&mut object);
        assert_eq!(Value::Object(object), stored);
    }
}
