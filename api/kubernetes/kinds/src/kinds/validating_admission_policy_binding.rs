//! ValidatingAdmissionPolicyBinding: applies a ValidatingAdmissionPolicy to resources, with parameters.

use kelson_tree::Text;
use kelson_tree::Value;

use crate::strategy::{Beta, Generation, Strategy};
use crate::table::row::text_at;
use crate::table::view::or;
use crate::table::{Column, Table};
use crate::validate::admission_match::elements;
use crate::validate::admission_policy::binding;
use crate::validate::read::{list, map, text};
use crate::validate::{Errors, Path, static_name};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("admissionregistration.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta = Beta::new(28, 31);

const V1: Strategy = Strategy {
    generation: Generation::Spec,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate_spec,
    validate_create: static_name::validate,
    warn_write: static_name::warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding")
};

/// The rules of a ValidatingAdmissionPolicyBinding.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    binding(spec, path, errors);
    let path = path.field("validationActions");
    let actions: Vec<&str> = elements(spec, "validationActions").collect();
    if actions.is_empty() {
        errors.required(&path, "at least one validation action is required");
    }
    for (at, action) in actions.iter().enumerate() {
        if !["Audit", "Deny", "Warn"].contains(action) {
            errors.not_supported(&path.index(at), *action, &["Audit", "Deny", "Warn"]);
        }
        if actions[..at].contains(action) {
            errors.duplicate(&path.index(at), *action);
        }
    }
    if actions.contains(&"Deny") && actions.contains(&"Warn") {
        let detail = "must not contain both Deny and Warn (repeating the same validation failure information in the API \
                      response and headers serves no purpose)";
        errors.invalid(&path, actions, detail);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("PolicyName").with(|row| row.text("/spec/policyName")),
    Column::string("ParamRef").with(|row| match row.object.pointer("/spec/paramRef/name").and_then(Value::as_str) {
        Some(name) => format!("{}/{name}", or(text_at(row.object, "/spec/paramRef/namespace"), "*")).into(),
        None => row.object.pointer("/spec/paramRef/selector").map_or("<unset>".into(), selector_cell),
    }),
    Column::AGE,
];

/// A selector in the form of Go's generated `String` method, which upstream uses here.
fn selector_cell(selector: &Value) -> Value {
    let label = |(key, value): (&Text, &Value)| format!("{key}: {},", value.as_str().unwrap_or_default());
    let labels: Vec<String> = map(selector, "matchLabels").into_iter().flatten().map(label).collect();
    let requirement = |one: &Value| {
        let values = elements(one, "values").collect::<Vec<_>>().join(" ");
        let key = text(one, "key");
        let operator = text(one, "operator");
        format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
    };
    let requirements: Vec<String> = list(selector, "matchExpressions").iter().map(requirement).collect();
    let labels = labels.concat();
    let requirements = requirements.concat();
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},\
         MatchExpressions:[]LabelSelectorRequirement{{{requirements}}},}}"
    )
    .into()
}
