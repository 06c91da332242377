//! From the operators of a query to the stages that carry them out.

mod expand;
mod join;
mod parse;
mod series;

use std::cell::RefCell;
use std::collections::HashSet;

use crate::aggregate::Aggregate;
use crate::ast::{Binary, Expr, Item, Operator, Patterns, SortKey, name_of};
use crate::error::{Place, Result};
use crate::eval::Compiled;
use crate::plan::{QueryPlan, union};
use crate::run::QueryRun;
use crate::scope::ColumnScope;
use crate::source::{Column, TimeRange, time_column};
use crate::stages::{Count, Distinct, Filter, Groups, Order, OrderedProject, Project, Sort, Summarize, Take};
use crate::value::{Row, Type, Value};

/// A column and how to compute its values.
type ComputedColumn = (Column, Compiled);

/// Most operators behind one table, including those inside of unions and joins. Bounds the recursion.
const MAX_OPERATORS: usize = 256;

impl<'a> QueryRun<'a> {
    /// Puts an operator behind a plan.
    pub fn operator<'r>(&'r self, operator: &Operator, place: Place, plan: &mut QueryPlan<'r>) -> Result<()> {
        match operator {
            Operator::Where(condition) => self.filter(condition, plan)?,
            Operator::Extend(items) => self.extend(items, plan)?,
            Operator::Serialize(items) => {
                plan.is_ordered = true;
                self.extend(items, plan)?;
            }
            Operator::Project(items) => {
                let items = self.items(items, &ordered_scope(plan))?;
                self.project(items, plan);
            }
            Operator::ProjectAway(patterns) => {
                let away = self.chosen(patterns, plan)?;
                choose((0..plan.columns.len()).filter(|at| !away.contains(at)).collect(), plan);
            }
            Operator::ProjectKeep(patterns) => {
                let kept = self.chosen(patterns, plan)?;
                choose((0..plan.columns.len()).filter(|at| kept.contains(at)).collect(), plan);
            }
            Operator::ProjectReorder(patterns) => {
                let mut order = self.chosen(patterns, plan)?;
                order.extend((0..plan.columns.len()).filter(|at| !order.contains(at)).collect::<Vec<_>>());
                choose(order, plan);
            }
            Operator::ProjectRename(names) => {
                for (new, old, place) in names {
                    let at = self.column(old, *place, plan)?;
                    plan.columns[at].name.clone_from(new);
                }
            }
            Operator::Summarize { aggregates, by } => self.summarize(aggregates, by, plan)?,
            Operator::Sort(keys) => self.sort(keys, None, plan)?,
            Operator::Top(count, keys) => self.sort(keys, Some(self.number(count, place)?), plan)?,
            Operator::Take(count) => {
                plan.stages.push(Box::new(Take(self.number(count, place)?)));
                plan.is_plain = false;
            }
            Operator::Distinct(items) => {
                if !matches!(items.as_slice(), [Item { expr: Expr::Star(_), .. }]) {
                    let items = self.items(items, &scope(plan))?;
                    self.project(items, plan);
                }
                plan.stages.push(Box::new(Distinct { seen: HashSet::new(), budget: &self.budget }));
                (plan.is_ordered, plan.is_plain) = (false, false);
            }
            Operator::Count => {
                plan.columns = vec![Column { name: "Count".into(), kind: Type::Long }];
                plan.stages.push(Box::new(Count(0)));
                plan.begin_anew();
            }
            Operator::Render(chart) => *self.chart.borrow_mut() = Some(chart.clone()),
            Operator::Union(queries) => {
                let first = std::mem::replace(plan, union(Vec::new()));
                let others = queries.iter().map(|query| self.plan(query)).collect::<Result<Vec<_>, _>>()?;
                *plan = union(std::iter::once(first).chain(others).collect());
            }
            Operator::Join { kind, right, on } => self.join(*kind, right, on, plan)?,
            Operator::MvExpand { columns, index, limit } => {
                let limit = limit.as_ref().map(|limit| self.number(limit, place)).transpose()?;
                self.mv_expand(columns, index.as_deref(), limit, plan)?;
            }
            Operator::MakeSeries(series) => self.make_series(series, place, plan)?,
            Operator::Parse { expr, parts, keeps_all } => self.parse_columns(expr, parts, *keeps_all, plan)?,
            // The name would serve later references to the same rows; `let` does that, too.
            Operator::As => {}
        }
        if plan.depth() > MAX_OPERATORS {
            return Err(place.error(format!("more than {MAX_OPERATORS} operators")));
        }
        Ok(())
    }

    fn filter<'r>(&'r self, condition: &Expr, plan: &mut QueryPlan<'r>) -> Result<()> {
        let condition = self.compile(condition, &ordered_scope(plan))?.expr;
        if !condition.sees_neighbours() {
            if plan.is_plain {
                plan.range = plan.range.and(time_range(&condition, time_column(&plan.columns)));
            }
            plan.stages.push(Box::new(Filter(condition)));
            return Ok(());
        }
        // The condition becomes a column while all rows are there, and goes again.
        let width = plan.columns.len();
        let values = (0..width).map(Compiled::Column).chain([condition]).collect();
        plan.stages.push(Box::new(OrderedProject { values, rows: Vec::new(), budget: &self.budget }));
        plan.stages.push(Box::new(Filter(Compiled::Column(width))));
        plan.stages.push(Box::new(Project((0..width).map(Compiled::Column).collect())));
        Ok(())
    }

    /// A constant number of rows.
    fn number(&self, expr: &Expr, place: Place) -> Result<usize> {
        let typed = self.compile(expr, &crate::scope::NO_COLUMNS)?;
        let number = typed.as_constant().and_then(Value::to_long).and_then(|number| usize::try_from(number).ok());
        number.ok_or_else(|| place.error("a number of rows is needed here"))
    }

    /// The place of a column.
    fn column(&self, name: &str, place: Place, plan: &QueryPlan) -> Result<usize> {
        match self.compile(&Expr::Name(name.into(), place), &scope(plan))?.expr {
            Compiled::Column(at) => Ok(at),
            _ => Err(place.error(format!("{name} is not a column"))),
        }
    }

    /// Places of the columns that names and patterns choose.
    fn chosen(&self, patterns: &Patterns, plan: &QueryPlan) -> Result<Vec<usize>> {
        let mut chosen = Vec::new();
        for (pattern, place) in patterns {
            let fitting: Vec<usize> = if pattern.contains('*') {
                (0..plan.columns.len()).filter(|at| fits(pattern, &plan.columns[*at].name)).collect()
            } else {
                vec![self.column(pattern, *place, plan)?]
            };
            chosen.extend(fitting.into_iter().filter(|at| !chosen.contains(at)).collect::<Vec<_>>());
        }
        Ok(chosen)
    }

    /// Adds columns, or replaces those of the same name. Later items see earlier ones.
    fn extend<'r>(&'r self, items: &[Item], plan: &mut QueryPlan<'r>) -> Result<()> {
        for item in items {
            let (column, value) = self.items(std::slice::from_ref(item), &ordered_scope(plan))?.remove(0);
            let mut columns: Vec<(Column, Compiled)> =
                plan.columns.iter().cloned().enumerate().map(|(at, column)| (column, Compiled::Column(at))).collect();
            let known = columns.iter().position(|(known, _)| known.name == column.name);
            match known {
                Some(at) => columns[at] = (column, value),
                None => columns.push((column, value)),
            }
            let table = std::mem::take(&mut plan.table);
            self.project(columns, plan);
            plan.table = table;
        }
        Ok(())
    }

    fn project<'r>(&'r self, items: Vec<(Column, Compiled)>, plan: &mut QueryPlan<'r>) {
        let (columns, values): (Vec<Column>, Vec<Compiled>) = items.into_iter().unzip();
        plan.columns = unique(columns);
        plan.table.clear();
        plan.is_plain = false;
        plan.stages.push(if plan.is_ordered && values.iter().any(Compiled::sees_neighbours) {
            Box::new(OrderedProject { values, rows: Vec::new(), budget: &self.budget })
        } else {
            Box::new(Project(values))
        });
    }

    fn sort<'r>(&'r self, keys: &[SortKey], most: Option<usize>, plan: &mut QueryPlan<'r>) -> Result<()> {
        let mut orders = Vec::new();
        for key in keys {
            let typed = self.compile(&key.item.expr, &scope(plan))?;
            orders.push(Order { key: typed.expr, is_descending: key.is_descending, nulls_first: key.nulls_first });
        }
        plan.stages.push(Box::new(Sort { orders, most, rows: Vec::new(), budget: &self.budget }));
        (plan.is_ordered, plan.is_plain) = (true, false);
        Ok(())
    }

    fn summarize<'r>(&'r self, items: &[Item], by: &[Item], plan: &mut QueryPlan<'r>) -> Result<()> {
        let by = self.items(by, &scope(plan))?;
        let (aggregates, results) = self.results(items, &by, plan)?;
        let (mut columns, by): (Vec<Column>, Vec<Compiled>) = by.into_iter().unzip();
        let (more, results): (Vec<Column>, Vec<Compiled>) = results.into_iter().unzip();
        columns.extend(more);
        plan.columns = unique(columns);
        plan.begin_anew();
        plan.stages.push(Box::new(Summarize { groups: Groups::new(by, aggregates, &self.budget), results }));
        Ok(())
    }

    /// Aggregates of the items, and the columns made of their results.
    fn results(
        &self,
        items: &[Item],
        by: &[ComputedColumn],
        plan: &QueryPlan,
    ) -> Result<(Vec<Aggregate>, Vec<ComputedColumn>)> {
        let aggregates = RefCell::new(Vec::new());
        let mut results = Vec::new();
        for item in items {
            let before = aggregates.borrow().iter().map(|one: &Aggregate| one.columns.len()).sum::<usize>();
            let typed = self.compile(&item.expr, &ColumnScope { aggregates: Some(&aggregates), ..scope(plan) })?;
            let known = aggregates.borrow();
            let made: Vec<&Column> = known.iter().flat_map(|one| &one.columns).skip(before).collect();
            if !matches!(typed.expr, Compiled::Column(at) if at == before) || made.is_empty() {
                let name = item.name.clone().or_else(|| name_of(&item.expr));
                let name = name.unwrap_or_else(|| format!("Column{}", results.len() + 1));
                results.push((Column { name, kind: typed.kind }, typed.expr));
                continue;
            }
            // An aggregate alone: all its columns, of which the first gets the name that is given.
            for (at, column) in made.into_iter().enumerate() {
                let name = item.name.clone().filter(|_| at == 0).unwrap_or_else(|| column.name.clone());
                if !by.iter().any(|(key, _)| key.name == name) {
                    results.push((Column { name, kind: column.kind }, Compiled::Column(before + at)));
                }
            }
        }
        Ok((aggregates.into_inner(), results))
    }
}

