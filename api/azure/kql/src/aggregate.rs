//! Evaluation of the aggregates of `summarize` and `make-series`.

use std::collections::HashSet;

use crate::ast::Binary;
use crate::budget::Budget;
use crate::error::Result;
use crate::eval::{Compiled, arithmetic};
use crate::source::Column;
use crate::value::{Row, Type, Value, key, members};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggregateKind {
    Count,
    Sum,
    Average,
    Least,
    Greatest,
    /// `arg_min` and `arg_max`: the row with the least or greatest value.
    ArgLeast,
    ArgGreatest,
    Distinct,
    Set,
    List,
    Any,
    Percentiles,
    Deviation,
    Variance,
}

/// One call of an aggregate.
pub struct Aggregate {
    pub kind: AggregateKind,
    pub arguments: Vec<Compiled>,
    pub condition: Option<Compiled>,
    /// Wanted percentiles, from 0 to 100.
    pub percentiles: Vec<f64>,
    /// Most members of a set or list.
    pub most: usize,
    /// Its results; several for `arg_max` and `percentiles`.
    pub columns: Vec<Column>,
}

/// What an aggregate knows of the rows so far.
#[derive(Clone)]
pub enum AggregateState {
    Empty,
    Count(i64),
    Sum(Value, i64),
    /// Count, mean and sum of squared distances from it (Welford).
    Spread(f64, f64, f64),
    Values(Vec<Value>),
    Keys(HashSet<Vec<u8>>),
    Set(HashSet<Vec<u8>>, Vec<Value>),
}

impl Aggregate {
    /// Takes in a row.
    pub fn add(&self, state: &mut AggregateState, row: &Row, budget: &Budget) -> Result<()> {
        if self.condition.as_ref().is_some_and(|condition| !condition.of(row).is_true()) {
            return Ok(());
        }
        if self.kind == AggregateKind::Count {
            *state = AggregateState::Count(if let AggregateState::Count(count) = state { *count + 1 } else { 1 });
            return Ok(());
        }
        let value = self.arguments[0].of(row);
        let is_null = matches!(value, Value::Null);
        if self.kind == AggregateKind::Any {
            // A row with a value is better than one without.
            if matches!(state, AggregateState::Empty)
                || !is_null && matches!(state, AggregateState::Values(kept) if kept[0].is_empty())
            {
                self.keep_row(state, value, row, budget)?;
            }
            return Ok(());
        }
        if is_null {
            // A row whose value is null is the answer of arg_max only if there is no other.
            if let (AggregateKind::ArgLeast | AggregateKind::ArgGreatest, AggregateState::Empty) = (self.kind, &state) {
                self.keep_row(state, value, row, budget)?;
            }
            return Ok(());
        }
        match self.kind {
            AggregateKind::Least | AggregateKind::Greatest | AggregateKind::ArgLeast | AggregateKind::ArgGreatest => {
                let wants_least = matches!(self.kind, AggregateKind::Least | AggregateKind::ArgLeast);
                let is_better = match state {
                    AggregateState::Values(kept) if wants_least => {
                        matches!(kept[0], Value::Null) || value.compare(&kept[0]).is_lt()
                    }
                    AggregateState::Values(kept) => value.compare(&kept[0]).is_gt(),
                    _ => true,
                };
                if is_better {
                    self.keep_row(state, value, row, budget)?;
                }
            }
            AggregateKind::Deviation | AggregateKind::Variance => {
                let Some(number) = value.to_real() else { return Ok(()) };
                let (count, mean, squares) = match *state {
                    AggregateState::Spread(count, mean, squares) => (count, mean, squares),
                    _ => (0.0, 0.0, 0.0),
                };
                let new_mean = mean + (number - mean) / (count + 1.0);
                *state = AggregateState::Spread(count + 1.0, new_mean, squares + (number - mean) * (number - new_mean));
            }
            AggregateKind::Sum | AggregateKind::Average => {
                *state = match state {
                    AggregateState::Sum(sum, count) => {
                        AggregateState::Sum(arithmetic(Binary::Add, sum, &value), *count + 1)
                    }
                    _ => AggregateState::Sum(value.unwrapped().into_owned(), 1),
                };
            }
            _ => self.collect(state, value, budget)?,
        }
        Ok(())
    }

