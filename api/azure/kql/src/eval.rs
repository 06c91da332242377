//! Expressions whose names are resolved, and their values for one row.

use std::collections::HashSet;

use regex::Regex;

use crate::ast::{Binary, Match};
use crate::functions::Function;
use crate::matching::matches;
use crate::value::{Row, Type, Value, key, members};

/// A row among its neighbours; only ordered rows have any.
#[derive(Clone, Copy)]
pub struct Cursor<'a> {
    pub rows: &'a [Row],
    pub at: usize,
}

pub enum Compiled {
    Constant(Value),
    Column(usize),
    Path(Box<Compiled>, Vec<PathStep>),
    Call(&'static Function, Vec<Compiled>),
    /// Conditions with their values, and the value without any.
    Case(Vec<(Compiled, Compiled)>, Box<Compiled>),
    Negate(Box<Compiled>),
    Binary(Binary, Box<Compiled>, Box<Compiled>),
    Match {
        how: Match,
        is_negated: bool,
        ignores_case: bool,
        value: Box<Compiled>,
        pattern: Box<Compiled>,
    },
    Regex {
        is_negated: bool,
        value: Box<Compiled>,
        regex: Regex,
    },
    Extract {
        regex: Regex,
        group: usize,
        text: Box<Compiled>,
    },
    Replace {
        regex: Regex,
        rewrite: String,
        text: Box<Compiled>,
    },
    HasEach {
        needs_all: bool,
        value: Box<Compiled>,
        list: Vec<Compiled>,
    },
    In {
        is_negated: bool,
        ignores_case: bool,
        value: Box<Compiled>,
        constants: HashSet<Vec<u8>>,
        others: Vec<Compiled>,
    },
    Between {
        is_negated: bool,
        value: Box<Compiled>,
        from: Box<Compiled>,
        to: Box<Compiled>,
    },
    /// `prev()` and `next()`: the value some rows away.
    Neighbour {
        offset: isize,
        value: Box<Compiled>,
        default: Value,
    },
    RowNumber(i64),
}

pub enum PathStep {
    Key(String),
    Index(Compiled),
}

impl Compiled {
    /// Its value for one row without neighbours.
    pub fn of(&self, row: &Row) -> Value {
        self.value(Cursor { rows: std::slice::from_ref(row), at: 0 })
    }

    /// Whether its value depends on other rows.
    pub fn sees_neighbours(&self) -> bool {
        let any = |list: &[Compiled]| list.iter().any(Compiled::sees_neighbours);
        match self {
            Compiled::Neighbour { .. } | Compiled::RowNumber(_) => true,
            Compiled::Constant(_) | Compiled::Column(_) => false,
            Compiled::Path(base, steps) => {
                let in_step = |step: &PathStep| matches!(step, PathStep::Index(index) if index.sees_neighbours());
                base.sees_neighbours() || steps.iter().any(in_step)
            }
            Compiled::Call(_, arguments) => any(arguments),
            Compiled::Case(cases, default) => {
                let in_case =
                    |(condition, value): &(Compiled, Compiled)| condition.sees_neighbours() || value.sees_neighbours();
                default.sees_neighbours() || cases.iter().any(in_case)
            }
            Compiled::Binary(_, one, other) | Compiled::Match { value: one, pattern: other, .. } => {
                one.sees_neighbours() || other.sees_neighbours()
            }
            Compiled::Negate(value)
            | Compiled::Regex { value, .. }
            | Compiled::Extract { text: value, .. }
            | Compiled::Replace { text: value, .. } => value.sees_neighbours(),
            Compiled::HasEach { value, list, .. } | Compiled::In { value, others: list, .. } => {
                value.sees_neighbours() || any(list)
            }
            Compiled::Between { value, from, to, .. } => [value, from, to].into_iter().any(|one| one.sees_neighbours()),
        }
    }

