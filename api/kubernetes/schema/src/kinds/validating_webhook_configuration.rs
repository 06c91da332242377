//! ValidatingWebhookConfiguration: webhooks that accept or refuse objects during admission.

use crate::strategy::{Generation, Strategy};
use crate::table::{Cells, Column, Row, Table};
use crate::validate::webhook;

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Content,
    counts_empty_collections: true,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate: webhook::webhooks,
    table: Table::new(COLUMNS, cells),
    ..Strategy::new("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration")
};

const COLUMNS: &[Column] = &[Column::NAME, Column::integer("Webhooks"), Column::string("Age")];

fn cells(row: &Row<'_>) -> Cells {
    vec![row.name(), row.count("/webhooks"), row.age()]
}
