//! Schemas, formats and columns of custom resources.

use std::time::SystemTime;

use kelson_schema::custom::{Columns, CustomType};
use kelson_schema::validate::Errors;
use serde_json::{Value, json};

/// Checks three lines: a schema, an object, and a path of a column. An object that the scan of its text takes for
/// normal must not change when it is read.
pub fn custom_resource(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut lines = text.lines();
    let [schema, object, path] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let columns = Columns::parse(&[json!({"type": "string", "jsonPath": path})]);
    let ty = CustomType::new(schema.to_string().into(), true, columns);
    let stored: Value = serde_json::from_str(object).unwrap_or_default();
    let mut read = stored.clone();
    ty.prune(&mut read);
    ty.apply_defaults(&mut read);
    assert!(!stored.is_object() || !ty.is_normal(stored.to_string().as_bytes()) || read == stored);
    ty.validate(&read, Some(&stored), &mut Errors::default());
    ty.validate(&read, None, &mut Errors::default());
    ty.columns.cells(&read, SystemTime::now());
}
