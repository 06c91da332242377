//! Discovery of the resources that the API server serves: built-in, custom and aggregated ones.

mod documents;
mod resources;

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock;
use kelson_wire::kube::{Client, Gvr};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::Instant;

use crate::error::Error;
pub(crate) use resources::{ApiResource, ApiResources, names_kind, no_match};

/// Pause before the discovery that follows a change of a CustomResourceDefinition or APIService. An API server may
/// serve the change later than it reports it, so further discoveries follow, each after four times the last pause.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause while a group version cannot be read.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Longest pause otherwise. Aggregated servers can add resources without a change of any object.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Result of a discovery that is shared by several callers. The error is its message.
type SharedResult = Result<Arc<ApiResources>, String>;

/// The served resources, shared by all controllers.
pub(crate) struct Discovery {
    client: Client,
    /// Result of the last successful discovery. `None` before the first one.
    latest: watch::Sender<Option<Arc<ApiResources>>>,
    /// Start and result of the last discovery. The lock is held during a discovery.
    last_run: Mutex<Option<(Instant, SharedResult)>>,
    outdated: Notify,
}

impl Discovery {
    pub(crate) fn new(client: Client) -> Discovery {
        Discovery { client, latest: watch::Sender::new(None), last_run: Mutex::new(None), outdated: Notify::new() }
    }

    /// Requests a discovery soon.
    pub(crate) fn invalidate(&self) {
        self.outdated.notify_one();
    }

    /// Returns a receiver that is notified when a discovery has another result than the one before.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<ApiResources>>> {
        self.latest.subscribe()
    }

    /// Returns the last result, and waits for the first one.
    pub(crate) async fn cached(&self) -> Arc<ApiResources> {
        let mut latest = self.subscribe();
        loop {
            if let Some(resources) = latest.borrow_and_update().clone() {
                return resources;
            }
            // The sender lives in `self`, so the wait can only end with a change.
            let _ = latest.changed().await;
        }
    }

    /// Returns the result of a discovery that starts after this call. Concurrent callers share one.
    ///
    /// # Errors
    /// Returns an error if the list of groups or the core group cannot be read.
    pub(crate) async fn fresh(&self) -> Result<Arc<ApiResources>, Error> {
        let requested = Instant::now();
        let mut last_run = self.last_run.lock().await;
        if let Some((_, result)) = last_run.as_ref().filter(|(began, _)| *began > requested) {
            return result.clone().map_err(Error::Invalid);
        }
        let began = Instant::now();
        let result = documents::read_all(&self.client).await.map(Arc::new);
        if let Ok(found) = &result {
            self.latest.send_if_modified(|latest| latest.replace(found.clone()).as_ref() != Some(found));
        }
        *last_run = Some((began, result.clone()));
        result.map_err(Error::Invalid)
    }

    /// Returns the resource of a kind, see [`ApiResources::find`].
    ///
    /// # Errors
    /// Returns an error if the API server does not serve it.
    pub(crate) async fn find(&self, api_version: &str, kind: &str) -> Result<&'static Gvr, Error> {
        self.cached().await.find(api_version, kind).map(|resource| resource.gvr)
    }

    /// Repeats the discovery until this is dropped.
    pub(crate) async fn run(&self) {
        let mut pause = MIN_PAUSE;
        loop {
            let began = Instant::now();
            let longest = match self.fresh().await {
                Ok(found) if found.failures().is_empty() => MAX_PAUSE,
                Ok(_) => RETRY_PAUSE,
                Err(error) => {
                    tracing::warn!(%error, "discovery failed; the controllers go on with the known resources");
                    RETRY_PAUSE
                }
            };
            // Installing hundreds of definitions must not keep the API server busy with discoveries.
            let shortest = (4 * began.elapsed()).clamp(MIN_PAUSE, RETRY_PAUSE);
            pause = pause.saturating_mul(4).min(longest);
            if tokio::time::timeout(pause, self.outdated.notified()).await.is_ok() {
                pause = MIN_PAUSE;
                clock::sleep_until("discovery", clock::Instant::now() + shortest).await;
            }
        }
    }
}
