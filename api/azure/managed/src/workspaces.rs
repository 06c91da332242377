//! Log Analytics workspaces: records what each cluster sends to them, and keeps these logs for their retention.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kelson_kql::{TICKS_PER_SECOND, Ticks};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::health::Task;
use crate::logs::archive::ArchiveError;
use crate::logs::collector::{self, Demand, Sources};
use crate::logs::feed::{Feed, Selection};
use crate::logs::{archive, ingest};
use crate::region::Region;
use crate::resource::documents::{DIAGNOSTICS, DiagnosticSettings, Properties, WORKSPACES, WorkspaceProperties};
use crate::resource::{Reference, diagnostics};

/// Time between two updates of the archives. A cluster's own store must keep a segment for this long.
const INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_RETENTION_DAYS: u64 = 30;
/// In milliseconds.
const DAY: u64 = 24 * 3600 * 1000;
/// Time for which the files of a deleted workspace stay, as in Azure.
const ORPHAN_RETENTION: u64 = 14 * DAY;
/// Key of the one record of `log_feeds_begun`.
const BEGUN: &str = "region";

fn ticks(milliseconds: u64) -> Ticks {
    Ticks::try_from(milliseconds).unwrap_or(Ticks::MAX).saturating_mul(TICKS_PER_SECOND / 1000)
}

/// Updates the archives for as long as the region runs.
pub async fn run(region: Arc<Region>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = region.update_workspaces().await {
            tracing::warn!(%error, "a workspace may lose logs");
        }
    }
}

impl Region {
    /// The key and the resource of the workspace with this `customerId`.
    pub(crate) fn workspace(&self, customer: &str) -> Option<(String, Arc<Value>)> {
        let mut all = self.resources_of(WORKSPACES).into_iter();
        all.find(|(_, one)| WorkspaceProperties::of_resource(one).customer_id() == customer)
    }

    /// The time of the oldest row that a workspace keeps, by the checked clock.
    pub(crate) fn start_of_retention(&self, workspace: &Value) -> Ticks {
        let days = WorkspaceProperties::of_resource(workspace).retention_in_days();
        let days = days.as_u64().or_else(|| days.as_str()?.parse().ok()).filter(|days| *days > 0);
        ticks(self.clock.earliest().saturating_sub(days.unwrap_or(DEFAULT_RETENTION_DAYS).saturating_mul(DAY)))
    }

    /// What the present settings of a cluster send, by `customerId`.
    fn log_selections(&self, cluster: &Cluster) -> BTreeMap<String, Selection> {
        let customer = |workspace: Reference| {
            let workspace = self.resolve(&workspace)?;
            // It names a folder, and an earlier release may have stored any text.
            let id = WorkspaceProperties::of_resource(&workspace).customer_id().as_str()?;
            uuid::Uuid::parse_str(id).is_ok().then(|| id.to_owned())
        };

        let mut selections: BTreeMap<String, Selection> = BTreeMap::new();
        if let Some(customer) = cluster.insights_workspace().and_then(customer) {
            selections.entry(customer).or_default().insights = true;
        }
        for (_, settings) in self.children(&format!("{}/providers/{DIAGNOSTICS}/", cluster.id()).to_lowercase()) {
            let settings = DiagnosticSettings::of_resource(&settings);
            let Some(customer) = Reference::to(WORKSPACES, settings.workspace_id()).and_then(customer) else {
                continue;
            };
            let selection = selections.entry(customer).or_default();
            let is_dedicated = settings.log_analytics_destination_type().eq_ignore_ascii_case("Dedicated");
            let categories = if is_dedicated { &mut selection.dedicated } else { &mut selection.shared };
            categories.extend(diagnostics::enabled_categories(settings).map(String::from));
        }
        selections
    }

    /// Records a change of the settings. A failure does not fail the caller, since [`run`] tries again.
    pub(crate) async fn follow_log_settings(&self) {
        if let Err(error) = self.update_log_feeds().await {
            tracing::warn!(%error, "workspaces get their logs by earlier settings");
        }
    }

    /// Begins and ends the periods of feeds, so that they match the present settings.
    pub(crate) async fn update_log_feeds(&self) -> ArmResult<()> {
        let _lock = self.log_feeds_lock.lock().await;
        let has_begun = self.log_feeds_begun.get(BEGUN).is_some();
        let stored = self.log_feeds.list("").into_iter();
        let mut wanted: BTreeMap<_, _> = stored.map(|(key, feed)| (key, (feed, None))).collect();
        for (_, cluster) in self.clusters.list("") {
            for (customer, selection) in self.log_selections(&cluster) {
                let mut new = Feed::new(&customer, &cluster.uid, cluster.id());
                if !has_begun {
                    new.select(Some(of_earlier_release(&selection)), 0);
                }
                wanted.entry(new.key()).or_insert((Arc::new(new), None)).1 = Some(selection);
            }
        }

        for (key, (feed, selection)) in wanted {
            if !has_begun || feed.selection() != selection.as_ref() {
                let mut feed = Arc::unwrap_or_clone(feed);
                feed.select(selection, collector::now());
                self.log_feeds.put(&key, feed).await?;
            }
        }
        if has_begun { Ok(()) } else { self.log_feeds_begun.put(BEGUN, ()).await }
    }

    /// Updates all feeds and their archives. One that fails does not keep the others waiting.
    pub(crate) async fn update_workspaces(&self) -> ArmResult<()> {
        let followed = self.update_log_feeds().await;
        let mut by_cluster: BTreeMap<String, ArmResult<()>> = BTreeMap::new();
        for (key, feed) in self.log_feeds.list("") {
            let updated = self.update_archive(&feed).await.map_err(|error| ArmError::internal(error.to_string()));
            let expired = self.expire_feed(&key).await;
            let result = by_cluster.entry(feed.cluster.clone()).or_insert_with(|| followed.clone());
            *result = result.clone().and(updated).and(expired);
        }

        for (_, cluster) in self.clusters.list("") {
            self.failures.record(&cluster.uid, Task::LogDelivery, by_cluster.get(&cluster.uid).unwrap_or(&followed));
        }
        by_cluster.into_values().fold(followed, Result::and)
    }

