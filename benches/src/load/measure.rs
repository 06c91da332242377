//! Runs the load on one cluster, and samples its processes meanwhile.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use indicatif::ProgressBar;
use kelson_wire::kube::Gvr;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, NODES};
use super::objectives;
use super::phases::{LoadTest, Phase};
use super::report::{Latency, PhaseResult, ProcessResult, Sample, ServerLatency, SideResult};
use super::server_latency::{CALL_LABELS, VerbBuckets};
use crate::process::Usage;
use crate::report::figures::mib;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two lines of progress, where no bar can be drawn.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Time without another Ready node after which the start has failed.
const NODE_TIMEOUT: Duration = Duration::from_secs(120);

/// What ends the run of one side early.
pub struct RunLimits<'a> {
    began: Instant,
    duration: Duration,
    stop: &'a CancellationToken,
}

impl RunLimits<'_> {
    pub fn new(duration: Duration, stop: &CancellationToken) -> RunLimits<'_> {
        RunLimits { began: Instant::now(), duration, stop }
    }

    /// Runs a step within the limits. `state` describes how far it has come.
    pub async fn run<T>(&self, step: impl Future<Output = Result<T>>, state: impl Fn() -> String) -> Result<T> {
        tokio::select! {
            result = step => result,
            () = tokio::time::sleep(self.duration.saturating_sub(self.began.elapsed())) => {
                bail!("not finished after {} s (--deadline); {}", self.duration.as_secs(), state())
            }
            () = self.stop.cancelled() => bail!("interrupted; {}", state()),
        }
    }
}

/// Waits until a new cluster has so many nodes that take pods, and its controllers work.
pub async fn until_started(name: &str, cluster: &mut Cluster, test: &LoadTest, nodes: u32) -> Result<()> {
    let client = test.client.unmeasured();
    let mut most = 0;
    let mut grown = Instant::now();
    let mut shown = Instant::now();
    loop {
        cluster.usage()?;
        let ready = test.nodes.lock().ready.len();
        if ready >= nodes as usize
            && client.get::<serde::de::IgnoredAny>(&Gvr::SERVICE_ACCOUNTS, "default", "default").await.is_ok()
        {
            return Ok(());
        }
        if ready > most {
            (most, grown) = (ready, Instant::now());
        }
        ensure!(grown.elapsed() < NODE_TIMEOUT, "{ready} of {nodes} nodes are Ready, or the controllers do not start");
        if shown.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("{name}: {ready} of {nodes} nodes are Ready");
            shown = Instant::now();
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// Readings of a cluster's processes from the beginning of the load.
struct Sampler<'a> {
    /// `None` if the processes are not ours.
    cluster: Option<&'a mut Cluster>,
    began: Instant,
    first: Vec<(&'static str, Usage)>,
    processes: Vec<ProcessResult>,
    samples: Vec<Sample>,
}

impl Sampler<'_> {
    fn sample(&mut self, running_pods: i64) -> Result<()> {
        let now = self.cluster.as_mut().map(|cluster| cluster.usage()).transpose()?.unwrap_or_default();
        if self.samples.is_empty() {
            self.processes = now.iter().map(|(name, _)| ProcessResult { name, ..ProcessResult::default() }).collect();
            self.first.clone_from(&now);
        }
        let mut sample = Sample { seconds: self.began.elapsed().as_secs_f64(), running_pods, ..Sample::default() };
        for ((process, (name, usage)), (_, first)) in self.processes.iter_mut().zip(now).zip(&self.first) {
            let rss_mib = mib(usage.rss_bytes);
            process.cpu_seconds = usage.cpu_seconds - first.cpu_seconds;
            process.peak_rss_mib = process.peak_rss_mib.max(rss_mib);
            process.written_mib = mib(usage.written_bytes.saturating_sub(first.written_bytes));
            if name != NODES {
                sample.cpu_seconds += process.cpu_seconds;
                sample.rss_mib += rss_mib;
            }
        }
        self.samples.push(sample);
        Ok(())
    }

    /// Samples until a process ends. `state` is the text of a line of progress.
    async fn run(&mut self, test: &LoadTest, progress: &ProgressBar, state: impl Fn() -> String) -> Result<Infallible> {
        let mut shown = Instant::now();
        let mut used = 0.0;
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let running = test.pods.lock().running;
            progress.set_position(running.unsigned_abs());
            self.sample(running)?;
            if progress.is_hidden() && shown.elapsed() >= PROGRESS_INTERVAL {
                let cpu_seconds: f64 = self.processes.iter().map(|process| process.cpu_seconds).sum();
                let cores = (cpu_seconds - used) / shown.elapsed().as_secs_f64();
                let usage = self.cluster.is_some().then(|| format!(", all processes use {cores:.1} cores"));
                eprintln!("{}{}", state(), usage.unwrap_or_default());
                (shown, used) = (Instant::now(), cpu_seconds);
            }
        }
    }
}

