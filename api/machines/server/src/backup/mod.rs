//! Backups of the store, on a schedule and on request. The store has the cluster's keys, so its snapshot is complete.
//!
//! Every server makes its own backups, so that a folder on any one of them is enough for a restore.

pub mod choice;
mod history;

use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kelson_backup::{BackupError, BackupName, Repository, next_due};
use kelson_common::cron::CronSchedule;
use kelson_common::failpoint;
use kelson_engine::AlarmKind;
use kelson_raft::Node;
use kelson_wire::kube::timestamp;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::data_dir::DataDir;
use crate::health::TaskHealth;
use crate::keys::ClusterKeys;
use crate::protocol::BackupStatus;
use crate::records::Records;

/// Longest sleep, after which the schedule is compared with the clock again. The clock can be set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
/// Largest step back of the clock, in seconds, that only delays the next backup.
const SMALL_STEP: i64 = 60;
/// Pause after a failure, which doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_secs(15);
const LAST_PAUSE: Duration = Duration::from_secs(900);
/// Requests that wait for a backup. Further ones wait for a place.
const WAITING_REQUESTS: usize = 4;

/// Where and when a server makes backups.
#[derive(Clone)]
pub struct BackupSettings {
    pub repository: Arc<Repository>,
    /// `None` for backups on request only.
    pub schedule: Option<CronSchedule>,
    /// Number of this server's backups that are kept; at least 1.
    pub retention: usize,
}

/// Gets the name of the backup.
type BackupRequest = oneshot::Sender<Result<String>>;

/// The newest backup that was read back from its location. Times are in seconds since 1970.
#[derive(Clone, Copy, Default)]
pub struct RestorePoint {
    /// 0 if there is none.
    pub time: i64,
    /// When the schedule asks for a newer one; `None` without a schedule.
    pub next_due: Option<i64>,
}

/// What the routes know of the [`BackupTask`].
pub struct BackupHandle {
    requests: mpsc::Sender<BackupRequest>,
    status: watch::Receiver<BackupStatus>,
    restore_point: watch::Receiver<RestorePoint>,
}

impl BackupHandle {
    pub fn status(&self) -> BackupStatus {
        self.status.borrow().clone()
    }

    pub fn restore_point(&self) -> RestorePoint {
        *self.restore_point.borrow()
    }

    /// Makes a backup, and returns its name. It is finished even if the caller stops waiting.
    pub async fn back_up(&self) -> Result<String> {
        let (request, response) = oneshot::channel();
        self.requests.send(request).await.map_err(|_| anyhow!("the server stops"))?;
        response.await.context("the server stops")?
    }
}

/// Makes the backups of one server, one at a time.
pub struct BackupTask {
    settings: BackupSettings,
    dir: DataDir,
    health: TaskHealth,
    node: Node,
    records: Records,
    /// This server's latest backup; the time is 0 if it has none.
    latest: BackupName,
    /// Of the CAs in that backup.
    ca_generation: u64,
    /// Time of the start or of the last attempt. A later backup with this server's name is of another process.
    attempted: i64,
    /// Time of the last backup that went to the data directory because the location failed.
    saved_locally: Option<i64>,
    requests: mpsc::Receiver<BackupRequest>,
    status: watch::Sender<BackupStatus>,
    restore_point: watch::Sender<RestorePoint>,
}

impl BackupTask {
    pub fn new(
        settings: &BackupSettings,
        server: &str,
        dir: &DataDir,
        node: &Node,
        records: &Records,
        health: &TaskHealth,
    ) -> (BackupTask, BackupHandle) {
        let (sender, requests) = mpsc::channel(WAITING_REQUESTS);
        let location = settings.repository.location().into();
        let (status, receiver) = watch::channel(BackupStatus { location, ..BackupStatus::default() });
        let cluster = history::history_of(&records.known.borrow().cluster_id, node);
        let latest = BackupName { time: 0, server: server.into(), cluster };
        // A location that never answers must not look like a server without a schedule.
        let first_due = settings.schedule.as_ref().map(|_| now());
        let (restore_point, published) = watch::channel(RestorePoint { time: 0, next_due: first_due });
        let task = BackupTask {
            settings: settings.clone(),
            dir: dir.clone(),
            health: health.clone(),
            ca_generation: records.known.borrow().ca_generation,
            attempted: now(),
            saved_locally: None,
            node: node.clone(),
            records: records.clone(),
            latest,
            requests,
            status,
            restore_point,
        };
        (task, BackupHandle { requests: sender, status: receiver, restore_point: published })
    }

