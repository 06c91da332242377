//! Shared informers: one reflector per resource, with handlers and indexes.

use std::any::Any;
use std::borrow::Borrow;
use std::hash::Hash;
use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::cache::{AnyCache, AnyDelta, AnyObject, Decode, Delta, Keyed, SyncedFuture, downcast, downcast_all};
use super::client::{ApiError, Client, Gvr, ListParams};
use super::meta::ObjectMeta;
use super::reflector::Reflector;
use crate::panics;

/// Takes the [`Delta`] of its informer's view.
type Handler = Box<dyn Fn(&dyn Any) + Send + Sync>;

/// Local cache of a resource. Handlers run in the order in which they were added, before the next change is applied.
/// Its objects may lack `managedFields`.
pub struct Informer<T> {
    any: Arc<AnyInformer>,
    view: PhantomData<Arc<T>>,
}

/// An [`Informer`] of any view, which is compiled once.
struct AnyInformer {
    gvr: Gvr,
    params: ListParams,
    cache: AnyCache,
    decode: Decode,
    /// Restores the type of a change, and passes it to [`AnyInformer::call_handlers`].
    dispatch: fn(&AnyInformer, AnyDelta),
    handlers: RwLock<Vec<Handler>>,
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
        let dispatch = |informer: &AnyInformer, delta: AnyDelta| {
            let delta = delta.downcast::<T>();
            informer.call_handlers(&delta, delta.latest().meta());
        };
        Arc::new(Informer { any: AnyInformer::new(gvr, params, Decode::of::<T>(), dispatch), view: PhantomData })
    }

    /// Adds a handler that is called for each change. The replacement of an object (same name, new uid) is passed as a
    /// deletion and an addition.
    pub fn on_change(&self, handler: impl Fn(&Delta<T>) + Send + Sync + 'static) {
        self.any.add_handler(Box::new(move |delta| handler(delta.downcast_ref().expect("a delta of this view"))));
    }

    /// Adds an index. It is updated before handlers that are added later.
    pub fn index<K: Hash + Eq + Clone + Send + Sync + 'static>(
        &self,
        of: impl Fn(&T) -> Option<K> + Send + Sync + 'static,
    ) -> Arc<Index<K, T>> {
        let index = Index::new();
        let kept = index.clone();
        self.on_change(move |delta| {
            let before = delta.old.as_deref().and_then(&of);
            let after = delta.new.as_deref().and_then(&of);
            if before.is_some() || after.is_some() {
                kept.groups.write().apply(delta.latest().clone(), before, after);
            }
        });
        index
    }

    /// Adds an index in which an object can be in several groups.
    pub fn index_many<K: Hash + Eq + Clone + Send + Sync + 'static>(
        &self,
        of: impl Fn(&T) -> Vec<K> + Send + Sync + 'static,
    ) -> Arc<Index<K, T>> {
        let index = Index::new();
        let kept = index.clone();
        self.on_change(move |delta| {
            let before = delta.old.as_deref().map(&of).unwrap_or_default();
            let after = delta.new.as_deref().map(&of).unwrap_or_default();
            if !before.is_empty() || !after.is_empty() {
                kept.groups.write().apply_many(delta.latest().clone(), &before, after);
            }
        });
        index
    }

    /// Returns the object with this key.
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.any.cache.get(key).map(downcast)
    }

    /// Returns all objects.
    pub fn all(&self) -> Vec<Arc<T>> {
        downcast_all(self.any.cache.all())
    }

    /// Waits until the first list is complete and its handlers have run, or the resource turns out to be absent.
    pub async fn wait_synced(&self) {
        self.any.wait_synced().await;
    }

    /// Like [`Informer::run`], for a resource that older API servers do not have. The cache is empty until they do.
    pub async fn run_if_served(self: Arc<Self>, client: Client) {
        self.any.clone().run_if_served(client).await;
    }

    /// Updates the cache until this is dropped.
    pub async fn run(self: Arc<Self>, client: Client) {
        self.any.clone().run_in(self.any.gvr, client).await;
    }

    /// Like [`Informer::run`], in any version of the resource. One cache can be used for several in turn.
    pub async fn run_in(self: Arc<Self>, gvr: Gvr, client: Client) {
        self.any.clone().run_in(gvr, client).await;
    }
}

// The futures are boxed, so that only this crate compiles them.
impl AnyInformer {
    fn new(gvr: Gvr, params: ListParams, decode: Decode, dispatch: fn(&AnyInformer, AnyDelta)) -> Arc<AnyInformer> {
        let cache = AnyCache::new();
        let absent = CancellationToken::new();
        Arc::new(AnyInformer { gvr, params, cache, decode, dispatch, handlers: RwLock::default(), absent })
    }

    fn add_handler(&self, handler: Handler) {
        self.handlers.write().push(handler);
    }

    fn start(self: Arc<Self>, client: Client, tasks: &mut JoinSet<()>, shutdown: &CancellationToken) {
        let shutdown = shutdown.clone();
        tasks.spawn(async move {
            let _ = shutdown.run_until_cancelled_owned(self.run_if_served(client)).await;
        });
    }

