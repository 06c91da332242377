//! The table of a kind, and the JSON text of its rows.

use std::time::SystemTime;

use kelson_tree::{Map, Value, json};

use super::column::Column;
use super::row::Row;
use super::view::{self, Cells, Completion, PlainView, ViewedRow};
use crate::json_scan;

/// What of the object comes along with each row (`includeObject`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Include {
    /// Nothing.
    None,
    /// Its metadata, as a `PartialObjectMetadata`.
    #[default]
    Metadata,
    /// All of it.
    Object,
}

/// Makes a row from the text of an object; `None` if the object does not fit its kind.
type ReadView = fn(&[u8], SystemTime) -> Option<ViewedRow>;

/// The columns of a kind, and how their cells are made.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    columns: &'static [Column],
    /// Without a view, each column reads its cell from the parsed object.
    view: Option<ReadView>,
    /// Brings an object into the version that the cells read.
    convert: Option<fn(&mut Map)>,
    /// The minor version that changed the columns, and the table before it.
    pub(super) earlier: Option<(u32, &'static Table)>,
}

impl Table {
    /// The table of a kind that has no columns of its own.
    pub(crate) const PLAIN: Table = Table::borrowed(&[Column::NAME, Column::date("Created At")], |text, now| {
        view::read::<PlainView<'_>>(text, now)
    });

    /// A table whose columns read their cells from the parsed object: see [`Column::with`].
    pub(crate) const fn new(columns: &'static [Column]) -> Table {
        Table { columns, view: None, convert: None, earlier: None }
    }

    /// A table whose cells come from a view that borrows from the object's text: for kinds with long lists.
    pub(crate) const fn borrowed(columns: &'static [Column], read: ReadView) -> Table {
        Table { columns, view: Some(read), convert: None, earlier: None }
    }

    /// The same table for another version of the kind, whose objects `convert` brings into this one.
    pub(crate) const fn after(self, convert: fn(&mut Map)) -> Table {
        Table { convert: Some(convert), ..self }
    }

    /// The same table, with another one for the versions before 1.`minor`.
    pub(crate) const fn before(self, minor: u32, earlier: &'static Table) -> Table {
        Table { earlier: Some((minor, earlier)), ..self }
    }

    /// The earlier table, if the current version has it.
    pub(super) fn replacement(&self) -> Option<&'static Table> {
        self.earlier.filter(|(minor, _)| !crate::versions::since(*minor)).map(|(_, table)| table)
    }

    /// Whether the cells come from a view.
    #[cfg(test)]
    pub(super) fn has_view(&self) -> bool {
        self.view.is_some()
    }

    /// `columnDefinitions` of the table.
    pub(super) fn definitions(&self) -> Value {
        self.columns.iter().map(Column::definition).collect()
    }

    /// The cells of one object. An object that does not fit its kind has only its name.
    pub(super) fn cells(&self, object: &Value, now: SystemTime) -> Cells {
        if let Some(table) = self.replacement() {
            return table.cells(object, now);
        }
        if let (Some(convert), Value::Object(served)) = (self.convert, object) {
            let mut converted = served.clone();
            convert(&mut converted);
            return Table { convert: None, ..*self }.cells(&Value::Object(converted), now);
        }
        let row = Row { object, now };
        match self.view {
            None => self.columns.iter().map(|column| (column.cell)(&row)).collect(),
            Some(read) => match read(object.to_string().as_bytes(), now) {
                Some(viewed) => viewed.cells,
                None => self.columns.iter().map(|column| if column.is_name { row.name() } else { "".into() }).collect(),
            },
        }
    }

    /// Appends one row (`{"cells":[…],"object":{…}}`) made from an object's stored JSON. Ages count from `now`.
    ///
    /// # Errors
    /// If the bytes are no JSON object. An object that does not fit its kind gives empty cells.
    pub fn write_row(
        &self,
        object: &[u8],
        now: SystemTime,
        include: Include,
        out: &mut Vec<u8>,
    ) -> Result<(), serde_json::Error> {
        if let Some(read) = self.view
            && self.convert.is_none()
            && self.replacement().is_none()
            && let Some(viewed) = read(object, now)
        {
            return write_parts(&viewed.cells, viewed.completion, object, include, out);
        }
        let value = Value::Object(serde_json::from_slice(object)?);
        write_cells(&self.cells(&value, now), object, include, out)
    }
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
    write_parts(cells, None, object, include, out)
}

fn write_parts(
    cells: &[Value],
    completion: Option<Completion>,
    object: &[u8],
    include: Include,
    out: &mut Vec<u8>,
) -> Result<(), serde_json::Error> {
    out.extend_from_slice(b"{\"cells\":");
    serde_json::to_writer(&mut *out, cells)?;
    if let Some(Completion { reason, message }) = completion {
        out.extend_from_slice(b",\"conditions\":");
        let conditions = json!([{"type": "Completed", "status": "True", "reason": reason, "message": message}]);
        serde_json::to_writer(&mut *out, &conditions)?;
    }
    if include == Include::Metadata {
        out.extend_from_slice(
            b",\"object\":{\"kind\":\"PartialObjectMetadata\",\"apiVersion\":\"meta.k8s.io/v1\",\"metadata\":",
        );
        out.extend_from_slice(json_scan::member(object, 0, "metadata").map_or(b"{}", |found| &object[found]));
        out.push(b'}');
    }
    if include == Include::Object {
        out.extend_from_slice(b",\"object\":");
        out.extend_from_slice(object);
    }
    out.push(b'}');
    Ok(())
}
