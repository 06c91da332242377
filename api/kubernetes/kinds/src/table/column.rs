//! The columns of tables.

use kelson_tree::{Value, json};

use super::row::Row;

/// A column: its heading, and the type of its cells in OpenAPI's terms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    heading: &'static str,
    cell_type: &'static str,
    /// Whether the cell has the name of the object, which kubectl may put a kind before.
    pub(super) is_name: bool,
    is_wide: bool,
    /// Reads the cell from a parsed object. The cells of a table with a view come from that view.
    pub(super) cell: fn(&Row<'_>) -> Value,
}

impl Column {
    /// The name of the object.
    pub(crate) const NAME: Column = Column::name("Name").with(|row| row.name());
    /// The time since the creation of the object.
    pub(crate) const AGE: Column = Column::string("Age").with(|row| row.since("/metadata/creationTimestamp"));

    /// A column of strings in the format `name`.
    pub(crate) const fn name(heading: &'static str) -> Column {
        Column { is_name: true, ..Column::string(heading) }
    }

    pub(crate) const fn string(heading: &'static str) -> Column {
        Column { heading, cell_type: "string", is_name: false, is_wide: false, cell: |_| Value::Null }
    }

    pub(crate) const fn integer(heading: &'static str) -> Column {
        Column { cell_type: "integer", ..Column::string(heading) }
    }

    pub(crate) const fn boolean(heading: &'static str) -> Column {
        Column { cell_type: "boolean", ..Column::string(heading) }
    }

    pub(crate) const fn date(heading: &'static str) -> Column {
        Column { cell_type: "date", ..Column::string(heading) }
    }

    /// The same column, with the function that reads its cell.
    pub(crate) const fn with(self, cell: fn(&Row<'_>) -> Value) -> Column {
        Column { cell, ..self }
    }

    /// The same column, shown only with `-o wide`.
    pub(crate) const fn wide(self) -> Column {
        Column { is_wide: true, ..self }
    }

    /// Its element of `columnDefinitions`.
    pub(super) fn definition(&self) -> Value {
        let format = if self.is_name { "name" } else { "" };
        let priority = i32::from(self.is_wide);
        json!({"name": self.heading, "type": self.cell_type, "format": format, "description": "", "priority": priority})
    }
}
