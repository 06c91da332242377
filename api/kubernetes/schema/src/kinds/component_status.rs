//! ComponentStatus: the health of a component of the control plane. It is computed, and never stored.

use crate::strategy::Strategy;
use crate::table::row::text_at;
use crate::table::{Cells, Column, Row, Table};

pub(crate) const STRATEGY: Strategy =
    Strategy { deprecated: Some(""), table: Table::new(COLUMNS, cells), ..Strategy::new("v1", "ComponentStatus") };

const COLUMNS: &[Column] =
    &[Column::NAME, Column::string("Status"), Column::string("Message"), Column::string("Error")];

fn cells(row: &Row<'_>) -> Cells {
    let condition = row.list("/conditions").iter().find(|condition| condition["type"] == "Healthy");
    let text = |pointer| condition.map_or("", |condition| text_at(condition, pointer));
    let status = condition.map_or("Unknown", |_| if text("/status") == "True" { "Healthy" } else { "Unhealthy" });
    vec![row.name(), status.into(), text("/message").into(), text("/error").into()]
}
