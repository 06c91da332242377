//! What the evaluations for one object or one policy may cost together.

use kelson_cel::{EvaluationError, Program, Scope, Value};

use crate::long_work;

/// Units that the evaluations of a budget may spend on a thread of the runtime: a few milliseconds.
const SHORT: i64 = 10_000;

/// Costs in the units of Kubernetes.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Left for all evaluations; negative once one of them needed more.
    total: i64,
    /// At most for one.
    each: i64,
    /// Left of [`SHORT`].
    short: i64,
}

impl Budget {
    /// The message of Kubernetes for a budget that [`Budget::is_spent`].
    pub const SPENT: &str =
        "validation failed due to running out of cost budget, no further validation rules will be run";

    /// Costs of one evaluation at most, and of all together.
    pub const fn new(each: i64, total: i64) -> Budget {
        Budget { total, each, short: SHORT }
    }

    /// Whether an evaluation needed more than was left.
    pub fn is_spent(&self) -> bool {
        self.total < 0
    }

    /// The one of two budgets that has less left.
    #[must_use]
    pub fn lower(self, other: Budget) -> Budget {
        if self.total <= other.total { self } else { other }
    }

    /// Runs a program. It has no effects, so one that proves long is stopped and begun again outside of the runtime.
    pub(super) fn run<'v>(&mut self, program: &Program, scope: &Scope<'_, 'v>) -> Result<Value<'v>, EvaluationError> {
        let allowed = u64::try_from(self.each.min(self.total)).map_err(|_| EvaluationError::Cost)?;
        let short = u64::try_from(self.short).ok().filter(|_| !program.is_deep());
        let minor = crate::versions::current();
        let attempt = short.map(|short| program.evaluate_in(scope, short.min(allowed), minor));
        let (outcome, meter) = match attempt {
            Some((outcome, meter)) if short >= Some(meter.spent().min(allowed)) => (outcome, meter),
            _ => long_work::run(|| program.evaluate_in(scope, allowed, minor)),
        };
        let spent = i64::try_from(meter.spent().max(1)).unwrap_or(i64::MAX);
        self.total = self.total.saturating_sub(spent);
        self.short = self.short.saturating_sub(spent);
        outcome
    }
}