    /// The log store that has the rows of a feed.
    pub(crate) fn feed_folder(&self, feed: &Feed) -> Option<PathBuf> {
        let archive = self.logs.workspaces_folder().map(|folder| folder.join(feed.key()));
        archive.or_else(|| self.logs.log_folder(&feed.cluster))
    }

    /// Gives the archive of a feed its new rows.
    pub(crate) async fn update_archive(&self, feed: &Arc<Feed>) -> Result<(), ArchiveError> {
        let lock = self.log_archives_lock.clone().lock_owned().await;
        let Some((root, source)) = self.logs.workspaces_folder().zip(self.logs.log_folder(&feed.cluster)) else {
            return Ok(());
        };
        let oldest = self.workspace(&feed.workspace).map(|(_, workspace)| self.start_of_retention(&workspace));
        let Some(oldest) = oldest.filter(|oldest| !feed.ends_before(*oldest)) else { return Ok(()) };

        let folder = root.join(feed.key());
        let feed = feed.clone();
        let updated = tokio::task::spawn_blocking(move || {
            // The task outlasts a caller that is cancelled.
            let _lock = lock;
            archive::update(&folder, &source, &feed, oldest)
        });
        updated.await.unwrap_or_else(|error| Err(ArchiveError::Write { folder: root, why: error.into() }))
    }

    /// Deletes a feed after the retention of its last row, or some time after its workspace.
    async fn expire_feed(&self, key: &str) -> ArmResult<()> {
        let _lock = self.log_archives_lock.lock().await;
        let Some(feed) = self.log_feeds.get(key) else { return Ok(()) };
        let is_expired = match (self.workspace(&feed.workspace), feed.orphaned) {
            (Some((_, workspace)), _) => feed.ends_before(self.start_of_retention(&workspace)),
            (None, Some(since)) => since <= ticks(self.clock.earliest().saturating_sub(ORPHAN_RETENTION)),
            (None, None) => {
                let since = ticks(self.clock.latest());
                return self.log_feeds.update(key, |feed| feed.orphaned = Some(since)).await;
            }
        };
        if !is_expired {
            return Ok(());
        }

        if let Some(folder) = self.logs.workspaces_folder().map(|root| root.join(key)) {
            let removed = tokio::task::spawn_blocking(move || archive::remove(&folder)).await;
            let removed = removed.unwrap_or_else(|error| Err(error.into()));
            removed.map_err(|error| ArmError::internal(format!("The logs {key} cannot be deleted: {error}.")))?;
        }
        if self.clusters.list("").iter().all(|(_, cluster)| cluster.uid != feed.cluster) {
            self.discard_logs(&feed.cluster, Some(key)).await?;
        }
        // A new setting may have continued the feed meanwhile.
        self.log_feeds.change(key, |record| Ok(record.take_if(|present| *present == *feed))).await.map(drop)
    }

    /// Deletes the logs of a deleted cluster, unless another feed than the `expired` one still reads them.
    pub(crate) async fn discard_logs(&self, uid: &str, expired: Option<&str>) -> ArmResult<()> {
        if self.log_feeds.list("").iter().any(|(key, feed)| feed.cluster == uid && Some(key.as_str()) != expired) {
            return Ok(());
        }
        self.logs.discard(uid).await.map_err(|error| ArmError::internal(format!("Logs cannot be deleted: {error}.")))
    }

    async fn archive_before_deletion(&self, feeds: &[(String, Arc<Feed>)]) -> ArmResult<()> {
        for (_, feed) in feeds {
            match self.update_archive(feed).await {
                Err(error) if error.prevents_deletion() => return Err(ArmError::internal(error.to_string())),
                Err(error) => tracing::warn!(%error, "a workspace loses logs of {}", feed.resource_id),
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Comes before the data of a cluster is deleted. If it has sent logs, this ends its processes, and gives its
    /// workspaces all that they have written.
    pub(crate) async fn deliver_last_logs(&self, cluster: &Cluster) -> ArmResult<()> {
        let mut feeds = self.log_feeds.list("");
        feeds.retain(|(_, feed)| feed.cluster == cluster.uid && self.workspace(&feed.workspace).is_some());
        let Some(folder) = self.logs.log_folder(&cluster.uid).filter(|_| !feeds.is_empty()) else { return Ok(()) };

        // An archive that cannot be written shows while the cluster still serves.
        self.archive_before_deletion(&feeds).await?;
        self.host.stop(&cluster.uid).await;

        let sources = Sources {
            cluster: ingest::Cluster { id: cluster.id(), name: cluster.name.clone() },
            files: self.logs.log_files(&cluster.uid),
            objects: Demand::on_request(),
        };
        let collected = tokio::task::spawn_blocking(move || collector::collect_rest(&folder, &sources)).await;
        // A deletion is the way out of a full disk, so this does not prevent it.
        if let Ok(Err(error)) = collected {
            tracing::warn!(%error, "the last lines of cluster {} are lost", cluster.name);
        }
        self.archive_before_deletion(&feeds).await
    }
}

/// Earlier releases did not record when a setting began, and showed its rows in both kinds of tables.
fn of_earlier_release(selection: &Selection) -> Selection {
    let categories = &selection.shared | &selection.dedicated;
    Selection { insights: selection.insights, shared: categories.clone(), dedicated: categories }
}
