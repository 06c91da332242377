//! The tables of `kubectl get`.

use std::time::SystemTime;

use kelson_kinds::table;
pub use kelson_kinds::table::{Include, Table, columns, selector_text, write_row};
use serde_json::Value;

/// The cells of one object. Ages count from `now`. An object that does not fit its kind has empty cells.
pub fn row(group: &str, plural: &str, object: &Value, now: SystemTime) -> Vec<Value> {
    table::row(group, plural, &object.into(), now).iter().map(Value::from).collect()
}

/// Appends a row with these cells. `object` is valid JSON.
///
/// # Errors
/// Those of the serialization.
pub fn write_cells(
    cells: &[Value],
    object: &[u8],
    include: Include,
    out: &mut Vec<u8>,
) -> Result<(), serde_json::Error> {
    table::write_cells(&cells.iter().map(Into::into).collect::<Vec<_>>(), object, include, out)
}
