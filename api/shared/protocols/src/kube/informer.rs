//! Shared informers: one reflector per resource, with handlers and indexes.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::client::{ApiError, Client, Gvr, ListParams};
use super::reflector::{Cache, Delta, Keyed, Reflector};
use crate::panics;

type Handler<T> = Box<dyn Fn(&Delta<T>) + Send + Sync>;

/// Local cache of a resource. Handlers run in the order in which they were added, before the next change is applied.
/// Its objects may lack `managedFields`.
pub struct Informer<T> {
    gvr: Gvr,
    params: ListParams,
    cache: Arc<Cache<T>>,
    handlers: RwLock<Vec<Handler<T>>>,
    /// Cancelled if the API server does not have the resource.
    absent: CancellationToken,
}

/// Time between two checks whether the API server has a resource.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);
/// Delay after a failed check.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl<T: Keyed> Informer<T> {
    /// Creates a cache of all objects.
    pub fn new(gvr: Gvr) -> Arc<Informer<T>> {
        Informer::selected(gvr, ListParams::default())
    }

    /// Creates a cache of the objects that match the selectors.
    pub fn selected(gvr: Gvr, params: ListParams) -> Arc<Informer<T>> {
        Arc::new(Informer {
            gvr,
            params,
            cache: Cache::new(),
            handlers: RwLock::default(),
            absent: CancellationToken::new(),
        })
    }

    /// Adds a handler that is called for each change. The replacement of an object (same name, new uid) is passed as a
    /// deletion and an addition.
    pub fn on_change(&self, handler: impl Fn(&Delta<T>) + Send + Sync + 'static) {
        self.handlers.write().push(Box::new(handler));
    }

    /// Adds an index. It is updated before handlers that are added later.
    pub fn index<K: Hash + Eq + Clone + Send + Sync + 'static>(
        &self,
        of: impl Fn(&T) -> Option<K> + Send + Sync + 'static,
    ) -> Arc<Index<K, T>> {
        let index = Arc::new(Index { groups: RwLock::default() });
        let kept = index.clone();
        self.on_change(move |delta| kept.apply(delta, &of));
        index
    }

    /// Adds an index in which an object can be in several groups.
    pub fn index_many<K: Hash + Eq + Clone + Send + Sync + 'static>(
        &self,
        of: impl Fn(&T) -> Vec<K> + Send + Sync + 'static,
    ) -> Arc<Index<K, T>> {
        let index = Arc::new(Index { groups: RwLock::default() });
        let kept = index.clone();
        self.on_change(move |delta| {
            let before = delta.old.as_ref().map(|old| of(old)).unwrap_or_default();
            let after = delta.new.as_ref().map(|new| of(new)).unwrap_or_default();
            if before.is_empty() && after.is_empty() {
                return;
            }
            let uid = &delta.latest().meta().uid;
            let mut groups = kept.groups.write();
            before.iter().filter(|group| !after.contains(group)).for_each(|group| remove(&mut groups, group, uid));
            if let Some(new) = &delta.new {
                for group in after {
                    groups.entry(group).or_default().insert(uid.clone(), new.clone());
                }
            }
        });
        index
    }

    /// Returns the object with this key.
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.cache.get(key)
    }

    /// Returns all objects.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.cache.all()
    }

    /// Waits until the first list is complete and its handlers have run, or the resource turns out to be absent.
    pub async fn wait_synced(&self) {
        let _ = self.absent.run_until_cancelled(self.cache.wait_synced()).await;
    }

    /// Like [`Informer::run`], for a resource that older API servers do not have. The cache is empty until they do.
    pub async fn run_if_served(self: Arc<Self>, client: Client) {
        let page = ListParams { limit: 1, ..self.params.clone() };
        loop {
            let delay = match client.list::<IgnoredAny>(&self.gvr, "", &page).await {
                Ok(_) => break,
                Err(error) if error.is_not_found() || matches!(error, ApiError::Status { code: 403, .. }) => {
                    if !self.absent.is_cancelled() {
                        tracing::info!(resource = self.gvr.resource, %error, "not served, so not watched");
                        self.absent.cancel();
                    }
                    DISCOVERY_INTERVAL
                }
                // Whether the resource exists is still unknown.
                Err(_) => RETRY_INTERVAL,
            };
            tokio::time::sleep(delay).await;
        }
        self.run(client).await;
    }

    /// Updates the cache until this is dropped.
    pub async fn run(self: Arc<Self>, client: Client) {
        let gvr = self.gvr;
        self.run_in(gvr, client).await;
    }

    /// Like [`Informer::run`], in any version of the resource. One cache can be used for several in turn.
    pub async fn run_in(self: Arc<Self>, gvr: Gvr, client: Client) {
        let reflect = || {
            let params = self.params.clone();
            let reflector =
                Reflector { client: client.clone().without_managed_fields(), gvr, namespace: String::new(), params };
            reflector.run(self.cache.clone(), |deltas| self.changed(deltas))
        };
        panics::supervise("informer", reflect).await;
    }

    fn changed(&self, deltas: Vec<Delta<T>>) {
        let handlers = self.handlers.read();
        let call = |delta: &Delta<T>| {
            for handler in handlers.iter() {
                // The other controllers and objects are not affected by a panic.
                if let Err(error) = panics::catch("informer", || handler(delta)) {
                    let resource = self.gvr.resource;
                    let object = delta.latest().meta().key();
                    tracing::error!(resource, object, %error, "change skipped; please report this fault");
                }
            }
        };
        for delta in deltas {
            match (&delta.old, &delta.new) {
                (Some(old), Some(new)) if old.meta().uid != new.meta().uid => {
                    call(&Delta { old: Some(old.clone()), new: None });
                    call(&Delta { old: None, new: Some(new.clone()) });
                }
                _ => call(&delta),
            }
        }
    }
}

