//! CSIStorageCapacity: the storage that a driver can provide in one topology segment.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::check::{formatted, optional};
use crate::validate::meta::immutable;
use crate::validate::read::{child, map, text};
use crate::validate::selector::label_selector;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, internal, node_labels};

pub(crate) const STRATEGY: Strategy = Strategy {
    conditional_updates: true,
    validate,
    validate_update,
    warn_write: warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("storage.k8s.io/v1", "CSIStorageCapacity")
};

/// The rules of a CSIStorageCapacity.
fn validate(object: &Value, errors: &mut Errors) {
    optional(object, "nodeTopology", label_selector, &Path::ROOT, errors);
    formatted(object, "storageClassName", format::dns_subdomain, &Path::ROOT, errors);
    let size = text(object, "capacity");
    if size.starts_with('-') {
        errors.invalid(&Path::ROOT.field("capacity"), size, "must be greater than or equal to 0");
    }
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    internal::immutable(object, old, "nodeTopology", "meta/LabelSelector", &Path::ROOT, errors);
    immutable(object, old, "storageClassName", &Path::ROOT, errors);
}

fn warn(capacity: &Value, warnings: &mut Warnings) {
    let topology = child(capacity, "nodeTopology");
    let path = Path::ROOT.field("nodeTopology");
    node_labels::warn_term(topology, &path, warnings);
    for key in map(topology, "matchLabels").into_iter().flat_map(|labels| labels.keys()) {
        if let Some(advice) = node_labels::deprecation(key) {
            warnings.add(&path.field("matchLabels").field(key), advice);
        }
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("StorageClassName").with(|row| row.text("/storageClassName")),
    Column::string("Capacity").with(|row| row.or("/capacity", "<unset>")),
];
