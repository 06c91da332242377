//! Runs a checked expression.

mod interpreter;
mod node;
mod planner;

use crate::check::Checked;
use crate::error::{EvaluationError, Outcome};
use crate::meter::Meter;
use crate::stack;
use crate::value::Value;

pub use interpreter::Scope;

/// An expression that is ready to run.
pub struct Program {
    root: node::Node,
    /// The number of variables of its comprehensions.
    slots: usize,
    height: usize,
}

impl Program {
    /// Computes the constant parts of an expression, and chooses the cost of each call.
    ///
    /// # Errors
    /// If a constant conversion fails, or a constant pattern is malformed.
    pub fn new(checked: &Checked) -> Result<Program, EvaluationError> {
        let height = checked.tree.height;
        let (root, slots) = stack::with_levels(height, || planner::plan(&checked.tree)).map_err(no_thread)??;
        Ok(Program { root, slots, height })
    }

    /// Whether the evaluation starts a thread for its stack, and waits for it.
    pub fn is_deep(&self) -> bool {
        stack::is_deep(self.height)
    }

    /// Evaluates the expression, and stops it once it has spent more than `limit`.
    pub fn evaluate<'v>(&self, scope: &Scope<'_, 'v>, limit: u64) -> (Outcome<Value<'v>>, Meter) {
        self.evaluate_in(scope, limit, u32::MAX)
    }

    /// [`Program::evaluate`] with the costs and results of Kubernetes 1.`minor`.
    pub fn evaluate_in<'v>(&self, scope: &Scope<'_, 'v>, limit: u64, minor: u32) -> (Outcome<Value<'v>>, Meter) {
        let run = || {
            let mut meter = Meter::new(limit);
            meter.minor = minor;
            let outcome = interpreter::run(&self.root, self.slots, scope, &meter);
            (meter.check().and(outcome), meter)
        };
        stack::with_levels(self.height, run).unwrap_or_else(|error| (Err(no_thread(error)), Meter::new(limit)))
    }
}

fn no_thread(error: std::io::Error) -> EvaluationError {
    EvaluationError::new(format!("no thread for the expression, try again: {error}"))
}

impl std::fmt::Debug for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Program").finish_non_exhaustive()
    }
}
