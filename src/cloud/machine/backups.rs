//! Backups, restores and forks on this machine.

use anyhow::{Context, Result, anyhow};
use kelson_host::backup::{Archive, MemberRequest, PendingSeed, SeedOptions, StagedSeed, Uploads, blocking};
use kelson_host::member_list::MemberList;
use kelson_managed::backup::{Backup, BackupPolicy, RestorePoint, Seed, UploadPart};
use kelson_managed::region::{BackupHost, Host, HostError, async_trait};
use kelson_raft::DataImport;

use super::{Machine, Processes, failed};

impl Processes {
    /// Sends a request to the first member. `None` if the control plane does not run.
    async fn request(&self, request: &MemberRequest) -> Result<Option<i64>> {
        let Some(members) = self.members.as_ref().filter(|_| self.control_plane.is_some()) else { return Ok(None) };
        let response = members.request(serde_json::to_string(request)?).await?;
        serde_json::from_str::<Result<i64, String>>(&response)?.map(Some).map_err(|why| anyhow!(why))
    }
}

impl Machine {
    fn archive(&self, uid: &str) -> Archive {
        Archive::of(&self.folder(uid))
    }

    fn uploads(&self) -> Uploads {
        Uploads { folder: self.folder.with_file_name("uploads") }
    }

    async fn request(&self, uid: &str, request: &MemberRequest) -> Result<Option<i64>> {
        let Some(running) = self.clusters.lock().get(uid).cloned() else { return Ok(None) };
        running.processes.lock().await.request(request).await
    }

    async fn make_backup(&self, uid: &str, name: String) -> Result<Backup> {
        let running = self.clusters.lock().get(uid).cloned().context("the control plane does not run")?;
        // The lock admits one named backup at a time.
        let processes = running.processes.lock().await;
        let archive = self.archive(uid);
        anyhow::ensure!(processes.control_plane.is_some(), "the control plane does not run");
        let made = async {
            let revision = processes.request(&MemberRequest::Checkpoint(archive.begin(false)?)).await?;
            blocking(move || archive.finish(&name, revision.unwrap_or_default())).await
        };
        made.await.inspect_err(|_| self.archive(uid).abandon(false))
    }

    async fn stage(&self, uid: &str, seed: &Seed, staged: &StagedSeed) -> Result<()> {
        let take_backup = |source: &str, point: &RestorePoint| {
            let staged = staged.clone();
            let archive = self.archive(source);
            let point = point.clone();
            // A start does not read the values in segments, so it would not find their damage.
            blocking(move || {
                staged.take_backup(&archive, &point)?;
                Ok(DataImport::check_checkpoint(&staged.checkpoint())?)
            })
        };
        match seed {
            Seed::Restore(point) => {
                // The start deletes the present data, so it must not be the first to find a full disk or a damage.
                self.check_room()?;
                take_backup(uid, point).await
            }
            Seed::Fork { uid: source, point: Some(point), .. } => take_backup(source, point).await,
            Seed::Fork { uid: source, point: None, .. } => {
                let taken = self.request(source, &MemberRequest::Checkpoint(staged.checkpoint())).await?;
                taken.map(drop).context("the control plane of the source does not run")
            }
            Seed::Upload(id) => {
                let uploads = self.uploads();
                let id = id.clone();
                let staged = staged.clone();
                blocking(move || uploads.stage(&id, &staged)).await
            }
        }
    }

    /// The cluster is stopped only when its new data is complete.
    async fn plant(&self, uid: &str, seed: &Seed, min_revision: i64) -> Result<()> {
        let folder = self.folder(uid);
        let uploads = self.uploads();
        let is_fork = !matches!(seed, Seed::Restore(_));
        if is_fork && PendingSeed::find(&folder)?.is_some() {
            return Ok(());
        }
        let source_clock = match seed {
            Seed::Fork { uid: source, .. } => Some(self.clock(source)?),
            _ => None,
        };
        let staged = StagedSeed::begin(&folder)?;
        self.stage(uid, seed, &staged).await.inspect_err(|_| staged.discard())?;
        source_clock.map_or(Ok(()), |source| self.copy_clock(&source, uid))?;
        self.stop(uid).await;
        blocking(move || staged.commit(SeedOptions { min_revision, is_fork })).await?;
        // The first member founds the store again, and new members join it.
        let mut list = MemberList::load(&folder)?;
        let others = list.members.split_off(list.members.len().min(1));
        if !others.is_empty() {
            list.save(&folder)?;
            self.ports.release(others.iter().flat_map(|member| [member.api, member.peer]));
            // A member that never started has no data.
            others.iter().for_each(|member| drop(std::fs::remove_dir_all(member.data(&folder))));
        }
        if let Seed::Upload(id) = seed { uploads.remove(id) } else { Ok(()) }
    }
}

#[async_trait]
impl BackupHost for Machine {
    async fn backups(&self, uid: &str) -> Result<Vec<Backup>, HostError> {
        let synced = self.request(uid, &MemberRequest::Sync).await;
        let archive = self.archive(uid);
        let mut backups = archive.list().map_err(failed)?;
        for backup in backups.iter_mut().filter(|backup| synced.is_err() && backup.end.is_none()) {
            backup.end = Some(archive.last_change(backup));
        }
        Ok(backups)
    }

    fn backup_policy(&self, uid: &str) -> Result<BackupPolicy, HostError> {
        self.archive(uid).policy().map_err(failed)
    }

    async fn set_backup_policy(&self, uid: &str, policy: BackupPolicy) -> Result<(), HostError> {
        self.archive(uid).set_policy(policy).map_err(failed)?;
        if let Err(error) = self.request(uid, &MemberRequest::Sync).await {
            tracing::debug!("a backup policy takes effect later: {error:#}");
        }
        Ok(())
    }

    async fn back_up(&self, uid: &str, name: &str) -> Result<Backup, HostError> {
        self.make_backup(uid, name.into()).await.map_err(failed)
    }

    async fn delete_backup(&self, uid: &str, name: &str) -> Result<(), HostError> {
        let archive = self.archive(uid);
        let name = name.to_owned();
        blocking(move || archive.remove(&name)).await.map_err(failed)
    }

    async fn upload(&self, id: &str, part: UploadPart) -> Result<bool, HostError> {
        let uploads = self.uploads();
        let id = id.to_owned();
        blocking(move || uploads.add(&id, part)).await.map_err(failed)
    }

    fn has_upload(&self, id: &str) -> bool {
        self.uploads().has(id)
    }

    async fn seed(&self, uid: &str, seed: &Seed, min_revision: i64) -> Result<(), HostError> {
        self.plant(uid, seed, min_revision).await.map_err(failed)
    }
}
