//! Operators at work: each takes rows one by one and hands on its own.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use crate::aggregate::{Aggregate, AggregateState};
use crate::budget::Budget;
use crate::error::Result;
use crate::eval::{Compiled, Cursor};
use crate::source::OnRow;
use crate::value::{Row, Value, row_size};

/// Whether more rows are wanted.
pub type Flow = Result<ControlFlow<()>>;

const MORE: Flow = Ok(ControlFlow::Continue(()));

/// One operator of a running query.
pub trait Stage {
    fn row(&mut self, row: Row, next: OnRow) -> Flow;

    /// Hands on what it kept. There are no more rows.
    fn end(&mut self, _next: OnRow) -> Result<()> {
        Ok(())
    }
}

/// Sends a row through all stages.
pub fn push(stages: &mut [Box<dyn Stage + '_>], row: Row, out: OnRow) -> Flow {
    match stages.split_first_mut() {
        Some((first, rest)) => first.row(row, &mut |row| push(rest, row, out)),
        None => out(row),
    }
}

/// Ends all stages, each after those in front of it.
pub fn finish(stages: &mut [Box<dyn Stage + '_>], out: OnRow) -> Result<()> {
    let mut stages = stages;
    while let Some((first, rest)) = stages.split_first_mut() {
        first.end(&mut |row| push(rest, row, out))?;
        stages = rest;
    }
    Ok(())
}

/// Hands on rows until no more are wanted.
pub fn send(rows: impl IntoIterator<Item = Row>, next: OnRow) -> Result<()> {
    for row in rows {
        if next(row)?.is_break() {
            break;
        }
    }
    Ok(())
}

pub struct Filter(pub Compiled);

impl Stage for Filter {
    fn row(&mut self, row: Row, next: OnRow) -> Flow {
        if self.0.of(&row).is_true() { next(row) } else { MORE }
    }
}

/// `project`, and all operators that only choose columns.
pub struct Project(pub Vec<Compiled>);

impl Stage for Project {
    fn row(&mut self, row: Row, next: OnRow) -> Flow {
        next(self.0.iter().map(|value| value.of(&row)).collect())
    }
}

/// `project` on ordered rows, where values may be those of neighbours.
pub struct OrderedProject<'r> {
    pub values: Vec<Compiled>,
    pub rows: Vec<Row>,
    pub budget: &'r Budget,
}

impl Stage for OrderedProject<'_> {
    fn row(&mut self, row: Row, _: OnRow) -> Flow {
        self.budget.keep(row_size(&row))?;
        self.rows.push(row);
        MORE
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        let rows = std::mem::take(&mut self.rows);
        let row = |at| {
            let cursor = Cursor { rows: &rows, at };
            self.values.iter().map(|value| value.value(cursor)).collect()
        };
        send((0..rows.len()).map(row), next)
    }
}

pub struct Take(pub usize);

impl Stage for Take {
    fn row(&mut self, row: Row, next: OnRow) -> Flow {
        if self.0 == 0 {
            return Ok(ControlFlow::Break(()));
        }
        self.0 -= 1;
        let flow = next(row)?;
        Ok(if self.0 == 0 { ControlFlow::Break(()) } else { flow })
    }
}

pub struct Distinct<'r> {
    pub seen: HashSet<Vec<u8>>,
    pub budget: &'r Budget,
}

impl Stage for Distinct<'_> {
    fn row(&mut self, row: Row, next: OnRow) -> Flow {
        let mut key = Vec::new();
        row.iter().for_each(|value| value.write_key(&mut key));
        let bytes = key.len() + 48;
        if !self.seen.insert(key) {
            return MORE;
        }
        self.budget.keep(bytes)?;
        next(row)
    }
}

/// Order by one key.
pub struct Order {
    pub key: Compiled,
    pub is_descending: bool,
    pub nulls_first: bool,
}

/// `order by`, and `top` with a number of rows.
pub struct Sort<'r> {
    pub orders: Vec<Order>,
    pub most: Option<usize>,
    /// Rows with their keys.
    pub rows: Vec<(Vec<Value>, Row)>,
    pub budget: &'r Budget,
}

