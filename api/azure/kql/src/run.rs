//! Runs a query: statements in order, tables as streams of rows.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::rc::Rc;

use crate::ast::{Expr, LetValue, Origin, Query, Statement};
use crate::budget::{Budget, Limits};
use crate::datetime::Ticks;
use crate::error::{Place, Result};
use crate::parser::parse;
use crate::plan::{QueryPlan, RowFeed, Table, empty_plan, table_plan, union};
use crate::scope::NO_COLUMNS;
use crate::source::{Column, OnRow, Source, TimeRange, time_column};
use crate::stages::{finish, push};
use crate::value::{Row, Type, Value, row_size};

/// Most rows that `range` makes.
const MAX_RANGE: usize = 1 << 20;

/// What a query depends on besides its text and the tables.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The time that `now()` gives.
    pub now: Ticks,
    /// Rows outside of it are not seen.
    pub range: TimeRange,
    pub limits: Limits,
}

/// The rows that a query gives.
#[derive(Debug, Default)]
pub struct Answer {
    pub columns: Vec<Column>,
    pub rows: Vec<Vec<Value>>,
    /// Kind of chart that the query asks for.
    pub chart: Option<String>,
}

/// What a `let` name stands for.
#[derive(Clone)]
pub enum Binding {
    Scalar(Value, Type),
    Table(Rc<Table>),
}

/// State of one query, from its first statement to its last row.
pub struct QueryRun<'a> {
    pub source: &'a dyn Source,
    pub budget: Budget,
    pub now: Ticks,
    pub range: TimeRange,
    pub chart: RefCell<Option<String>>,
    bindings: RefCell<HashMap<String, Binding>>,
}

/// Answers a query. Of several queries in a text, the last one counts.
///
/// # Errors
/// A mistake in the query with its place, a limit that is reached, or what keeps the source from being read.
pub fn run(source: &dyn Source, text: &str, options: &Options) -> Result<Answer> {
    let run = QueryRun {
        source,
        budget: Budget::new(options.limits),
        now: options.now,
        range: options.range,
        chart: RefCell::default(),
        bindings: RefCell::default(),
    };
    let mut answer = None;
    for statement in &parse(text)? {
        match statement {
            Statement::Let { name, value } => {
                let binding = run.evaluate(value)?;
                run.bindings.borrow_mut().insert(name.clone(), binding);
            }
            Statement::Query(query) => answer = Some(run.table(query)?),
        }
    }
    // A binding may share the table of the answer.
    drop(run.bindings);
    let table = answer.and_then(Rc::into_inner).unwrap_or(Table { columns: Vec::new(), rows: Vec::new() });
    Ok(Answer { columns: table.columns, rows: table.rows, chart: run.chart.take() })
}

impl<'a> QueryRun<'a> {
    pub fn binding(&self, name: &str) -> Option<Binding> {
        self.bindings.borrow().get(name).cloned()
    }

    pub fn binding_table(&self, name: &str) -> Option<Rc<Table>> {
        if let Some(Binding::Table(table)) = self.binding(name) { Some(table) } else { None }
    }

    fn evaluate(&self, value: &LetValue) -> Result<Binding> {
        let query = match value {
            LetValue::Query(query) => return self.table(query).map(Binding::Table),
            LetValue::Scalar(Expr::Name(name, place)) if self.binding(name).is_none() => {
                Query { origin: Origin::Name(name.clone(), *place), operators: Vec::new() }
            }
            LetValue::Scalar(Expr::Name(name, _)) => {
                let binding = self.binding(name);
                return Ok(binding.unwrap_or(Binding::Scalar(Value::Null, Type::Dynamic)));
            }
            LetValue::Scalar(expr) => {
                let typed = self.compile(expr, &NO_COLUMNS)?;
                return Ok(Binding::Scalar(typed.expr.of(&Row::new()), typed.kind));
            }
        };
        self.table(&query).map(Binding::Table)
    }

    /// All rows of a query.
    pub fn table(&self, query: &Query) -> Result<Rc<Table>> {
        let plan = self.plan(query)?;
        // A rename changes the columns without a stage.
        if let RowFeed::Table(table) = &plan.feed
            && plan.stages.is_empty()
            && plan.columns == table.columns
        {
            return Ok(table.clone());
        }
        let columns = plan.columns.clone();
        let mut rows = Vec::new();
        self.execute(plan, TimeRange::ALL, &mut |row| {
            self.budget.keep(row_size(&row))?;
            rows.push(row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Rc::new(Table { columns, rows }))
    }

    /// Resolves all names of a query without reading its rows.
    pub fn plan<'r>(&'r self, query: &Query) -> Result<QueryPlan<'r>> {
        let mut plan = self.origin(&query.origin)?;
        for (operator, place) in &query.operators {
            self.operator(operator, *place, &mut plan)?;
        }
        Ok(plan)
    }

