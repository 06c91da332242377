//! The health and the metrics of a migration, and the documents for the other members.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_common::prometheus::TextWriter;
use kelson_etcd::Extension;
use kelson_raft::Member;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::back::members::{Activity, Target};
use super::peers;
use super::phase::Phase;
use super::preflight::Preflight;
use super::progress::Progress;
use super::recopy::Replacement;

/// Time between two requests for the health of the coordinator.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the coordinator reports to the other members.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Health {
    problem: Option<String>,
    divergence: Option<String>,
    copies: u32,
    is_copying: bool,
    /// The ID of the coordinator's cluster. Each new copy has another one.
    cluster: u64,
}

pub(super) struct Monitor {
    pub preflight: Arc<Preflight>,
    pub progress: Arc<Mutex<Progress>>,
    /// The ID of this member's cluster.
    pub cluster: u64,
    pub target: Target,
    pub activity: Mutex<Activity>,
    /// Whether the way back is known to be committed. That is final, and finding it out reads all leases.
    pub has_gone_back: AtomicBool,
}

impl Monitor {
    pub fn phase(&self) -> Phase {
        if self.has_gone_back.load(Ordering::Relaxed) {
            return Phase::Relaying;
        }
        let reader = self.preflight.node.reader();
        match Phase::of(reader) {
            Phase::Relaying => {
                self.has_gone_back.store(true, Ordering::Relaxed);
                Phase::Relaying
            }
            Phase::Serving if self.progress.lock().is_undecided => Phase::Following,
            // A new member has not received the state yet.
            Phase::Serving if reader.applied().is_none() && !self.preflight.options.is_target() => Phase::Following,
            phase => phase,
        }
    }

    /// Why the copy is not ready for a cut-over.
    pub fn problem(&self) -> Option<String> {
        if self.phase().is_before_cut_over() { self.progress.lock().problem() } else { None }
    }

    fn health(&self) -> Health {
        let progress = self.progress.lock();
        let Progress { copies, is_copying, .. } = *progress;
        let divergence = progress.divergence.clone();
        Health { problem: progress.problem(), divergence, copies, is_copying, cluster: self.cluster }
    }

    /// Gives this member the health of the coordinator, until the cut-over. Cancels `replaced` when the next start of
    /// the member will join a new copy.
    pub async fn poll_coordinator(
        self: Arc<Self>,
        coordinator: Member,
        data_dir: PathBuf,
        replaced: CancellationToken,
    ) {
        while self.phase().is_before_cut_over() {
            let answer = peers::read::<Health>(&*self.preflight.dial, &coordinator, peers::HEALTH).await;
            match answer.map(Option::unwrap_or_default) {
                Ok(health) if health.copies > 0 && health.cluster != self.cluster => {
                    // The answer may have taken long.
                    if !self.phase().is_before_cut_over() {
                        return;
                    }
                    tracing::warn!("{} has copied etcd again: this member discards its copy", coordinator.name);
                    match Replacement::of_follower(health.cluster).save(&data_dir) {
                        Ok(()) => return replaced.cancel(),
                        Err(error) => self.progress.lock().failure = Some(error.to_string()),
                    }
                }
                Ok(Health { problem, divergence, copies, is_copying, .. }) => {
                    let progress = Progress { failure: problem, divergence, copies, is_copying, ..Progress::default() };
                    *self.progress.lock() = progress;
                }
                Err(error) => self.progress.lock().failure = Some(error.to_string()),
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Extension for Monitor {
    fn name(&self) -> &'static str {
        "migration"
    }

    /// A stopped or slow coordinator must not take all relays out of a load balancer.
    fn failure(&self) -> Option<String> {
        let Progress { started, divergence, .. } = self.progress.lock().clone();
        let is_coordinator = started.is_some();
        self.problem().filter(|_| is_coordinator || divergence.is_some())
    }

    fn write_metrics(&self, page: &mut TextWriter) {
        if !self.phase().is_before_cut_over() {
            return;
        }
        let is_ready = self.problem().is_none();
        let help = "Whether the copy follows etcd without a known difference: 1 or 0.";
        page.gauge("kelson_migration_ready", help, u8::from(is_ready));
        let Progress { synced, copies, is_copying, .. } = *self.progress.lock();
        let help = "Attempts to copy etcd again, after it had compacted changes that the copy lacked.";
        page.counter("kelson_migration_copies_total", help, copies);
        page.gauge(
            "kelson_migration_copying",
            "Whether the members wait for a new copy: 1 or 0.",
            u8::from(is_copying),
        );
        if let Some(synced) = synced {
            let help = "Age of the newest state of etcd that the copy has completely.";
            page.gauge("kelson_migration_lag_seconds", help, synced.elapsed().as_secs_f64());
        }
    }

    fn peer_document<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let document = match path {
                peers::ACTIVITY => serde_json::to_vec(&*self.activity.lock()),
                peers::TARGET => serde_json::to_vec(&self.target.survey().await),
                _ if !self.phase().is_before_cut_over() => return None,
                peers::HEALTH => serde_json::to_vec(&self.health()),
                peers::SETTINGS => serde_json::to_vec(&self.preflight.settings),
                peers::CLIENTS => serde_json::to_vec(&self.preflight.survey().await),
                _ => return None,
            };
            document.ok()
        })
    }
}
