//! Charges the CPU time of the API server to the steps.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::LocalBoxFuture;

use crate::api::control_plane::Programs;
use crate::api::load;
use crate::report::figures::{Figures, mib};

/// Name and meaning of each step, in their order.
pub const STEPS: [(&str, &str); 21] = [
    ("apply-new", "apply new Deployment"),
    ("apply-unchanged", "apply unchanged Deployment"),
    ("apply-changed", "apply changed Deployment"),
    ("pod", "create pod"),
    ("pod-policies", "create pod, 20 policies"),
    ("pod-webhook", "create pod, policies and webhook"),
    ("custom-new", "apply new custom object"),
    ("custom-status", "patch its status"),
    ("custom-unchanged", "apply it unchanged"),
    ("custom-get", "get it"),
    ("list", "list custom objects"),
    ("list-version", "list them in another version"),
    ("list-table", "list them as table"),
    ("list-metadata", "list them as metadata"),
    ("list-protobuf", "list pods as protobuf"),
    ("list-label", "list one custom object by label"),
    ("crd", "create CRD"),
    ("crd-first-list", "first list of each"),
    ("discovery", "discovery"),
    ("openapi", "first OpenAPI v2"),
    ("idle", "idle second"),
];

/// CPU time until which a step is repeated, at the scale 1. It also spans several collections of Go's heap.
const ENOUGH_CPU: Duration = Duration::from_secs(2);
/// Time after which no repetition begins.
const MAX_REPEATING: Duration = Duration::from_secs(10);
/// A server is quiet if it uses less than [`QUIET_CORES`] for this time, at the scale 1.
const QUIET_TIME: Duration = Duration::from_millis(500);
/// More than an idle kube-apiserver with hundreds of CRDs uses.
const QUIET_CORES: f64 = 0.15;
/// Longest wait for a quiet server.
const MAX_SETTLING: Duration = Duration::from_secs(60);
/// Length of the last step, at the scale 1.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// No time shrinks below this. The CPU clock of a running thread can lag by a tick of the kernel, at most 10 ms.
const SHORTEST: Duration = Duration::from_millis(50);

/// A number of objects or requests at this scale; at least 1.
pub fn scaled(count: usize, scale: f64) -> usize {
    ((count as f64 * scale).round() as usize).max(1)
}

/// The requests of a step: the number of clients, and of requests that they share.
#[derive(Clone, Copy)]
pub enum Requests {
    Once(usize, usize),
    /// They change nothing, so they can be sent again.
    Repeated(usize, usize),
}

pub struct Meter<'a> {
    pub programs: &'a Programs,
    pub scale: f64,
    measured: Vec<Figures>,
}

impl<'a> Meter<'a> {
    pub fn new(programs: &'a Programs, scale: f64) -> Meter<'a> {
        Meter { programs, scale, measured: Vec::new() }
    }

    /// Measures the next of [`STEPS`], with the background work that it causes. `request` gets a number from 0 on.
    pub async fn step(
        &mut self,
        name: &'static str,
        requests: Requests,
        request: impl AsyncFn(usize) -> Result<()>,
    ) -> Result<()> {
        debug_assert_eq!(name, STEPS[self.measured.len()].0);
        let request = &request;
        self.measure(requests, &move |number| Box::pin(request(number))).await.context(name)
    }

    async fn measure<'r>(
        &mut self,
        requests: Requests,
        request: &dyn Fn(usize) -> LocalBoxFuture<'r, Result<()>>,
    ) -> Result<()> {
        let (Requests::Once(clients, count) | Requests::Repeated(clients, count)) = requests;
        let before = self.cpu_seconds()?;
        let began = Instant::now();
        let mut sent = 0;
        loop {
            load::share(clients, count, request).await?;
            sent += count;
            let is_enough = self.cpu_seconds()? - before >= self.time(ENOUGH_CPU).as_secs_f64();
            if is_enough || matches!(requests, Requests::Once(..)) || began.elapsed() > MAX_REPEATING {
                break;
            }
        }
        self.settle().await?;
        self.record(before, sent as f64)
    }

    /// Waits until the server is quiet.
    pub async fn settle(&self) -> Result<()> {
        let window = self.time(QUIET_TIME);
        let began = Instant::now();
        while began.elapsed() < MAX_SETTLING {
            let before = self.cpu_seconds()?;
            tokio::time::sleep(window).await;
            if self.cpu_seconds()? - before < QUIET_CORES * window.as_secs_f64() {
                return Ok(());
            }
        }
        eprintln!("the server is still busy after {} s; the next step includes that work", MAX_SETTLING.as_secs());
        Ok(())
    }

    /// Measures the last step, and returns the figures of all.
    pub async fn idle(mut self) -> Result<Vec<Figures>> {
        let before = self.cpu_seconds()?;
        let began = Instant::now();
        tokio::time::sleep(self.time(IDLE_TIME)).await;
        self.record(before, began.elapsed().as_secs_f64())?;
        Ok(self.measured)
    }

    fn record(&mut self, cpu_before: f64, operations: f64) -> Result<()> {
        let after = self.programs.usage()?;
        let millis = (after.cpu_seconds - cpu_before) * 1e3 / operations;
        let memory = mib(after.rss_bytes);
        let done = self.measured.len();
        eprintln!("{:4}/{} {}: {millis:.3} ms, {memory:.0} MiB", done + 1, STEPS.len(), STEPS[done].1);

        let mut figures = Figures::default();
        figures.set("operations", operations);
        figures.set("cpu_us", millis * 1e3);
        figures.set("rss_mib", memory);
        self.measured.push(figures);
        Ok(())
    }

    fn cpu_seconds(&self) -> Result<f64> {
        Ok(self.programs.usage()?.cpu_seconds)
    }

    fn time(&self, full: Duration) -> Duration {
        full.mul_f64(self.scale.min(1.0)).max(SHORTEST)
    }
}
