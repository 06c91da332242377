//! `health/default` of a cluster, and the same for all clusters as metrics.

use std::time::Duration;

use futures_util::future::join_all;
use kelson_common::prometheus::{Kind, TextWriter};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::arm::request::Reply;
use crate::cluster::Cluster;
use crate::health::Task;
use crate::region::Region;
use crate::upgrade::automatic;

/// Longest wait for a process of a cluster.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// Clusters that are probed at a time.
const CONCURRENCY: usize = 16;
const METRIC: &str = "kelson_cluster_task_healthy";

/// Asks the processes of a cluster for the failure of a task that runs in them. It wakes no cluster.
async fn probe(region: &Region, cluster: &Cluster, task: Task) -> Option<String> {
    match task {
        Task::ControlPlane => {
            let kubernetes = region.kubernetes(cluster).ok()??;
            let error = kubernetes.client.get_path::<IgnoredAny>("/api/v1/namespaces/default", &[]).await.err()?;
            Some(format!("the API server fails: {error}"))
        }
        Task::Backups => region.host.backup_host()?.check_backups(&cluster.uid).await.err().map(|error| error.0),
        Task::AutomaticUpgrades => automatic::obstacle(cluster),
        _ => None,
    }
}

/// Each task with its failure.
async fn failures(region: &Region, cluster: &Cluster) -> Vec<(Task, Option<String>)> {
    let check = |task: Task| async move {
        let recorded = region.failures.get(&cluster.uid, task);
        // An operation restarts processes, and reports its own failures.
        if recorded.is_some() || cluster.operation.is_some() {
            return (task, recorded);
        }
        let probed = tokio::time::timeout(PROBE_TIMEOUT, probe(region, cluster, task)).await;
        (task, probed.unwrap_or_else(|_| Some(format!("no response within {} s", PROBE_TIMEOUT.as_secs()))))
    };
    join_all(Task::ALL.map(check)).await
}

pub async fn get(region: &Region, cluster: &Cluster) -> Reply {
    let failures = failures(region, cluster).await;
    let is_healthy = failures.iter().all(|(_, error)| error.is_none());
    let tasks: Value = failures.iter().map(|(task, error)| json!({"name": task.name(), "error": error})).collect();
    Reply::ok(json!({"healthy": is_healthy, "tasks": tasks}))
}

pub async fn metrics(region: &Region) -> Reply {
    let clusters = region.clusters.list("");
    let mut results = Vec::new();
    for some in clusters.chunks(CONCURRENCY) {
        let probes: Vec<_> = some.iter().map(|(_, cluster)| failures(region, cluster)).collect();
        results.extend(join_all(probes).await);
    }

    let mut text = String::new();
    let mut writer = TextWriter::new(&mut text);
    writer.describe(METRIC, Kind::Gauge, "Whether a background task of a cluster succeeds.");
    for ((_, cluster), tasks) in clusters.iter().zip(results) {
        for (task, error) in tasks {
            let Cluster { group, name, .. } = &**cluster;
            let value = u8::from(error.is_none());
            writer.sample(METRIC, &[("group", group), ("cluster", name), ("task", &task.name())], value);
        }
    }
    Reply::metrics(text)
}
