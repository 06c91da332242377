//! ValidatingWebhookConfiguration: webhooks that accept or refuse objects during admission.

use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::{static_name, webhook};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Content,
    counts_empty_collections: true,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate: webhook::webhooks,
    validate_create: static_name::validate,
    warn_write: webhook::warn,
    table: Table::new(&[Column::NAME, Column::integer("Webhooks").with(|row| row.count("/webhooks")), Column::AGE]),
    ..Strategy::new("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration")
};