/// Informer of any resource.
pub trait Startable: Send + Sync {
    /// Starts the informer as a task that ends with `shutdown`.
    fn start(self: Arc<Self>, client: Client, tasks: &mut JoinSet<()>, shutdown: &CancellationToken);
    /// See [`Informer::wait_synced`].
    fn synced(&self) -> BoxFuture<'_, ()>;
    /// Plural name of the resource.
    fn resource(&self) -> &'static str;
}

impl<T: Keyed> Startable for Informer<T> {
    fn start(self: Arc<Self>, client: Client, tasks: &mut JoinSet<()>, shutdown: &CancellationToken) {
        let shutdown = shutdown.clone();
        tasks.spawn(async move {
            let _ = shutdown.run_until_cancelled_owned(self.run_if_served(client)).await;
        });
    }

    fn synced(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.wait_synced())
    }

    fn resource(&self) -> &'static str {
        self.gvr.resource
    }
}

/// Objects of one group by uid.
type Group<T> = FxHashMap<Arc<str>, Arc<T>>;

/// Removes an object from a group, and the group if it is empty.
fn remove<K: Hash + Eq, T>(groups: &mut FxHashMap<K, Group<T>>, group: &K, uid: &str) {
    if let Some(objects) = groups.get_mut(group) {
        objects.remove(uid);
        if objects.is_empty() {
            groups.remove(group);
        }
    }
}

/// Objects grouped by a property, so that controllers do not scan the whole cache.
pub struct Index<K, T> {
    groups: RwLock<FxHashMap<K, Group<T>>>,
}

impl<K: Hash + Eq + Clone, T: Keyed> Index<K, T> {
    /// Returns the objects of a group, in no particular order.
    pub fn get<Q: Hash + Eq + ?Sized>(&self, group: &Q) -> Vec<Arc<T>>
    where
        K: std::borrow::Borrow<Q>,
    {
        self.groups.read().get(group).map(|objects| objects.values().cloned().collect()).unwrap_or_default()
    }

    /// Returns the objects of several groups as they are at one moment.
    pub fn get_many<const N: usize>(&self, wanted: &[K; N]) -> [Vec<Arc<T>>; N] {
        let groups = self.groups.read();
        let objects = |group| groups.get(group).map(|objects| objects.values().cloned().collect()).unwrap_or_default();
        wanted.each_ref().map(objects)
    }

    /// Returns the number of objects in a group.
    pub fn count<Q: Hash + Eq + ?Sized>(&self, group: &Q) -> usize
    where
        K: std::borrow::Borrow<Q>,
    {
        self.groups.read().get(group).map_or(0, |objects| objects.len())
    }

    /// Returns all groups with objects.
    pub fn groups(&self) -> Vec<K> {
        self.groups.read().keys().cloned().collect()
    }

    fn apply(&self, delta: &Delta<T>, of: &impl Fn(&T) -> Option<K>) {
        let before = delta.old.as_ref().and_then(|old| of(old));
        let after = delta.new.as_ref().and_then(|new| of(new));
        let uid = &delta.latest().meta().uid;
        let mut groups = self.groups.write();
        if let Some(before) = before.filter(|before| after.as_ref() != Some(before)) {
            remove(&mut groups, &before, uid);
        }
        if let (Some(after), Some(new)) = (after, &delta.new) {
            groups.entry(after).or_default().insert(uid.clone(), new.clone());
        }
    }
}
