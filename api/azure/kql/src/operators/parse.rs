//! `parse`: columns from the parts of a text.

use std::ops::ControlFlow;

use super::scope;
use crate::ast::{Expr, ParsePart};
use crate::error::Result;
use crate::eval::Compiled;
use crate::functions;
use crate::plan::QueryPlan;
use crate::run::QueryRun;
use crate::source::{Column, OnRow};
use crate::stages::{Flow, Stage};
use crate::value::{Row, Type, Value};

/// A part of the pattern, with the place of its column.
enum Part {
    Text(String),
    Skip,
    Column(usize, Type),
}

struct Parse {
    text: Compiled,
    parts: Vec<Part>,
    keeps_all: bool,
    width: usize,
}

impl QueryRun<'_> {
    pub fn parse_columns(&self, expr: &Expr, parts: &[ParsePart], keeps_all: bool, plan: &mut QueryPlan) -> Result<()> {
        let text = self.compile(expr, &scope(plan))?.expr;
        let mut placed = Vec::new();
        for part in parts {
            placed.push(match part {
                ParsePart::Text(text) => Part::Text(text.clone()),
                ParsePart::Skip => Part::Skip,
                ParsePart::Column(name, kind) => {
                    let place = plan.set_column(Column { name: name.clone(), kind: *kind });
                    Part::Column(place, *kind)
                }
            });
        }
        plan.is_plain = false;
        plan.stages.push(Box::new(Parse { text, parts: placed, keeps_all, width: plan.columns.len() }));
        Ok(())
    }
}

impl Parse {
    /// Values by the places of their columns, `None` if the text does not fit.
    fn values(&self, text: &str) -> Option<Vec<(usize, Value)>> {
        let mut rest = text;
        let mut values = Vec::new();
        // What is open takes the text up to the next fixed part.
        let mut open: Option<&Part> = None;
        for part in &self.parts {
            let Part::Text(fixed) = part else {
                if let Some(Part::Column(..)) = open {
                    return None;
                }
                open = Some(part);
                continue;
            };
            let at = if open.is_some() { rest.find(fixed)? } else { rest.starts_with(fixed).then_some(0)? };
            values.extend(open.take().and_then(|part| value(part, &rest[..at])));
            rest = &rest[at + fixed.len()..];
        }
        values.extend(open.and_then(|part| value(part, rest)));
        Some(values)
    }
}

fn value(part: &Part, text: &str) -> Option<(usize, Value)> {
    let Part::Column(place, kind) = part else { return None };
    if matches!(kind, Type::String | Type::Guid) {
        return Some((*place, Value::text(text)));
    }
    let convert = functions::conversion(*kind)?;
    Some((*place, (convert.run)(&[Value::text(text)])))
}

impl Stage for Parse {
    fn row(&mut self, mut row: Row, next: OnRow) -> Flow {
        let text = self.text.of(&row);
        let values = self.values(&text.to_text());
        if values.is_none() && !self.keeps_all {
            return Ok(ControlFlow::Continue(()));
        }
        row.resize(self.width, Value::Null);
        for part in &self.parts {
            if let Part::Column(place, kind) = part {
                row[*place] = kind.empty();
            }
        }
        for (place, value) in values.unwrap_or_default() {
            row[place] = value;
        }
        next(row)
    }
}
