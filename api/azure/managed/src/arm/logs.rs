//! The Log Analytics API on the logs of the region's clusters.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use kelson_kql::{Column, KqlError, Limits, OnRow, Source, TimeRange};
use tokio::sync::Semaphore;

use super::generic::merge;
use super::request::{Reply, Request};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::logs::archive::ArchiveError;
use crate::logs::feed::Feed;
use crate::logs::{LogStore, analytics, collector, tables};
use crate::region::Region;
use crate::resource::documents::{Properties, WorkspaceProperties};

/// Queries at a time; more wait. Each may keep [`Limits::memory`].
static QUERIES: Semaphore = Semaphore::const_new(2);

/// The logs of one cluster that a query reads.
struct Part {
    uid: String,
    folder: PathBuf,
    resource_id: String,
    /// `None` for all of them.
    feed: Option<Arc<Feed>>,
    range: TimeRange,
}

/// The stores of several clusters as one.
struct Stores(Vec<(LogStore, Part)>);

impl Stores {
    /// Adds the stores that cannot be read to `problems`.
    fn open(parts: Vec<Part>, problems: &mut Vec<String>) -> Stores {
        let mut stores = Vec::new();
        for part in parts {
            match LogStore::read_only(&part.folder, &part.resource_id) {
                Ok(store) => stores.push((store, part)),
                // A cluster that was never started has no logs yet.
                Err(error) if error.why.kind() == ErrorKind::NotFound => {}
                Err(error) => problems.push(ArchiveError::Read(error).to_string()),
            }
        }
        Stores(stores)
    }
}

impl Source for Stores {
    fn columns(&self, table: &str) -> Option<Vec<Column>> {
        tables::find(table).map(|table| table.columns.clone())
    }

    fn tables(&self) -> Vec<&str> {
        tables::all().iter().map(|table| table.name).collect()
    }

    fn scan(&self, table: &str, range: TimeRange, row: OnRow) -> Result<(), KqlError> {
        let mut is_over = false;
        for (store, part) in &self.0 {
            let pass_on: OnRow = &mut |values| {
                let flow = row(values)?;
                is_over = flow.is_break();
                Ok(flow)
            };
            let range = range.and(part.range);
            match &part.feed {
                Some(feed) => feed.scan(store, table, range, pass_on)?,
                None => store.scan(table, range, pass_on)?,
            }
            if is_over {
                break;
            }
        }
        Ok(())
    }

    fn hint(&self, table: &str, column: &str) -> Option<String> {
        tables::hint(table, column)
    }
}

/// What a query of `workspace` reads. That is the `customerId` of a workspace, or else names clusters.
fn parts(region: &Region, caller: &Caller, workspace: &str) -> ArmResult<Vec<Part>> {
    let Some((id, found)) = region.workspace(workspace) else { return parts_of_clusters(region, caller, workspace) };
    region.authorize(caller, "microsoft.operationalinsights/workspaces/query/read", &id)?;
    let access = WorkspaceProperties::of_resource(&found).public_network_access_for_query().unwrap_or("Enabled");
    if !access.eq_ignore_ascii_case("Enabled") {
        let message = "The workspace takes no queries from public networks.";
        return Err(ArmError::new(403, "InsufficientAccessError", message));
    }

    let range = TimeRange { from: region.start_of_retention(&found), ..TimeRange::ALL };
    let mut parts = Vec::new();
    for (_, feed) in region.log_feeds.list(&format!("{workspace}/")) {
        let resource_id = feed.resource_id.clone();
        parts.extend(region.feed_folder(&feed).map(|folder| Part {
            uid: feed.cluster.clone(),
            folder,
            resource_id,
            feed: Some(feed),
            range,
        }));
    }
    Ok(parts)
}

/// `workspace` is the name or uid of a cluster, or any other name for all clusters whose logs the caller may read.
fn parts_of_clusters(region: &Region, caller: &Caller, workspace: &str) -> ArmResult<Vec<Part>> {
    let clusters = region.clusters.list("").into_iter().map(|(_, cluster)| cluster);
    let may_read =
        |cluster: &Cluster| region.authorize(caller, "microsoft.insights/logs/read", &cluster.id().to_lowercase());
    let (named, others): (Vec<_>, Vec<_>) =
        clusters.partition(|cluster| cluster.name.eq_ignore_ascii_case(workspace) || cluster.uid == workspace);
    match &named[..] {
        [one] => may_read(one)?,
        [] if uuid::Uuid::parse_str(workspace).is_ok() => {
            return Err(ArmError::new(404, "WorkspaceNotFoundError", "The workspace could not be found."));
        }
        _ => {}
    }
    let chosen = if named.is_empty() { others } else { named };
    let readable = chosen.into_iter().filter(|cluster| may_read(cluster).is_ok());
    let parts = readable.filter_map(|cluster| {
        let folder = region.logs.log_folder(&cluster.uid)?;
        Some(Part { uid: cluster.uid.clone(), folder, resource_id: cluster.id(), feed: None, range: TimeRange::ALL })
    });
    Ok(parts.collect())
}

/// Answers a query.
pub async fn query(region: &Arc<Region>, request: &Request, workspace: &str) -> ArmResult<Reply> {
    let parts = parts(region, &request.caller, workspace)?;
    let body = request.json()?.to_string();

    let _place = QUERIES.acquire().await.map_err(|error| ArmError::internal(error.to_string()))?;
    let mut problems = Vec::new();
    for part in &parts {
        if let Err(error) = region.logs.fetch(&part.uid).await {
            problems.push(format!("The logs of a cluster cannot be fetched: {error}."));
        }
        if let Some(feed) = &part.feed
            && let Err(error) = region.update_archive(feed).await
        {
            problems.push(error.to_string());
        }
    }

    let answered = tokio::task::spawn_blocking(move || {
        let stores = Stores::open(parts, &mut problems);
        let (status, mut answer) = analytics::query(&stores, body.as_bytes(), collector::now(), Limits::default());
        // As in Azure, an incomplete result has its rows and an error.
        if let Some(problem) = problems.first().filter(|_| status == 200) {
            merge(&mut answer, &analytics::error("PartialError", problem));
        }
        Reply::json(status, answer)
    });
    answered.await.map_err(|error| ArmError::internal(error.to_string()))
}
