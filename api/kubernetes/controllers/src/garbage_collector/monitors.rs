//! Watches of the resources that have no shared informer. They follow discovery.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Gvr, Keyed};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{GarbageCollector, SHARED, owners_of};
use crate::discovery::ApiResources;
use crate::view::PartialObject;

/// Maximum wait for the first lists. A resource without an answer must not block the collection of the others.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// Time that a resource is still watched after it has left discovery. The objects of a definition are deleted just
/// before the definition, and their dependents are only collected if the watch delivers these deletions.
const RETIREMENT: Duration = Duration::from_secs(30);

/// Group, plural and kind: a resource in any version.
type ResourceKey = (&'static str, &'static str, &'static str);

/// The watch of one resource.
struct Monitor {
    informer: Arc<Informer<PartialObject>>,
    /// The watched version.
    gvr: Arc<Mutex<&'static Gvr>>,
    task: AbortOnDropHandle<()>,
    /// Time at which the watch ends, because the resource is not served any more.
    retires: Option<Instant>,
}

/// The served resources and their informers, whose handlers own the garbage collector.
#[derive(Default)]
pub(super) struct WatchedResources(Mutex<Vec<WatchedResource>>);

type WatchedResource = (&'static Gvr, Weak<Informer<PartialObject>>);

impl WatchedResources {
    /// Returns the resources that have never been listed, and can have dependents of an object of `owner`.
    pub(super) fn unlisted(&self, owner: &Gvr) -> Vec<&'static Gvr> {
        let watched = self.0.lock();
        let in_scope = watched.iter().filter(|(gvr, _)| gvr.namespaced || !owner.namespaced);
        let unlisted = in_scope.filter_map(|(gvr, informer)| {
            let informer = informer.upgrade()?;
            let is_listed = tokio::task::coop::unconstrained(informer.wait_synced()).now_or_never().is_some();
            (!is_listed).then_some(*gvr)
        });
        unlisted.collect()
    }
}

/// All watches. They stop when this is dropped.
pub(super) struct Monitors {
    collector: Arc<GarbageCollector>,
    running: FxHashMap<ResourceKey, Monitor>,
}

impl Monitors {
    pub(super) fn new(collector: Arc<GarbageCollector>) -> Monitors {
        Monitors { collector, running: FxHashMap::default() }
    }

    /// Follows discovery until this is dropped. Cancels `ready` when the graph is complete for the first time.
    pub(super) async fn run(mut self, ready: CancellationToken) {
        let context = self.collector.context.clone();
        let mut changes = context.discovery.subscribe();
        loop {
            changes.mark_unchanged();
            self.follow(&*context.discovery.cached().await).await;
            if !ready.is_cancelled() {
                self.wait_synced().await;
                ready.cancel();
            }
            // The context holds the sender, so `changed` does not fail.
            match self.running.values().filter_map(|monitor| monitor.retires).min() {
                Some(next) => drop(timeout_at(next, changes.changed()).await),
                None => drop(changes.changed().await),
            }
        }
    }

    async fn wait_synced(&self) {
        let deadline = Instant::now() + SYNC_TIMEOUT;
        for ((group, resource, _), monitor) in &self.running {
            if timeout_at(deadline, monitor.informer.wait_synced()).await.is_err() {
                tracing::warn!(group, resource, "a resource cannot be listed; its objects are not collected yet");
            }
        }
    }

    /// Starts, moves and stops watches, so that they are those of `served`.
    async fn follow(&mut self, served: &ApiResources) {
        let deletable = served.iter().filter(|resource| resource.can(&["list", "watch", "delete"]));
        let wanted: FxHashMap<ResourceKey, &'static Gvr> = deletable
            .map(|resource| resource.gvr)
            .filter(|gvr| !SHARED.contains(gvr) && !is_event(gvr))
            .map(|gvr| ((gvr.group, gvr.resource, gvr.kind), gvr))
            .collect();
        let now = Instant::now();
        for (key, mut monitor) in std::mem::take(&mut self.running) {
            let is_served = wanted.contains_key(&key) || served.has_failed(key.0);
            monitor.retires = if is_served { None } else { monitor.retires.or(Some(now + RETIREMENT)) };
            let watched = *monitor.gvr.lock();
            if monitor.retires.is_some_and(|retires| retires <= now) {
                stop(&mut monitor).await;
                self.collector.forget(watched);
                continue;
            }
            if let Some(gvr) = wanted.get(&key).filter(|gvr| **gvr != watched) {
                // The cache stays, so that the first list in the new version shows what was deleted meanwhile.
                stop(&mut monitor).await;
                *monitor.gvr.lock() = gvr;
                // Requests in a version that is not served any more got 404, which has ended the work on their objects.
                let work = self.collector.graph.lock().change_version(watched, gvr);
                work.into_iter().for_each(|uid| self.collector.queue.add(uid));
                monitor.task = self.spawn(&monitor.informer, gvr);
            }
            self.running.insert(key, monitor);
        }
        let known = self.running.len();
        for (key, gvr) in wanted {
            if !self.running.contains_key(&key) {
                let monitor = self.start(gvr);
                self.running.insert(key, monitor);
            }
        }
        let current = self.running.values().filter(|monitor| monitor.retires.is_none());
        *self.collector.watched.0.lock() =
            current.map(|monitor| (*monitor.gvr.lock(), Arc::downgrade(&monitor.informer))).collect();
        // Retiring resources stay known, so that their deleted objects can be looked up. Served ones replace them.
        let watched = self.running.values().map(|monitor| *monitor.gvr.lock());
        let kinds = watched.chain(served.iter().map(|resource| resource.gvr)).map(|gvr| ((gvr.group, gvr.kind), gvr));
        *self.collector.kinds.write() = kinds.collect();
        let has_other_versions = self.collector.versions.write().follow(served);
        if self.running.len() > known || has_other_versions {
            self.collector.retry_unknown_owners();
        }
    }

    fn start(&self, gvr: &'static Gvr) -> Monitor {
        let informer = Informer::<PartialObject>::new(*gvr);
        let collector = self.collector.clone();
        let watched = Arc::new(Mutex::new(gvr));
        let current = watched.clone();
        informer.on_change(move |delta| {
            let gvr = *current.lock();
            let meta = delta.latest().meta();
            collector.changed(gvr, meta, &owners_of(meta), delta.new.is_none());
        });
        Monitor { task: self.spawn(&informer, gvr), informer, gvr: watched, retires: None }
    }

    fn spawn(&self, informer: &Arc<Informer<PartialObject>>, gvr: &Gvr) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(tokio::spawn(informer.clone().run_in(*gvr, self.collector.context.manager.clone())))
    }
}

/// Ends the watch. Its handler is not called afterwards.
async fn stop(monitor: &mut Monitor) {
    monitor.task.abort();
    let _ = (&mut monitor.task).await;
}

/// Events are not collected, as in kube-controller-manager: there are many, and they expire.
fn is_event(gvr: &Gvr) -> bool {
    matches!((gvr.group, gvr.resource), ("" | "events.k8s.io", "events"))
}
