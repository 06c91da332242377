//! Stores of gigabytes: their start, and a new member.

use std::time::Duration;

use anyhow::{Result, ensure};
use kelson_wire::pb::etcdserverpb::{RangeRequest, RangeResponse};

use super::{Bench, FILLERS, FOLDER, Run, clients};
use crate::data::{key, range, scatter, value};
use crate::report::figures::{Figures, mib};
use crate::source::{BulkFill, Put, decode};
use crate::store::workload::Workload;
use crate::{ConnectionPool, Method, Pacing, frame};

/// Transactions in flight while the store is filled.
const BULK_FILLERS: usize = 16;
/// The single puts, beside the keys that fill the store.
const WRITES: Put = Put { folder: "writes", keys: 10_000, length: 1_024 };
/// Random values that are compared after the measurement.
const SAMPLED_VALUES: u64 = 200;

impl Run<'_> {
    /// Fills the store and restarts it.
    pub fn start(&mut self) -> Result<Figures> {
        let filling = self.fill_in_bulk()?;
        let mut figures = Figures::default();
        self.note_memory(&mut figures)?;
        self.note_restart(&mut figures)?;
        self.note_size(&mut figures, filling)?;
        self.verify(&self.pool)?;
        Ok(figures)
    }

    /// Fills the store, and adds a member while clients write.
    pub fn new_member(&mut self) -> Result<Figures> {
        let Bench { folder, deadline, .. } = *self.bench;
        let filling = self.fill_in_bulk()?;
        let sources = clients(self.workload.clients, |_| WRITES);
        let mut figures = self.writes_during(sources, Duration::ZERO, |server| {
            let learner = server.add_learner(deadline)?;
            server.start_learner(learner, folder, deadline)
        })?;
        self.note_size(&mut figures, filling)?;
        self.verify(&ConnectionPool::connect(&self.server.urls()[self.bench.members], 1, 1, deadline)?)?;
        Ok(figures)
    }

    /// Writes all keys with the first requests of the run, and returns the time of that.
    fn fill_in_bulk(&mut self) -> Result<Duration> {
        let Workload { keys, length, operations, .. } = self.workload;
        let bulk = BulkFill { folder: FOLDER, keys, length };
        let pace = Pacing::Closed { operations: bulk.requests() };
        let (filled, _) = self.load("filling", pace, clients(BULK_FILLERS, |_| bulk))?;
        // An etcd keeps and replays up to 10,000 log entries of any size. With large transactions among them, the way
        // of filling would decide its start time and memory.
        self.load("single puts", Pacing::Closed { operations }, clients(FILLERS, |_| WRITES))?;
        self.await_quiet()?;
        Ok(filled.elapsed)
    }

    fn note_size(&self, figures: &mut Figures, filling: Duration) -> Result<()> {
        figures.set("keys", self.workload.keys as f64);
        figures.set("values_mib", mib(self.workload.bytes()));
        figures.set("fill_seconds", filling.as_secs_f64());
        figures.set("disk_mib", self.server.footprints()?.iter().map(|member| mib(member.disk_bytes)).sum());
        Ok(())
    }

    /// Checks the number of keys at one member, and a sample of its values.
    fn verify(&self, member: &ConnectionPool) -> Result<()> {
        let Workload { keys, length, .. } = self.workload;
        let read = |request| {
            let request = frame(&RangeRequest { serializable: true, ..request });
            member.call(Method::Range, request, self.bench.deadline).and_then(decode::<RangeResponse>)
        };
        let (first, range_end) = range(FOLDER);
        let count = read(RangeRequest { key: first, range_end, count_only: true, ..RangeRequest::default() })?.count;
        ensure!(count.unsigned_abs() == keys, "the member has {count} of {keys} keys");

        for number in (0..SAMPLED_VALUES).map(|sample| scatter(sample) % keys) {
            let found = read(RangeRequest { key: key(FOLDER, number), ..RangeRequest::default() })?;
            let is_equal = found.kvs.first().is_some_and(|kv| kv.value == value(number, length));
            ensure!(is_equal, "key {number} does not have the value that was written");
        }
        Ok(())
    }
}
