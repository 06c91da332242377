//! The limit of one evaluation.
//!
//! The cost is that of Kubernetes. It leaves out some work, such as the comparison of nested values, so the bytes that
//! an evaluation allocates and the steps that it takes count as well, as effort. The higher of the two is spent.

use std::cell::Cell;

use crate::error::{EvaluationError, Outcome};

/// Effort that counts as one unit of cost. An expression with the usual limit builds 128 MB at most.
const EFFORT_PER_UNIT: u64 = 128;
/// Bytes of text that are read for one unit of effort.
const READ_PER_EFFORT: u64 = 16;
/// Effort of one value in a walk over nested values.
const VISIT: u64 = 4;

/// Counts what an evaluation uses.
#[derive(Debug)]
pub struct Meter {
    limit: u64,
    /// The minor version of Kubernetes whose costs and results apply.
    pub(crate) minor: u32,
    cost: Cell<u64>,
    effort: Cell<u64>,
}

impl Meter {
    /// A meter that stops the evaluation once it has spent more than `limit` units.
    pub fn new(limit: u64) -> Meter {
        Meter { limit, minor: u32::MAX, cost: Cell::new(0), effort: Cell::new(0) }
    }

    /// The cost as Kubernetes counts it.
    pub fn cost(&self) -> u64 {
        self.cost.get()
    }

    /// The cost, or the effort in the same units if that is higher. Effort beyond the limit was refused before it
    /// began, and does not count.
    pub fn spent(&self) -> u64 {
        self.cost.get().max((self.effort.get() / EFFORT_PER_UNIT).min(self.limit.saturating_add(1)))
    }

    pub(crate) fn check(&self) -> Outcome<()> {
        if self.spent() > self.limit { Err(EvaluationError::Cost) } else { Ok(()) }
    }

    pub(crate) fn charge(&self, cost: u64) -> Outcome<()> {
        self.cost.set(self.cost.get().saturating_add(cost));
        self.check()
    }

    /// Counts bytes before they are allocated, or steps of about a nanosecond.
    pub(crate) fn work(&self, effort: usize) -> Outcome<()> {
        self.effort.set(self.effort.get().saturating_add(effort as u64));
        self.check()
    }

    pub(crate) fn read(&self, bytes: usize) -> Outcome<()> {
        self.work(bytes / READ_PER_EFFORT as usize)
    }

    pub(crate) fn visit(&self) -> Outcome<()> {
        self.work(VISIT as usize)
    }

    /// The effort after which the limit is exceeded.
    pub(crate) fn effort_left(&self) -> u64 {
        self.limit.saturating_add(1).saturating_mul(EFFORT_PER_UNIT).saturating_sub(self.effort.get())
    }
}
