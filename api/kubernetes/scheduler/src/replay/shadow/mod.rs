//! The shadow mode: records what happens in a running cluster, and replays that time with Kelson's scheduler.
//!
//! The replay comes after the recording, because only the end of a pod shows how long it runs.
//!
//! Invariants:
//! - Every request to the cluster is a GET. No environment variable or command of a container is kept.
//! - A recording has at most [`recording::MAX_BYTES`]. At that size it ends early, and says so.
//! - Each profile begins with the pods where they really are, and sees no pod or change before the cluster did.
//! - A pod that has completed runs as long as it did. A pod that was deleted leaves when it did, started or not.
//! - The cluster and all profiles are measured over the same pods and the same time, by the same code.
//! - A profile that decides as the cluster did shows no difference.

pub(super) mod figures;
mod grouping;
mod recording;
mod reduced;
#[cfg(test)]
mod tests;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::{ApiError, Cache, Client, Delta, Gvr, ListParams, Reflector};
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::recording::Recording;
use self::reduced::Reduced;
use crate::kinds;
use crate::replay::objects::all_kinds;
use crate::replay::workload::{PricedNode, Workload, WorkloadReader};

/// The kinds that files can add to a cluster, or replace in it.
const TRIED_KINDS: [Gvr; 3] = [kinds::QUEUES, kinds::TOPOLOGIES, Gvr::PRIORITY_CLASSES];

/// Follows a running cluster, and only reads from it.
pub struct Shadow {
    files: WorkloadReader,
    shared: Arc<Mutex<Timed>>,
    /// Cancelled when the recording is full.
    full: CancellationToken,
    /// They stop when this is dropped.
    reflectors: JoinSet<()>,
}

#[derive(Default)]
struct Timed {
    recording: Recording,
    /// `None` while the cluster is listed, which counts as the time 0.
    began: Option<Instant>,
}

impl Timed {
    /// In milliseconds.
    fn now(&self) -> u64 {
        self.began.map_or(0, |began| (began.elapsed().as_millis() as u64).max(1))
    }
}

impl Shadow {
    /// Reads the cluster, and begins the recording. The objects of `files` count instead of those with their names.
    ///
    /// # Errors
    /// If the files have other objects than Queues, Topologies and PriorityClasses, if nodes or pods cannot be
    /// watched, or if the cluster is too large.
    #[inline(never)]
    pub fn start(client: Client, files: WorkloadReader) -> BoxFuture<'static, Result<Shadow, String>> {
        Box::pin(async move {
            if !files.has_only(&TRIED_KINDS) {
                return Err("a shadow takes nodes and pods from the cluster; files can only have Queues, Topologies \
                            and PriorityClasses"
                    .into());
            }
            let full = CancellationToken::new();
            let mut shadow = Shadow { files, shared: Arc::default(), full, reflectors: JoinSet::new() };
            shadow.watch_all(&client.without_managed_fields()).await?;
            if shadow.full.is_cancelled() {
                return Err(format!("the objects of the cluster take more than {} MiB", recording::MAX_BYTES >> 20));
            }
            shadow.shared.lock().began = Some(Instant::now());
            Ok(shadow)
        })
    }

    async fn watch_all(&mut self, client: &Client) -> Result<(), String> {
        let kinds: Vec<Gvr> = all_kinds().chain(&grouping::OWNER_KINDS).copied().collect();
        let mut caches = Vec::new();
        let mut forbidden = Vec::new();
        for gvr in kinds {
            let is_needed = [Gvr::NODES, Gvr::PODS].contains(&gvr);
            let name = format!("{}.{}", gvr.resource, gvr.group).trim_end_matches('.').to_string();
            match probe(client, &gvr).await {
                Ok(()) => caches.push(self.watch(client, gvr)),
                Err(error) if error.is_not_found() && !is_needed => {}
                Err(error) if error.code() == 403 && !is_needed => forbidden.push(name),
                Err(error) => return Err(format!("a shadow has to list and watch {name}: {error}")),
            }
        }
        if !forbidden.is_empty() {
            self.files
                .notes
                .push(format!("left out, because you may not list and watch them: {}", forbidden.join(", ")));
        }
        for cache in caches {
            self.full.run_until_cancelled(cache.wait_synced()).await;
        }
        Ok(())
    }

    fn watch(&mut self, client: &Client, gvr: Gvr) -> Arc<Cache<Reduced>> {
        let shared = self.shared.clone();
        let full = self.full.clone();
        let record = move |deltas: Vec<Delta<Reduced>>| {
            let mut shared = shared.lock();
            let now = shared.now();
            deltas.iter().for_each(|delta| shared.recording.observe(&gvr, delta, now));
            if shared.recording.is_full() {
                full.cancel();
            }
        };
        let cache = Cache::new();
        self.reflectors.spawn(Reflector::all(client.clone(), gvr).run(cache.clone(), record).boxed());
        cache
    }

    /// Returns the number of pods that the cluster has bound since the start.
    pub fn bindings(&self) -> usize {
        let shared = self.shared.lock();
        let times = shared.recording.pods.iter().filter_map(|pod| Some(pod.observed.bound.as_ref()?.0));
        times.filter(|time| *time > 0).count()
    }

    /// Ends after `length`, or when the recording is full.
    #[inline(never)]
    pub fn wait(&self, length: Option<Duration>) -> BoxFuture<'_, ()> {
        match length.and_then(|length| Instant::now().checked_add(length)) {
            Some(end) => Box::pin(self.full.run_until_cancelled(clock::sleep_until("a shadow", end)).map(drop)),
            None => Box::pin(self.full.cancelled()),
        }
    }

    /// Ends the recording. [`compare`](crate::replay::compare) shows the cluster as the first profile of its report.
    ///
    /// # Errors
    /// If the cluster had no nodes, or an object is malformed.
    pub fn finish(self, price: &dyn Fn(&PricedNode<'_>) -> Option<f64>) -> Result<Workload, String> {
        drop(self.reflectors);
        let mut shared = self.shared.lock();
        let now = shared.now();
        std::mem::take(&mut shared.recording).into_workload(now, self.files, price)
    }
}

/// A reflector would repeat a forbidden request without end, so both rights are tried first.
async fn probe(client: &Client, gvr: &Gvr) -> Result<(), ApiError> {
    let page = client.list::<IgnoredAny>(gvr, "", &ListParams { limit: 1, ..ListParams::default() }).await?;
    let from = ListParams { resource_version: page.metadata.resource_version, ..ListParams::default() };
    client.watch(gvr, "", &from, &[("watch", "true"), ("timeoutSeconds", "1")]).await.map(drop)
}
