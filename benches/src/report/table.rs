//! The style of the tables of all benchmarks.

use comfy_table::{CellAlignment, Row, Table, TableComponent, presets};

/// An empty table. Its first `labels` columns have text, and the others figures.
pub fn ruled(header: impl Into<Row>, labels: usize) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::UTF8_HORIZONTAL_ONLY).set_header(header);
    table.column_iter_mut().skip(labels).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    table
}

/// An empty table with one column of text, and without lines between its rows.
pub fn compact(header: impl Into<Row>) -> Table {
    let mut table = ruled(header, 1);
    table.remove_style(TableComponent::HorizontalLines).remove_style(TableComponent::MiddleIntersections);
    table
}
