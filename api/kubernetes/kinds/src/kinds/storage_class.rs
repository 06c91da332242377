//! StorageClass: parameters for volumes that are created on demand.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::check::{non_empty, problems, supported};
use crate::validate::meta::label_name;
use crate::validate::read::{list, text};
use crate::validate::storage::parameters;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, node_labels};

pub(crate) const STRATEGY: Strategy = Strategy {
    returns_deleted: true,
    validate,
    immutable: &["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"],
    warn_write: warn,
    table: Table::new(COLUMNS),
    ..Strategy::new("storage.k8s.io/v1", "StorageClass")
};

/// The rules of a StorageClass.
fn validate(object: &Value, errors: &mut Errors) {
    let root = Path::ROOT;
    match text(object, "provisioner").to_lowercase().as_str() {
        "" => errors.required(&root.field("provisioner"), ""),
        name => problems(format::qualified_name(name), name, &root.field("provisioner"), errors),
    }
    parameters(object, true, errors);
    if !text(object, "reclaimPolicy").is_empty() {
        supported(object, "reclaimPolicy", &["Delete", "Retain"], &root, errors);
    }
    supported(object, "volumeBindingMode", &["Immediate", "WaitForFirstConsumer"], &root, errors);
    // A topology without requirements counts as a repetition.
    let mut seen = HashSet::from([BTreeMap::new()]);
    for (term, path) in root.field("allowedTopologies").items(list(object, "allowedTopologies")) {
        let path = path.field("matchLabelExpressions");
        if !seen.insert(topology(list(term, "matchLabelExpressions"), &path, errors)) {
            errors.duplicate(&path, "");
        }
    }
}

/// Checks the requirements of one topology, and returns the values of each label.
fn topology<'a>(
    requirements: &'a [Value],
    path: &Path<'_>,
    errors: &mut Errors,
) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut labels = BTreeMap::new();
    for (requirement, path) in path.items(requirements) {
        let key = text(requirement, "key");
        non_empty(requirement, "values", "", &path, errors);
        let mut values = BTreeSet::new();
        for (at, value) in list(requirement, "values").iter().filter_map(Value::as_str).enumerate() {
            if !values.insert(value) {
                errors.duplicate(&path.field("values").index(at), value);
            }
        }
        label_name(key, &path.field("key"), errors);
        if labels.insert(key, values).is_some() {
            errors.duplicate(&path.field("key"), key);
        }
    }
    labels
}

fn warn(class: &Value, warnings: &mut Warnings) {
    for (term_at, term) in list(class, "allowedTopologies").iter().enumerate() {
        for (at, requirement) in list(term, "matchLabelExpressions").iter().enumerate() {
            if let Some(advice) = node_labels::deprecation(text(requirement, "key")) {
                warnings.push(format!("allowedTopologies[{term_at}].matchLabelExpressions[{at}].key: {advice}"));
            }
        }
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME.with(|row| row.default_name(&DEFAULT_ANNOTATIONS)),
    Column::string("Provisioner").with(|row| row.text("/provisioner")),
    Column::string("ReclaimPolicy").with(|row| row.or("/reclaimPolicy", "Delete")),
    Column::string("VolumeBindingMode").with(|row| row.or("/volumeBindingMode", "Immediate")),
    Column::string("AllowVolumeExpansion").with(|row| row.flag("/allowVolumeExpansion").into()),
    Column::AGE,
];

const DEFAULT_ANNOTATIONS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];
