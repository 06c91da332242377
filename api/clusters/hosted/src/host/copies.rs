//! Copies the backups and logs of a cluster to S3. The region does so, because no tenant's pod may have the credentials
//! of the bucket.

use std::time::Duration;

use anyhow::{Context, Result};

use super::cluster::HostedCluster;
use crate::agent::protocol::{AgentTree, Call, Destination, RemoteTree};
use crate::membership::PodMember;

/// Names of the folders in the bucket. Scheduled backups are a copy of a volume, and named ones are only there.
const BACKUPS: &str = "backups-";
pub const SCHEDULED: &str = "backups-scheduled";
pub const NAMED: &str = "backups-named";
/// The id of a volume follows.
pub const LOGS: &str = "logs-";

/// Longest time for which the copies delay the end of pods.
const LAST_COPY: Duration = Duration::from_secs(45);

impl HostedCluster {
    /// Brings the copy of the scheduled backups up to the present.
    pub async fn copy_backups(&self) -> Result<()> {
        let survey = self.survey().await;
        let _copying = self.copying.lock().await;
        let spec = self.spec();
        let volumes = survey.into_iter().map(|(ordinal, status)| (ordinal, status.volume)).collect();
        let ordinal = spec.membership.backup_member(spec.backup_volume.as_deref(), &volumes)?;

        let agent = self.agent(ordinal)?;
        let source = RemoteTree(&agent, AgentTree::Backups);
        self.environment.bucket(&self.uid)?.tree(SCHEDULED).save(&source.manifest().await?, &source).await
    }

    /// The same for the logs of the members that respond.
    pub async fn copy_logs(&self) -> Result<()> {
        let survey = self.survey().await;
        let _copying = self.copying.lock().await;
        for (ordinal, status) in survey {
            let agent = self.agent(ordinal)?;
            let source = RemoteTree(&agent, AgentTree::Logs);
            let segments = source.manifest().await?.filtered(|path| path.ends_with(".log"));
            // The id comes from the tenant's pod, and must not choose the name of an object.
            let name = format!("{LOGS}{}", crate::encoding::digest(&status.volume.id));
            self.environment.bucket(&self.uid)?.tree(&name).save(&segments, &source).await?;
        }
        Ok(())
    }

    /// Returns whether both were copied. Otherwise the volumes keep them for the next start.
    pub async fn copy_last_files(&self) -> bool {
        let copied = tokio::time::timeout(LAST_COPY, async { self.copy_backups().await.and(self.copy_logs().await) });
        let copied = copied.await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        copied.inspect_err(|error| tracing::warn!("S3 lacks the last files of {}: {error:#}", self.uid)).is_ok()
    }

    /// Gives the member that is to be the first one the scheduled backups. Without them, its empty archive would
    /// replace the copy.
    pub async fn hand_backups_to(&self, first: &PodMember) -> Result<()> {
        let present = self.spec().backup_volume.clone();
        if present.as_ref() == Some(&first.volume) {
            return Ok(());
        }
        if present.is_some() || first.has_data {
            // The earlier volume may be lost.
            let _ = self.copy_backups().await;
            let _copying = self.copying.lock().await;
            let stored = self.environment.bucket(&self.uid)?.tree(SCHEDULED);
            self.agent(first.ordinal)?.install(&stored.manifest().await?, &stored, Destination::Backups).await?;
        }
        self.change_spec(|spec| spec.backup_volume = Some(first.volume.clone())).await
    }

    pub async fn delete_backups(&self) -> Result<()> {
        let _copying = self.copying.lock().await;
        self.environment.bucket(&self.uid)?.delete(BACKUPS).await
    }

    /// Gives the region's lines to a member, whose collector stores them.
    pub async fn deliver_log_lines(&self) -> Result<()> {
        let lines = self.state.lock().log_lines.clone();
        if lines.is_empty() {
            return Ok(());
        }
        let ordinal = self.survey().await.into_keys().next().context("no member responds")?;
        let length = lines.len();
        self.agent(ordinal)?.tell(&Call::Log(lines)).await?;
        self.state.lock().log_lines.drain(..length);
        Ok(())
    }
}
