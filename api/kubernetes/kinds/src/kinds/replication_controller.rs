//! ReplicationController: keeps a number of identical pods running; older than ReplicaSet.

use kelson_tree::{Map, Value};

use crate::defaults::edit::{child_mut, set_default};
use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::non_negative;
use crate::validate::read::child;
use crate::validate::workload::{self, labels_of, long_running, mismatch};
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("controllers"),
    selectable_fields: &[SelectableField::new("status.replicas").or_value("0")],
    generation: Generation::Spec,
    orphans: true,
    defaults: &[("ReplicationController", default_labels)],
    pod_template: workload::POD_SPEC,
    name_rule: format::subdomain_in_bytes,
    validate_spec,
    validate_status_update: workload::validate_counters,
    warn: workload::warn_template,
    warn_create: workload::warn_name,
    table: Table::new(COLUMNS),
    ..Strategy::new("v1", "ReplicationController")
};

/// Selector and labels of a ReplicationController come from its template.
fn default_labels(controller: &mut Map) {
    let labels = controller.get("spec").and_then(|spec| spec.pointer("/template/metadata/labels")).cloned();
    let Some(labels) = labels else { return };
    if let Some(spec) = child_mut(controller, "spec") {
        set_default(spec, "selector", labels.clone());
    }
    if let Some(metadata) = child_mut(controller, "metadata") {
        set_default(metadata, "labels", labels);
    }
}

/// The rules of a ReplicationController.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_negative(spec, &["replicas", "minReadySeconds"], path, errors);
    let template = child(spec, "template");
    let template_path = path.field("template");
    let wanted = child(spec, "selector").as_object();
    if wanted.is_none_or(|wanted| wanted.is_empty()) {
        errors.required(&path.field("selector"), "");
    }
    if template.is_null() {
        return errors.required(&template_path, "");
    }
    if wanted.into_iter().flatten().any(|(key, value)| labels_of(template).get(key) != Some(value)) {
        mismatch(template, &template_path, errors);
    }
    long_running(template, "ReplicationController", &template_path, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Desired").with(|row| row.number("/spec/replicas")),
    Column::integer("Current").with(|row| row.number("/status/replicas")),
    Column::integer("Ready").with(|row| row.number("/status/readyReplicas")),
    Column::AGE,
    Column::string("Containers").wide().with(|row| row.each("/spec/template/spec/containers", "/name")),
    Column::string("Images").wide().with(|row| row.each("/spec/template/spec/containers", "/image")),
    Column::string("Selector").wide().with(|row| row.map("/spec/selector", "<none>")),
];
