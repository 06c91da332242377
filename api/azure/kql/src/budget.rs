//! Bounds on the time and memory of a query.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::error::{KqlError, Result};

/// Rows between two looks at the clock.
const ROWS_PER_CHECK: u32 = 1024;

/// What one query may use. A query that needs more ends with an error that names the limit.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub time: Duration,
    /// Memory of rows that are kept: sorted, grouped, joined, or in the answer. In bytes.
    pub memory: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { time: Duration::from_secs(60), memory: 256 << 20 }
    }
}

/// What a query has used so far.
pub struct Budget {
    limits: Limits,
    started: Instant,
    memory: Cell<usize>,
    rows: Cell<u32>,
}

impl Budget {
    pub fn new(limits: Limits) -> Budget {
        Budget { limits, started: Instant::now(), memory: Cell::new(0), rows: Cell::new(0) }
    }

    /// Counts memory that is kept until the end of the query.
    ///
    /// # Errors
    /// If it is more than the query may use.
    pub fn keep(&self, bytes: usize) -> Result<()> {
        let memory = self.memory.get().saturating_add(bytes);
        self.memory.set(memory);
        if memory <= self.limits.memory {
            return Ok(());
        }
        let limit = self.limits.memory >> 20;
        let hint = "filter by TimeGenerated, or keep fewer columns with project";
        Err(KqlError::Limit(format!("the query needs more than {limit} MiB; {hint}")))
    }

    /// Gives back memory that was counted.
    pub fn release(&self, bytes: usize) {
        self.memory.set(self.memory.get().saturating_sub(bytes));
    }

    /// Counts a row that is looked at.
    ///
    /// # Errors
    /// If the query's time is over.
    pub fn row(&self) -> Result<()> {
        let rows = self.rows.get() + 1;
        self.rows.set(rows % ROWS_PER_CHECK);
        if rows < ROWS_PER_CHECK || self.started.elapsed() <= self.limits.time {
            return Ok(());
        }
        let limit = self.limits.time.as_secs_f64();
        Err(KqlError::Limit(format!("the query takes longer than {limit} s; filter by TimeGenerated")))
    }
}
