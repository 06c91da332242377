//! HorizontalPodAutoscaler: scales a workload by metrics. Objects are stored and checked in `autoscaling/v2`.

mod conversion;

use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{child_mut, count_change, remove_annotations, set_default};
use crate::features::{Gate, enabled};
use crate::strategy::{Converter, Strategy};
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};
use crate::validate::check::{among, at_least, each, named, non_empty, non_negative, optional, problems, supported};
use crate::validate::read::{child, int, list, text};
use crate::validate::{Errors, Path, format, resources};
use crate::versions::since;

const CONVERTER: Converter = Converter { to_served: conversion::to_v1, to_storage: conversion::to_v2 };

pub(crate) const STRATEGY: Strategy = Strategy {
    other_versions: &[V1],
    defaults: &[
        ("HorizontalPodAutoscaler", |autoscaler| remove_annotations(autoscaler, &conversion::ANNOTATIONS)),
        ("HorizontalPodAutoscalerBehavior", default_behavior),
    ],
    prepare_create,
    prepare_update,
    validate_spec,
    validate_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("autoscaling/v2", "HorizontalPodAutoscaler")
};

const V1: Strategy = Strategy {
    converter: CONVERTER,
    conversion: crate::compat::conversion!(CONVERTER),
    prepare_create,
    prepare_update,
    validate_spec,
    validate_status,
    table: Table::new(COLUMNS).after(conversion::to_v2),
    ..Strategy::new("autoscaling/v1", "HorizontalPodAutoscaler")
};

const TYPES: [&str; 5] = ["ContainerResource", "External", "Object", "Pods", "Resource"];

/// The field for each type of metric, in the order in which upstream looks at them.
const SOURCES: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];

/// Longest stabilization window and longest period of a policy, in seconds.
const MAX_WINDOW: i64 = 3600;

const MAX_PERIOD: i64 = 1800;

/// How fast an autoscaler changes the number of replicas.
fn default_behavior(behavior: &mut Map) {
    let percent = json!({"type": "Percent", "value": 100, "periodSeconds": 15});
    let pods = json!({"type": "Pods", "value": 4, "periodSeconds": 15});
    for (name, policies) in [("scaleUp", json!([pods, percent])), ("scaleDown", json!([percent]))] {
        let Some(rules) = child_mut(behavior, name) else { continue };
        if name == "scaleUp" {
            set_default(rules, "stabilizationWindowSeconds", 0);
        }
        set_default(rules, "selectPolicy", "Max");
        set_default(rules, "policies", policies);
    }
}

fn prepare_create(autoscaler: &mut Map) {
    if let Some(metadata) = child_mut(autoscaler, "metadata").filter(|_| enabled(Gate::HPAGeneration)) {
        metadata.insert("generation".into(), 1.into());
    }
}

fn prepare_update(autoscaler: &mut Map, old: &Value) {
    if enabled(Gate::HPAGeneration) {
        count_change(autoscaler, old, "spec");
    }
}

/// The rules of a HorizontalPodAutoscaler.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let minimum = int(spec, "minReplicas").unwrap_or(1);
    let maximum = int(spec, "maxReplicas").unwrap_or_default();
    let least = i64::from(!enabled(Gate::HPAScaleToZero));
    at_least(spec, "minReplicas", least, &format!("must be greater than or equal to {least}"), path, errors);
    if maximum < 1 && !since(36) {
        errors.invalid(&path.field("maxReplicas"), maximum, "must be greater than 0");
    } else if maximum == 0 {
        errors.required(&path.field("maxReplicas"), "must be set and greater than 0");
    } else if maximum < 0 {
        errors.invalid(&path.field("maxReplicas"), maximum, "must be greater than or equal to 1");
    }
    if maximum < minimum {
        errors.invalid(&path.field("maxReplicas"), maximum, "must be greater than or equal to `minReplicas`");
    }
    let target = child(spec, "scaleTargetRef");
    reference(target, target["kind"] != "ReplicationController", &path.field("scaleTargetRef"), errors);
    let metrics = list(spec, "metrics");
    each(spec, "metrics", metric, path, errors);
    if minimum == 0 && !metrics.iter().any(|metric| matches!(text(metric, "type"), "Object" | "External")) {
        let detail = "must specify at least one Object or External metric to support scaling to zero replicas";
        errors.forbidden(&path.field("metrics"), detail);
    }
    for name in ["scaleUp", "scaleDown"] {
        optional(child(spec, "behavior"), name, scaling_rules, &path.field("behavior"), errors);
    }
}

