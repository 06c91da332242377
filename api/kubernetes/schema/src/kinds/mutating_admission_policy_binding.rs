//! MutatingAdmissionPolicyBinding: applies a MutatingAdmissionPolicy to resources, with parameters.

use serde_json::Value;

use super::validating_admission_policy_binding;
use crate::features::Gate;
use crate::strategy::{Beta, Generation, Strategy};
use crate::validate::admission_policy::{binding, mutable_operations};
use crate::validate::read::child;
use crate::validate::static_name;
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("admissionregistration.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta =
    Beta::new(34, 37).gated(Gate::MutatingAdmissionPolicy).replaced_by("admissionregistration.k8s.io/v1");

const V1: Strategy = Strategy {
    since: 36,
    generation: Generation::Spec,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate,
    validate_create: static_name::validate,
    warn_create: static_name::warn,
    warn_update: |object, _, warnings| static_name::warn(object, warnings),
    table: validating_admission_policy_binding::STRATEGY.table,
    gate: Some(Gate::MutatingAdmissionPolicy),
    ..Strategy::new("admissionregistration.k8s.io/v1", "MutatingAdmissionPolicyBinding")
};

/// The rules of a MutatingAdmissionPolicyBinding.
fn validate(object: &Value, errors: &mut Errors) {
    binding(object, errors);
    let path = Path::ROOT.field("spec");
    mutable_operations(child(child(object, "spec"), "matchResources"), &path.field("matchResources"), errors);
}
