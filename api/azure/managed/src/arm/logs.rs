//! The Log Analytics API on the logs of the region's clusters.

use std::path::PathBuf;
use std::sync::Arc;

use kelson_kql::{Column, KqlError, Limits, OnRow, Source, TimeRange};
use tokio::sync::Semaphore;

use super::request::{Reply, Request};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::logs::{LogStore, analytics, collector, tables};
use crate::region::Region;
use crate::resource::documents::Properties;
use crate::resource::documents::monitor::{DiagnosticSettings, WorkspaceProperties};

/// Queries at a time; more wait. Each may keep [`Limits::memory`].
static QUERIES: Semaphore = Semaphore::const_new(2);

/// Tables of the control plane, which diagnostic settings send. Container insights send the others.
const DIAGNOSTIC_TABLES: [&str; 4] = ["AKSAudit", "AKSAuditAdmin", "AKSControlPlane", "AzureDiagnostics"];

/// The tables of a cluster that a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sent {
    diagnostics: bool,
    insights: bool,
}

/// The stores of several clusters as one.
struct Stores(Vec<(LogStore, Sent)>);

impl Source for Stores {
    fn columns(&self, table: &str) -> Option<Vec<Column>> {
        tables::find(table).map(|table| table.columns.clone())
    }

    fn tables(&self) -> Vec<&str> {
        tables::all().iter().map(|table| table.name).collect()
    }

    fn scan(&self, table: &str, range: TimeRange, row: OnRow) -> Result<(), KqlError> {
        let mut is_over = false;
        let is_diagnostic = DIAGNOSTIC_TABLES.contains(&table);
        for (store, _) in self.0.iter().filter(|(_, sent)| if is_diagnostic { sent.diagnostics } else { sent.insights })
        {
            store.scan(table, range, &mut |values| {
                let flow = row(values)?;
                is_over = flow.is_break();
                Ok(flow)
            })?;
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

/// The clusters that a query of `workspace` reads. That is the `customerId` of a workspace, the name or uid of a
/// cluster, or any other name for all clusters whose logs the caller may read.
fn sources(region: &Region, caller: &Caller, workspace: &str) -> ArmResult<Vec<(Arc<Cluster>, Sent)>> {
    let clusters = region.clusters.list("").into_iter().map(|(_, cluster)| cluster);
    let mut workspaces = region.resources_of("Microsoft.OperationalInsights/workspaces").into_iter();
    if let Some((id, found)) =
        workspaces.find(|(_, one)| WorkspaceProperties::of_resource(one).customer_id() == workspace)
    {
        region.authorize(caller, "microsoft.operationalinsights/workspaces/query/read", &id)?;
        let access = WorkspaceProperties::of_resource(&found).public_network_access_for_query().unwrap_or("Enabled");
        if !access.eq_ignore_ascii_case("Enabled") {
            let message = "The workspace takes no queries from public networks.";
            return Err(ArmError::new(403, "InsufficientAccessError", message));
        }
        let all = clusters.map(|cluster| (sent_to(region, &cluster, &id), cluster));
        return Ok(all.filter(|(sent, _)| sent.diagnostics || sent.insights).map(|(sent, one)| (one, sent)).collect());
    }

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
    let everything = Sent { diagnostics: true, insights: true };
    Ok(chosen.into_iter().filter(|cluster| may_read(cluster).is_ok()).map(|cluster| (cluster, everything)).collect())
}

/// What a cluster sends to the workspace with this id.
fn sent_to(region: &Region, cluster: &Cluster, workspace: &str) -> Sent {
    let is_it = |id: Option<&str>| id.is_some_and(|id| id.to_lowercase() == workspace);
    let folder = format!("{}/providers/microsoft.insights/diagnosticsettings/", cluster.id().to_lowercase());
    let diagnostics = region.children(&folder).iter().any(|(_, settings)| {
        let settings = DiagnosticSettings::of_resource(settings);
        is_it(settings.workspace_id()) && settings.logs().iter().any(|log| log.enabled())
    });
    Sent { diagnostics, insights: is_it(cluster.insights_workspace()) }
}

/// Answers a query.
pub async fn query(region: &Arc<Region>, request: &Request, workspace: &str) -> ArmResult<Reply> {
    let chosen = sources(region, &request.caller, workspace)?.into_iter();
    let folders =
        chosen.filter_map(|(cluster, sent)| Some((region.host.log_folder(&cluster.uid)?, cluster.id(), sent)));
    let folders: Vec<(PathBuf, String, Sent)> = folders.collect();
    let body = request.json()?.to_string();

    let _place = QUERIES.acquire().await.map_err(|error| ArmError::internal(error.to_string()))?;
    let answered = tokio::task::spawn_blocking(move || {
        // A cluster that was never started has no logs yet.
        let stores =
            folders.iter().filter_map(|(folder, id, sent)| Some((LogStore::read_only(folder, id).ok()?, *sent)));
        let stores = stores.collect();
        analytics::query(&Stores(stores), body.as_bytes(), collector::now(), Limits::default())
    });
    let (status, answer) = answered.await.map_err(|error| ArmError::internal(error.to_string()))?;
    Ok(Reply::json(status, answer))
}
