//! ValidatingAdmissionPolicy: accepts or refuses objects during admission by CEL expressions.

use std::collections::BTreeSet;

use kelson_tree::Value;

use crate::cel::types::Type;
use crate::defaults::edit::keep_metadata;
use crate::strategy::{Beta, Generation, Strategy};
use crate::table::{Column, Row, Table};
use crate::validate::admission_match::{Variables, is_blank};
use crate::validate::admission_policy::policy;
use crate::validate::check::{present, problems, supported};
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path, conditions, format, static_name};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("admissionregistration.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta = Beta::new(28, 31);

const V1: Strategy = Strategy {
    generation: Generation::Spec,
    conditional_updates: true,
    prepare_status: keep_metadata,
    allows_any_finalizer: true,
    validate,
    validate_status,
    validate_create: static_name::validate,
    warn_write: static_name::warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy")
};

const MAX_ANNOTATIONS: usize = 20;

/// Longest expression of an audit annotation, in bytes.
const MAX_VALUE_EXPRESSION: usize = 5 << 10;

/// The rules of a ValidatingAdmissionPolicy.
fn validate(object: &Value, errors: &mut Errors) {
    const REASONS: [&str; 3] = ["Forbidden", "Invalid", "RequestEntityTooLarge"];

    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    let mut variables = policy(spec, &path, errors);
    let validations = list(spec, "validations");
    let annotations = list(spec, "auditAnnotations");
    if validations.is_empty() && annotations.is_empty() {
        for name in ["validations", "auditAnnotations"] {
            errors.required(&path.field(name), "validations or auditAnnotations must contain at least one item");
        }
    }
    for (validation, path) in path.field("validations").items(validations) {
        if is_blank(validation, "expression") {
            errors.required(&path.field("expression"), "expression is not specified");
        } else {
            variables.check(validation, "expression", &[Type::Bool], &path, errors);
        }
        for name in ["messageExpression", "message"] {
            let value = text(validation, name);
            if !value.is_empty() && value.trim().is_empty() {
                errors.invalid(&path.field(name), value, "must be non-empty if specified");
            }
        }
        if !is_blank(validation, "messageExpression") {
            variables.has_authorizer = false;
            variables.check(validation, "messageExpression", &[Type::String], &path, errors);
            variables.has_authorizer = true;
        }
        let message = text(validation, "message");
        if message.trim().contains(['\n', '\r']) {
            errors.invalid(&path.field("message"), message, "must not contain line breaks");
        }
        supported(validation, "reason", &REASONS, &path, errors);
    }
    audit_annotations(object, annotations, &variables, &path.field("auditAnnotations"), errors);
}

fn audit_annotations(
    object: &Value,
    annotations: &[Value],
    variables: &Variables,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    if annotations.len() > MAX_ANNOTATIONS {
        let detail = format!("must not have more than {MAX_ANNOTATIONS} auditAnnotations");
        let value = &object["spec"]["auditAnnotations"];
        errors.invalid_internal(path, value, "admissionregistration/AuditAnnotation", &detail);
    }
    let mut keys = BTreeSet::new();
    for (annotation, path) in path.items(annotations) {
        let key = text(annotation, "key");
        match text(child(object, "metadata"), "name") {
            "" => errors.invalid(&path.field("key"), key, "requires metadata.name be non-empty"),
            name => {
                let full = format!("{name}/{key}");
                problems(format::qualified_name(&full), &full, &path.field("key"), errors);
            }
        }
        if !keys.insert(key) {
            errors.duplicate(&path.field("key"), key);
        }
        if is_blank(annotation, "valueExpression") {
            errors.required(&path.field("valueExpression"), "valueExpression is not specified");
        } else if text(annotation, "valueExpression").trim().len() > MAX_VALUE_EXPRESSION {
            let detail = format!("must not exceed {MAX_VALUE_EXPRESSION} bytes in length");
            errors.required(&path.field("valueExpression"), detail);
        } else {
            variables.check(annotation, "valueExpression", &[Type::String, Type::Null], &path, errors);
        }
    }
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let warnings_path = path.field("typeChecking.expressionWarnings");
    for (at, warning) in list(child(status, "typeChecking"), "expressionWarnings").iter().enumerate() {
        present(warning, "warning", &warnings_path.index(at), errors);
        if is_blank(warning, "fieldRef") {
            errors.required(&warnings_path.index(at).field("fieldRef"), "");
        }
    }
    conditions::validate(status, path, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Validations").with(|row| row.count("/spec/validations")),
    Column::string("ParamKind").with(param_kind_cell),
    Column::AGE,
];

pub(super) fn param_kind_cell(row: &Row<'_>) -> Value {
    match row.object.pointer("/spec/paramKind") {
        Some(_) => row.join(&["/spec/paramKind/apiVersion", "/spec/paramKind/kind"], "/"),
        None => "<unset>".into(),
    }
}
