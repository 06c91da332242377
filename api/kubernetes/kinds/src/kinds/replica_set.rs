//! ReplicaSet: keeps a number of identical pods running.

use std::time::SystemTime;

use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::workload::{WorkloadView, read_workload};
use crate::table::{Cells, Column, Table};
use crate::validate::workload::{self, replicated};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("status.replicas").or_value("0")],
    pod_template: workload::POD_SPEC,
    generation: Generation::Spec,
    validate_spec: replicated,
    validate_update: workload::keeps_selector,
    validate_status_update: workload::validate_counters,
    status_inputs: Some(&[]),
    warn: workload::warn_template,
    warn_create: workload::warn_name,
    table: Table::borrowed(COLUMNS, |text, now| read_workload(text, now, cells)),
    ..Strategy::new("apps/v1", "ReplicaSet")
};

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

fn cells(set: &WorkloadView<'_>, now: SystemTime) -> Cells {
    let mut cells = vec![
        (&set.metadata.name).into(),
        set.spec.replicas.unwrap_or_default().into(),
        set.status.replicas.into(),
        set.status.ready_replicas.into(),
        set.metadata.age(now).into(),
    ];
    set.spec.wide(&mut cells);
    cells
}