    #[inline(never)]
    fn wait_synced(&self) -> SyncedFuture<'_> {
        Box::pin(async {
            let _ = self.absent.run_until_cancelled(self.cache.wait_synced()).await;
        })
    }

    #[inline(never)]
    fn run_if_served(self: Arc<Self>, client: Client) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.wait_served(&client).await;
            let gvr = self.gvr;
            self.run_in(gvr, client).await;
        })
    }

    async fn wait_served(&self, client: &Client) {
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
    }

    #[inline(never)]
    fn run_in(self: Arc<Self>, gvr: Gvr, client: Client) -> BoxFuture<'static, ()> {
        Box::pin(async move { panics::supervise("informer", || self.reflect(gvr, client.clone())).await })
    }

    async fn reflect(&self, gvr: Gvr, client: Client) {
        let params = self.params.clone();
        let reflector = Reflector { client: client.without_managed_fields(), gvr, namespace: String::new(), params };
        let mut changed = |deltas| self.changed(deltas);
        reflector.run_any(&self.cache, self.decode, &mut changed).await;
    }

    fn changed(&self, deltas: Vec<AnyDelta>) {
        for delta in deltas {
            match (&delta.old, &delta.new) {
                (Some(old), Some(new)) if old.metadata().uid != new.metadata().uid => {
                    (self.dispatch)(self, AnyDelta { old: delta.old, new: None });
                    (self.dispatch)(self, AnyDelta { old: None, new: delta.new });
                }
                _ => (self.dispatch)(self, delta),
            }
        }
    }

    fn call_handlers(&self, delta: &dyn Any, object: &ObjectMeta) {
        for handler in self.handlers.read().iter() {
            // The other controllers and objects are not affected by a panic.
            if let Err(error) = panics::catch("informer", || handler(delta)) {
                let resource = self.gvr.resource;
                tracing::error!(resource, object = object.key(), %error, "change skipped; please report this fault");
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
        self.any.clone().start(client, tasks, shutdown);
    }

    fn synced(&self) -> BoxFuture<'_, ()> {
        self.any.wait_synced()
    }

    fn resource(&self) -> &'static str {
        self.any.gvr.resource
    }
}

/// Objects grouped by a property, so that controllers do not scan the whole cache.
pub struct Index<K, T> {
    groups: RwLock<Groups<K>>,
    view: PhantomData<Arc<T>>,
}

// The compiler cannot see that all objects are of the type `T`.
impl<K: UnwindSafe, T: RefUnwindSafe> UnwindSafe for Index<K, T> {}

impl<K: Hash + Eq + Clone, T: Keyed> Index<K, T> {
    fn new() -> Arc<Index<K, T>> {
        Arc::new(Index { groups: RwLock::new(Groups(FxHashMap::default())), view: PhantomData })
    }

    /// Returns the objects of a group, in no particular order.
    pub fn get<Q: Hash + Eq + ?Sized>(&self, group: &Q) -> Vec<Arc<T>>
    where
        K: Borrow<Q>,
    {
        let objects = self.groups.read().objects(group);
        downcast_all(objects)
    }

    /// Returns the objects of several groups as they are at one moment.
    pub fn get_many<const N: usize>(&self, wanted: &[K; N]) -> [Vec<Arc<T>>; N] {
        let groups = self.groups.read();
        wanted.each_ref().map(|group| downcast_all(groups.objects::<K>(group)))
    }

    /// Returns the number of objects in a group.
    pub fn count<Q: Hash + Eq + ?Sized>(&self, group: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.groups.read().0.get(group).map_or(0, |objects| objects.len())
    }

    /// Returns all groups with objects.
    pub fn groups(&self) -> Vec<K> {
        self.groups.read().0.keys().cloned().collect()
    }
}

/// The objects of each group, by uid. No group is empty.
struct Groups<K>(FxHashMap<K, FxHashMap<Arc<str>, AnyObject>>);

impl<K: Hash + Eq> Groups<K> {
    fn objects<Q: Hash + Eq + ?Sized>(&self, group: &Q) -> Vec<AnyObject>
    where
        K: Borrow<Q>,
    {
        self.0.get(group).map(|objects| objects.values().cloned().collect()).unwrap_or_default()
    }

    /// Moves an object from the group `before` to the group `after`.
    fn apply(&mut self, object: AnyObject, before: Option<K>, after: Option<K>) {
        if let Some(before) = before.filter(|before| after.as_ref() != Some(before)) {
            self.remove(&before, &object);
        }
        if let Some(after) = after {
            self.insert(after, object);
        }
    }

    fn apply_many(&mut self, object: AnyObject, before: &[K], after: Vec<K>) {
        for group in before.iter().filter(|group| !after.contains(group)) {
            self.remove(group, &object);
        }
        for group in after {
            self.insert(group, object.clone());
        }
    }

    fn insert(&mut self, group: K, object: AnyObject) {
        self.0.entry(group).or_default().insert(object.metadata().uid.clone(), object);
    }

    fn remove(&mut self, group: &K, object: &AnyObject) {
        if let Some(objects) = self.0.get_mut(group) {
            objects.remove(&object.metadata().uid);
            if objects.is_empty() {
                self.0.remove(group);
            }
        }
    }
}
