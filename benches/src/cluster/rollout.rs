//! A cluster from start to a Deployment with every pod Running.
//!
//! The cluster is `kelson dev` in a process of its own, durable, over its public sockets; the kernel's accounting of
//! that process is what is reported, so the load generator is not in the figures.

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hdrhistogram::Histogram;
use indicatif::{ProgressBar, ProgressStyle};
use kelson_wire::kube::{Cache, Client, Gvr, Https, Kubeconfig, ListMeta, ListParams, ObjectMeta, Reflector};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::ClusterBench;
use super::report::{Percentiles, Report};
use crate::pod::PodView;
use crate::process::usage;

/// Longest wait for so many nodes, or pods: ten minutes, and a millisecond for each.
fn deadline(count: u32) -> Duration {
    Duration::from_secs(600) + Duration::from_millis(count.into())
}

/// Longest latency that the histograms hold, in microseconds.
const LONGEST: u64 = 3_600_000_000;
/// Repetitions of the list of all pods for a steady figure, and the pods that they have together at most.
const LISTS: u32 = 3;
const LISTED_PODS: u32 = 100_000;
/// Objects in each response that kubectl asks for.
const KUBECTL_PAGE: usize = 500;

/// When a watcher saw each stage of each pod.
struct Stages {
    created: HashMap<Arc<str>, Instant>,
    bound: Histogram<u64>,
    running: Histogram<u64>,
    running_count: u32,
    last_running: Option<Instant>,
}

impl Stages {
    fn see(&mut self, old: Option<&PodView>, new: &PodView, now: Instant) {
        let created = *self.created.entry(new.metadata.uid.clone()).or_insert(now);
        let micros = u64::try_from((now - created).as_micros()).unwrap_or(LONGEST).clamp(1, LONGEST);
        if new.is_bound() && old.is_none_or(|old| !old.is_bound()) {
            self.bound.saturating_record(micros);
        }
        if new.is_running && old.is_none_or(|old| !old.is_running) {
            self.running.saturating_record(micros);
            self.running_count += 1;
            self.last_running = Some(now);
        }
    }
}

/// The cluster under measurement.
struct Server {
    child: Child,
    pid: u32,
    ready_seconds: f64,
    client: Client,
}

impl Server {
    async fn start(program: &Path, nodes: u32, folder: &Path) -> Result<Server> {
        let began = Instant::now();
        let data = folder.join("data");
        let mut child = Command::new(program)
            .args(["dev", "--client-listen", "127.0.0.1:0", "--api-listen", "127.0.0.1:0", "--nodes"])
            .arg(nodes.to_string())
            .arg("--data-dir")
            .arg(&data)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .kill_on_drop(true)
            .spawn()
            .context("starting kelson dev")?;
        let pid = child.id().context("kelson dev ended at once")?;
        let mut lines = BufReader::new(child.stdout.take().context("piped")?).lines();
        let ready = async {
            while let Some(line) = lines.next_line().await? {
                if line.trim() == "ready" {
                    return Ok(());
                }
            }
            bail!("kelson dev ended before it was ready")
        };
        let limit = deadline(nodes);
        let late = || format!("the nodes were not ready in {} minutes", limit.as_secs() / 60);
        tokio::time::timeout(limit, ready).await.with_context(late)??;
        let ready_seconds = began.elapsed().as_secs_f64();
        let kubeconfig = Kubeconfig::load(&data.join("kubeconfig"))?;
        let https = Https::new(&kubeconfig).map_err(anyhow::Error::from_boxed)?;
        Ok(Server { child, pid, ready_seconds, client: Client::new(Arc::new(https), "kelson-bench") })
    }

    async fn stop(mut self, limit: Duration) -> Result<()> {
        let pid = i32::try_from(self.pid)?;
        // SAFETY: kill(2) has no memory effects, and the child has not been waited for.
        unsafe { libc::kill(pid, libc::SIGTERM) };
        tokio::time::timeout(limit, self.child.wait()).await.context("kelson dev does not end")??;
        Ok(())
    }
}

