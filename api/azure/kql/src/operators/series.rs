//! `make-series`: values in even steps, as one list for each group.

use std::collections::{BTreeMap, HashMap};

use super::{scope, unique};
use crate::ast::{Binary, Series};
use crate::error::{Place, Result};
use crate::eval::{Compiled, arithmetic};
use crate::functions;
use crate::plan::QueryPlan;
use crate::run::QueryRun;
use crate::scope::NO_COLUMNS;
use crate::source::{Column, OnRow};
use crate::stages::{Flow, Groups, Stage};
use crate::value::{Row, Type, Value, row_size};

/// Most steps of a series.
const MAX_STEPS: i64 = 1 << 16;

struct MakeSeries<'r> {
    /// Groups by the keys of the series and, last, the distance from the start.
    groups: Groups<'r>,
    results: Vec<Compiled>,
    /// Values of steps without rows.
    defaults: Vec<Value>,
    start: Value,
    /// First step and the one behind the last, where the query says so.
    first: Option<i64>,
    end: Option<i64>,
    step: Value,
    place: Place,
}

impl<'a> QueryRun<'a> {
    pub fn make_series<'r>(&'r self, series: &Series, place: Place, plan: &mut QueryPlan<'r>) -> Result<()> {
        let constant = |expr| self.compile(expr, &NO_COLUMNS).map(|typed| typed.expr.of(&Row::new()));
        let from = series.from.as_ref().map(constant).transpose()?;
        let to = series.to.as_ref().map(constant).transpose()?;
        let step = constant(&series.step)?;
        if step.to_real().is_none_or(|step| step <= 0.0) {
            return Err(place.error("the step of make-series must be above 0"));
        }
        let by = self.items(&series.by, &scope(plan))?;
        let (times, on) = self.items(std::slice::from_ref(&series.on), &scope(plan))?.remove(0);
        let (aggregates, results) = self.results(&series.aggregates, &by, plan)?;
        let defaults = series.defaults.iter().map(|default| default.as_ref().map_or(Ok(Value::Long(0)), constant));
        let defaults = defaults.collect::<Result<_, _>>()?;
        let start = from.clone().unwrap_or(match times.kind {
            Type::DateTime => Value::Time(0),
            Type::TimeSpan => Value::Span(0),
            _ => Value::Long(0),
        });
        let (mut columns, mut keys): (Vec<Column>, Vec<Compiled>) = by.into_iter().unzip();
        let lists = results.iter().map(|(column, _)| column.name.clone()).chain([times.name]);
        columns.extend(lists.map(|name| Column { name, kind: Type::Dynamic }));
        let distance = Compiled::Binary(Binary::Subtract, on.into(), Compiled::Constant(start.clone()).into());
        let bin = functions::find("bin").ok_or_else(|| place.error("bin() is missing"))?;
        keys.push(Compiled::Call(bin, vec![distance, Compiled::Constant(step.clone())]));
        let end = to.map(|to| steps(&arithmetic(Binary::Subtract, &to, &start), &step).ceil() as i64);
        plan.columns = unique(columns);
        plan.begin_anew();
        plan.stages.push(Box::new(MakeSeries {
            groups: Groups::new(keys, aggregates, &self.budget),
            results: results.into_iter().map(|(_, value)| value).collect(),
            defaults,
            start,
            first: from.map(|_| 0),
            end,
            step,
            place,
        }));
        Ok(())
    }
}

/// A distance in steps.
fn steps(distance: &Value, step: &Value) -> f64 {
    distance.to_real().unwrap_or_default() / step.to_real().unwrap_or(1.0)
}

impl Stage for MakeSeries<'_> {
    fn row(&mut self, row: Row, _: OnRow) -> Flow {
        self.groups.add(&row)?;
        Ok(std::ops::ControlFlow::Continue(()))
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        let mut places: HashMap<Vec<u8>, usize> = HashMap::new();
        let mut series: Vec<(Row, BTreeMap<i64, Row>)> = Vec::new();
        for (mut keys, states) in std::mem::take(&mut self.groups.groups) {
            let distance = keys.pop().unwrap_or_default();
            let at = steps(&distance, &self.step).round() as i64;
            let is_outside = self.first.is_some_and(|first| at < first) || self.end.is_some_and(|end| at >= end);
            if matches!(distance, Value::Null) || is_outside {
                continue;
            }
            let mut key = Vec::new();
            keys.iter().for_each(|value| value.write_key(&mut key));
            let place = *places.entry(key).or_insert(series.len());
            if place == series.len() {
                series.push((keys, BTreeMap::new()));
            }
            series[place].1.insert(at, self.groups.results(states));
        }
        let all = || series.iter().flat_map(|(_, steps)| steps.keys().copied());
        let first = self.first.or_else(|| all().min()).unwrap_or_default();
        let end = self.end.or_else(|| all().max().map(|last| last + 1)).unwrap_or(first);
        if end.saturating_sub(first) > MAX_STEPS {
            return Err(self.place.error(format!("a series has at most {MAX_STEPS} steps; take a longer step")));
        }
        let at = |count: i64| {
            arithmetic(Binary::Add, &self.start, &arithmetic(Binary::Multiply, &self.step, &Value::Long(count)))
        };
        let times = Value::dynamic((first..end).map(|count| at(count).to_json()).collect());
        for (mut row, steps) in series {
            for (value, default) in self.results.iter().zip(&self.defaults) {
                let list = (first..end).map(|at| steps.get(&at).map_or(default.clone(), |results| value.of(results)));
                row.push(Value::dynamic(list.map(|value| value.to_json()).collect()));
            }
            row.push(times.clone());
            self.groups.budget.keep(row_size(&row))?;
            if next(row)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}
