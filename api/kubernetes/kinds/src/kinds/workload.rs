//! Workload: the templates from which the controller of an application makes its PodGroups.

use kelson_tree::Value;

use super::pod_group::{BETA, either, unchanged, validate_spec};
use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::check::{at_most, maybe, named};
use crate::validate::read::{child, list};
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    beta: Some(BETA),
    conditional_updates: true,
    validate,
    validate_create,
    validate_update,
    table: Table::new(&[Column::NAME, Column::AGE]),
    ..Strategy::new("scheduling.k8s.io/v1beta1", "Workload")
};

const TEMPLATES: &str = "podGroupTemplates";
const MAX_TEMPLATES: usize = 8;

/// The templates that are checked: a list that is too long is reported alone.
fn templates(workload: &Value) -> &[Value] {
    Some(list(child(workload, "spec"), TEMPLATES)).filter(|all| all.len() <= MAX_TEMPLATES).unwrap_or_default()
}

fn namesake<'a>(template: &Value, others: &'a [Value]) -> Option<&'a Value> {
    others.iter().find(|other| other["name"] == template["name"])
}

fn validate(workload: &Value, errors: &mut Errors) {
    let spec = child(workload, "spec");
    let path = Path::ROOT.field("spec");
    let differ = |pair: &[Value]| ["priority", "priorityClassName"].iter().any(|name| pair[0][name] != pair[1][name]);
    if list(spec, TEMPLATES).windows(2).any(differ) {
        errors.invalid(&path, Value::Null, "detected multiple priority configurations");
    }
    either(spec, [TEMPLATES, "compositePodGroupTemplates"], &path, errors);
    at_most(spec, TEMPLATES, MAX_TEMPLATES, &path, errors);

    let all = templates(workload);
    for (at, template) in all.iter().enumerate().filter(|(at, one)| namesake(one, &all[..*at]).is_some()) {
        errors.duplicate_internal(&path.field(TEMPLATES).index(at), template, "scheduling1beta1/PodGroupTemplate");
    }
}

fn validate_create(workload: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("spec");
    if let Some(controller) = workload["spec"].get("controllerRef") {
        let path = path.field("controllerRef");
        maybe(controller, "apiGroup", format::dns_subdomain, &path, errors);
        named(controller, "kind", format::path_segment, &path, errors);
        named(controller, "name", format::path_segment, &path, errors);
    }
    for (template, path) in path.field(TEMPLATES).items(templates(workload)) {
        named(template, "name", format::dns_label, &path, errors);
        validate_spec(template, None, &path, errors);
    }
}

fn validate_update(workload: &Value, old: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("spec");
    unchanged(child(workload, "spec"), child(old, "spec"), &["controllerRef"], &path, errors);

    let path = path.field(TEMPLATES);
    for (template, path) in path.items(templates(workload)) {
        match namesake(template, templates(old)) {
            None => errors.forbidden(&path, "item may not be added"),
            before => validate_spec(template, before, &path, errors),
        }
    }
    if templates(old).iter().any(|before| namesake(before, list(child(workload, "spec"), TEMPLATES)).is_none()) {
        errors.forbidden(&path, "item may not be removed");
    }
}
