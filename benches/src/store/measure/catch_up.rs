//! A member that comes back far behind, while clients write.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::source::Put;
use crate::{Pacing, RunControl};
use anyhow::{Context, Result, anyhow};

use super::{Run, Sources, clients, note_slowdown};
use crate::report::figures::Figures;
use crate::store::server::Server;
use crate::store::workload::Workload;

impl Run<'_> {
    /// Ends a member that does not lead, writes what it will lack, then writes at a fixed rate: first without it, then
    /// while it starts again and catches up.
    pub fn catch_up(&mut self) -> Result<Figures> {
        let Workload { keys, length, clients: count, operations, seconds, .. } = self.workload;
        let late = self.server.end_follower()?;
        let source = |_| Put { folder: "writes", keys, length };
        let (_, sources) =
            self.load("writing what it will lack", Pacing::Closed { operations }, clients(count, source))?;
        let deadline = self.bench.deadline;
        self.writes_during(sources, Duration::from_secs_f64(seconds), |server| server.start_follower(late, deadline))
    }

    /// Writes at a fixed rate: first alone, then while `catch_up` runs and for at least `least`. `catch_up` starts a
    /// member and returns the time that it needed.
    pub fn writes_during(
        &mut self,
        sources: Sources,
        least: Duration,
        catch_up: impl FnOnce(&mut Server) -> Result<Duration> + Send,
    ) -> Result<Figures> {
        let Workload { seconds, rate, .. } = self.workload;
        let pace = |seconds: f64| Pacing::Open { rate, operations: ((rate * seconds) as u64).max(1) };
        let (idle, sources) = self.load("writes without the member", pace(seconds), sources)?;

        let caught_up = AtomicBool::new(false);
        let began = Instant::now();
        let load = self.usual(pace(self.bench.deadline.as_secs_f64()));
        let deadline = self.bench.deadline;
        let Run { bench, server, pool, .. } = self;
        let (busy, took) = std::thread::scope(|scope| {
            let starting = scope.spawn(|| {
                let took = catch_up(server);
                caught_up.store(true, Ordering::Relaxed);
                took
            });
            let mut tick = |_| {
                (bench.show)("writes while it catches up", began.elapsed().as_secs_f64() / deadline.as_secs_f64());
                match bench.wish() {
                    RunControl::Continue if caught_up.load(Ordering::Relaxed) && began.elapsed() >= least => {
                        RunControl::Finish
                    }
                    wish => wish,
                }
            };
            (pool.run(load, sources, &mut tick), starting.join())
        });
        let (busy, _) = busy.context("writes while a member catches up (see --deadline and --scale)")?;
        let took = took.map_err(|_| anyhow!("the thread that starts the member is gone"))??;

        let mut figures = Figures::default();
        figures.set("operations", busy.answered as f64);
        figures.set("rate", rate);
        figures.set("throughput", busy.throughput());
        figures.set("caught_up_seconds", took.as_secs_f64());
        if let Some(sent) = self.server.states_sent() {
            figures.set("states_sent", sent);
        }
        note_slowdown(&mut figures, &busy, &idle);
        self.note_memory(&mut figures)?;
        Ok(figures)
    }
}
