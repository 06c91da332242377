//! Long-running work on the files, one job at a time on a thread of its own.

use std::{io, sync::Arc};

use kelson_engine::{
    Reader,
    backend::remedy::Cause,
    planted_bugs::{Bug, planted},
};
use tokio::sync::{Mutex, oneshot};

use crate::{Error, log::LogStore};

/// The lock is held while a job runs.
#[derive(Clone)]
pub(crate) struct Defrag {
    turn: Arc<Mutex<()>>,
    state: Reader,
    log: LogStore,
}

impl Defrag {
    pub(crate) fn new(state: Reader, log: LogStore) -> Self {
        Defrag { turn: Arc::default(), state, log }
    }

    /// Rewrites state and log, which frees the space of deleted data.
    pub(crate) async fn whole(&self) -> Result<(), Error> {
        if planted(Bug::DefragWaitsForLog) {
            tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        }
        let rewritten = self.run(|state, log| {
            state.defragment()?;
            log.compact()
                .inspect_err(|error| state.record_failure(&Cause::of(error).explain(error.to_string())))
                .map_err(Error::storage)?;
            // Values that came meanwhile may have deleted ones in the previous file of the log as their dictionaries.
            Ok(state.collect()?)
        });
        rewritten.await.inspect_err(|error| tracing::error!("failed to defragment: {error}"))
    }

    /// Lets the log continue in a new file.
    pub(crate) async fn begin_log_file(&self) -> Result<(), Error> {
        self.run(|_, log| log.disk().begin_file().map_err(Error::storage)).await
    }

    /// Frees the space of history that the last compaction has dropped.
    pub(crate) async fn compacted(&self) -> Result<(), Error> {
        self.run(|state, _| Ok(state.free_compacted()?)).await
    }

    /// Frees the space of dropped history if that is likely to be a large part of the files.
    pub(crate) async fn compacted_if_due(&self) -> Result<(), Error> {
        if self.state.is_free_due() { self.compacted().await } else { Ok(()) }
    }

    /// Frees the space of deleted values, if there may be any and the last collection is long enough ago.
    pub(crate) async fn collect_if_due(&self) -> Result<(), Error> {
        if self.state.is_collection_due() { self.run(|state, _| Ok(state.collect()?)).await } else { Ok(()) }
    }

    async fn run(
        &self,
        work: impl FnOnce(&Reader, &LogStore) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), Error> {
        // The lock moves to the thread, so that a cancelled call does not admit the next job.
        let turn = self.turn.clone().lock_owned().await;
        let state = self.state.clone();
        let log = self.log.clone();
        let (done, end) = oneshot::channel();
        let whole = move || {
            let result = work(&state, &log);
            drop((state, log, turn));
            // The caller may be gone.
            let _ = done.send(result);
        };
        begin(whole).map_err(|e| Error::Storage(format!("no thread to defragment on: {e}")))?;
        end.await.unwrap_or(Err(Error::Stopped))
    }

    /// Cancels the running job and waits for its end, because the files are about to be closed.
    pub(crate) async fn stop(&self) {
        self.state.interrupt();
        self.log.interrupt();
        drop(self.turn.lock().await);
    }
}

#[cfg(not(feature = "sim"))]
fn begin(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name("kelson-defrag".to_owned()).spawn(work).map(drop)
}

/// A simulation has no threads.
#[cfg(feature = "sim")]
fn begin(work: impl FnOnce()) -> io::Result<()> {
    work();
    Ok(())
}
