//! Lease: a lock or heartbeat that its holder renews.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value};

use crate::defaults::edit::drop_unused_in_spec;
use crate::features::{self, Gate};
use crate::strategy::Strategy;
use crate::table::view::{self, Meta, Text, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::{at_least, problems};
use crate::validate::read::text;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    conditional_updates: true,
    allows_any_finalizer: true,
    prepare_create: |object| drop_election_fields(object, &Value::Null),
    prepare_update: drop_election_fields,
    validate_spec,
    table: Table::borrowed(COLUMNS, |json, now| view::read::<LeaseView<'_>>(json, now)),
    ..Strategy::new("coordination.k8s.io/v1", "Lease")
};

/// The strategy of coordinated leader election that the API server implements.
pub(super) const OLDEST_EMULATION_VERSION: &str = "OldestEmulationVersion";

fn drop_election_fields(lease: &mut Map, old: &Value) {
    if !features::enabled(Gate::CoordinatedLeaderElection) {
        drop_unused_in_spec(lease, old, &["preferredHolder", "strategy"]);
    }
}

/// Strategies of other controllers have a domain.
pub(super) fn election_strategy(strategy: &str, path: &Path<'_>, errors: &mut Errors) {
    // kube-apiserver names the field twice.
    let path = path.field("strategy");
    if strategy.contains('/') {
        problems(format::qualified_name(strategy), strategy, &path, errors);
    } else if strategy != OLDEST_EMULATION_VERSION {
        errors.not_supported(&path, strategy, &[OLDEST_EMULATION_VERSION]);
    }
}

/// The rules of a Lease.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    at_least(spec, "leaseDurationSeconds", 1, "must be greater than 0", path, errors);
    at_least(spec, "leaseTransitions", 0, "must be greater than or equal to 0", path, errors);
    if let Some(strategy) = spec["strategy"].as_str() {
        election_strategy(strategy, &path.field("strategy"), errors);
    }
    if !text(spec, "preferredHolder").is_empty() && text(spec, "strategy").is_empty() {
        errors.forbidden(&path.field("preferredHolder"), "may only be specified if `strategy` is defined");
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Holder"), Column::AGE];

#[json_view]
struct LeaseView<'a> {
    metadata: Meta<'a>,
    spec: LeaseSpec<'a>,
}

impl<'a> View<'a> for LeaseView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let holder = self.spec.holder_identity.as_deref().unwrap_or_default();
        vec![(&self.metadata.name).into(), holder.into(), self.metadata.age(now).into()]
    }
}

#[json_view]
struct LeaseSpec<'a> {
    holder_identity: Option<Text<'a>>,
}
