//! Bytes that reach the disk for each put.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{FOLDER, Run, WARM_UP, clients};
use crate::report::figures::Figures;
use crate::source::Put;
use crate::store::workload::Workload;
use crate::{Pacing, disk};

/// A server that writes less than so many bytes in this time has finished its background work.
const QUIET_BYTES: u64 = 256 << 10;
const QUIET_TIME: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// A closed loop between two quiet moments, so that the flushes and compactions that it starts count in full.
    pub fn written(&mut self) -> Result<Figures> {
        let Workload { keys, length, clients: count, operations, .. } = self.workload;
        let sources = clients(count, |_| Put { folder: FOLDER, keys, length });
        let warm_up = Pacing::Closed { operations: operations.div_ceil(WARM_UP) };
        let (_, sources) = self.load("warming up", warm_up, sources)?;
        self.await_quiet()?;

        let meter = self.meter()?;
        let device = disk::device_written(self.bench.folder);
        let (outcome, _) = self.load("closed loop", Pacing::Closed { operations }, sources)?;
        self.await_quiet()?;
        let cost = self.cost(&meter)?;

        let mut figures = self.peak_figures(&outcome, &cost)?;
        cost.note_written(&mut figures, operations, length);
        if let Some(written) = cost.written {
            figures.set("written_bytes_per_put", written as f64 / operations as f64);
        }
        if let Some((before, after)) = device.zip(disk::device_written(self.bench.folder)) {
            figures.set("device_bytes_per_put", after.saturating_sub(before) as f64 / operations as f64);
        }
        Ok(figures)
    }

    /// Waits until the server has stopped writing, and its writes are on the disk.
    pub fn await_quiet(&self) -> Result<()> {
        (self.bench.show)("waiting for background writes", 0.0);
        let end = Instant::now() + self.bench.deadline;
        loop {
            let meter = self.meter()?;
            std::thread::sleep(QUIET_TIME);
            if self.cost(&meter)?.written.is_none_or(|bytes| bytes < QUIET_BYTES) {
                return Ok(disk::sync(self.bench.folder)?);
            }
            ensure!(!self.bench.stop.is_cancelled(), "interrupted");
            ensure!(Instant::now() < end, "the server keeps writing without requests (see --deadline)");
        }
    }
}
