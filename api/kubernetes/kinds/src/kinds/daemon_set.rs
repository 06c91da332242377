//! DaemonSet: keeps one pod running on each matching node.

use std::num::IntErrorKind;
use std::time::SystemTime;

use kelson_tree::{Map, Value};

use crate::defaults::edit::{child_mut, map_text, set_default};
use crate::strategy::{Generation, Strategy};
use crate::table::view::format_labels;
use crate::table::workload::{WorkloadView, read_workload};
use crate::table::{Cells, Column, Table};
use crate::validate::check::{at_most_all, count_of, count_or_percent, non_negative};
use crate::validate::error::quote;
use crate::validate::read::{child, text};
use crate::validate::selector::{self, label_selector};
use crate::validate::warnings::Warnings;
use crate::validate::workload::{self, labels_of, long_running, mismatch};
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy = Strategy {
    pod_template: workload::POD_SPEC,
    generation: Generation::Spec,
    check_decoded,
    defaults: &[("DaemonSet", default_generation), ("DaemonSetUpdateStrategy", default_strategy)],
    prepare_create,
    prepare_update,
    prepare_status: |set, old| set.as_object_mut().into_iter().for_each(|set| prepare_update(set, old)),
    validate_spec,
    validate_update: workload::keeps_selector,
    validate_status_update: workload::validate_counters,
    warn_create: workload::warn_template,
    warn_update,
    table: Table::borrowed(COLUMNS, |text, now| read_workload(text, now, cells)),
    ..Strategy::new("apps/v1", "DaemonSet")
};

const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

fn check_decoded(set: &Value) -> Result<(), String> {
    let Some(generation) = set["metadata"]["annotations"][TEMPLATE_GENERATION].as_str() else { return Ok(()) };
    generation.parse::<i64>().map(drop).map_err(|error| {
        let is_large = matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow);
        let why = if is_large { "value out of range" } else { "invalid syntax" };
        format!("strconv.ParseInt: parsing {}: {why}", quote(generation))
    })
}

/// The annotation is always present, so that `managedFields` gives it to the creator.
fn default_generation(set: &mut Map) {
    if let Some(annotations) = child_mut(set, "metadata").and_then(|metadata| child_mut(metadata, "annotations")) {
        set_default(annotations, TEMPLATE_GENERATION, "0");
    }
}

/// The limits of a rolling update that is not in use are 0 unless they are given.
fn default_strategy(strategy: &mut Map) {
    workload::default_rolling_update(strategy);
    if !matches!(map_text(strategy, "type"), "" | "RollingUpdate")
        && let Some(Value::Object(rolling)) = strategy.get_mut("rollingUpdate")
    {
        set_default(rolling, "maxUnavailable", 0);
    }
}

/// A restored DaemonSet keeps the generation with which its pods are labelled.
fn prepare_create(set: &mut Map) {
    let given = set.get("metadata").map_or(0, template_generation);
    set_template_generation(set, given.max(1));
}

fn warn_update(set: &Value, old: &Value, warnings: &mut Warnings) {
    if set["spec"]["template"] != old["spec"]["template"] {
        workload::warn_template(set, warnings);
    }
}

fn prepare_update(set: &mut Map, old: &Value) {
    let changed = set.get("spec").and_then(|spec| spec.get("template")) != old.pointer("/spec/template");
    set_template_generation(set, template_generation(&old["metadata"]).saturating_add(changed.into()));
}

fn template_generation(metadata: &Value) -> i64 {
    text(child(metadata, "annotations"), TEMPLATE_GENERATION).parse().unwrap_or(0)
}

fn set_template_generation(map: &mut Map, generation: i64) {
    let annotations = child_mut(map, "metadata").and_then(|metadata| child_mut(metadata, "annotations"));
    if let Some(annotations) = annotations {
        annotations.insert(TEMPLATE_GENERATION.into(), generation.to_string().into());
    }
}

/// The rules of a DaemonSet.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let wanted = child(spec, "selector");
    let selector_path = path.field("selector");
    label_selector(wanted, &selector_path, errors);
    let template = child(spec, "template");
    let template_path = path.field("template");
    if selector::matches(wanted, labels_of(template)) == Some(false) && selector::is_valid(wanted) {
        mismatch(template, &template_path, errors);
    }
    if !wanted.is_null() && selector::is_empty(wanted) {
        errors.invalid(&selector_path, wanted.clone(), "empty selector is invalid for daemonset");
    }
    long_running(template, "DaemonSet", &template_path, errors);
    non_negative(spec, &["minReadySeconds", "revisionHistoryLimit"], path, errors);
    let strategy = child(spec, "updateStrategy");
    let strategy_path = path.field("updateStrategy");
    let rolling_path = strategy_path.field("rollingUpdate");
    match (text(strategy, "type"), strategy.get("rollingUpdate")) {
        ("OnDelete", _) => {}
        ("RollingUpdate", None) => errors.required(&rolling_path, ""),
        ("RollingUpdate", Some(rolling)) => {
            for name in ["maxUnavailable", "maxSurge"] {
                count_or_percent(rolling.get(name), &rolling_path.field(name), errors);
                at_most_all(rolling.get(name), &rolling_path.field(name), errors);
            }
            match (count_of(rolling.get("maxUnavailable")) != 0, count_of(rolling.get("maxSurge")) != 0) {
                (true, true) => {
                    let surge = child(rolling, "maxSurge").clone();
                    let detail = "may not be set when maxUnavailable is non-zero";
                    errors.invalid(&rolling_path.field("maxSurge"), surge, detail);
                }
                (false, false) => {
                    errors.required(&rolling_path.field("maxUnavailable"), "cannot be 0 when maxSurge is 0");
                }
                _ => {}
            }
        }
        _ => {
            let types = ["RollingUpdate", "OnDelete"];
            workload::unknown_strategy(strategy, "DaemonSetUpdateStrategy", &types, &strategy_path, errors);
        }
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Desired"),
    Column::integer("Current"),
    Column::integer("Ready"),
    Column::integer("Up-to-date"),
    Column::integer("Available"),
    Column::string("Node Selector"),
    Column::AGE,
    Column::string("Containers").wide(),
    Column::string("Images").wide(),
    Column::string("Selector").wide(),
];

fn cells(set: &WorkloadView<'_>, now: SystemTime) -> Cells {
    let status = &set.status;
    let mut cells = vec![
        (&set.metadata.name).into(),
        status.desired_number_scheduled.into(),
        status.current_number_scheduled.into(),
        status.number_ready.into(),
        status.updated_number_scheduled.into(),
        status.number_available.into(),
        format_labels(&set.spec.template.spec.node_selector).into(),
        set.metadata.age(now).into(),
    ];
    set.spec.wide(&mut cells);
    cells
}
