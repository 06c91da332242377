//! The workloads, on one side.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use http::Method;
use kelson_objects::core::PodList;
use kelson_wire::kube::Transport;
use serde_json::json;

use super::control_plane::Programs;
use super::load::{self, Encoding, Outcome, closed_loop};
use crate::process::Usage;
use crate::report::figures::{Figures, mib};

/// Name and meaning of each workload, in the order of [`all`].
pub const WORKLOADS: [(&str, &str); 7] = [
    ("start", "from the start of the process to the first successful health check"),
    ("list", "all pods, JSON"),
    ("list-protobuf", "all pods, protobuf"),
    ("get", "one pod, JSON"),
    ("get-protobuf", "one pod, protobuf"),
    ("watch", "events delivered to all watches of all pods, JSON"),
    ("watch-protobuf", "events delivered to all watches of all pods, protobuf"),
];

/// Sizes of the workloads.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub pods: u32,
    pub watchers: usize,
    pub time: Duration,
}

const PODS: &str = "/api/v1/namespaces/default/pods";
/// Names of the percentiles that are compared.
const LATENCY: [&str; 3] = ["p50_ms", "p99_ms", "p99_9_ms"];
/// Clients that create pods, read a list, read one pod, and change pods under watches.
const CREATORS: usize = 32;
const LISTERS: usize = 2;
const READERS: usize = 64;
const WRITERS: usize = 4;
/// Watches on one connection: fewer than kube-apiserver's limit of streams.
const WATCHES: usize = 100;
/// Longest that delivered events may lag behind the last write.
const LAG: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(2);

/// Runs all workloads on a fresh control plane.
///
/// # Errors
/// If a request fails or events are missing.
pub async fn all(programs: &Programs, sizes: Sizes) -> Result<Vec<Figures>> {
    let mut found = vec![start(programs)?];
    let client = programs.client()?;
    fill(&*client, sizes.pods).await?;
    let list = "/api/v1/pods";
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let read = |_, _| async { load::get(&*client, list, encoding).await.map(drop) };
        // The first answers of a process are not the usual ones.
        closed_loop(1, sizes.time / 10, read).await?;
        let before = programs.usage()?;
        let outcome = closed_loop(LISTERS, sizes.time, read).await?;
        found.push(figures(programs, before, &outcome)?);
    }
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let pods = u64::from(sizes.pods);
        let client = &*client;
        let read = |reader: usize, done: u64| async move {
            let path = format!("{PODS}/{}", name((reader as u64 * 7_919 + done) % pods));
            load::get(client, &path, encoding).await.map(drop)
        };
        closed_loop(1, sizes.time / 10, read).await?;
        let before = programs.usage()?;
        let outcome = closed_loop(READERS, sizes.time, read).await?;
        found.push(figures(programs, before, &outcome)?);
    }
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        found.push(watch(programs, &*client, sizes, encoding).await?);
    }
    Ok(found)
}

fn start(programs: &Programs) -> Result<Figures> {
    let usage = programs.usage()?;
    let mut figures = Figures::default();
    figures.set("p50_ms", programs.ready.as_secs_f64() * 1e3);
    figures.set("cpu_us", usage.cpu_seconds * 1e6);
    figures.set("rss_mib", mib(usage.rss_bytes));
    Ok(figures)
}

fn figures(programs: &Programs, before: Usage, outcome: &Outcome) -> Result<Figures> {
    let mut figures = Figures::default();
    note(&mut figures, programs, before, outcome.operations, outcome.elapsed)?;
    figures.set_latency(LATENCY, &outcome.latencies);
    Ok(figures)
}

fn note(figures: &mut Figures, programs: &Programs, before: Usage, operations: u64, elapsed: Duration) -> Result<()> {
    let after = programs.usage()?;
    figures.set("operations", operations as f64);
    figures.set("throughput", operations as f64 / elapsed.as_secs_f64());
    figures.set("cpu_us", (after.cpu_seconds - before.cpu_seconds) * 1e6 / operations as f64);
    figures.set("rss_mib", mib(after.rss_bytes));
    Ok(())
}

fn name(number: u64) -> String {
    format!("web-7d4b9c6f5d-{number:06}")
}

/// Creates the pods, each of the size that a Deployment's pods usually have.
async fn fill(client: &dyn Transport, pods: u32) -> Result<()> {
    let create = |number: usize| async move {
        let body = Bytes::from(pod(number as u64).to_string());
        load::fetch(client, Method::POST, PODS, Encoding::Json, ("application/json", body)).await.map(drop)
    };
    load::share(CREATORS, pods as usize, create).await
}

fn pod(number: u64) -> serde_json::Value {
    let variables: Vec<_> =
        (0..10).map(|at| json!({"name": format!("SETTING_{at}"), "value": format!("value-{at}")})).collect();
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name(number),
            "labels": {"app": "web", "pod-template-hash": "7d4b9c6f5d", "tier": "frontend"},
            "annotations": {"prometheus.io/scrape": "true", "prometheus.io/port": "9090"},
        },
        "spec": {
            "containers": [{
                "name": "web", "image": "registry.example/team/web:1.27.3", "env": variables,
                "ports": [{"name": "http", "containerPort": 8080}, {"name": "metrics", "containerPort": 9090}],
                "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
                "readinessProbe": {"httpGet": {"path": "/ready", "port": "http"}, "periodSeconds": 5},
                "volumeMounts": [{"name": "config", "mountPath": "/etc/web"}],
            }],
            "volumes": [{"name": "config", "configMap": {"name": "web"}}],
        },
    })
}

/// Changes pods while all of them are watched, and waits until each watch has delivered each change.
async fn watch(programs: &Programs, writer: &dyn Transport, sizes: Sizes, encoding: Encoding) -> Result<Figures> {
    let list = PodList::from(load::json(writer, "/api/v1/pods?limit=1").await?);
    let version = Some(list.metadata().resource_version()).filter(|version| !version.is_empty()).unwrap_or("0");
    let path = format!("/api/v1/pods?watch=true&resourceVersion={version}&timeoutSeconds=3600");
    let seen = Arc::new(AtomicU64::new(0));
    let mut watches = Vec::with_capacity(sizes.watchers);
    let mut client = programs.client()?;
    for number in 0..sizes.watchers {
        if number % WATCHES == WATCHES - 1 {
            client = programs.client()?;
        }
        watches.push(load::watch(client.clone(), &path, encoding, seen.clone()).await?);
    }
    let before = programs.usage()?;
    let began = Instant::now();
    let pods = u64::from(sizes.pods);
    let change = |client: usize, done: u64| async move {
        let path = format!("{PODS}/{}", name((client as u64 * 7_919 + done) % pods));
        let body = Bytes::from(
            json!({"metadata": {"labels": {"change": format!("{client}-{done}-{encoding:?}")}}}).to_string(),
        );
        let kind = "application/merge-patch+json";
        load::fetch(writer, Method::PATCH, &path, Encoding::Json, (kind, body)).await.map(drop)
    };
    let outcome = closed_loop(WRITERS, sizes.time, change).await?;
    let expected = outcome.operations * sizes.watchers as u64;
    let written = Instant::now();
    while seen.load(Ordering::Relaxed) < expected {
        let events = seen.load(Ordering::Relaxed);
        ensure!(written.elapsed() < LAG, "{events} of {expected} events were delivered");
        tokio::time::sleep(PAUSE).await;
    }
    let mut figures = Figures::default();
    note(&mut figures, programs, before, expected, began.elapsed())?;
    watches.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(figures)
}
