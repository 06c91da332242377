//! PodDisruptionBudget: bounds how many pods of a set may be evicted at the same time.

use kelson_tree::Value;

use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{at_most_all, count_or_percent, non_negative, supported};
use crate::validate::read::child;
use crate::validate::selector::label_selector;
use crate::validate::{Errors, Path, conditions, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    conditional_updates: true,
    name_rule: format::path_segment,
    allows_any_finalizer: true,
    validate_spec,
    validate_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("policy/v1", "PodDisruptionBudget")
};

/// The rules of a PodDisruptionBudget.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let available = spec.get("minAvailable");
    let unavailable = spec.get("maxUnavailable");
    if available.is_some() && unavailable.is_some() {
        let detail = "minAvailable and maxUnavailable cannot be both set";
        errors.invalid_internal(path, spec, "policy/PodDisruptionBudgetSpec", detail);
    }
    for (name, value) in [("minAvailable", available), ("maxUnavailable", unavailable)] {
        count_or_percent(value, &path.field(name), errors);
        at_most_all(value, &path.field(name), errors);
    }
    supported(spec, "unhealthyPodEvictionPolicy", &["AlwaysAllow", "IfHealthyBudget"], path, errors);
    label_selector(child(spec, "selector"), &path.field("selector"), errors);
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    conditions::validate(status, path, errors);
    let counts = ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"];
    non_negative(status, &counts, path, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Min Available").with(|row| row.or("/spec/minAvailable", "N/A")),
    Column::string("Max Unavailable").with(|row| row.or("/spec/maxUnavailable", "N/A")),
    Column::integer("Allowed Disruptions").with(|row| row.number("/status/disruptionsAllowed")),
    Column::AGE,
];
