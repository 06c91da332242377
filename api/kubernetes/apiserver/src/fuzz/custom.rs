//! Schemas, formats and columns of custom resources.

use std::time::SystemTime;

use kelson_kinds::custom::{Columns, CustomType};
use kelson_kinds::validate::Errors;
use kelson_tree::{Value, json};

/// Checks three lines: a schema, an object, and a path of a column. An object that the scan of its text takes for
/// normal must not change when it is read.
pub fn custom_resource(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut lines = text.lines();
    let [schema, object, path] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let columns = Columns::parse(&[json!({"type": "string", "jsonPath": path}).into()]);
    let ty = CustomType::new(schema.to_string().into(), true, columns);
    let stored: Value = serde_json::from_str(object).unwrap_or_default();
    let mut read = stored.clone();
    ty.prune_stored(&mut read);
    ty.add_defaults(&mut read);
    assert!(!stored.is_object() || !ty.is_normal(stored.to_string().as_bytes()) || read == stored);
    ty.check(&read, Some(&stored), &mut Errors::default());
    ty.check(&read, None, &mut Errors::default());
    ty.columns.cells(&read.into(), SystemTime::now());
}
