//! The health and the metrics of a migration, and the documents for the other members.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_common::prometheus::TextWriter;
use kelson_etcd::Extension;
use kelson_raft::Member;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::peers;
use super::phase::Phase;
use super::preflight::Preflight;
use super::progress::Progress;

/// Time between two requests for the health of the coordinator.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the coordinator reports to the other members.
#[derive(Default, Serialize, Deserialize)]
struct Health {
    problem: Option<String>,
    divergence: Option<String>,
}

pub(super) struct Monitor {
    pub preflight: Arc<Preflight>,
    pub progress: Arc<Mutex<Progress>>,
}

impl Monitor {
    pub fn phase(&self) -> Phase {
        let reader = self.preflight.node.reader();
        match Phase::of(reader) {
            Phase::Serving if self.progress.lock().is_undecided => Phase::Following,
            // A new member has not received the state yet.
            Phase::Serving if reader.applied().is_none() => Phase::Following,
            phase => phase,
        }
    }

    /// Why the copy is not ready for a cut-over.
    pub fn problem(&self) -> Option<String> {
        if self.phase() == Phase::Serving { None } else { self.progress.lock().problem() }
    }

    fn health(&self) -> Health {
        let progress = self.progress.lock();
        Health { problem: progress.problem(), divergence: progress.divergence.clone() }
    }

    /// Gives this member the health of the coordinator, until the cut-over.
    pub async fn poll_coordinator(self: Arc<Self>, coordinator: Member) {
        while self.phase() != Phase::Serving {
            let answer = peers::read(&*self.preflight.dial, &coordinator, peers::HEALTH).await;
            match answer {
                Ok(health) => {
                    let Health { problem, divergence } = health.unwrap_or_default();
                    *self.progress.lock() = Progress { failure: problem, divergence, ..Progress::default() };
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
        let is_ready = self.problem().is_none();
        let help = "Whether the copy follows etcd without a known difference: 1 or 0.";
        page.gauge("kelson_migration_ready", help, u8::from(is_ready));
        if let Some(synced) = self.progress.lock().synced {
            let help = "Age of the newest state of etcd that the copy has completely.";
            page.gauge("kelson_migration_lag_seconds", help, synced.elapsed().as_secs_f64());
        }
    }

    fn peer_document<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let document = match path {
                _ if self.phase() == Phase::Serving => return None,
                peers::HEALTH => serde_json::to_vec(&self.health()),
                peers::SETTINGS => serde_json::to_vec(&self.preflight.settings),
                peers::CLIENTS => serde_json::to_vec(&self.preflight.survey().await),
                _ => return None,
            };
            document.ok()
        })
    }
}
