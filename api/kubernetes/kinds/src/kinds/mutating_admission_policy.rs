//! MutatingAdmissionPolicy: changes objects during admission by CEL expressions.

use kelson_tree::Value;

use super::validating_admission_policy;
use crate::cel::types::Type;
use crate::features::Gate;
use crate::strategy::{Beta, Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::admission_match::{REINVOCATION_POLICIES, is_blank};
use crate::validate::admission_policy::{mutable_operations, policy};
use crate::validate::check::{non_empty, one_of};
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path, static_name};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("admissionregistration.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta =
    Beta::new(34, 37).gated(Gate::MutatingAdmissionPolicy).replaced_by("admissionregistration.k8s.io/v1");

const V1: Strategy = Strategy {
    since: 36,
    generation: Generation::Spec,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate_spec,
    validate_create: static_name::validate,
    warn_write: static_name::warn,
    table: Table::new(COLUMNS),
    gate: Some(Gate::MutatingAdmissionPolicy),
    ..Strategy::new("admissionregistration.k8s.io/v1", "MutatingAdmissionPolicy")
};

/// The rules of a MutatingAdmissionPolicy.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let variables = policy(spec, path, errors);
    mutable_operations(child(spec, "matchConstraints"), &path.field("matchConstraints"), errors);
    non_empty(spec, "mutations", "mutations must contain at least one item", path, errors);
    for (mutation, path) in path.field("mutations").items(list(spec, "mutations")) {
        let (field, other, wanted) = match text(mutation, "patchType") {
            "ApplyConfiguration" => ("applyConfiguration", "jsonPatch", Type::Named("Object".into())),
            "JSONPatch" => ("jsonPatch", "applyConfiguration", Type::Named("JSONPatch".into()).list()),
            _ => {
                one_of(mutation, "patchType", &["ApplyConfiguration", "JSONPatch"], &path, errors);
                continue;
            }
        };
        let kind = text(mutation, "patchType");
        match mutation.get(field) {
            None => errors.required(&path.field(field), format!("must be specified when patchType is {kind}")),
            Some(patch) if is_blank(patch, "expression") => {
                errors.required(&path.field(field).field("expression"), "");
            }
            Some(patch) => {
                variables.check(patch, "expression", &[wanted], &path.field(field), errors);
            }
        }
        if mutation.get(other).is_some() {
            let detail = format!("must not be specified when patchType is {kind}");
            errors.invalid(&path.field(other), format!("{{{other}}}"), detail);
        }
    }
    one_of(spec, "reinvocationPolicy", &REINVOCATION_POLICIES, path, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Mutations").with(|row| row.count("/spec/mutations")),
    Column::string("ParamKind").with(validating_admission_policy::param_kind_cell),
    Column::AGE,
];