/// The controller puts the names of a reference into paths, which it requests with its own permissions.
fn reference(reference: &Value, needs_group: bool, path: &Path<'_>, errors: &mut Errors) {
    named(reference, "kind", format::path_segment, path, errors);
    named(reference, "name", format::path_segment, path, errors);
    if !since(34) {
        return;
    }
    let version = text(reference, "apiVersion");
    if version.matches('/').count() > 1 {
        errors.invalid(&path.field("apiVersion"), version, format!("unexpected GroupVersion string: {version}"));
    } else if needs_group && version.split_once('/').is_none_or(|(group, _)| group.is_empty()) {
        errors.invalid(&path.field("apiVersion"), version, "apiVersion must specify API group");
    }
}

fn metric(metric: &Value, path: &Path<'_>, errors: &mut Errors) {
    let kind = text(metric, "type");
    if kind.is_empty() {
        errors.required(&path.field("type"), "must specify a metric source type");
    }
    among(metric, "type", &TYPES, path, errors);
    let present: Vec<_> = SOURCES.iter().filter(|(_, field)| metric.get(*field).is_some()).collect();
    if let Some((_, field)) = present.first() {
        source(field, child(metric, field), &path.field(field), errors);
    }
    for (its_kind, field) in SOURCES {
        match metric.get(field) {
            None if its_kind == kind => {
                errors.required(&path.field(field), "must populate information for the given metric source");
            }
            Some(_) if its_kind != kind && present.len() > 1 => {
                errors.forbidden(&path.field(field), "must populate the given metric source only");
            }
            _ => {}
        }
    }
}

fn source(field: &str, source: &Value, path: &Path<'_>, errors: &mut Errors) {
    match (field, text(source, "name"), text(child(source, "metric"), "name")) {
        ("resource" | "containerResource", "", _) => {
            errors.required(&path.field("name"), "must specify a resource name")
        }
        ("resource", ..) => {}
        ("containerResource", name, _) => resources::container_name(name, &path.field("name"), errors),
        (_, _, "") => errors.required(&path.field("metric.name"), "must specify a metric name"),
        (_, _, name) => problems(format::path_segment(name), name, &path.field("metric.name"), errors),
    }
    match (field, text(source, "container")) {
        ("object", _) => reference(child(source, "describedObject"), false, &path.field("describedObject"), errors),
        ("containerResource", "") => errors.required(&path.field("container"), "must specify a container"),
        ("containerResource", name) => problems(format::dns_label(name), name, &path.field("container"), errors),
        _ => {}
    }
    target(field, child(source, "target"), &path.field("target"), errors);
}

fn target(source: &str, target: &Value, path: &Path<'_>, errors: &mut Errors) {
    let kind = text(target, "type");
    if kind.is_empty() {
        errors.required(&path.field("type"), "must specify a metric target type");
    }
    if !["Utilization", "Value", "AverageValue"].contains(&kind) {
        errors.invalid(&path.field("type"), kind, "must be either Utilization, Value, or AverageValue");
    }
    for name in ["value", "averageValue"] {
        if let Some(value) = target.get(name).filter(|value| resources::amount(value) <= 0) {
            errors.invalid(&path.field(name), value.clone(), "must be positive");
        }
    }
    at_least(target, "averageUtilization", 1, "must be greater than 0", path, errors);
    let has = |name: &str| target.get(name).is_some();
    let average = path.field("averageValue");
    match (source, has("value"), has("averageValue"), has("averageUtilization")) {
        ("object", false, false, _) => errors.required(&average, "must set either a target value or averageValue"),
        ("external", false, false, _) => {
            errors.required(&average, "must set either a target value for metric or a per-pod target");
        }
        ("external", true, true, _) => {
            errors.forbidden(&path.field("value"), "may not set both a target value for metric and a per-pod target");
        }
        ("pods", _, false, _) => errors.required(&average, "must specify a positive target averageValue"),
        ("resource" | "containerResource", _, false, false) => {
            let detail = "must set either a target raw value or a target utilization";
            errors.required(&path.field("averageUtilization"), detail);
        }
        ("resource" | "containerResource", _, true, true) => {
            errors.forbidden(&average, "may not set both a target raw value and a target utilization");
        }
        _ => {}
    }
}

