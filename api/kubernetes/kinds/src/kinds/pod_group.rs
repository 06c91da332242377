//! PodGroup: pods that are scheduled together. A pod names its group in `spec.schedulingGroup`.

use kelson_tree::Value;

use crate::defaults::edit::keep_metadata;
use crate::features::Gate;
use crate::strategy::{Beta, Strategy};
use crate::table::{Column, Row, Table};
use crate::validate::check::{at_least, at_most, if_set, maybe, named, supported};
use crate::validate::devices::keyed_list;
use crate::validate::meta::IMMUTABLE;
use crate::validate::read::{child, int, list, text};
use crate::validate::{Errors, Path, conditions, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    beta: Some(BETA),
    conditional_updates: true,
    prepare_status: keep_metadata,
    validate_create: |group, errors| validate_spec(child(group, "spec"), None, &Path::ROOT.field("spec"), errors),
    validate_update: |group, old, errors| {
        validate_spec(child(group, "spec"), old.get("spec"), &Path::ROOT.field("spec"), errors);
    },
    validate_status: conditions::validate,
    validate_status_update: |group, _, errors| claim_statuses(group, errors),
    table: Table::new(COLUMNS),
    ..Strategy::new("scheduling.k8s.io/v1beta1", "PodGroup")
};

pub(super) const BETA: Beta = Beta::new(37, 40).gated(Gate::GenericWorkload);

/// Higher priorities are reserved for the system.
const MAX_PRIORITY: i64 = 1_000_000_000;
const IMMUTABLE_FIELDS: &[&str] = &[
    "workloadRef",
    "schedulingConstraints",
    "resourceClaims",
    "disruptionMode",
    "priorityClassName",
    "priority",
    "preemptionPolicy",
];
const MAX_CLAIMS: usize = 4;

/// The spec of a group, or its template in a Workload. An update changes only the size of a gang.
pub(super) fn validate_spec(spec: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let before = old.map(|old| child(old, "schedulingPolicy"));
    policy(child(spec, "schedulingPolicy"), before, &path.field("schedulingPolicy"), errors);
    if let Some(old) = old {
        return unchanged(spec, old, IMMUTABLE_FIELDS, path, errors);
    }

    if let Some(workload) = spec.get("workloadRef") {
        named(workload, "workloadName", format::dns_subdomain, &path.field("workloadRef"), errors);
        named(workload, "templateName", format::dns_label, &path.field("workloadRef"), errors);
    }
    constraints(child(spec, "schedulingConstraints"), &path.field("schedulingConstraints"), errors);
    keyed_list(list(spec, "resourceClaims"), MAX_CLAIMS, "name", &path.field("resourceClaims"), errors, claim);
    if let Some(mode) = spec.get("disruptionMode") {
        either(mode, ["single", "all"], &path.field("disruptionMode"), errors);
    }
    maybe(spec, "priorityClassName", format::dns_subdomain, path, errors);
    if let Some(priority) = int(spec, "priority").filter(|priority| *priority > MAX_PRIORITY) {
        errors.invalid(&path.field("priority"), priority, format!("must be less than or equal to {MAX_PRIORITY}"));
    }
    supported(spec, "preemptionPolicy", &["Never", "PreemptLowerPriority"], path, errors);
}

fn constraints(constraints: &Value, path: &Path<'_>, errors: &mut Errors) {
    at_most(constraints, "topology", 1, path, errors);
    if let [level] = list(constraints, "topology") {
        named(level, "key", format::qualified_name, &path.field("topology").index(0), errors);
    }
}

fn claim(claim: &Value, path: &Path<'_>, errors: &mut Errors) {
    const SOURCES: [&str; 2] = ["resourceClaimName", "resourceClaimTemplateName"];
    either(claim, SOURCES, path, errors);
    named(claim, "name", format::dns_label, path, errors);
    SOURCES.into_iter().for_each(|source| if_set(claim, source, format::dns_subdomain, path, errors));
}

fn claim_statuses(group: &Value, errors: &mut Errors) {
    let claims = list(child(group, "spec"), "resourceClaims");
    let statuses = list(child(group, "status"), "resourceClaimStatuses");
    let path = Path::ROOT.field("status.resourceClaimStatuses");
    keyed_list(statuses, MAX_CLAIMS, "name", &path, errors, |status, path, errors| {
        let name = text(status, "name");
        if claims.iter().all(|claim| text(claim, "name") != name) {
            errors.invalid(&path.field("name"), name, "must match the name of an entry in `spec.resourceClaims`");
        }
        if_set(status, "resourceClaimName", format::dns_subdomain, path, errors);
    });
}

fn policy(policy: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    either(policy, ["basic", "gang"], path, errors);
    if let Some(old) = old {
        unchanged(policy, old, &["basic"], path, errors);
    }

    let path = path.field("gang");
    match (policy.get("gang"), old.map(|old| old.get("gang"))) {
        (Some(_), Some(None)) => errors.invalid(&path, Value::Null, "field cannot be set once created"),
        (None, Some(Some(_))) => errors.invalid(&path, Value::Null, "field cannot be cleared once set"),
        (Some(gang), _) if gang["minCount"] == 0 => errors.required(&path.field("minCount"), ""),
        (Some(gang), _) => at_least(gang, "minCount", 1, "must be greater than or equal to 1", &path, errors),
        (None, _) => {}
    }
}

/// A structure has exactly one of two fields.
pub(super) fn either(parent: &Value, [first, second]: [&str; 2], path: &Path<'_>, errors: &mut Errors) {
    let is_set = |name: &str| parent[name].is_object() || parent[name].is_string() || !list(parent, name).is_empty();
    let names = || format!("one of: `{first}`, `{second}`");
    match (is_set(first), is_set(second)) {
        (false, false) => errors.invalid(path, "", format!("must specify {}", names())),
        (true, true) => {
            errors.invalid(path, format!("{{{first}, {second}}}"), format!("must specify exactly {}", names()));
        }
        _ => {}
    }
}

/// Immutable fields, whose messages show no value.
pub(super) fn unchanged(parent: &Value, old: &Value, names: &[&str], path: &Path<'_>, errors: &mut Errors) {
    for name in names.iter().filter(|name| parent.get(**name) != old.get(**name)) {
        errors.invalid(&path.field(name), Value::Null, IMMUTABLE);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Policy")
        .with(|row| row.object.pointer("/spec/schedulingPolicy/gang").map_or("Basic", |_| "Gang").into()),
    Column::string("Workload").with(|row| row.or("/spec/workloadRef/workloadName", "<none>")),
    Column::string("Status").with(status_cell),
    Column::AGE,
];

fn status_cell(row: &Row<'_>) -> Value {
    let condition = |kind: &str| row.list("/status/conditions").iter().find(|condition| condition["type"] == kind);
    match (condition("DisruptionTarget"), condition("PodGroupInitiallyScheduled")) {
        (Some(disruption), _) => disruption["reason"].clone(),
        (None, Some(scheduled)) if scheduled["status"] == "True" => "Scheduled".into(),
        (None, Some(_)) => "Unschedulable".into(),
        (None, None) => "Pending".into(),
    }
}
