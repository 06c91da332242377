//! Follows the store during a run. One list and one watch cover all kinds, and no injected fault reaches them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use futures_util::StreamExt;
use kelson_wire::store::{Change, Changes, ListOptions, Store};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::history::History;
use super::ignore::Ignore;
use super::observation::{Observation, StepEnd};

const PREFIX: Bytes = Bytes::from_static(b"/registry/");

/// A store ignores a request for progress while the watch is behind, so the request is repeated: for 30 s in all.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
const MAX_PROGRESS_REQUESTS: usize = 600;

/// The revision that the history has reached, or why it has stopped.
type Progress = Result<i64, String>;

pub(crate) struct Recorder {
    store: Arc<dyn Store>,
    history: Arc<Mutex<History>>,
    progress: watch::Receiver<Progress>,
    _task: AbortOnDropHandle<()>,
}

impl Recorder {
    /// The store must not be encrypted.
    pub(crate) async fn start(store: Arc<dyn Store>, rules: &[Ignore]) -> anyhow::Result<Recorder> {
        let listed = store.list(PREFIX, ListOptions::default()).await.context("cannot list the cluster's objects")?;
        let changes = store.watch_values(PREFIX, listed.revision + 1).await.context("cannot watch the cluster")?;
        let mut history = History::new(rules, Instant::now());
        for object in listed.objects {
            history.load(object.key, &object.value);
        }

        let history = Arc::new(Mutex::new(history));
        let (sender, progress) = watch::channel(Ok(listed.revision));
        let followed = history.clone();
        let task = tokio::spawn(async move {
            if let Err(error) = follow(changes, &followed, &sender).await {
                sender.send_modify(|progress| *progress = Err(format!("{error:#}")));
            }
        });
        Ok(Recorder { store, history, progress, _task: AbortOnDropHandle::new(task) })
    }

    /// When any client last changed a field that is not ignored.
    pub(crate) fn last_change(&self) -> Instant {
        self.history.lock().last_change
    }

    /// When any client last changed more than a time.
    pub(crate) fn last_progress(&self) -> Instant {
        self.history.lock().last_progress
    }

    /// Whether an object of any kind has had this name, in the namespace or without one.
    pub(crate) async fn has_seen(&self, namespace: &str, name: &str) -> anyhow::Result<bool> {
        self.catch_up().await?;
        Ok(self.history.lock().has_seen(namespace, name))
    }

    /// Whether a deletion waits for a finalizer.
    pub(crate) async fn is_finalizing(&self) -> anyhow::Result<bool> {
        self.catch_up().await?;
        Ok(self.history.lock().is_finalizing())
    }

    /// Makes the newest checkpoint final.
    pub(crate) fn begin_step(&self) {
        self.history.lock().begin_step();
    }

    /// Removes the newest checkpoint.
    pub(crate) fn discard(&self) {
        self.history.lock().discard();
    }

    /// The newest revision of the store.
    pub(crate) async fn revision(&self) -> anyhow::Result<i64> {
        Ok(self.store.get(PREFIX).await.context("cannot read the store's revision")?.revision)
    }

    /// Captures the state after a step, with every write that was acknowledged before the call.
    pub(crate) async fn checkpoint(&self, step: &str, end: StepEnd) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.history.lock().checkpoint(step, end, Instant::now());
        Ok(())
    }

    /// Replaces the newest checkpoint, after the operator has had more time.
    pub(crate) async fn retake(&self, end: StepEnd) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.history.lock().retake(end, Instant::now());
        Ok(())
    }

    pub(crate) fn observation(&self) -> Observation {
        self.history.lock().observation.clone()
    }

    /// The text without the values that any Secret has had during the run.
    pub(crate) fn redact(&self, text: &str) -> String {
        self.history.lock().observation.secrets.redact(text)
    }

    async fn catch_up(&self) -> anyhow::Result<()> {
        let newest = self.revision().await?;
        let mut progress = self.progress.clone();
        for _ in 0..MAX_PROGRESS_REQUESTS {
            if progress.borrow().clone().map_err(anyhow::Error::msg)? >= newest {
                return Ok(());
            }
            self.store.request_progress_of(PREFIX).await?;
            let reached = progress.wait_for(|progress| !matches!(progress, Ok(revision) if *revision < newest));
            let _ = tokio::time::timeout(PROGRESS_INTERVAL, reached).await;
        }
        anyhow::bail!("the watch of the cluster did not reach revision {newest}; try fewer --jobs")
    }
}

async fn follow(
    mut changes: Changes,
    history: &Mutex<History>,
    sender: &watch::Sender<Progress>,
) -> anyhow::Result<()> {
    while let Some(batch) = changes.next().await {
        let mut history = history.lock();
        for change in batch.context("the watch of the cluster failed")? {
            let revision = match change {
                Change::Put { object, .. } => {
                    history.put(object.key, &object.value, Instant::now())?;
                    object.mod_revision
                }
                Change::Delete { key, revision, .. } => {
                    history.delete(&key, Instant::now());
                    revision
                }
                Change::Progress { revision } => revision,
            };
            sender.send_modify(|progress| *progress = Ok(revision));
        }
    }
    anyhow::bail!("the watch of the cluster ended")
}
