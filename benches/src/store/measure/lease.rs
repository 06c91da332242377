//! Leases.

use crate::Pacing;
use crate::lease::{Grant, KeepAlive, Revoke};
use anyhow::{Context, Result};

use super::{FILLERS, Run, WARM_UP, clients};
use crate::report::figures::Figures;
use crate::store::workload::Workload;

/// Seconds to live: longer than any run.
const TTL: i64 = 7 * 24 * 3_600;
/// Keep-alives of each stream that wait for their answers.
const IN_FLIGHT: usize = 16;

impl Run<'_> {
    /// Grants as many leases as the workload has keys, then keeps random ones alive.
    pub fn keep_alive(&mut self) -> Result<Figures> {
        let Workload { keys: leases, clients: streams, operations, .. } = self.workload;
        self.load("granting", Pacing::Closed { operations: leases }, clients(FILLERS, |_| Grant { ttl: TTL }))?;
        let keep = KeepAlive { leases, streams, in_flight: IN_FLIGHT };
        self.kept("warming up", operations.div_ceil(WARM_UP), keep)?;
        let meter = self.meter()?;
        let outcome = self.kept("closed loop", operations, keep)?;
        let figures = self.peak_figures(&outcome, &self.cost(&meter)?)?;
        if self.server.usage()?.is_none() {
            self.next = 0;
            self.load("revoking", Pacing::Closed { operations: leases }, clients(FILLERS, |_| Revoke))?;
        }
        Ok(figures)
    }

    fn kept(&self, what: &str, operations: u64, keep: KeepAlive) -> Result<crate::Outcome> {
        let load = self.usual(Pacing::Closed { operations });
        let kept = self.pool.keep_alive(load, keep, &mut self.tick(what, operations));
        kept.with_context(|| format!("{what} (see --deadline and --scale)"))
    }
}