/// What expressions see behind a plan.
fn scope<'p>(plan: &'p QueryPlan) -> ColumnScope<'p> {
    ColumnScope { columns: &plan.columns, table: &plan.table, is_ordered: false, aggregates: None }
}

/// The same, where an expression may look at the rows before and behind.
fn ordered_scope<'p>(plan: &'p QueryPlan) -> ColumnScope<'p> {
    ColumnScope { is_ordered: plan.is_ordered, ..scope(plan) }
}

fn choose(places: Vec<usize>, plan: &mut QueryPlan) {
    plan.columns = places.iter().map(|at| plan.columns[*at].clone()).collect();
    plan.is_plain = false;
    plan.stages.push(Box::new(Project(places.into_iter().map(Compiled::Column).collect())));
}

/// Gives the second column of a name a number: `Name1`.
fn unique(columns: Vec<Column>) -> Vec<Column> {
    let mut taken: HashSet<String> = HashSet::new();
    let rename = |mut column: Column| {
        let name = column.name.clone();
        let mut count = 0;
        while !taken.insert(column.name.clone()) {
            count += 1;
            column.name = format!("{name}{count}");
        }
        column
    };
    columns.into_iter().map(rename).collect()
}

/// Whether a name fits a pattern in which `*` stands for any letters.
fn fits(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = parts.next().and_then(|first| name.strip_prefix(first)) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// The time range that a condition leaves: a scan need not read the rest.
fn time_range(condition: &Compiled, time: Option<usize>) -> TimeRange {
    let is_time = |value: &Compiled| matches!(value, Compiled::Column(at) if Some(*at) == time);
    let constant = |value: &Compiled| match value {
        Compiled::Constant(Value::Time(at)) => Some(*at),
        _ => None,
    };
    let all = TimeRange::ALL;
    match condition {
        Compiled::Binary(Binary::And, one, other) => time_range(one, time).and(time_range(other, time)),
        Compiled::Binary(operator, one, other) => {
            let (at, is_lower) = match (constant(one), constant(other)) {
                (None, Some(at)) if is_time(one) => (at, matches!(operator, Binary::Greater | Binary::GreaterEqual)),
                (Some(at), None) if is_time(other) => (at, matches!(operator, Binary::Less | Binary::LessEqual)),
                _ => return all,
            };
            match operator {
                _ if is_lower => TimeRange { from: at, ..all },
                Binary::Less | Binary::LessEqual | Binary::Greater | Binary::GreaterEqual => {
                    TimeRange { to: at.saturating_add(1), ..all }
                }
                Binary::Equal => TimeRange { from: at, to: at.saturating_add(1) },
                _ => all,
            }
        }
        Compiled::Between { is_negated: false, value, from, to } if is_time(value) => {
            match (constant(from), constant(to)) {
                (Some(from), Some(to)) => TimeRange { from, to: to.saturating_add(1) },
                _ => all,
            }
        }
        _ => all,
    }
}

/// A row that is kept beside others, for stages that need an empty one.
fn empty_row(columns: &[Column]) -> Row {
    columns.iter().map(|column| column.kind.empty()).collect()
}
