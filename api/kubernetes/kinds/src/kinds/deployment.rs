//! Deployment: keeps a number of identical pods running, and rolls changes out to them.

use std::time::SystemTime;

use kelson_tree::Value;

use crate::defaults::edit::copy_metadata;
use crate::strategy::{Generation, Strategy};
use crate::table::view::{format_selector, layout};
use crate::table::workload::{WorkloadView, read_workload};
use crate::table::{Cells, Column, Table};
use crate::validate::check::{at_most_all, count_of, count_or_percent, non_negative};
use crate::validate::read::{child, int, text};
use crate::validate::warnings::Warnings;
use crate::validate::workload::{self, replicated};
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy = Strategy {
    pod_template: workload::POD_SPEC,
    generation: Generation::SpecOrAnnotations,
    defaults: &[("DeploymentStrategy", workload::default_rolling_update)],
    // The controller writes annotations with the status, and no labels.
    prepare_status: |deployment, old| copy_metadata(deployment, old, &["labels"]),
    validate_spec,
    validate_update: workload::keeps_selector,
    validate_status_update: workload::validate_counters,
    status_inputs: Some(&[]),
    warn: workload::warn_template,
    warn_create: workload::warn_name,
    warn_update,
    table: Table::borrowed(COLUMNS, |text, now| read_workload(text, now, cells)),
    ..Strategy::new("apps/v1", "Deployment")
};

/// A change of annotations alone is a new generation, too.
fn warn_update(object: &Value, old: &Value, warnings: &mut Warnings) {
    if object["spec"] == old["spec"] && object["metadata"]["annotations"] != old["metadata"]["annotations"] {
        workload::warn_template(object, warnings);
    }
}

/// The rules of a Deployment.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    replicated(spec, path, errors);
    let strategy = child(spec, "strategy");
    let strategy_path = path.field("strategy");
    let rolling = strategy.get("rollingUpdate");
    let rolling_path = strategy_path.field("rollingUpdate");
    match text(strategy, "type") {
        "Recreate" if rolling.is_some() => {
            errors.forbidden(&rolling_path, "may not be specified when strategy `type` is 'Recreate'");
        }
        "Recreate" => {}
        "RollingUpdate" => match rolling {
            None => errors.required(&rolling_path, "this should be defaulted and never be nil"),
            Some(rolling) => {
                let unavailable = rolling.get("maxUnavailable");
                let surge = rolling.get("maxSurge");
                let unavailable_path = rolling_path.field("maxUnavailable");
                count_or_percent(unavailable, &unavailable_path, errors);
                count_or_percent(surge, &rolling_path.field("maxSurge"), errors);
                if count_of(unavailable) == 0 && count_of(surge) == 0 {
                    let value = unavailable.cloned().unwrap_or_default();
                    errors.invalid(&unavailable_path, value, "may not be 0 when `maxSurge` is 0");
                }
                at_most_all(unavailable, &unavailable_path, errors);
            }
        },
        _ => workload::unknown_strategy(
            strategy,
            "DeploymentStrategy",
            &["Recreate", "RollingUpdate"],
            &strategy_path,
            errors,
        ),
    }
    non_negative(spec, &["revisionHistoryLimit", "progressDeadlineSeconds"], path, errors);
    if let Some(deadline) = int(spec, "progressDeadlineSeconds")
        && deadline <= int(spec, "minReadySeconds").unwrap_or_default()
    {
        errors.invalid(&path.field("progressDeadlineSeconds"), deadline, "must be greater than minReadySeconds");
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Ready"),
    Column::string("Up-to-date"),
    Column::string("Available"),
    Column::AGE,
    Column::string("Containers").wide(),
    Column::string("Images").wide(),
    Column::string("Selector").wide(),
];

fn cells(deployment: &WorkloadView<'_>, now: SystemTime) -> Cells {
    let mut cells = vec![
        (&deployment.metadata.name).into(),
        format!("{}/{}", deployment.status.ready_replicas, deployment.spec.replicas.unwrap_or_default()).into(),
        deployment.status.updated_replicas.into(),
        deployment.status.available_replicas.into(),
        deployment.metadata.age(now).into(),
    ];
    cells.extend(layout(&deployment.spec.template.spec.containers));
    cells.push(format_selector(deployment.spec.selector.as_ref()).into());
    cells
}
