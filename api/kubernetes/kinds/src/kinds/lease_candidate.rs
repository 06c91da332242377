//! LeaseCandidate: a process that wants a Lease in a coordinated leader election.

use kelson_cel::Semver;
use kelson_tree::Value;

use super::lease::{OLDEST_EMULATION_VERSION, election_strategy};
use crate::features::Gate;
use crate::strategy::{Beta, SelectableField, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::present;
use crate::validate::read::text;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    beta: Some(Beta::new(33, 36).gated(Gate::CoordinatedLeaderElection)),
    selectable_fields: &[SelectableField::new("spec.leaseName")],
    create_on_update: true,
    conditional_updates: true,
    name_rule: format::config_key,
    allows_any_finalizer: true,
    validate_spec,
    immutable: &["spec.leaseName"],
    table: Table::new(COLUMNS),
    ..Strategy::new("coordination.k8s.io/v1beta1", "LeaseCandidate")
};

fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    present(spec, "leaseName", path, errors);
    // An absent or malformed version counts as 0.0.0.
    let zero = Semver::parse("0.0.0").ok();
    let [emulated, binary] = ["emulationVersion", "binaryVersion"].map(|name| {
        let version = Semver::parse(text(spec, name)).ok();
        if version.is_none() && !text(spec, name).is_empty() {
            errors.invalid(&path.field(name), text(spec, name), "must be a valid semantic version");
        }
        version.or_else(|| zero.clone())
    });
    present(spec, "binaryVersion", path, errors);
    if binary < emulated && !text(spec, "binaryVersion").is_empty() && !text(spec, "emulationVersion").is_empty() {
        let detail = "must be greater than or equal to `emulationVersion`";
        errors.invalid(&path.field("binaryVersion"), text(spec, "binaryVersion"), detail);
    }
    match text(spec, "strategy") {
        "" => errors.required(&path.field("strategy"), ""),
        OLDEST_EMULATION_VERSION if emulated == zero => {
            let detail = "must be specified when `strategy` is 'OldestEmulationVersion'";
            errors.required(&path.field("emulationVersion"), detail);
        }
        strategy => election_strategy(strategy, &path.field("strategy"), errors),
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("LeaseName").with(|row| row.text("/spec/leaseName")),
    Column::string("BinaryVersion").with(|row| row.text("/spec/binaryVersion")),
    Column::string("EmulationVersion").with(|row| row.text("/spec/emulationVersion")),
    Column::AGE,
];
