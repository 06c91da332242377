//! Tables of objects: the columns of `kubectl get`, kept up to date by a watch, filtered, sorted and cut into pages.

mod cache;
mod row;
mod select;
mod snapshot;

pub use cache::{Table, Tables};
pub use row::{Cell, Column, Row, TableResponse};
pub use select::{Filter, Order, Selection, column_id, contains, select};
pub use snapshot::{Snapshot, TableError};
