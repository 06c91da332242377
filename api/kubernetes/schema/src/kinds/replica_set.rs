//! ReplicaSet: keeps a number of identical pods running.

use std::time::SystemTime;

use serde::Deserialize;
use serde_json::Value;

use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::view::{self, Meta, View};
use crate::table::workload::WorkloadSpec;
use crate::table::{Cells, Column, Table};
use crate::validate::read::child;
use crate::validate::workload::{self, replicated};
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("status.replicas").or_value("0")],
    pod_template: workload::POD_SPEC,
    generation: Generation::Spec,
    validate,
    validate_update: workload::keeps_selector,
    validate_status_update: workload::validate_counters,
    status_inputs: Some(&[]),
    warn: workload::warn_template,
    warn_create: workload::warn_name,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<ReplicaSetView<'_>>(text, now)),
    ..Strategy::new("apps/v1", "ReplicaSet")
};

/// The rules of a ReplicaSet.
fn validate(object: &Value, errors: &mut Errors) {
    replicated(child(object, "spec"), &Path::ROOT.field("spec"), errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Desired"),
    Column::integer("Current"),
    Column::integer("Ready"),
    Column::AGE,
    Column::string("Containers").wide(),
    Column::string("Images").wide(),
    Column::string("Selector").wide(),
];

#[derive(Debug, Default, Deserialize)]
#[serde(default, bound = "'de: 'a")]
struct ReplicaSetView<'a> {
    metadata: Meta<'a>,
    spec: WorkloadSpec<'a>,
    status: ReplicaSetStatus,
}

impl<'a> View<'a> for ReplicaSetView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let mut cells = vec![
            (&self.metadata.name).into(),
            self.spec.replicas.unwrap_or_default().into(),
            self.status.replicas.into(),
            self.status.ready_replicas.into(),
            self.metadata.age(now).into(),
        ];
        self.spec.wide(&mut cells);
        cells
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ReplicaSetStatus {
    replicas: i64,
    ready_replicas: i64,
}
