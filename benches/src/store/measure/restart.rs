//! Many keys in memory, and how soon they are served again.

use std::time::Instant;

use crate::data::key;
use crate::{Method, frame, source};
use anyhow::{Context, Result, ensure};
use kelson_wire::pb::etcdserverpb::{RangeRequest, RangeResponse};

use super::{FOLDER, Run};
use crate::report::figures::{Figures, mib};
use crate::store::workload::Workload;

impl Run<'_> {
    /// Fills the store with single puts, and restarts it.
    pub fn restart(&mut self) -> Result<Figures> {
        let Workload { keys, length, .. } = self.workload;
        let meter = self.meter()?;
        let filled = self.fill(0, keys)?;
        let cost = self.cost(&meter)?;
        let mut figures = self.peak_figures(&filled, &cost)?;
        cost.note_written(&mut figures, keys, length);
        self.note_restart(&mut figures)?;
        Ok(figures)
    }

    /// Ends the filled store with SIGTERM, starts it again and asks for the last key until it answers.
    pub fn note_restart(&mut self, figures: &mut Figures) -> Result<()> {
        let Workload { keys, connections, .. } = self.workload;
        (self.bench.show)("restarting", 0.5);
        self.server.end()?;
        let began = Instant::now();
        self.server.start_again(self.bench.deadline)?;
        self.pool = self.server.connect(connections, self.bench.threads, self.bench.deadline)?;
        let request = RangeRequest { key: key(FOLDER, keys - 1), ..RangeRequest::default() };
        let answer = self.pool.call(Method::Range, frame(&request), self.bench.deadline);
        let answer: RangeResponse = source::decode(answer.context("the first read after the restart")?)?;
        figures.set("restart_seconds", began.elapsed().as_secs_f64());
        ensure!(answer.count == 1, "the last key is gone after the restart");

        let members = self.server.footprints()?;
        figures.set("restarted_rss_mib", members.iter().map(|member| mib(member.usage.rss_bytes)).sum());
        figures.set("restarted_anonymous_mib", members.iter().map(|member| mib(member.anonymous_bytes)).sum());
        Ok(())
    }
}
