//! ComponentStatus: the health of a component of the control plane. It is computed, and never stored.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};

pub(crate) const STRATEGY: Strategy =
    Strategy { deprecated: Some(""), table: Table::new(COLUMNS), ..Strategy::new("v1", "ComponentStatus") };

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Status").with(status_cell),
    Column::string("Message").with(|row| health(row).map_or("", |health| text_at(health, "/message")).into()),
    Column::string("Error").with(|row| health(row).map_or("", |health| text_at(health, "/error")).into()),
];

fn health<'a>(row: &'a Row<'_>) -> Option<&'a Value> {
    row.list("/conditions").iter().find(|condition| condition["type"] == "Healthy")
}

fn status_cell(row: &Row<'_>) -> Value {
    health(row).map_or("Unknown", |health| if health["status"] == "True" { "Healthy" } else { "Unhealthy" }).into()
}
