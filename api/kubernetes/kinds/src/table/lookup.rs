//! The table of a resource by its group and plural name.

use std::sync::LazyLock;
use std::time::SystemTime;

use kelson_tree::Value;
use rustc_hash::FxHashMap;

use super::column::Column;
use super::layout::{Include, Table};
use crate::resources;

/// A table with its `columnDefinitions`, and those of its earlier form.
struct DescribedTable {
    table: Table,
    columns: serde_json::Value,
    earlier_columns: serde_json::Value,
}

fn describe(table: Table) -> DescribedTable {
    let earlier_columns = table.earlier.map_or(Value::Null, |(_, earlier)| earlier.definitions()).into();
    DescribedTable { table, columns: table.definitions().into(), earlier_columns }
}

/// Tables by plural name.
type GroupTables = FxHashMap<&'static str, DescribedTable>;

/// The tables of each group; of a resource with several versions, that of the preferred one.
static TABLES: LazyLock<FxHashMap<&str, GroupTables>> = LazyLock::new(|| {
    let mut tables = FxHashMap::<_, GroupTables>::default();
    for resource in resources::builtin() {
        let table = resource.strategy.table;
        tables.entry(resource.ty.group()).or_default().entry(resource.plural).or_insert_with(|| describe(table));
    }
    tables.entry("autoscaling").or_default().insert("scales", describe(SCALE));
    tables
});

/// The table of the subresource `scale`, as the resource `scales` of the group `autoscaling`.
const SCALE: Table = Table::new(&[
    Column::string("Name").with(|row| row.name()),
    Column::integer("Desired").with(|row| row.number("/spec/replicas")),
    Column::integer("Available").with(|row| row.number("/status/replicas")),
    Column::AGE,
]);

static PLAIN: LazyLock<DescribedTable> = LazyLock::new(|| describe(Table::PLAIN));

fn find(group: &str, plural: &str) -> &'static DescribedTable {
    TABLES.get(group).and_then(|tables| tables.get(plural)).unwrap_or(&PLAIN)
}

/// `columnDefinitions` of a resource's table.
pub fn columns(group: &str, plural: &str) -> &'static serde_json::Value {
    let found = find(group, plural);
    if found.table.replacement().is_some() { &found.earlier_columns } else { &found.columns }
}

/// The cells of one object. Ages count from `now`. An object that does not fit its kind has empty cells.
pub fn row(group: &str, plural: &str, object: &Value, now: SystemTime) -> Vec<Value> {
    find(group, plural).table.cells(object, now)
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
    find(group, plural).table.write_row(object, now, include, out)
}
