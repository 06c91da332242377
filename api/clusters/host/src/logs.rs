//! Fills the log store of a cluster from its files and its objects.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_clusters::logs::collector::{self, Demand, Sources};
use kelson_clusters::logs::ingest::Cluster;
use kelson_clusters::logs::{LogStore, Retention};
use kelson_wire::kube::Client;
use tokio_util::sync::CancellationToken;

use crate::files::{LOG_STORE, log_files};

/// Pause before the store is opened again: another member of the control plane may write to it.
const REOPEN: Duration = Duration::from_secs(2);

/// Collects the logs of a cluster until `stop`; `objects`: whether events and inventory, too. Without a store the
/// cluster works all the same.
///
/// # Errors
/// None: a control plane does not end because of its logs.
pub async fn collect(
    client: Client,
    folder: PathBuf,
    id: String,
    objects: Demand,
    stop: CancellationToken,
) -> Result<()> {
    stop.run_until_cancelled(collect_always(client, &folder, id, objects)).await;
    Ok(())
}

async fn collect_always(client: Client, folder: &Path, id: String, objects: Demand) {
    let logs = folder.join(LOG_STORE);
    let cluster = Cluster { name: cluster_name(&id).into(), id };
    let mut is_reported = false;
    loop {
        match LogStore::open(&logs, &cluster.id, Retention::default()) {
            Ok(store) => {
                let files = log_files(folder);
                return collector::run(client, Arc::new(store), &logs, Sources { cluster, files, objects }).await;
            }
            Err(error) if !is_reported => tracing::debug!("this member collects no logs: {error}"),
            Err(_) => {}
        }
        is_reported = true;
        tokio::time::sleep(REOPEN).await;
    }
}

/// Stores the lines that the collector had not read when the processes of a cluster ended.
pub fn collect_rest(folder: &Path, id: String) -> Result<()> {
    let cluster = Cluster { name: cluster_name(&id).into(), id };
    let sources = Sources { cluster, files: log_files(folder), objects: Demand::on_request() };
    Ok(collector::collect_rest(&folder.join(LOG_STORE), &sources)?)
}

/// The name in the id of a cluster.
pub fn cluster_name(id: &str) -> &str {
    id.rsplit('/').next().unwrap_or_default()
}