    /// Runs until it is dropped. Failures are logged and retried, and do not end the server.
    pub async fn run(mut self) -> Result<()> {
        // If the location cannot be read, the first backup is due at once, and reports why.
        let earlier = self.settings.repository.list().await.unwrap_or_default().into_iter().map(|backup| backup.name);
        let own: Vec<i64> = earlier.filter(|name| name.has_origin_of(&self.latest)).map(|name| name.time).collect();
        // The age of a backup from the future is unknown.
        self.latest.time = own.iter().copied().filter(|time| *time <= now()).max().unwrap_or(0);
        // Releases without this record have read their backups back, too.
        let last_read = self.dir.backup_record().read_back.map_or(self.latest.time, |time| time.min(self.latest.time));
        if let Some(time) = own.into_iter().filter(|time| *time <= last_read).max() {
            self.set_restore_point(time);
        }
        self.load_record();

        // After a revert, the newest backup at the location is of the history that was given up.
        let has_changed_history =
            self.latest_time().is_some() && self.dir.backup_record().history != self.latest.cluster;
        let mut due = self.next_due().map(|due| if has_changed_history { now() } else { due });
        let mut retry_at = Instant::now();
        let mut pause = FIRST_PAUSE;
        let mut failure = String::new();
        loop {
            self.publish(due, &failure);
            let mut known = self.records.known.subscribe();
            // After a rotation, earlier backups have CAs that the nodes no longer trust.
            let saved = self.latest_time().map(|_| self.ca_generation);
            let is_rotated = move |keys: &Arc<ClusterKeys>| {
                keys.rotation.is_none() && saved.is_some_and(|saved| keys.ca_generation > saved)
            };
            let scheduled = async move {
                sleep_until(retry_at).await;
                tokio::select! {
                    () = wait_until(due, now) => {}
                    true = async { known.wait_for(is_rotated).await.is_ok() } => {}
                }
            };
            let request = tokio::select! {
                Some(request) = self.requests.recv() => Some(request),
                () = scheduled => None,
            };
            let made = self.back_up(request.is_some()).await;
            match &made {
                Ok(name) => {
                    tracing::info!(name, "a backup is saved");
                    (due, retry_at, pause, failure) = (self.next_due(), Instant::now(), FIRST_PAUSE, String::new());
                }
                Err(error) => {
                    failure = format!("{error:#}");
                    tracing::warn!("a backup has failed: {failure}");
                    (retry_at, pause) = (Instant::now() + pause, LAST_PAUSE.min(2 * pause));
                }
            }
            if let Some(request) = request {
                // The caller may ask for the status next, or may have gone.
                self.publish(due, &failure);
                let _ = request.send(made);
            }
        }
    }

    fn load_record(&mut self) {
        match self.dir.backup_record().ca_generation {
            // The CAs may have been rotated while this server was down.
            Some(saved) => self.ca_generation = self.ca_generation.min(saved),
            // The backups are of a release without the record. The next one reports a failure to write it.
            None if self.latest_time().is_some() => drop(self.save_record()),
            None => {}
        }
    }

    fn save_record(&self) -> Result<()> {
        let location = self.settings.repository.location();
        let read_back = self.restore_point.borrow().time;
        self.dir.record_backup(location, &self.latest.cluster, self.ca_generation, read_back)
    }

    fn set_restore_point(&self, time: i64) {
        let due = self.settings.schedule.as_ref().and_then(|schedule| next_due(schedule, Some(time), now()));
        self.restore_point.send_replace(RestorePoint { time, next_due: due });
    }

    fn latest_time(&self) -> Option<i64> {
        Some(self.latest.time).filter(|time| *time != 0)
    }

    fn next_due(&self) -> Option<i64> {
        next_due(self.settings.schedule.as_ref()?, self.latest_time(), now())
    }

    fn publish(&self, due: Option<i64>, failure: &str) {
        let text = |time: Option<i64>| Some(timestamp::format(timestamp::from_unix(time?, 0)?));
        let never_matches = failure.is_empty() && due.is_none() && self.settings.schedule.is_some();
        let failure = if never_matches { "--backup-schedule matches no time" } else { failure };
        self.status.send_modify(|status| {
            (status.latest, status.due, status.failure) = (text(self.latest_time()), text(due), failure.into());
        });
    }

