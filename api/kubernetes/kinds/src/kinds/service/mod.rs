//! Service: a stable name and address for a changing set of pods.
//!
//! A write runs [`complete_addresses`], then the server allocates addresses and node ports, then the strategy applies.

mod addresses;
mod defaults;
mod spec;
mod table;
mod update;
mod validate;
mod warnings;

pub use addresses::complete_addresses;
pub(crate) use defaults::default_on_read;
use kelson_tree::Value;

use crate::features::{self, Gate};
use crate::strategy::{Revalidation, SelectableField, Strategy};
use crate::validate::{format, ratchet};

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("services/specs"),
    selectable_fields: &[SelectableField::new("spec.clusterIP"), SelectableField::new("spec.type")],
    create_on_update: true,
    returns_deleted: true,
    defaults: &[("Service", defaults::default_service), ("ServicePort", defaults::default_port)],
    prepare_update: update::prepare,
    name_rule: |name| match features::enabled(Gate::RelaxedServiceNameValidation) {
        true => format::dns_label(name),
        false => format::dns_1035_label(name),
    },
    validate: |service, errors| validate::service(service, &Value::Null, errors),
    revalidation: Revalidation::ContentOrAnnotations,
    ratchets: false,
    validate_update: |service, old, errors| {
        update::validate(service, old, errors);
        ratchet::check(service, old, errors, |service, errors| validate::service(service, old, errors));
    },
    validate_status_update: |service, old, errors| {
        ratchet::check(service, old, errors, |service, errors| validate::status(service, old, errors));
    },
    warn_write: warnings::warn,
    warn_status: warnings::warn_status,
    table: table::TABLE,
    ..Strategy::new("v1", "Service")
};
