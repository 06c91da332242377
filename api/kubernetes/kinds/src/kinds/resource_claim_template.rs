//! ResourceClaimTemplate: creates a ResourceClaim for each pod.

use kelson_tree::Value;

use super::resource_slice::beta;
use crate::features::Gate;
use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::devices::claim_spec;
use crate::validate::read::child;
use crate::validate::{Errors, Path, internal, meta};

pub(crate) const STRATEGY: Strategy = Strategy { other_versions: &[beta::v1beta2(V1), V1BETA1], ..V1 };

const V1BETA1: Strategy =
    Strategy { converter: beta::TEMPLATE, conversion: crate::compat::conversion!(beta::TEMPLATE), ..beta::v1beta1(V1) };

const V1: Strategy = Strategy {
    returns_deleted: true,
    validate_spec,
    validate_update,
    table: Table::new(&[Column::NAME, Column::AGE]),
    gate: Some(Gate::DynamicResourceAllocation),
    ..Strategy::new("resource.k8s.io/v1", "ResourceClaimTemplate")
};

/// The rules of a ResourceClaimTemplate.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    meta::of_template(&spec["metadata"], &path.field("metadata"), errors);
    claim_spec(child(spec, "spec"), &path.field("spec"), errors);
}

fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    internal::immutable(object, old, "spec", "resource/ResourceClaimTemplateSpec", &Path::ROOT, errors);
}
