//! The columns and aggregates that an expression can refer to.

use std::cell::RefCell;

use crate::aggregate::Aggregate;
use crate::source::Column;

/// The columns that an expression sees.
pub struct ColumnScope<'s> {
    pub columns: &'s [Column],
    /// The table that the columns come from, for hints about wrong names; empty behind operators that make new ones.
    pub table: &'s str,
    /// Whether `prev()` and `next()` have a meaning.
    pub is_ordered: bool,
    /// Set inside `summarize`: its aggregates, whose results the expression sees as columns.
    pub aggregates: Option<&'s RefCell<Vec<Aggregate>>>,
}

/// The scope of a `let` value: no columns.
pub const NO_COLUMNS: ColumnScope<'static> =
    ColumnScope { columns: &[], table: "", is_ordered: false, aggregates: None };
