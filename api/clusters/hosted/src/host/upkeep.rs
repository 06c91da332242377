//! The work for each running cluster between its operations: new pods, repairs, and the copies to S3.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use kelson_wire::kube::Gvr;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::Semaphore;

use super::cluster::HostedCluster;
use super::objects::TEMPLATE_ANNOTATION;
use crate::names::{self, MAX_MEMBERS};

const REPAIR_INTERVAL: Duration = Duration::from_secs(5);
/// What a cluster loses at most with all of its volumes. A query copies the logs at once.
const BACKUP_INTERVAL: Duration = Duration::from_secs(60);
const LOG_INTERVAL: Duration = Duration::from_secs(300);

/// Clusters that are copied at a time.
static COPIES: Semaphore = Semaphore::const_new(8);

/// Ends with the cluster.
pub async fn run(cluster: Weak<HostedCluster>) {
    let mut backups_copied = Instant::now();
    let mut logs_copied = Instant::now();
    loop {
        tokio::time::sleep(REPAIR_INTERVAL).await;
        let Some(cluster) = cluster.upgrade() else { return };
        let report = |what: &str, result: Result<()>| match result {
            Err(error) if cluster.spec().is_running => {
                tracing::warn!("{what} of the cluster {}: {error:#}", cluster.uid)
            }
            _ => {}
        };

        report("the pods", evict_outdated(&cluster).await);
        report("the members", repair(&cluster).await);
        if !cluster.spec().is_running {
            continue;
        }
        report("the logs", cluster.deliver_log_lines().await);
        if backups_copied.elapsed() > BACKUP_INTERVAL {
            let _turn = COPIES.acquire().await;
            backups_copied = Instant::now();
            report("the backups", cluster.copy_backups().await);
            if logs_copied.elapsed() > LOG_INTERVAL {
                logs_copied = Instant::now();
                report("the logs", cluster.copy_logs().await);
            }
        }
    }
}

/// Replaces the pods from before an upgrade of the chart, as fast as the cluster's disruption budget allows.
async fn evict_outdated(cluster: &HostedCluster) -> Result<()> {
    let Some(template) = cluster.state.lock().template.clone() else { return Ok(()) };
    let namespace = &cluster.environment.namespace;
    for ordinal in 0..MAX_MEMBERS {
        let name = names::of_member(&cluster.uid, ordinal);
        let Some(pod) = cluster.environment.directory.pod(&name) else { continue };
        // An operation may restart another member, but it may also wait for a pod with a wrong image.
        let changing = cluster.changing.try_lock();
        let is_current = pod.metadata.annotations.get(TEMPLATE_ANNOTATION) == Some(&template);
        if is_current || pod.metadata.is_terminating() || (changing.is_err() && pod.is_ready()) {
            continue;
        }

        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": pod.metadata.uid}},
        });
        match namespace.client.create_sub::<IgnoredAny>(&Gvr::PODS, &namespace.name, &name, "eviction", &eviction).await
        {
            Err(error) if matches!(error.code(), 404 | 409 | 429) => {}
            evicted => return Ok(evicted.map(drop)?),
        }
    }
    Ok(())
}

async fn repair(cluster: &Arc<HostedCluster>) -> Result<()> {
    let is_damaged = cluster.spec().membership.members.len() > 1
        && cluster.is_started()
        && cluster.needs_repair(&cluster.survey().await);
    // An operation does the same.
    let Ok(_changing) = cluster.changing.try_lock() else { return Ok(()) };
    let interrupted = cluster.state.lock().interrupted.clone();
    match interrupted {
        Some(wanted) => cluster.start(&wanted).await,
        None if is_damaged => cluster.repair().await,
        None => Ok(()),
    }
}
