//! Makes the scheduled backups of a running control plane: checkpoints, and the journal of the changes between them.
//!
//! A change gets the time at which the recorder sees it, which is never before it was made. So the state of a time has
//! no later change. After a restart the journal goes on from the store's history.

use std::fs::{File, OpenOptions};
use std::io::{BufReader, ErrorKind, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::ReadyChunks;
use kelson_clusters::backup::{Backup, BackupPolicy, Micros, SCHEDULED, micros};
use kelson_common::clock::ClockFile;
use kelson_wire::store::{Change, Changes, Store, StoreError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::archive::Archive;
use super::files::blocking;
use super::journal::{JournalReader, Record, RecordKind};

const PREFIX: Bytes = Bytes::from_static(b"/registry/");
/// Keys that expire by themselves. A restore has those of its checkpoint.
const EXPIRING: [&[u8]; 2] = [b"/registry/events/", b"/registry/masterleases/"];
/// Leases of nodes and components. Their renewals would be most of the journal of a quiet cluster.
const HEARTBEATS: [&[u8]; 2] = [b"/registry/leases/kube-node-lease/", b"/registry/leases/kube-system/"];
/// Size of a journal from which a new checkpoint is made, in bytes. It bounds the time and memory of a restore.
const MAX_JOURNAL: u64 = 64 << 20;
/// Batches of changes in one write.
const BATCHES: usize = 64;
/// Longest time between two syncs of the journal, and between two looks at the retention.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Largest step back of the clock, in microseconds, after which a journal goes on. Its times cannot decrease.
const SMALL_STEP: Micros = 60_000_000;
/// Time between two looks for the end of an advance.
const ADVANCE_POLL: Duration = Duration::from_secs(1);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(10);
/// Longest wait for changes that the store has made already, and the time between two requests for its progress.
const CATCH_UP: Duration = Duration::from_secs(20);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Longest time for the last changes of a member that stops. The other members may be gone by then.
const LAST_CHANGES: Duration = Duration::from_secs(1);

/// Writes a checkpoint with all acknowledged writes to a new directory.
pub type Checkpointer = Box<dyn Fn(PathBuf) -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// A request for all changes so far, and for a look at the policy. It is dropped if that fails.
pub type JournalSync = oneshot::Sender<()>;

/// Records the backups of one store.
pub struct Recorder {
    pub archive: Archive,
    pub store: Arc<dyn Store>,
    pub checkpoint: Checkpointer,
}

/// The journal of the newest scheduled backup.
struct OpenJournal {
    archive: Archive,
    backup: Backup,
    file: Arc<File>,
    changes: ReadyChunks<Changes>,
    /// It has all changes up to this revision.
    revision: i64,
    /// Time of its last record.
    time: Micros,
    bytes: u64,
    clock: Clock,
}

type Clock = Arc<ClockFile>;

/// A clock that is far behind would give a backup an age that it does not have.
fn now(clock: &Clock) -> Micros {
    micros(clock.read().latest())
}

impl Recorder {
    /// Records until `stop`. A failure is logged, and does not end the control plane.
    pub async fn run(self, syncs: mpsc::Receiver<JournalSync>, stop: CancellationToken) {
        self.run_reporting(syncs, stop, watch::Sender::default()).await;
    }

    /// Like [`Recorder::run`]. `last_failure` has the cause before a request is dropped.
    pub async fn run_reporting(
        self,
        mut syncs: mpsc::Receiver<JournalSync>,
        stop: CancellationToken,
        last_failure: watch::Sender<String>,
    ) {
        let clock = Arc::new(self.archive.clock());
        loop {
            let mut journal = None;
            let mut asked = None;
            let recording = self.record(&mut journal, &mut syncs, &mut asked, &clock);
            let Some(Err(error)) = stop.run_until_cancelled(recording).await else {
                if let Some(journal) = &mut journal {
                    // The next start finds what is missing.
                    let _ = timeout(LAST_CHANGES, journal.catch_up(&*self.store)).await;
                }
                return;
            };
            tracing::warn!("backups are interrupted, and tried again: {error:#}");
            last_failure.send_replace(format!("{error:#}"));
            drop(asked);
            self.archive.abandon(true);
            let refuse = async { while syncs.recv().await.is_some() {} };
            let pause = async { tokio::join!(timeout(RETRY, refuse), sleep(RETRY)) };
            if stop.run_until_cancelled(pause).await.is_none() {
                return;
            }
        }
    }

    async fn record(
        &self,
        journal: &mut Option<OpenJournal>,
        syncs: &mut mpsc::Receiver<JournalSync>,
        asked: &mut Option<JournalSync>,
        clock: &Clock,
    ) -> Result<()> {
        // Resuming writes, which a full disk refuses until backups are deleted.
        self.prune(self.archive.policy()?, clock).await?;
        *journal = self.resume(clock).await?;
        loop {
            let look_at = Instant::now() + self.follow_policy(journal, clock).await?;
            // The region may have given up.
            let _ = asked.take().map(|sync| sync.send(()));
            while asked.is_none() && journal.as_ref().is_none_or(|open| open.bytes < MAX_JOURNAL) {
                let changes = async { Some(journal.as_mut()?.changes.next().await) };
                tokio::select! {
                    Some(sync) = syncs.recv() => *asked = Some(sync),
                    () = sleep_until(look_at) => break,
                    Some(batches) = changes => {
                        if let Some(open) = journal {
                            open.append(batches)?;
                        }
                    }
                }
            }
            if let Some(open) = journal {
                open.catch_up(&*self.store).await?;
            }
        }
    }

    /// Makes and deletes the backups that are due. Returns the time until the next look.
    async fn follow_policy(&self, journal: &mut Option<OpenJournal>, clock: &Clock) -> Result<Duration> {
        let policy = self.archive.policy()?;
        // This comes first, because a full disk needs it.
        self.prune(policy, clock).await?;
        let left = |open: &OpenJournal| {
            policy.interval.saturating_sub(Duration::from_micros(now(clock).saturating_sub(open.backup.time)))
        };
        let is_ahead = |open: &OpenJournal| open.time > now(clock) + SMALL_STEP;
        let is_due =
            journal.as_ref().is_none_or(|open| left(open).is_zero() || is_ahead(open) || open.bytes >= MAX_JOURNAL);
        // The checkpoints of an advance of the cluster's clock would displace all earlier backups. One follows it.
        let is_paused = kelson_wire::clock::is_held();
        if is_due || !policy.is_enabled {
            let next = if policy.is_enabled && !is_paused { Some(self.back_up(clock).await?) } else { None };
            let end = next.as_ref().map(|next| next.backup.time);
            if let Some(OpenJournal { backup, time, .. }) = std::mem::replace(journal, next) {
                self.close(backup, end.unwrap_or(time)).await?;
                self.prune(policy, clock).await?;
            }
        }
        let idle = if is_paused { ADVANCE_POLL } else { SYNC_INTERVAL };
        Ok(journal.as_ref().map_or(idle, left).min(SYNC_INTERVAL))
    }

    async fn prune(&self, policy: BackupPolicy, clock: &Clock) -> Result<()> {
        let archive = self.archive.clone();
        let clock = clock.clone();
        blocking(move || archive.prune(policy, clock.read_and_save().earliest())).await
    }

    async fn close(&self, backup: Backup, end: Micros) -> Result<()> {
        let archive = self.archive.clone();
        blocking(move || archive.close(&backup, end)).await
    }

    /// The checkpoint can be ahead of the backup's revision: a restore skips the changes that it has.
    async fn back_up(&self, clock: &Clock) -> Result<OpenJournal> {
        let revision = self.store.get(PREFIX).await?.revision;
        let archive = self.archive.clone();
        (self.checkpoint)(blocking(move || archive.begin(true)).await?).await?;
        let archive = self.archive.clone();
        let time = now(clock);
        let backup = blocking(move || archive.finish_at(&format!("{SCHEDULED}{time}"), revision, time)).await?;
        let file = Arc::new(OpenOptions::new().append(true).open(self.archive.journal(&backup))?);
        let changes = self.store.watch_values(PREFIX, revision + 1).await?.ready_chunks(BATCHES);
        let archive = self.archive.clone();
        Ok(OpenJournal { archive, backup, file, changes, revision, time, bytes: 0, clock: clock.clone() })
    }

    /// Continues the journal of an earlier process. It is closed if the store no longer has what follows, as after a
    /// restore, or if it has lost changes: they would come again with a wrong time.
    async fn resume(&self, clock: &Clock) -> Result<Option<OpenJournal>> {
        let Some(backup) = self.archive.list()?.into_iter().rfind(|backup| backup.end.is_none()) else {
            return Ok(None);
        };
        let path = self.archive.journal(&backup);
        let (file, last, bytes) = blocking(move || open_at_end(path)).await?;
        let (revision, time) = last.map_or((backup.revision, backup.time), |last| (last.revision, last.time));
        if !self.archive.synced_length(&backup).is_ok_and(|synced| synced <= bytes) {
            tracing::warn!("the journal of {} is damaged at byte {bytes}, so a new backup begins", backup.name);
            // Lost changes can have the time of the last record.
            return self.close(backup, time.saturating_sub(1)).await.map(|()| None);
        }
        let continued = async {
            let archive = self.archive.clone();
            let changes = self.store.watch_values(PREFIX, revision + 1).await?.ready_chunks(BATCHES);
            let backup = backup.clone();
            let file = Arc::new(file);
            let mut open = OpenJournal { archive, backup, file, changes, revision, time, bytes, clock: clock.clone() };
            open.catch_up(&*self.store).await.map(|()| open)
        };
        match continued.await {
            Err(error) if matches!(error.downcast_ref(), Some(StoreError::Compacted { .. } | StoreError::Future)) => {
                self.close(backup, time).await.map(|()| None)
            }
            result => result.map(Some),
        }
    }
}

/// Opens a journal to append to it, without the rest of an interrupted write. Returns its last record and its length.
fn open_at_end(path: PathBuf) -> Result<(File, Option<Record>, u64)> {
    let file = OpenOptions::new().read(true).append(true).create(true).open(&path);
    let file = file.with_context(|| format!("cannot open {}", path.display()))?;
    let mut reader = JournalReader::new(BufReader::new(&file));
    let mut last = None;
    loop {
        match reader.read() {
            Ok(Some(record)) => last = Some(record),
            Err(error) if error.kind() != ErrorKind::InvalidData => return Err(error.into()),
            _ => break,
        }
    }
    let length = reader.offset;
    if file.metadata()?.len() > length {
        file.set_len(length)?;
    }
    Ok((file, last, length))
}

impl OpenJournal {
    /// Writes all changes that the store has made so far, and syncs them.
    async fn catch_up(&mut self, store: &dyn Store) -> Result<()> {
        let deadline = Instant::now() + CATCH_UP;
        let target = store.get(PREFIX).await?.revision;
        ensure!(self.revision <= target, StoreError::Future);
        while self.revision < target {
            ensure!(Instant::now() < deadline, "the changes up to revision {target} do not arrive");
            store.request_progress().await?;
            if let Ok(batches) = timeout(PROGRESS_INTERVAL, self.changes.next()).await {
                self.append(batches)?;
            }
        }
        self.time = self.time.max(now(&self.clock));
        let time = self.time;
        let revision = self.revision;
        let mut bytes = Vec::new();
        Record { kind: RecordKind::Progress, time, revision, key: Bytes::new(), value: Bytes::new() }
            .encode(&mut bytes);
        self.write(&bytes)?;
        let file = self.file.clone();
        let archive = self.archive.clone();
        let backup = self.backup.clone();
        let length = self.bytes;
        blocking(move || {
            file.sync_data()?;
            archive.set_synced_length(&backup, length)
        })
        .await
    }

    /// Writes to the page cache, without a point at which a cancelled caller could lose changes.
    fn append(&mut self, batches: Option<Vec<Result<Vec<Change>, StoreError>>>) -> Result<()> {
        let time = self.time.max(now(&self.clock));
        let mut revision = self.revision;
        let mut bytes = Vec::new();
        for batch in batches.context("the store has closed the watch")? {
            for change in batch? {
                let is_under = |key: &[u8], prefixes: [&[u8]; 2]| prefixes.iter().any(|prefix| key.starts_with(prefix));
                let (kind, at, key, value) = match change {
                    Change::Put { object, .. } => {
                        let is_renewal =
                            object.create_revision != object.mod_revision && is_under(&object.key, HEARTBEATS);
                        let kind = if is_renewal { RecordKind::Progress } else { RecordKind::Put };
                        (kind, object.mod_revision, object.key, object.value)
                    }
                    Change::Delete { key, revision, .. } => (RecordKind::Delete, revision, key, Bytes::new()),
                    Change::Progress { revision } => (RecordKind::Progress, revision, Bytes::new(), Bytes::new()),
                };
                revision = revision.max(at);
                if kind != RecordKind::Progress && !is_under(&key, EXPIRING) {
                    Record { kind, time, revision, key, value }.encode(&mut bytes);
                }
            }
        }
        self.write(&bytes)?;
        self.time = time;
        self.revision = revision;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.bytes += bytes.len() as u64;
        (&*self.file).write_all(bytes).with_context(|| format!("cannot write the journal of {}", self.backup.name))
    }
}