    fn origin<'r>(&'r self, origin: &Origin) -> Result<QueryPlan<'r>> {
        match origin {
            Origin::Name(name, place) => self.named(name, *place),
            Origin::Nested(query) => self.plan(query),
            Origin::Union(queries) => {
                let plans = queries.iter().map(|query| self.plan(query)).collect::<Result<_, _>>()?;
                Ok(union(plans))
            }
            Origin::Print(items) => {
                let items = self.items(items, &NO_COLUMNS)?;
                let row = items.iter().map(|(_, value)| value.of(&Row::new())).collect();
                Ok(table_plan(items.into_iter().map(|(column, _)| column).collect(), vec![row]))
            }
            Origin::DataTable { columns, values } => {
                let columns: Vec<Column> =
                    columns.iter().map(|(name, kind)| Column { name: name.clone(), kind: *kind }).collect();
                let rows = values.chunks(columns.len().max(1)).map(<[Value]>::to_vec).collect();
                Ok(table_plan(columns, rows))
            }
            Origin::Range { name, from, to, step } => {
                let value =
                    |expr| self.compile(expr, &NO_COLUMNS).map(|typed| (typed.expr.of(&Row::new()), typed.kind));
                let (from, kind) = value(from)?;
                let (to, _) = value(to)?;
                let (step, _) = value(step)?;
                let next = |at: &Value| Some(crate::eval::arithmetic(crate::ast::Binary::Add, at, &step));
                let is_growing = next(&from).is_some_and(|next| next.compare(&from).is_gt());
                let values =
                    std::iter::successors(Some(from), next).take_while(|at| is_growing && at.compare(&to).is_le());
                let mut rows = Vec::new();
                for value in values.take(MAX_RANGE) {
                    let row = vec![value];
                    self.budget.keep(row_size(&row))?;
                    rows.push(row);
                }
                Ok(table_plan(vec![Column { name: name.clone(), kind }], rows))
            }
        }
    }

    fn named<'r>(&'r self, name: &str, place: Place) -> Result<QueryPlan<'r>> {
        match self.binding(name) {
            Some(Binding::Table(table)) => {
                let columns = table.columns.clone();
                return Ok(empty_plan(RowFeed::Table(table), columns));
            }
            Some(Binding::Scalar(..)) => return Err(place.error(format!("{name} is a single value, not a table"))),
            None => {}
        }
        let Some(columns) = self.source.columns(name) else {
            let tables = self.source.tables();
            let near = kelson_common::text::closest(name, tables.iter().copied());
            let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
            return Err(place.error(format!("there is no table {name}{near} There are {}", tables.join(", "))));
        };
        let plan = empty_plan(RowFeed::Source(name.into()), columns);
        Ok(QueryPlan { table: name.into(), range: self.range, is_plain: true, ..plan })
    }

    /// Hands over the rows of a plan, of which those outside of `range` are not needed.
    pub fn execute(&self, plan: QueryPlan, range: TimeRange, out: OnRow) -> Result<()> {
        let QueryPlan { feed, mut stages, range: own, .. } = plan;
        let range = range.and(own);
        match feed {
            RowFeed::Source(name) => {
                let time = self.source.columns(&name).and_then(|columns| time_column(&columns));
                self.source.scan(&name, range, &mut |row| {
                    self.budget.row()?;
                    match time.map(|at| &row[at]) {
                        Some(Value::Time(at)) if *at < range.from || *at >= range.to => Ok(ControlFlow::Continue(())),
                        _ => push(&mut stages, row, out),
                    }
                })?;
            }
            RowFeed::Table(table) => {
                for row in &table.rows {
                    self.budget.row()?;
                    if push(&mut stages, row.clone(), out)?.is_break() {
                        break;
                    }
                }
            }
            RowFeed::Union(plans, empty) => {
                for (plan, places) in plans {
                    // A time range behind the union holds for members whose rows come as they are in the source.
                    let range = if plan.is_plain { range } else { TimeRange::ALL };
                    let mut is_over = false;
                    self.execute(plan, range, &mut |row| {
                        let mut common = empty.clone();
                        for (value, place) in row.into_iter().zip(&places) {
                            common[*place] = value;
                        }
                        let flow = push(&mut stages, common, out)?;
                        is_over = flow.is_break();
                        Ok(flow)
                    })?;
                    if is_over {
                        break;
                    }
                }
            }
        }
        finish(&mut stages, out)
    }
}