/// Runs all phases. The namespaces of the test stay.
pub async fn run(
    name: &str,
    test: &LoadTest,
    cluster: Option<&mut Cluster>,
    limits: &RunLimits<'_>,
) -> Result<SideResult> {
    // The user of a running cluster may lack the right to read metrics, which leaves the client's latencies.
    let is_own = cluster.is_some();
    let read_metrics = async || match test.client.text("/metrics").await {
        Err(_) if !is_own => Ok(None),
        page => page.map(Some).context("reading the API server's latencies"),
    };
    let metrics = async || limits.run(read_metrics(), || "the metrics were read".into()).await;
    let before = metrics().await?;
    let mut sampler =
        Sampler { cluster, began: Instant::now(), first: Vec::new(), processes: Vec::new(), samples: Vec::new() };
    sampler.sample(0)?;
    let progress = ProgressBar::new(test.shape.pods());
    let began = Instant::now();
    let current = Mutex::new(Phase::Create);
    let state = || {
        let phase = *current.lock();
        let running = test.pods.lock().running;
        let nodes = test.nodes.lock();
        let seconds = began.elapsed().as_secs();
        let ready = nodes.ready.len();
        let failed = nodes.failed.len();
        format!("{phase:?} at {seconds} s: {running} pods run, {ready} nodes are Ready, {failed} became NotReady")
    };
    let all_phases = async {
        test.create_namespaces().await?;
        let mut phases = Vec::new();
        for phase in Phase::ALL {
            progress.suspend(|| eprintln!("{name}: {phase:?}"));
            *current.lock() = phase;
            let began = Instant::now();
            test.run(phase).await?;
            let starts = &mut test.pods.lock().starts;
            phases.push(PhaseResult { phase, seconds: began.elapsed().as_secs_f64(), pod_start: Latency::of(starts) });
            starts.reset();
        }
        Ok::<_, anyhow::Error>(phases)
    };
    let phases = tokio::select! {
        phases = limits.run(all_phases, &state) => phases?,
        Err(error) = sampler.run(test, &progress, || format!("{name}: {}", state())) => return Err(error),
    };
    progress.finish_and_clear();
    sampler.sample(0)?;
    let seconds = began.elapsed().as_secs_f64();
    let pages = before.zip(metrics().await?);
    let served_by = |labels: &[&str]| -> BTreeMap<String, ServerLatency> {
        let Some((before, after)) = &pages else { return BTreeMap::new() };
        let before = VerbBuckets::parse(before, labels);
        let after = VerbBuckets::parse(after, labels);
        let latency = |(kind, requests, seconds): (&str, u64, f64)| {
            (kind.to_owned(), ServerLatency { requests, p99_within_ms: seconds * 1e3 })
        };
        after.since(&before).map(latency).collect()
    };
    let requests: BTreeMap<_, _> = (test.client.latencies.lock().iter())
        .filter_map(|(verb, times)| Some((format!("{verb:?}").to_uppercase(), Latency::of(times)?)))
        .collect();
    let calls = served_by(&CALL_LABELS);
    let lease_updates = calls.iter().find(|(kind, _)| kind.starts_with("PUT leases ")).map(|(_, own)| own.requests);
    let of_server = calls.iter().map(|(kind, own)| (kind.clone(), own.p99_within_ms));
    let of_client = requests.iter().map(|(verb, own)| (format!("{verb} of this client"), own.p99_ms));
    let start = |phase: &PhaseResult| Some((format!("{:?}", phase.phase).to_lowercase(), phase.pod_start?.p99_ms));
    let starts: Vec<_> = phases.iter().filter_map(start).collect();
    let nodes = test.nodes.lock();
    let failed_nodes = (nodes.ready.len() + nodes.failed.len() > 0).then(|| nodes.failed.len());
    let objectives = objectives::judge(&of_server.chain(of_client).collect::<Vec<_>>(), &starts, failed_nodes);
    Ok(SideResult {
        name: name.into(),
        phases,
        processes: sampler.processes,
        requests,
        served: served_by(&[]),
        lease_updates_per_second: lease_updates.map(|updates| updates as f64 / seconds),
        judges_all_clients: !calls.is_empty(),
        keeps_objectives: objectives.iter().all(|objective| objective.is_kept),
        objectives,
        samples: sampler.samples,
    })
}