fn scaling_rules(rules: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut within = |parent: &Value, name: &str, (least, most): (i64, i64), path: &Path<'_>| {
        let detail = match int(parent, name).unwrap_or_default() {
            value if value > most => format!("must be less than or equal to {most}"),
            value if value >= least => return,
            _ if least == 0 => "must be greater than or equal to zero".to_owned(),
            _ => "must be greater than zero".to_owned(),
        };
        errors.invalid(&path.field(name), int(parent, name).unwrap_or_default(), detail);
    };
    within(rules, "stabilizationWindowSeconds", (0, MAX_WINDOW), path);
    let policies = list(rules, "policies");
    let policies_path = path.field("policies");
    for (at, policy) in policies.iter().enumerate() {
        within(policy, "value", (1, i64::MAX), &policies_path.index(at));
        within(policy, "periodSeconds", (1, MAX_PERIOD), &policies_path.index(at));
    }
    for (at, policy) in policies.iter().enumerate() {
        supported(policy, "type", &["Percent", "Pods"], &policies_path.index(at), errors);
    }
    non_empty(rules, "policies", "must specify at least one Policy", path, errors);
    supported(rules, "selectPolicy", &["Disabled", "Max", "Min"], path, errors);
    if let Some(tolerance) = rules.get("tolerance") {
        resources::quantity("", tolerance, &path.field("tolerance"), errors);
    }
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (condition, path) in path.field("conditions").items(list(status, "conditions")) {
        non_negative(condition, &["observedGeneration"], &path, errors);
    }
    let counts = ["currentReplicas", "desiredReplicas"];
    non_negative(status, &counts, path, errors);
}

/// Metrics of an autoscaler that are shown.
const SHOWN_METRICS: usize = 2;

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Reference").with(|row| row.join(&["/spec/scaleTargetRef/kind", "/spec/scaleTargetRef/name"], "/")),
    Column::string("Targets").with(|row| metrics_cell(row).into()),
    Column::string("MinPods").with(|row| row.or("/spec/minReplicas", "<unset>")),
    Column::string("MaxPods").with(|row| row.number("/spec/maxReplicas")),
    Column::string("Replicas").with(|row| row.number("/status/currentReplicas")),
    Column::AGE,
];

/// `cpu: 10%/50%, 3/5 + 1 more...`: current and target value of each metric.
fn metrics_cell(row: &Row<'_>) -> String {
    let current = row.list("/status/currentMetrics");
    let shown: Vec<String> =
        row.list("/spec/metrics").iter().enumerate().map(|(at, metric)| metric_text(metric, current.get(at))).collect();
    match shown.len() {
        0 => "<none>".into(),
        count if count > SHOWN_METRICS => {
            format!("{} + {} more...", shown[..SHOWN_METRICS].join(", "), count - SHOWN_METRICS)
        }
        _ => shown.join(", "),
    }
}

fn metric_text(metric: &Value, current: Option<&Value>) -> String {
    let source = match text_at(metric, "/type") {
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        "Pods" => "pods",
        "Object" => "object",
        "External" => "external",
        _ => return "<unknown type>".into(),
    };
    let target = &metric[source]["target"];
    let current = current.map(|current| &current[source]["current"]);
    let value = |values: &Value, field: &str| values.get(field).and_then(Value::as_str).map(String::from);
    let found = |field: &str| current.and_then(|current| value(current, field)).unwrap_or_else(|| "<unknown>".into());
    let is_resource = source == "resource" || source == "containerResource";
    let text = match (value(target, "averageValue"), value(target, "value")) {
        (Some(wanted), _) if is_resource || source == "pods" => format!("{}/{wanted}", found("averageValue")),
        (Some(wanted), _) => format!("{}/{wanted} (avg)", found("averageValue")),
        (None, Some(wanted)) => format!("{}/{wanted}", found("value")),
        (None, None) => {
            let percent = |values: Option<&Value>| {
                let share = values.and_then(|values| values.get("averageUtilization")).and_then(Value::as_i64);
                share.map(|share| format!("{share}%"))
            };
            let wanted = percent(Some(target)).unwrap_or_else(|| "<auto>".into());
            format!("{}/{wanted}", percent(current).unwrap_or_else(|| "<unknown>".into()))
        }
    };
    if is_resource { format!("{}: {text}", metric[source]["name"].as_str().unwrap_or_default()) } else { text }
}
