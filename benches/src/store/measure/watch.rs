//! Watches: how many events are delivered, and how late.

use std::time::Instant;

use crate::{Pacing, Watch, Watching};
use anyhow::{Context, Result, bail, ensure};

use super::{FOLDER, LATENCY, PAUSE, Run, open_loop};
use crate::report::figures::Figures;
use crate::store::workload::Workload;

/// Watchers that share a stream.
const EACH: usize = 10;

impl Run<'_> {
    /// Waits until the watchers have received `events` events, and fails if they receive more.
    pub fn await_events(&self, watching: &Watching, events: u64) -> Result<()> {
        let end = Instant::now() + self.bench.deadline;
        while watching.seen.events() < events {
            if Instant::now() >= end || self.bench.stop.is_cancelled() {
                watching.seen.latencies().context("watching")?;
                bail!("{} of {events} events were delivered (see --deadline)", watching.seen.events());
            }
            watching.seen.check().context("watching")?;
            std::thread::sleep(PAUSE);
        }
        ensure!(watching.seen.events() == events, "{} events were delivered of {events}", watching.seen.events());
        Ok(())
    }

    /// Puts under one prefix that many watch: as many as reach every watcher; then at a fixed rate; then as many as the
    /// server takes, however far the watchers fall behind.
    pub fn fan_out(&mut self, watchers: usize, rate: Option<f64>) -> Result<Figures> {
        let Workload { operations, seconds, .. } = self.workload;
        let watch = Watch { folder: FOLDER, streams: watchers.div_ceil(EACH), each: EACH };
        let each = (watch.streams * watch.each) as u64;
        let watching = self.pool.watch(watch, self.bench.deadline)?;
        let sources = self.writers(FOLDER);

        let meter = self.meter()?;
        let began = Instant::now();
        let load = self.usual(Pacing::Closed { operations });
        self.next += operations;
        let told = self.pool.run_in_step(load, sources, &watching, &mut self.tick("closed loop", operations));
        let (_, sources) = told.context("closed loop (see --deadline and --scale)")?;
        let events = each * operations;
        self.await_events(&watching, events)?;
        let cost = self.cost(&meter)?;
        let took = began.elapsed();
        let mut figures = Figures::default();
        cost.note(&mut figures, events, took);
        figures.set_latency(["peak_p50_ms", "peak_p99_ms", "peak_p99_9_ms"], &watching.seen.latencies()?);

        let rate = rate.unwrap_or(operations as f64 / took.as_secs_f64() * self.bench.share).max(1.0);
        let pace = open_loop(rate, seconds);
        let (_, sources) = self.load("open loop", pace, sources)?;
        self.await_events(&watching, each * (operations + pace.operations()))?;
        figures.set("rate", rate);
        figures.set_latency(LATENCY, &watching.seen.latencies()?);

        let began = Instant::now();
        self.load("flood", Pacing::Closed { operations }, sources)?;
        self.await_events(&watching, each * (2 * operations + pace.operations()))?;
        figures.set("flood_throughput", events as f64 / began.elapsed().as_secs_f64());
        self.note_memory(&mut figures)?;
        Ok(figures)
    }

    /// Puts at a modest fixed rate: from when each was due to its delivery.
    pub fn watch_latency(&mut self, watchers: usize) -> Result<Figures> {
        let Workload { seconds, rate, .. } = self.workload;
        let watch = Watch { folder: FOLDER, streams: watchers, each: 1 };
        let watching = self.pool.watch(watch, self.bench.deadline)?;
        let sources = self.writers(FOLDER);
        let pace = open_loop(rate, seconds);
        let events = pace.operations() * watchers as u64;
        let meter = self.meter()?;
        let (open, _) = self.load("open loop", pace, sources)?;
        self.await_events(&watching, events)?;
        let cost = self.cost(&meter)?;
        let mut figures = Figures::default();
        figures.set("rate", rate);
        cost.note(&mut figures, events, open.elapsed);
        figures.set_latency(LATENCY, &watching.seen.latencies()?);
        figures.set_latency(["put_p50_ms", "put_p99_ms", "put_p99_9_ms"], &open.latencies);
        self.note_memory(&mut figures)?;
        Ok(figures)
    }
}
