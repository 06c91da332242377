//! IngressClass: a controller that implements Ingresses.

use kelson_tree::Value;

use super::ingress::typed_reference;
use crate::strategy::{Generation, Strategy};
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};
use crate::validate::check::{domain_path, if_set, max_bytes};
use crate::validate::read::text;
use crate::validate::{Errors, Path, format};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    validate_spec,
    immutable: &["spec.controller"],
    table: Table::new(COLUMNS),
    ..Strategy::new("networking.k8s.io/v1", "IngressClass")
};

/// Longest name of a controller, in bytes.
const MAX_CONTROLLER: usize = 250;

/// The rules of an IngressClass.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    max_bytes(spec, "controller", MAX_CONTROLLER, path, errors);
    domain_path(text(spec, "controller"), &path.field("controller"), errors);
    let (Some(parameters), path) = (spec.get("parameters"), path.field("parameters")) else { return };
    typed_reference(parameters, &path, errors);
    match (text(parameters, "scope"), parameters.get("namespace")) {
        ("Cluster", None) => {}
        ("Cluster", Some(_)) => errors.forbidden(&path.field("namespace"), "`parameters.scope` is set to 'Cluster'"),
        ("Namespace", None) => errors.required(&path.field("namespace"), "`parameters.scope` is set to 'Namespace'"),
        ("Namespace", Some(_)) => if_set(parameters, "namespace", format::dns_label, &path, errors),
        (scope, _) => errors.not_supported(&path.field("scope"), scope, &["Cluster", "Namespace"]),
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME.with(|row| {
        if since(36) { row.default_name(&["ingressclass.kubernetes.io/is-default-class"]) } else { row.name() }
    }),
    Column::string("Controller").with(|row| row.text("/spec/controller")),
    Column::string("Parameters").with(parameters_cell),
    Column::AGE,
];

fn parameters_cell(row: &Row<'_>) -> Value {
    let Some(parameters) = row.object.pointer("/spec/parameters") else { return "<none>".into() };
    let group = parameters.get("apiGroup").and_then(Value::as_str);
    let group = group.map(|group| format!(".{group}")).unwrap_or_default();
    format!("{}{group}/{}", text_at(parameters, "/kind"), text_at(parameters, "/name")).into()
}
