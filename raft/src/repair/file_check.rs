//! Verifies the log of a running member, and repairs it without other members.
//!
//! The vote is in memory, and each new file begins with it. So a damaged file is no longer needed once the state has
//! applied and flushed its entries. A member that lacks one of them then gets a whole state.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, sync_channel},
    },
    time::Duration,
};

use kelson_engine::Reader;
use openraft::{ServerState, async_runtime::WatchReceiver};
use tokio::{sync::Notify, time::timeout};

use crate::{
    healing::{Healing, Repair, count_repair},
    log::LogStore,
    proposal::sole_commit::SoleCommits,
    runtime::task::blocking,
    state::Raft,
};

/// Time for the entries of a damaged file to be committed, applied and flushed. The next check tries again.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);
/// Requests for one purge, a pause apart, after which a member that does not lead gives it up.
const PURGE_REQUESTS: u32 = 50;

#[derive(Clone)]
pub(crate) struct FileCheck {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) state: Reader,
    pub(crate) sole_commits: Arc<SoleCommits>,
    pub(crate) healing: Arc<Healing>,
    /// Requests a flush of the state.
    pub(crate) flush: Arc<Notify>,
}

impl FileCheck {
    /// Reads at most `rate` bytes per second. Returns whether the log is sound, possibly after a repair.
    pub(crate) async fn run(&self, rate: u64) -> bool {
        let damage = match self.verify(rate).await {
            Ok(None) => {
                self.healing.set_log_damaged(false);
                return true;
            }
            Ok(Some(damage)) => damage,
            Err(error) => {
                tracing::warn!("the log cannot be verified: {error}");
                return false;
            }
        };
        tracing::error!("{damage}");
        self.healing.set_log_damaged(true);

        match timeout(PATIENCE, self.drop_files()).await {
            Ok(Ok(())) => {
                tracing::info!("the damaged log is repaired: the state has its entries, and its files are removed");
                self.healing.set_log_damaged(false);
                count_repair(Repair::Log);
                return true;
            }
            Ok(Err(error)) => tracing::warn!("the damaged log is not repaired yet: {error}"),
            Err(_) => tracing::warn!("the damaged log is not repaired yet: its entries are still needed"),
        }
        false
    }

    async fn verify(&self, rate: u64) -> io::Result<Option<String>> {
        // The channel closes when this future is dropped.
        let (_running, ended) = sync_channel::<()>(0);
        let mut pace = move |bytes: usize| {
            let pause = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            // A simulation has only one thread.
            cfg!(feature = "sim") || ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
        };
        let disk = self.log.disk();
        blocking(move || disk.verify(&mut pace)).await?
    }

    /// Removes all files that the log has now.
    async fn drop_files(&self) -> io::Result<()> {
        if self.state.damage().lasting.is_some() {
            return Err(io::Error::other("the state is damaged too"));
        }
        self.begin_file().await?;
        let disk = self.log.disk();
        let last = disk.bounds()?.map(|(_, last)| last);
        let (mut upto, mut requests) = (last.unwrap_or(0), 0);
        while let Some(last) = last
            && disk.bounds()?.is_some_and(|(first, _)| first <= last)
        {
            self.sole_commits.catch_up().await;
            let (flushed, state) = {
                let metrics = self.raft.metrics();
                let now = metrics.borrow_watched();
                (now.snapshot.map(|id| id.index), now.state)
            };
            if let Some(flushed) = flushed.filter(|flushed| *flushed >= upto) {
                self.raft.trigger().purge_log(upto).await.map_err(io::Error::other)?;
                requests += u32::from(state != ServerState::Leader);
                // A leader postpones a purge while it sends the entries. If it then steps down, openraft resumes only
                // when it is asked for a later entry, such as the first one of the next leader.
                if requests == PURGE_REQUESTS {
                    (upto, requests) = (flushed + 1, 0);
                }
            } else if self.state.applied().is_some_and(|applied| applied.index >= upto) {
                self.flush.notify_one();
            }
            tokio::time::sleep(PAUSE).await;
        }
        // This write makes the purge durable, and removes the files.
        self.begin_file().await
    }

    async fn begin_file(&self) -> io::Result<()> {
        let disk = self.log.disk();
        blocking(move || disk.begin_file()).await?
    }
}
