//! ServiceAccount: an identity for the processes in pods.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value};

use crate::defaults::edit::items_mut;
use crate::strategy::Strategy;
use crate::table::view::{self, Meta, View};
use crate::table::{Cells, Column, Table};
use crate::validate::warnings::Warnings;

pub(crate) const STRATEGY: Strategy = Strategy {
    returns_deleted: true,
    prepare_create: only_secret_names,
    prepare_update: |account, _| only_secret_names(account),
    warn_create: |account, warnings| warn_update(account, &Value::Null, warnings),
    warn_update,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<ServiceAccountView<'_>>(text, now))
        .before(35, &WITH_SECRETS),
    ..Strategy::new("v1", "ServiceAccount")
};

/// The Secrets of a service account lie in its namespace, whatever their references say.
fn only_secret_names(account: &mut Map) {
    items_mut(account, "secrets").for_each(|reference| reference.retain(|name, _| name == "name"));
}

fn warn_update(account: &Value, old: &Value, warnings: &mut Warnings) {
    const KEY: &str = "kubernetes.io/enforce-mountable-secrets";
    let enforces = |account: &Value| account["metadata"]["annotations"].get(KEY).is_some();
    if enforces(account) && !enforces(old) {
        let advice = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets";
        warnings.push(format!("metadata.annotations[{KEY}]: {advice}"));
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::AGE];
const WITH_SECRETS: Table =
    Table::new(&[Column::NAME, Column::string("Secrets").with(|row| row.count("/secrets")), Column::AGE]);

#[json_view]
struct ServiceAccountView<'a> {
    metadata: Meta<'a>,
}

impl<'a> View<'a> for ServiceAccountView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        vec![(&self.metadata.name).into(), self.metadata.age(now).into()]
    }
}