    pub fn value(&self, cursor: Cursor) -> Value {
        match self {
            Compiled::Constant(value) => value.clone(),
            Compiled::Column(at) => cursor.rows[cursor.at][*at].clone(),
            Compiled::Path(base, steps) => path(base.value(cursor), steps, cursor),
            Compiled::Call(function, arguments) => {
                let arguments: Vec<Value> = arguments.iter().map(|argument| argument.value(cursor)).collect();
                (function.run)(&arguments)
            }
            Compiled::Case(cases, default) => {
                let case = cases.iter().find(|(condition, _)| condition.value(cursor).is_true());
                case.map_or(&**default, |(_, value)| value).value(cursor)
            }
            Compiled::Negate(value) => arithmetic(Binary::Subtract, &Value::Long(0), &value.value(cursor)),
            Compiled::Binary(operator, left, right) => binary(*operator, left, right, cursor),
            Compiled::Match { how, is_negated, ignores_case, value, pattern } => {
                let value = value.value(cursor);
                let pattern = pattern.value(cursor);
                Value::Bool(matches(*how, &value.to_text(), &pattern.to_text(), *ignores_case) != *is_negated)
            }
            Compiled::Regex { is_negated, value, regex } => {
                Value::Bool(regex.is_match(&value.value(cursor).to_text()) != *is_negated)
            }
            Compiled::Extract { regex, group, text } => {
                let text = text.value(cursor);
                let text = text.to_text();
                let found = regex.captures(&text).and_then(|captures| captures.get(*group));
                found.map_or(Value::text(""), |found| Value::text(found.as_str()))
            }
            Compiled::Replace { regex, rewrite, text } => {
                Value::text(regex.replace_all(&text.value(cursor).to_text(), rewrite.as_str()))
            }
            Compiled::HasEach { needs_all, value, list } => {
                let value = value.value(cursor);
                let text = value.to_text();
                let has = |word: Value| matches(Match::Has, &text, &word.to_text(), true);
                let mut words = list.iter().flat_map(|word| members(word.value(cursor)));
                Value::Bool(if *needs_all { words.all(has) } else { words.any(has) })
            }
            Compiled::In { is_negated, ignores_case, value, constants, others } => {
                let key = key(&value.value(cursor), *ignores_case);
                let is_in = constants.contains(&key) || {
                    let mut values = others.iter().flat_map(|other| members(other.value(cursor)));
                    values.any(|other| self::key(&other, *ignores_case) == key)
                };
                Value::Bool(is_in != *is_negated)
            }
            Compiled::Between { is_negated, value, from, to } => between(*is_negated, value, from, to, cursor),
            Compiled::Neighbour { offset, value, default } => {
                let at = cursor.at.checked_add_signed(*offset).filter(|at| *at < cursor.rows.len());
                at.map_or(default.clone(), |at| value.value(Cursor { at, ..cursor }))
            }
            Compiled::RowNumber(first) => Value::Long(first.saturating_add(cursor.at as i64)),
        }
    }
}

/// Walks into a dynamic value; only what is at the end of the path is copied.
fn path(base: Value, steps: &[PathStep], cursor: Cursor) -> Value {
    let Some(mut inner) = base.json() else { return Value::Null };
    for step in steps {
        let found = match step {
            PathStep::Key(key) => inner.get(key),
            PathStep::Index(index) => match index.value(cursor) {
                Value::Long(at) => {
                    let items = inner.as_array().map(Vec::as_slice).unwrap_or_default();
                    // A negative index counts from the end.
                    let at = if at < 0 { at + items.len() as i64 } else { at };
                    usize::try_from(at).ok().and_then(|at| items.get(at))
                }
                key => inner.get(&*key.to_text()),
            },
        };
        let Some(found) = found else { return Value::Null };
        inner = found;
    }
    Value::dynamic(inner.clone())
}

fn binary(operator: Binary, left: &Compiled, right: &Compiled, cursor: Cursor) -> Value {
    let left = left.value(cursor);
    match operator {
        Binary::And => return Value::Bool(left.is_true() && right.value(cursor).is_true()),
        Binary::Or => return Value::Bool(left.is_true() || right.value(cursor).is_true()),
        _ => {}
    }
    let right = right.value(cursor);
    let is_null = |value: &Value| matches!(value, Value::Null);
    let is_order = matches!(operator, Binary::Less | Binary::LessEqual | Binary::Greater | Binary::GreaterEqual);
    match operator {
        // Two nulls are neither equal nor different; nothing is less or greater than null.
        Binary::Equal | Binary::NotEqual if is_null(&left) && is_null(&right) => Value::Null,
        _ if is_order && (is_null(&left) || is_null(&right)) => Value::Null,
        Binary::Equal => Value::Bool(left.compare(&right).is_eq()),
        Binary::NotEqual => Value::Bool(left.compare(&right).is_ne()),
        Binary::Less => Value::Bool(left.compare(&right).is_lt()),
        Binary::LessEqual => Value::Bool(left.compare(&right).is_le()),
        Binary::Greater => Value::Bool(left.compare(&right).is_gt()),
        Binary::GreaterEqual => Value::Bool(left.compare(&right).is_ge()),
        _ => arithmetic(operator, &left, &right),
    }
}

fn between(is_negated: bool, value: &Compiled, from: &Compiled, to: &Compiled, cursor: Cursor) -> Value {
    let value = value.value(cursor);
    let from = from.value(cursor);
    let to = to.value(cursor);
    if [&value, &from, &to].into_iter().any(|value| matches!(value, Value::Null)) {
        return Value::Null;
    }
    // `between (start .. 1h)`: the end may be a span behind the start.
    let to = if let (Value::Time(from), Value::Span(span)) = (&from, &to) {
        Value::Time(from.saturating_add(*span))
    } else {
        to
    };
    Value::Bool((value.compare(&from).is_ge() && value.compare(&to).is_le()) != is_negated)
}

/// Whole numbers stay whole, also in a division, as in Kusto. What does not fit or has no result is null.
pub fn arithmetic(operator: Binary, left: &Value, right: &Value) -> Value {
    let whole = |one: i64, other: i64| match operator {
        Binary::Add => one.checked_add(other),
        Binary::Subtract => one.checked_sub(other),
        Binary::Multiply => one.checked_mul(other),
        Binary::Divide => one.checked_div(other),
        _ => one.checked_rem_euclid(other),
    };
    let real = |one: f64, other: f64| match operator {
        Binary::Add => one + other,
        Binary::Subtract => one - other,
        Binary::Multiply => one * other,
        Binary::Divide => one / other,
        _ => one % other,
    };
    let left = left.unwrapped();
    let right = right.unwrapped();
    match (&*left, &*right) {
        (Value::Null, _) | (_, Value::Null) => Value::Null,
        (Value::Long(one), Value::Long(other)) => whole(*one, *other).map_or(Value::Null, Value::Long),
        (Value::Time(one), Value::Time(other)) if operator == Binary::Subtract => {
            one.checked_sub(*other).map_or(Value::Null, Value::Span)
        }
        (Value::Time(one), Value::Span(other)) => whole(*one, *other).map_or(Value::Null, Value::Time),
        (Value::Span(one), Value::Time(other)) if operator == Binary::Add => {
            one.checked_add(*other).map_or(Value::Null, Value::Time)
        }
        (Value::Span(one), Value::Span(other)) if operator == Binary::Divide => {
            Value::real(*one as f64 / *other as f64)
        }
        (Value::Span(one), Value::Span(other)) => whole(*one, *other).map_or(Value::Null, Value::Span),
        (Value::Long(0), Value::Span(other)) if operator == Binary::Subtract => Value::Span(other.saturating_neg()),
        (Value::Span(_), other) | (other, Value::Span(_)) if other.to_real().is_some() => {
            let result = left.to_real().zip(right.to_real()).map(|(one, other)| real(one, other));
            result.and_then(crate::value::truncate).map_or(Value::Null, Value::Span)
        }
        (one, other) => match (one.to_real(), other.to_real()) {
            (Some(one), Some(other)) => Value::real(real(one, other)),
            _ => Value::Null,
        },
    }
}

/// Type of an arithmetic result.
pub fn arithmetic_type(operator: Binary, left: Type, right: Type) -> Type {
    match (left, right) {
        (Type::DateTime, Type::DateTime) if operator == Binary::Subtract => Type::TimeSpan,
        (Type::DateTime, _) | (_, Type::DateTime) => Type::DateTime,
        (Type::TimeSpan, Type::TimeSpan) if operator == Binary::Divide => Type::Real,
        (Type::TimeSpan, _) | (_, Type::TimeSpan) => Type::TimeSpan,
        (Type::Int, Type::Int) => Type::Int,
        (Type::Int | Type::Long, Type::Int | Type::Long) => Type::Long,
        _ => Type::Real,
    }
}
