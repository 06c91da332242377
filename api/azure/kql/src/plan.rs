//! Query plans: the origin of the rows, and the stages that they pass.

use std::rc::Rc;

use crate::source::{Column, TimeRange};
use crate::stages::Stage;
use crate::value::{Row, common_type};

/// A table in memory.
pub struct Table {
    pub columns: Vec<Column>,
    pub rows: Vec<Row>,
}

/// Rows to come: an origin and the stages behind it.
pub struct QueryPlan<'r> {
    pub feed: RowFeed<'r>,
    pub stages: Vec<Box<dyn Stage + 'r>>,
    /// What the plans inside of unions and joins add to the depth.
    pub nested_depth: usize,
    pub columns: Vec<Column>,
    /// The source's table that the columns are from; empty if they are made by the query.
    pub table: String,
    pub range: TimeRange,
    /// Whether the rows are in an order that `prev()` and `next()` follow.
    pub is_ordered: bool,
    /// Whether the rows are those of the source, or some of them: a time range then limits what is read.
    pub is_plain: bool,
}

impl QueryPlan<'_> {
    /// Upper bound of the stages and unions that are on the stack at once while the plan runs.
    pub fn depth(&self) -> usize {
        self.nested_depth + self.stages.len()
    }

    /// Replaces the column of this name, or adds it. Returns its position.
    pub fn set_column(&mut self, column: Column) -> usize {
        if let Some(at) = self.columns.iter().position(|known| known.name == column.name) {
            self.columns[at] = column;
            return at;
        }
        self.columns.push(column);
        self.columns.len() - 1
    }

    /// Marks that the rows are new ones, not those of a table.
    pub fn begin_anew(&mut self) {
        self.table.clear();
        (self.is_ordered, self.is_plain) = (false, false);
    }
}

/// Origin of the rows of a plan.
pub enum RowFeed<'r> {
    Source(String),
    Table(Rc<Table>),
    /// Tables with the place of each of their columns in the common row, and an empty common row.
    Union(Vec<(QueryPlan<'r>, Vec<usize>)>, Row),
}

/// A table that the query itself makes.
pub fn table_plan<'r>(columns: Vec<Column>, rows: Vec<Row>) -> QueryPlan<'r> {
    empty_plan(RowFeed::Table(Rc::new(Table { columns: columns.clone(), rows })), columns)
}

/// A plan without operators.
pub fn empty_plan(feed: RowFeed<'_>, columns: Vec<Column>) -> QueryPlan<'_> {
    let table = String::new();
    QueryPlan {
        feed,
        stages: Vec::new(),
        nested_depth: 0,
        columns,
        table,
        range: TimeRange::ALL,
        is_ordered: false,
        is_plain: false,
    }
}

/// One table with the columns of all. Columns of the same name become one; missing ones are null.
pub fn union(plans: Vec<QueryPlan<'_>>) -> QueryPlan<'_> {
    let nested_depth = 1 + plans.iter().map(QueryPlan::depth).max().unwrap_or(0);
    let mut columns: Vec<Column> = Vec::new();
    let mut members = Vec::new();
    for plan in plans {
        let mut places = Vec::new();
        for column in &plan.columns {
            let known = columns.iter().position(|known| known.name == column.name);
            places.push(known.unwrap_or(columns.len()));
            match known {
                Some(at) => columns[at].kind = common_type(columns[at].kind, column.kind),
                None => columns.push(column.clone()),
            }
        }
        members.push((plan, places));
    }
    let empty = columns.iter().map(|column| column.kind.empty()).collect();
    QueryPlan { nested_depth, is_plain: true, ..empty_plan(RowFeed::Union(members, empty), columns) }
}
