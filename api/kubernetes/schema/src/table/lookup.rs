//! The table of a resource by its group and plural name.

use std::sync::LazyLock;
use std::time::SystemTime;

use rustc_hash::FxHashMap;
use serde_json::Value;

use super::column::Column;
use super::layout::{Include, Table};
use crate::resources;

/// Tables with their `columnDefinitions`, by plural name.
type GroupTables = FxHashMap<&'static str, (Table, Value)>;

/// The tables of each group; of a resource with several versions, that of the preferred one.
static TABLES: LazyLock<FxHashMap<&str, GroupTables>> = LazyLock::new(|| {
    let mut tables = FxHashMap::<_, GroupTables>::default();
    for resource in resources::builtin() {
        let table = resource.strategy.table;
        tables
            .entry(resource.ty.group())
            .or_default()
            .entry(resource.plural)
            .or_insert_with(|| (table, table.definitions()));
    }
    tables.entry("autoscaling").or_default().insert("scales", (SCALE, SCALE.definitions()));
    tables
});

/// The table of the subresource `scale`, as the resource `scales` of the group `autoscaling`.
const SCALE: Table = Table::new(&[
    Column::string("Name").with(|row| row.name()),
    Column::integer("Desired").with(|row| row.number("/spec/replicas")),
    Column::integer("Available").with(|row| row.number("/status/replicas")),
    Column::AGE,
]);

static PLAIN: LazyLock<(Table, Value)> = LazyLock::new(|| (Table::PLAIN, Table::PLAIN.definitions()));

fn find(group: &str, plural: &str) -> &'static (Table, Value) {
    TABLES.get(group).and_then(|tables| tables.get(plural)).unwrap_or(&PLAIN)
}

/// `columnDefinitions` of a resource's table.
pub fn columns(group: &str, plural: &str) -> &'static Value {
    &find(group, plural).1
}

/// The cells of one object. Ages count from `now`. An object that does not fit its kind has empty cells.
pub fn row(group: &str, plural: &str, object: &Value, now: SystemTime) -> Vec<Value> {
    find(group, plural).0.cells(object, now)
}

/// Appends one row of a table (`{"cells":[…],"object":{…}}`) made from an object's stored JSON.
///
/// # Errors
/// If the bytes are no JSON object. An object that does not fit its kind gives empty cells.
pub fn write_row(
    group: &str,
    plural: &str,
    object: &[u8],
    now: SystemTime,
    include: Include,
    out: &mut Vec<u8>,
) -> Result<(), serde_json::Error> {
    find(group, plural).0.write_row(object, now, include, out)
}