/// Runs the workload.
pub async fn run(options: &ClusterBench, node_prefix: &str) -> Result<Report> {
    let folder = options.folder()?;
    let bar = ProgressBar::new(u64::from(options.pods));
    bar.set_style(ProgressStyle::with_template("{msg:24} [{bar:40}] {pos}/{len} {elapsed}")?.progress_chars("=> "));
    bar.set_message(format!("starting {} nodes", options.nodes));
    bar.enable_steady_tick(Duration::from_millis(200));
    let program = options.server.clone().map_or_else(std::env::current_exe, Ok)?;
    let began = Instant::now();
    let server = Server::start(&program, options.nodes, folder.path()).await?;
    let started = usage(server.pid)?;

    // The controllers remove the first taints in the order of the nodes, which takes longer than their start.
    let last = format!("{node_prefix}{:05}", options.nodes - 1);
    let untainted = crate::load::until_node_takes_pods(&server.client, &last);
    tokio::time::timeout(deadline(options.nodes), untainted).await.context("the nodes keep their first taint")??;
    let settled = usage(server.pid)?;
    let untainted_seconds = began.elapsed().as_secs_f64();

    bar.set_message("idle");
    until_lease_is_renewed(&server.client, &last, deadline(options.nodes)).await?;
    let quiet = usage(server.pid)?;
    tokio::time::sleep(Duration::from_secs(u64::from(options.idle))).await;
    let idle = usage(server.pid)?;

    bar.set_message("rollout");
    let rollout = roll_out(&server, options.pods, &bar).await?;
    let loaded = usage(server.pid)?;
    let list_cpu_seconds = list_cost(&server, (LISTED_PODS / options.pods).clamp(1, LISTS)).await?;
    bar.finish_and_clear();

    let report = Report {
        nodes: options.nodes,
        pods: options.pods,
        ready_seconds: server.ready_seconds,
        ready_cpu_seconds: started.cpu_seconds,
        untainted_seconds,
        cpu_milliseconds_per_node: settled.cpu_seconds * 1e3 / f64::from(options.nodes),
        idle_cores: (idle.cpu_seconds - quiet.cpu_seconds) / f64::from(options.idle),
        idle_rss_bytes: idle.rss_bytes,
        rollout_seconds: rollout.seconds,
        pods_per_second: f64::from(options.pods) / rollout.seconds,
        create_to_bound: rollout.bound,
        create_to_running: rollout.running,
        rollout_cpu_seconds: loaded.cpu_seconds - idle.cpu_seconds,
        cpu_milliseconds_per_pod: (loaded.cpu_seconds - idle.cpu_seconds) * 1e3 / f64::from(options.pods),
        loaded_rss_bytes: loaded.rss_bytes,
        list_cpu_seconds,
    };
    server.stop(deadline(options.nodes.max(options.pods))).await?;
    Ok(report)
}

/// Waits for the next write of a node's lease. Leases that the start has left behind are written before it.
async fn until_lease_is_renewed(client: &Client, node: &str, limit: Duration) -> Result<()> {
    #[derive(Deserialize)]
    struct Lease {
        metadata: ObjectMeta,
    }
    let began = Instant::now();
    let mut first = None;
    while began.elapsed() < limit {
        match client.get::<Lease>(&Gvr::LEASES, "kube-node-lease", node).await {
            Ok(Lease { metadata }) if *first.get_or_insert(metadata.revision()) != metadata.revision() => return Ok(()),
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    bail!("the lease of {node} was not renewed in {} minutes", limit.as_secs() / 60)
}

struct Rollout {
    seconds: f64,
    bound: Percentiles,
    running: Percentiles,
}

async fn roll_out(server: &Server, pods: u32, bar: &ProgressBar) -> Result<Rollout> {
    let cache = Cache::<PodView>::new();
    let stages = Arc::new(Mutex::new(Stages {
        created: HashMap::new(),
        bound: Histogram::new_with_bounds(1, LONGEST, 3)?,
        running: Histogram::new_with_bounds(1, LONGEST, 3)?,
        running_count: 0,
        last_running: None,
    }));
    let reflector = Reflector::all(server.client.clone(), Gvr::PODS);
    let watching = tokio::spawn(reflector.run(cache.clone(), {
        let stages = stages.clone();
        let bar = bar.clone();
        move |deltas| {
            let now = Instant::now();
            let mut stages = stages.lock();
            for delta in &deltas {
                if let Some(new) = &delta.new {
                    stages.see(delta.old.as_deref(), new, now);
                }
            }
            bar.set_position(u64::from(stages.running_count));
        }
    }));
    cache.wait_synced().await;
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "bench"},
        "spec": {
            "replicas": pods,
            "selector": {"matchLabels": {"app": "bench"}},
            "template": {"metadata": {"labels": {"app": "bench"}}, "spec": {"containers": [{
                "name": "web", "image": "nginx:1.27",
                "resources": {"requests": {"cpu": "100m", "memory": "100Mi"}},
            }]}},
        },
    });
    let applied = Instant::now();
    server.client.create::<serde::de::IgnoredAny>(&Gvr::DEPLOYMENTS, "default", &deployment).await?;
    while stages.lock().running_count < pods {
        if applied.elapsed() > deadline(pods) {
            let minutes = deadline(pods).as_secs() / 60;
            bail!("{} of {pods} pods were Running after {minutes} minutes", stages.lock().running_count);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    watching.abort();
    let stages = stages.lock();
    let end = stages.last_running.context("a pod ran")?;
    Ok(Rollout {
        seconds: (end - applied).as_secs_f64(),
        bound: Percentiles::of(&stages.bound),
        running: Percentiles::of(&stages.running),
    })
}

/// Server CPU of one `kubectl get pods -A`: a Table of every pod, in pages.
async fn list_cost(server: &Server, lists: u32) -> Result<f64> {
    #[derive(Deserialize)]
    struct Table {
        metadata: ListMeta,
    }
    let before = usage(server.pid)?;
    for _ in 0..lists {
        let mut page = ListParams { limit: KUBECTL_PAGE, ..ListParams::default() };
        loop {
            let table = server.client.table_page(&Gvr::PODS, "", &page).await?;
            page.continue_token = serde_json::from_slice::<Table>(&table)?.metadata.continue_token;
            if page.continue_token.is_empty() {
                break;
            }
        }
    }
    Ok((usage(server.pid)?.cpu_seconds - before.cpu_seconds) / f64::from(lists))
}
