//! `join` and `lookup`: the right side is kept in memory by its key, the left side streams by.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use super::{empty_row, scope, unique};
use crate::ast::{Expr, JoinKind, Query};
use crate::error::Result;
use crate::eval::Compiled;
use crate::plan::QueryPlan;
use crate::run::QueryRun;
use crate::source::{OnRow, TimeRange};
use crate::stages::{Flow, Stage, send};
use crate::value::{Row, row_size};

struct Join<'r> {
    run: &'r QueryRun<'r>,
    kind: JoinKind,
    /// The right side until it is read.
    plan: Option<QueryPlan<'r>>,
    right: Vec<Row>,
    by_key: HashMap<Vec<u8>, Vec<usize>>,
    is_matched: Vec<bool>,
    left_keys: Vec<Compiled>,
    right_keys: Vec<Compiled>,
    /// Keys of left rows that `innerunique` has seen.
    seen: HashSet<Vec<u8>>,
    empty_left: Row,
    empty_right: Row,
    /// Columns of the right side that the result has.
    kept: Vec<usize>,
}

impl<'r> QueryRun<'r> {
    pub fn join(&'r self, kind: JoinKind, right: &Query, on: &[(Expr, Expr)], plan: &mut QueryPlan<'r>) -> Result<()> {
        let right = self.plan(right)?;
        plan.nested_depth += right.depth();
        let mut left_keys = Vec::new();
        let mut right_keys = Vec::new();
        for (left, other) in on {
            left_keys.push(self.compile(left, &scope(plan))?.expr);
            right_keys.push(self.compile(other, &scope(&right))?.expr);
        }
        let is_key = |at: &usize| right_keys.iter().any(|key| matches!(key, Compiled::Column(key) if key == at));
        let kept: Vec<usize> = (0..right.columns.len()).filter(|at| kind != JoinKind::Lookup || !is_key(at)).collect();
        let columns = match kind {
            JoinKind::LeftSemi | JoinKind::LeftAnti => plan.columns.clone(),
            JoinKind::RightSemi | JoinKind::RightAnti => right.columns.clone(),
            _ => {
                let right = kept.iter().map(|at| right.columns[*at].clone());
                plan.columns.iter().cloned().chain(right).collect()
            }
        };
        let join = Join {
            run: self,
            kind,
            empty_left: empty_row(&plan.columns),
            empty_right: empty_row(&right.columns),
            plan: Some(right),
            right: Vec::new(),
            by_key: HashMap::new(),
            is_matched: Vec::new(),
            left_keys,
            right_keys,
            seen: HashSet::new(),
            kept,
        };
        plan.columns = unique(columns);
        plan.begin_anew();
        plan.stages.push(Box::new(join));
        Ok(())
    }
}

fn key(keys: &[Compiled], row: &Row) -> Vec<u8> {
    let mut bytes = Vec::new();
    keys.iter().for_each(|key| key.of(row).write_key(&mut bytes));
    bytes
}

impl Join<'_> {
    /// Reads the right side.
    fn read(&mut self) -> Result<()> {
        let Some(plan) = self.plan.take() else { return Ok(()) };
        self.run.execute(plan, TimeRange::ALL, &mut |row| {
            let key = key(&self.right_keys, &row);
            self.run.budget.keep(row_size(&row) + key.len() + 64)?;
            self.by_key.entry(key).or_default().push(self.right.len());
            self.right.push(row);
            Ok(ControlFlow::Continue(()))
        })?;
        self.is_matched = vec![false; self.right.len()];
        Ok(())
    }

    fn joined(&self, left: &Row, right: &Row) -> Row {
        left.iter().cloned().chain(self.kept.iter().map(|at| right[*at].clone())).collect()
    }
}

impl Stage for Join<'_> {
    fn row(&mut self, row: Row, next: OnRow) -> Flow {
        self.read()?;
        let key = key(&self.left_keys, &row);
        let found = self.by_key.get(&key).map(Vec::as_slice).unwrap_or_default();
        if self.kind == JoinKind::InnerUnique && !found.is_empty() {
            self.run.budget.keep(key.len() + 48)?;
            if !self.seen.insert(key) {
                return Ok(ControlFlow::Continue(()));
            }
        }
        for at in found {
            self.is_matched[*at] = true;
        }
        match self.kind {
            JoinKind::LeftSemi if !found.is_empty() => return next(row),
            JoinKind::LeftAnti if found.is_empty() => return next(row),
            JoinKind::LeftOuter | JoinKind::FullOuter | JoinKind::Lookup if found.is_empty() => {
                return next(self.joined(&row, &self.empty_right));
            }
            JoinKind::LeftSemi | JoinKind::LeftAnti | JoinKind::RightSemi | JoinKind::RightAnti => {}
            _ => {
                for at in found {
                    self.run.budget.row()?;
                    if next(self.joined(&row, &self.right[*at]))?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn end(&mut self, next: OnRow) -> Result<()> {
        self.read()?;
        let wanted = match self.kind {
            JoinKind::RightSemi => true,
            JoinKind::RightAnti | JoinKind::RightOuter | JoinKind::FullOuter => false,
            _ => return Ok(()),
        };
        let rows = self.right.iter().zip(&self.is_matched).filter(|(_, is_matched)| **is_matched == wanted);
        let is_alone = matches!(self.kind, JoinKind::RightSemi | JoinKind::RightAnti);
        send(rows.map(|(row, _)| if is_alone { row.clone() } else { self.joined(&self.empty_left, row) }), next)
    }
}
