//! RuntimeClass: a container runtime that pods can select.

use std::collections::HashSet;

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::read::{child, list, map};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, check, format, node_labels, resources, scheduling};

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    conditional_updates: true,
    allows_any_finalizer: true,
    validate,
    immutable: &["handler"],
    warn_write: warn,
    table: Table::new(&[Column::NAME, Column::string("Handler").with(|row| row.text("/handler")), Column::AGE]),
    ..Strategy::new("node.k8s.io/v1", "RuntimeClass")
};

/// The rules of a RuntimeClass.
fn validate(object: &Value, errors: &mut Errors) {
    check::named(object, "handler", format::dns_label, &Path::ROOT, errors);
    resources::overhead(&object["overhead"]["podFixed"], &Path::ROOT.field("overhead"), errors);
    let placement = child(object, "scheduling");
    let path = Path::ROOT.field("scheduling");
    scheduling::node_selector(placement, &path, errors);
    let tolerations = list(placement, "tolerations");
    let path = path.field("tolerations");
    scheduling::tolerations(tolerations, &path, errors);
    let mut seen = HashSet::new();
    for (at, toleration) in tolerations.iter().enumerate() {
        if !seen.insert(scheduling::toleration_key(toleration)) {
            errors.duplicate_internal(&path.index(at), toleration, "core/Toleration");
        }
    }
}

fn warn(class: &Value, warnings: &mut Warnings) {
    let labels = map(child(class, "scheduling"), "nodeSelector").into_iter().flatten();
    for advice in labels.filter_map(|(key, _)| node_labels::deprecation(key)) {
        warnings.push(format!("scheduling.nodeSelector: {advice}"));
    }
}