impl Sort<'_> {
    fn sort(&mut self) {
        let orders = &self.orders;
        self.rows.sort_by(|(one, _), (other, _)| {
            let pairs = orders.iter().zip(one.iter().zip(other));
            let compared = pairs.map(|(order, (one, other))| match (is_null(one), is_null(other)) {
                (true, true) => std::cmp::Ordering::Equal,
                (false, false) if order.is_descending => other.compare(one),
                (false, false) => one.compare(other),
                (one_is_null, _) if one_is_null == order.nulls_first => std::cmp::Ordering::Less,
                _ => std::cmp::Ordering::Greater,
            });
            compared.fold(std::cmp::Ordering::Equal, std::cmp::Ordering::then)
        });
        if let Some(most) = self.most {
            for (keys, row) in self.rows.drain(most.min(self.rows.len())..) {
                self.budget.release(row_size(&keys) + row_size(&row));
            }
        }
    }
}

fn is_null(value: &Value) -> bool {
    matches!(value, Value::Null)
}

impl Stage for Sort<'_> {
    fn row(&mut self, row: Row, _: OnRow) -> Flow {
        let keys: Vec<Value> = self.orders.iter().map(|order| order.key.of(&row)).collect();
        self.budget.keep(row_size(&keys) + row_size(&row))?;
        self.rows.push((keys, row));
        // `top` never keeps much more than it gives.
        if self.most.is_some_and(|most| self.rows.len() / 2 > most.saturating_add(512)) {
            self.sort();
        }
        MORE
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        self.sort();
        send(std::mem::take(&mut self.rows).into_iter().map(|(_, row)| row), next)
    }
}

/// Counts rows.
pub struct Count(pub i64);

impl Stage for Count {
    fn row(&mut self, _: Row, _: OnRow) -> Flow {
        self.0 += 1;
        MORE
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        next(vec![Value::Long(self.0)]).map(|_| ())
    }
}

/// Groups of rows, in the order in which their first rows came.
pub struct Groups<'r> {
    pub by: Vec<Compiled>,
    pub aggregates: Vec<Aggregate>,
    pub places: HashMap<Vec<u8>, usize>,
    pub groups: Vec<(Row, Vec<AggregateState>)>,
    pub budget: &'r Budget,
}

impl<'r> Groups<'r> {
    pub fn new(by: Vec<Compiled>, aggregates: Vec<Aggregate>, budget: &'r Budget) -> Groups<'r> {
        Groups { by, aggregates, places: HashMap::new(), groups: Vec::new(), budget }
    }

    pub fn add(&mut self, row: &Row) -> Result<()> {
        let keys: Row = self.by.iter().map(|value| value.of(row)).collect();
        let mut key = Vec::new();
        keys.iter().for_each(|value| value.write_key(&mut key));
        let at = match self.places.get(&key) {
            Some(at) => *at,
            None => {
                let states = vec![AggregateState::Empty; self.aggregates.len()];
                self.budget.keep(row_size(&keys) + key.len() + 64 + size_of_val(&*states))?;
                self.places.insert(key, self.groups.len());
                self.groups.push((keys, states));
                self.groups.len() - 1
            }
        };
        for (aggregate, state) in self.aggregates.iter().zip(&mut self.groups[at].1) {
            aggregate.add(state, row, self.budget)?;
        }
        Ok(())
    }

    /// The results of all aggregates of a group, in one row.
    pub fn results(&self, states: Vec<AggregateState>) -> Row {
        self.aggregates.iter().zip(states).flat_map(|(aggregate, state)| aggregate.results(state)).collect()
    }
}

pub struct Summarize<'r> {
    pub groups: Groups<'r>,
    /// Columns behind the groups' keys, made of the results of the aggregates.
    pub results: Vec<Compiled>,
}

impl Stage for Summarize<'_> {
    fn row(&mut self, row: Row, _: OnRow) -> Flow {
        self.groups.add(&row)?;
        MORE
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        let mut groups = std::mem::take(&mut self.groups.groups);
        if groups.is_empty() && self.groups.by.is_empty() {
            groups.push((Row::new(), vec![AggregateState::Empty; self.groups.aggregates.len()]));
        }
        let rows = groups.into_iter().map(|(mut row, states)| {
            let results = self.groups.results(states);
            row.extend(self.results.iter().map(|value| value.of(&results)));
            row
        });
        send(rows, next)
    }
}
