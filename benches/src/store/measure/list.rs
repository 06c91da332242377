//! Reads of many keys, alone and while others write.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::source::{List, Pages};
use crate::{Outcome, Pacing, RunControl};
use anyhow::{Context, Result, anyhow};

use super::{FOLDER, Run, Sources, clients, note_rate, note_slowdown, open_loop};
use crate::report::figures::Figures;
use crate::store::workload::{Kind, Workload};

impl Run<'_> {
    /// The same list again and again, whole or in pages.
    pub fn list(&mut self) -> Result<Figures> {
        let Workload { kind, keys, clients: count, operations, .. } = self.workload;
        self.fill(0, keys)?;
        let sources: Sources = match kind {
            Kind::Pages { limit } => clients(count, |_| Pages::new(FOLDER, keys, limit)),
            _ => clients(count, |_| List { folder: FOLDER, keys }),
        };
        let sources = self.warm_up(sources)?;
        let meter = self.meter()?;
        let (outcome, _) = self.load("closed loop", Pacing::Closed { operations }, sources)?;
        self.peak_figures(&outcome, &self.cost(&meter)?)
    }

    /// Puts at a fixed rate, first alone, then while one client lists the folder beside theirs without a pause.
    pub fn list_under_writes(&mut self) -> Result<Figures> {
        let Workload { keys, clients: count, seconds, rate, .. } = self.workload;
        self.fill(0, keys)?;
        // Of the same connection a put would wait for the list's bytes before it.
        let listing = self.server.connect(1, 1, self.bench.deadline)?;
        // Both clients are on this machine: how long one reads a list is not to be in the latency of the other's puts.
        listing.on_each_thread(self.bench.lower_priority);
        let pace = open_loop(rate, seconds);
        let sources = self.writers("writes");
        let (_, sources) = self.load("warming up", Pacing::Closed { operations: 4 * count as u64 }, sources)?;
        let meter = self.meter()?;
        let (idle, sources) = self.load("writes alone", pace, sources)?;
        let alone = self.cost(&meter)?;

        let done = AtomicBool::new(false);
        let meter = self.meter()?;
        let load = self.usual(Pacing::Closed { operations: u64::MAX });
        let stop = self.bench.stop.clone();
        let (busy, lists) = std::thread::scope(|scope| {
            let lists = scope.spawn(|| {
                let mut tick = |_| match (stop.is_cancelled(), done.load(Ordering::Relaxed)) {
                    (true, _) => RunControl::Abort,
                    (false, true) => RunControl::Finish,
                    (false, false) => RunControl::Continue,
                };
                listing.run(load, clients(1, |_| List { folder: FOLDER, keys }), &mut tick)
            });
            let busy = self.load("writes beside a list", pace, sources);
            done.store(true, Ordering::Relaxed);
            (busy, lists.join())
        });
        let cost = self.cost(&meter)?;
        let (busy, _): (Outcome, _) = busy?;
        let lists = lists.map_err(|_| anyhow!("the list's thread is gone"))?;
        let (lists, _) = lists.context("listing beside writes (see --deadline and --scale)")?;

        let mut figures = Figures::default();
        note_rate(&mut figures, lists.answered, lists.elapsed);
        figures.set("rate", rate);
        note_slowdown(&mut figures, &busy, &idle);
        // What the writes cost anyhow is not the lists'.
        let lists = lists.answered as f64;
        figures.set("client_cpu_us", (cost.client_seconds - alone.client_seconds) * 1e6 / lists);
        if let (Some(both), Some(alone)) = (cost.cpu_seconds, alone.cpu_seconds) {
            figures.set("cpu_us", (both - alone) * 1e6 / lists);
        }
        self.note_memory(&mut figures)?;
        Ok(figures)
    }
}
