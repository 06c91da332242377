//! Namespace: a scope for names. The finalizers in its spec are written through `/finalize` only.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value, json};

use crate::Subresource;
use crate::defaults::edit::{child_mut, copy_field, map_text};
use crate::strategy::{SelectableField, Strategy, SubresourceStrategy};
use crate::table::view::{self, Meta, Text, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::problems;
use crate::validate::meta::reserved_finalizer;
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path, format, ratchet};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("status.phase")],
    returns_deleted: true,
    defaults: &[("Namespace", default_name_label)],
    resets_status: false,
    prepare_create,
    prepare_update,
    name_rule: format::dns_label,
    validate_create,
    validate_status_update: |namespace, _, errors| validate_status(namespace, errors),
    subresources: &[FINALIZE],
    table: Table::borrowed(COLUMNS, |text, now| view::read::<NamespaceView<'_>>(text, now)),
    ..Strategy::new("v1", "Namespace")
};

const FINALIZE: SubresourceStrategy = SubresourceStrategy {
    restore: keep_status,
    validate: |namespace, old, errors| ratchet::check(namespace, old, errors, validate_finalize),
    ..SubresourceStrategy::new(Subresource::Finalize)
};

/// A namespace carries its name as a label.
fn default_name_label(namespace: &mut Map) {
    let Some(metadata) = child_mut(namespace, "metadata") else { return };
    let name = map_text(metadata, "name").to_owned();
    if !name.is_empty()
        && let Some(labels) = child_mut(metadata, "labels")
    {
        labels.insert("kubernetes.io/metadata.name".into(), name.into());
    }
}

fn prepare_create(namespace: &mut Map) {
    // A generated name did not exist when the defaults were added.
    default_name_label(namespace);
    namespace.insert("status".into(), json!({"phase": "Active"}));
    if let Some(spec) = child_mut(namespace, "spec")
        && let Value::Array(finalizers) = spec.entry("finalizers").or_insert_with(|| json!([]))
        && !finalizers.iter().any(|finalizer| finalizer == "kubernetes")
    {
        finalizers.push("kubernetes".into());
    }
}

fn prepare_update(namespace: &mut Map, old: &Value) {
    if let Some(spec) = child_mut(namespace, "spec") {
        copy_field(spec, child(old, "spec"), "finalizers");
    }
}

fn keep_status(namespace: &mut Value, old: &Value) {
    if let Value::Object(namespace) = namespace {
        copy_field(namespace, old, "status");
    }
}

fn finalizers(namespace: &Value) -> impl Iterator<Item = &str> {
    list(child(namespace, "spec"), "finalizers").iter().filter_map(Value::as_str)
}

fn finalizer(name: &str, path: &Path<'_>, errors: &mut Errors) {
    problems(format::qualified_name(name), name, path, errors);
    reserved_finalizer(name, path, errors);
}

fn validate_create(namespace: &Value, errors: &mut Errors) {
    finalizers(namespace).for_each(|name| finalizer(name, &Path::ROOT.field("spec.finalizers"), errors));
}

fn validate_finalize(namespace: &Value, errors: &mut Errors) {
    for (at, name) in finalizers(namespace).enumerate() {
        finalizer(name, &Path::ROOT.field("spec.finalizers").index(at), errors);
    }
}

/// Admission refuses new objects in a namespace by its phase. An update may not keep a wrong one.
fn validate_status(object: &Value, errors: &mut Errors) {
    let status = child(object, "status");
    let is_deleted = object["metadata"].get("deletionTimestamp").is_some();
    let (phase, state) = if is_deleted { ("Terminating", "not empty") } else { ("Active", "empty") };
    if status["phase"] != phase {
        let detail = format!("may only be '{phase}' if `deletionTimestamp` is {state}");
        errors.invalid(&Path::ROOT.field("status.Phase"), text(status, "phase"), detail);
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Status"), Column::AGE];

#[json_view]
struct NamespaceView<'a> {
    metadata: Meta<'a>,
    status: NamespaceStatus<'a>,
}

impl<'a> View<'a> for NamespaceView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        vec![(&self.metadata.name).into(), (&self.status.phase).into(), self.metadata.age(now).into()]
    }
}

#[json_view]
struct NamespaceStatus<'a> {
    phase: Text<'a>,
}
