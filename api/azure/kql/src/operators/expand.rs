//! `mv-expand`: a row for each member of a list.

use std::ops::ControlFlow;

use serde_json::{Value as Json, json};

use super::scope;
use crate::ast::Expand;
use crate::budget::Budget;
use crate::error::Result;
use crate::eval::Compiled;
use crate::functions;
use crate::plan::QueryPlan;
use crate::run::QueryRun;
use crate::source::{Column, OnRow};
use crate::stages::{Flow, Stage};
use crate::value::{Row, Type, Value};

/// One expanded column: its list, its place, and the conversion of the members.
struct Member {
    list: Compiled,
    place: usize,
    convert: Option<&'static functions::Function>,
}

struct MvExpand<'r> {
    budget: &'r Budget,
    members: Vec<Member>,
    /// Place of the column with the member's number.
    index: Option<usize>,
    limit: usize,
    width: usize,
}

impl<'a> QueryRun<'a> {
    pub fn mv_expand<'r>(
        &'r self,
        columns: &[Expand],
        index: Option<&str>,
        limit: Option<usize>,
        plan: &mut QueryPlan<'r>,
    ) -> Result<()> {
        let mut members = Vec::new();
        let mut made = Vec::new();
        for expand in columns {
            let (column, list) = self.items(std::slice::from_ref(&expand.item), &scope(plan))?.remove(0);
            let convert = expand.to.and_then(functions::conversion);
            made.push((Column { name: column.name, kind: expand.to.unwrap_or(Type::Dynamic) }, list, convert));
        }
        for (column, list, convert) in made {
            members.push(Member { list, place: plan.set_column(column), convert });
        }
        let index = index.map(|name| plan.set_column(Column { name: name.into(), kind: Type::Long }));
        let limit = limit.unwrap_or(usize::MAX);
        plan.is_plain = false;
        plan.stages.push(Box::new(MvExpand { budget: &self.budget, members, index, limit, width: plan.columns.len() }));
        Ok(())
    }
}

/// Members of a list, fields of a map as maps of one field, or the value itself.
fn members(value: Value) -> Vec<Value> {
    match value.json().and_then(Json::as_object) {
        Some(fields) => fields.iter().map(|(name, field)| Value::dynamic(json!({ name: field }))).collect(),
        None => crate::value::members(value),
    }
}

impl Stage for MvExpand<'_> {
    fn row(&mut self, mut row: Row, next: OnRow) -> Flow {
        let lists: Vec<Vec<Value>> = self.members.iter().map(|member| members(member.list.of(&row))).collect();
        row.resize(self.width, Value::Null);
        // An empty list leaves no row, shorter lists are filled with nulls.
        let count = lists.iter().map(Vec::len).max().unwrap_or_default().min(self.limit);
        for at in 0..count {
            self.budget.row()?;
            let mut expanded = row.clone();
            for (member, list) in self.members.iter().zip(&lists) {
                let value = list.get(at).cloned().unwrap_or_default();
                expanded[member.place] = match member.convert {
                    Some(convert) => (convert.run)(&[value]),
                    None => value,
                };
            }
            if let Some(index) = self.index {
                expanded[index] = Value::Long(at as i64);
            }
            if next(expanded)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