    fn keep_row(&self, state: &mut AggregateState, value: Value, row: &Row, budget: &Budget) -> Result<()> {
        let rest = self.arguments[1..].iter().map(|argument| argument.of(row));
        let kept: Vec<Value> = std::iter::once(value).chain(rest).collect();
        if let AggregateState::Values(old) = state {
            budget.release(size(old));
        }
        budget.keep(size(&kept))?;
        *state = AggregateState::Values(kept);
        Ok(())
    }

    fn collect(&self, state: &mut AggregateState, value: Value, budget: &Budget) -> Result<()> {
        if matches!(state, AggregateState::Empty) {
            *state = match self.kind {
                AggregateKind::Distinct => AggregateState::Keys(HashSet::new()),
                AggregateKind::Set => AggregateState::Set(HashSet::new(), Vec::new()),
                _ => AggregateState::Values(Vec::new()),
            };
        }
        match state {
            AggregateState::Keys(keys) => {
                let key = key(&value, false);
                let bytes = key.len() + 48;
                if keys.insert(key) {
                    budget.keep(bytes)?;
                }
            }
            AggregateState::Set(keys, kept) => {
                // A set of lists is the set of their members.
                for member in members(value) {
                    if kept.len() < self.most && keys.insert(key(&member, false)) {
                        budget.keep(2 * member.size() + 48)?;
                        kept.push(member);
                    }
                }
            }
            AggregateState::Values(kept) if kept.len() < self.most || self.kind == AggregateKind::Percentiles => {
                budget.keep(value.size())?;
                kept.push(value);
            }
            _ => {}
        }
        Ok(())
    }

    /// Its results, one for each column.
    pub fn results(&self, state: AggregateState) -> Vec<Value> {
        let result = match (self.kind, state) {
            (AggregateKind::Count | AggregateKind::Distinct, AggregateState::Empty) => Value::Long(0),
            (AggregateKind::Set | AggregateKind::List, AggregateState::Empty) => Value::dynamic(serde_json::json!([])),
            (AggregateKind::Sum, AggregateState::Empty) if matches!(self.columns[0].kind, Type::Int | Type::Long) => {
                Value::Long(0)
            }
            (AggregateKind::Sum, AggregateState::Empty) if self.columns[0].kind == Type::Real => Value::Real(0.0),
            (_, AggregateState::Empty) => return self.columns.iter().map(|column| column.kind.empty()).collect(),
            (_, AggregateState::Count(count)) => Value::Long(count),
            (_, AggregateState::Keys(keys)) => Value::Long(keys.len() as i64),
            (_, AggregateState::Set(_, kept)) | (AggregateKind::List, AggregateState::Values(kept)) => {
                Value::dynamic(kept.iter().map(Value::to_json).collect())
            }
            (AggregateKind::Percentiles, AggregateState::Values(kept)) => return self.at_percentiles(kept),
            (_, AggregateState::Values(kept)) => return kept,
            (AggregateKind::Average, AggregateState::Sum(sum, count)) => match sum.to_real() {
                Some(_) if matches!(sum, Value::Span(_)) => arithmetic(Binary::Divide, &sum, &Value::Long(count)),
                Some(sum) => Value::real(sum / count as f64),
                None => Value::Null,
            },
            (_, AggregateState::Sum(sum, _)) => sum,
            (kind, AggregateState::Spread(count, _, squares)) => {
                let variance = if count > 1.0 { squares / (count - 1.0) } else { 0.0 };
                Value::real(if kind == AggregateKind::Deviation { variance.sqrt() } else { variance })
            }
        };
        vec![result]
    }

    /// Nearest rank: the smallest value that at least that share of all values does not exceed.
    fn at_percentiles(&self, mut kept: Vec<Value>) -> Vec<Value> {
        kept.sort_by(Value::compare);
        let rank = |percent: &f64| ((percent / 100.0 * kept.len() as f64).ceil() as usize).clamp(1, kept.len());
        self.percentiles.iter().map(|percent| kept[rank(percent) - 1].clone()).collect()
    }
}

fn size(values: &[Value]) -> usize {
    values.iter().map(Value::size).sum()
}
