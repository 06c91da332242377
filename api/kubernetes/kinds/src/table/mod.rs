//! Tables: what `kubectl get` shows, made on the server.
//!
//! Column names, priorities and cells are those of kube-apiserver, and are in the file of each kind in `kinds/`. Kinds
//! with long lists make a row from a small view that borrows from the stored text; the others read the parsed object.

mod column;
pub(crate) mod duration;
mod layout;
mod lookup;
pub(crate) mod network;
pub(crate) mod row;
pub(crate) mod view;
pub(crate) mod workload;

pub(crate) use column::Column;
pub use layout::{Include, Table, write_cells};
pub use lookup::{columns, row, write_row};
pub(crate) use row::Row;
pub use row::selector_text;
pub(crate) use view::Cells;

#[cfg(test)]
mod tests;
