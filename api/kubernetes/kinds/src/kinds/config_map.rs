//! ConfigMap: configuration that pods read as variables or files.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::Value;
use kelson_wire::kube::meta::null_default;

use crate::strategy::Strategy;
use crate::table::view::{self, Keys, Meta, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::problems;
use crate::validate::config_data::{DATA_MAX, decoded_length, keeps_data};
use crate::validate::read::{child, map};
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    validate,
    validate_update: keeps_data,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<ConfigMapView<'_>>(text, now)),
    ..Strategy::new("v1", "ConfigMap")
};

/// The rules of a ConfigMap.
fn validate(object: &Value, errors: &mut Errors) {
    let root = Path::ROOT;
    let binary = child(object, "binaryData");
    let mut size = 0;
    for (key, value) in map(object, "data").into_iter().flatten() {
        let path = root.field("data");
        problems(format::config_key(key), key, &path.entry(key), errors);
        if binary.get(key).is_some() {
            errors.invalid(&path.entry(key), key.as_str(), "duplicate of key present in binaryData");
        }
        size += value.as_str().map_or(0, str::len);
    }
    for (key, value) in map(object, "binaryData").into_iter().flatten() {
        problems(format::config_key(key), key, &root.field("binaryData").entry(key), errors);
        size += decoded_length(value.as_str().unwrap_or_default());
    }
    if size > DATA_MAX {
        errors.too_long(&root, DATA_MAX);
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Data"), Column::AGE];

#[json_view]
struct ConfigMapView<'a> {
    metadata: Meta<'a>,
    #[serde(deserialize_with = "null_default")]
    data: Keys<'a>,
    #[serde(deserialize_with = "null_default")]
    binary_data: Keys<'a>,
}

impl<'a> View<'a> for ConfigMapView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let keys = self.data.len() + self.binary_data.len();
        vec![(&self.metadata.name).into(), keys.into(), self.metadata.age(now).into()]
    }
}