    async fn back_up(&mut self, is_requested: bool) -> Result<String> {
        // Names differ by their second.
        while now() == self.latest.time || Some(now()) == self.saved_locally {
            sleep(Duration::from_millis(100)).await;
        }
        // Damaged data must not displace the good backups.
        let is_corrupt = self.node.reader().alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
        ensure!(!is_corrupt, "the store has the alarm CORRUPT: see `kelson doctor`");
        // This read also brings the member up to date, so a server that is cut off saves no old state as the newest.
        let keys = self.records.keys().await.context("most servers must run")?.keys;
        let name = BackupName { time: now(), ..self.latest.clone() };
        let scratch = self.node.data_dir().context("the store has no directory")?.to_owned();
        let node = self.node.clone();
        let folder = scratch.clone();
        let dropped = CancellationToken::new();
        let _guard = dropped.clone().drop_guard();
        let save = move || kelson_etcd::backup::snapshot(&node, &folder, &|| !dropped.is_cancelled());
        let snapshot = tokio::task::spawn_blocking(save).await??;
        // One token must open both the file and the keys in it.
        let is_same_token = self.records.keys().await?.keys.token_secret() == keys.token_secret();
        ensure!(is_same_token, "the token was rotated meanwhile: try again");

        failpoint::check("server-backup/save")?;
        let repository = self.settings.repository.clone();
        let last_attempt = std::mem::replace(&mut self.attempted, name.time);
        let secret = keys.token_secret();
        let saving = async {
            self.dir.check_backup_disk(repository.location())?;
            repository.save(name.clone(), snapshot.try_clone()?, secret, &scratch).await?;
            match repository.read_back(&name.to_string(), secret, &scratch).await {
                Err(error) if error.is_mismatch() => bail!("{}: {error}", repository.location()),
                other => anyhow::Ok(other),
            }
        };
        let saved = saving.await;
        let read_back = match saved {
            Err(error) if !self.dir.is_default_location(repository.location()) => {
                match self.save_locally(name, snapshot, secret, is_requested).await {
                    Ok(()) => bail!("{error:#}; backups are saved in {} meanwhile", self.dir.backups().display()),
                    Err(local) => bail!("{error:#}; a local backup has failed too: {local:#}"),
                }
            }
            saved => saved?,
        };
        if read_back.is_ok() {
            self.set_restore_point(name.time);
        }
        self.latest = name;
        self.ca_generation = keys.ca_generation;

        // The backup exists. Repeating it for a failure from here on would only fill the location.
        let retained = self.retain(read_back, last_attempt).await;
        let failure = retained.err().map(|error| format!("old backups are not deleted: {error:#}"));
        failure.iter().for_each(|failure| tracing::warn!("{failure}"));
        self.health.report("backup-retention", failure);
        Ok(self.latest.to_string())
    }

    /// Saves a backup in the data directory while the location fails. Retries save none before the schedule asks for
    /// one, because they would displace the older ones within minutes.
    async fn save_locally(&mut self, name: BackupName, snapshot: File, secret: &str, is_requested: bool) -> Result<()> {
        let due = self.settings.schedule.as_ref().and_then(|schedule| next_due(schedule, self.saved_locally, now()));
        if !is_requested && self.saved_locally.is_some() && due.is_none_or(|due| due > now()) {
            return Ok(());
        }

        let local = Repository::new(&self.dir.backups().to_string_lossy())?;
        let name = local.save(name, snapshot, secret, self.dir.path()).await?.name;
        local.read_back(&name.to_string(), secret, self.dir.path()).await?;
        self.saved_locally = Some(name.time);
        Ok(local.prune(&name, self.settings.retention).await?)
    }

    /// Records the latest backup. Deletes the oldest ones if it can be read, and no other process writes them.
    async fn retain(&self, read_back: Result<(), BackupError>, last_attempt: i64) -> Result<()> {
        let repository = &self.settings.repository;
        let latest = &self.latest;
        failpoint::check("server-backup/record")?;
        self.save_record()?;
        read_back.context("the new one cannot be read")?;

        let is_foreign =
            |name: &BackupName| name.has_origin_of(latest) && last_attempt < name.time && name.time < latest.time;
        if let Some(foreign) = repository.list().await?.iter().find(|backup| is_foreign(&backup.name)) {
            bail!("a copy of this server has written {}: stop it, or change its --backup-location", foreign.name);
        }
        failpoint::check("server-backup/prune")?;
        Ok(repository.prune_except(latest, self.settings.retention, self.dir.backup_record().before_upgrade).await?)
    }
}

fn now() -> i64 {
    timestamp::to_unix(SystemTime::now()).0
}

/// Waits until `clock` shows the time `due`, or is set back so far that the schedule must begin again. Times are in
/// seconds since 1970; `None` is never.
async fn wait_until(due: Option<i64>, clock: impl Fn() -> i64) {
    let Some(due) = due else { return std::future::pending().await };
    let mut highest = clock();

    loop {
        let now = clock();
        highest = highest.max(now);
        if now >= due || highest - now > SMALL_STEP {
            return;
        }
        sleep(Duration::from_secs(due.abs_diff(now)).min(CLOCK_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_clock_that_is_set_back_does_not_suspend_the_schedule() {
        const AHEAD: i64 = 300_000_000;
        let ends_at_once = |step: i64| {
            let time = std::cell::Cell::new(AHEAD);
            wait_until(Some(AHEAD + 3600), || time.replace(AHEAD - step)).now_or_never().is_some()
        };

        assert_eq!([0, 5, AHEAD, -3600].map(ends_at_once), [false, false, true, true]);
    }
}
