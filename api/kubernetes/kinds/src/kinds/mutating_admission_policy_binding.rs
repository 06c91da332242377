//! MutatingAdmissionPolicyBinding: applies a MutatingAdmissionPolicy to resources, with parameters.

use kelson_tree::Value;

use super::validating_admission_policy_binding;
use crate::features::Gate;
use crate::strategy::{Beta, Generation, Strategy};
use crate::validate::admission_policy::{binding, mutable_operations};
use crate::validate::read::child;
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
    table: validating_admission_policy_binding::STRATEGY.table,
    gate: Some(Gate::MutatingAdmissionPolicy),
    ..Strategy::new("admissionregistration.k8s.io/v1", "MutatingAdmissionPolicyBinding")
};

/// The rules of a MutatingAdmissionPolicyBinding.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    binding(spec, path, errors);
    mutable_operations(child(spec, "matchResources"), &path.field("matchResources"), errors);
}
