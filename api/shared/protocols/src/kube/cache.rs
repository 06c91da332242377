//! The local copy of a collection.
//!
//! Objects are stored without their type, so that caches, indexes and reflectors are compiled once and not for each
//! view. Only the thin public methods are generic.

use std::any::Any;
use std::collections::HashMap;
use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::Arc;

use kelson_tree::Value;
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::meta::ObjectMeta;

/// A view that carries object metadata.
pub trait Keyed: DeserializeOwned + Send + Sync + 'static {
    /// Whether watches ask for [trees](super::TreeChannel). That pays only with an own [`Keyed::decode_tree`].
    const READS_TREES: bool = false;

    /// The object's metadata.
    fn meta(&self) -> &ObjectMeta;

    /// Decodes an object of a list or watch. A view may have a faster way to the result of its `Deserialize`.
    fn decode(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }

    /// Decodes a tree to what [`Keyed::decode`] makes of its text. A cached view must not keep the tree, which can be
    /// much larger than the view.
    fn decode_tree(tree: &Value) -> serde_json::Result<Self> {
        Self::decode(&tree.to_string())
    }
}

/// The object-safe part of [`Keyed`].
pub(super) trait AnyView: Any + Send + Sync {
    fn metadata(&self) -> &ObjectMeta;
}

impl<T: Keyed> AnyView for T {
    fn metadata(&self) -> &ObjectMeta {
        self.meta()
    }
}

/// An object of any view.
pub(super) type AnyObject = Arc<dyn AnyView>;

/// Decodes the objects of one view.
#[derive(Clone, Copy)]
pub(super) struct Decode {
    pub text: fn(&str) -> serde_json::Result<AnyObject>,
    pub tree: fn(&Value) -> serde_json::Result<AnyObject>,
    pub reads_trees: bool,
}

impl Decode {
    pub fn of<T: Keyed>() -> Decode {
        Decode {
            text: |text| Ok(Arc::new(T::decode(text)?)),
            tree: |tree| Ok(Arc::new(T::decode_tree(tree)?)),
            reads_trees: T::READS_TREES,
        }
    }
}

/// Restores the type of an object that the [`Decode`] of `T` returned.
pub(super) fn downcast<T: Keyed>(object: AnyObject) -> Arc<T> {
    let object: Arc<dyn Any + Send + Sync> = object;
    object.downcast().expect("a cache has objects of one type")
}

/// Like [`downcast`], for many objects.
pub(super) fn downcast_all<T: Keyed>(objects: Vec<AnyObject>) -> Vec<Arc<T>> {
    // `collect` would compile its reuse of the allocation for each view.
    let mut typed = Vec::with_capacity(objects.len());
    for object in objects {
        typed.push(downcast(object));
    }
    typed
}

/// One change of the local copy. Both sides set: an update. At least one is set.
#[derive(Debug)]
pub struct Delta<T> {
    pub old: Option<Arc<T>>,
    pub new: Option<Arc<T>>,
}

impl<T> Delta<T> {
    /// The newest known state: the new one, or the last one of a deleted object.
    pub fn latest(&self) -> &Arc<T> {
        match (&self.new, &self.old) {
            (Some(new), _) => new,
            (None, Some(old)) => old,
            (None, None) => unreachable!("a delta has a side"),
        }
    }
}

/// A [`Delta`] of any view.
pub(super) struct AnyDelta {
    pub old: Option<AnyObject>,
    pub new: Option<AnyObject>,
}

impl AnyDelta {
    pub fn downcast<T: Keyed>(self) -> Delta<T> {
        Delta { old: self.old.map(downcast), new: self.new.map(downcast) }
    }
}

/// The local copy, keyed by `namespace/name`. Readers never wait for the network.
pub struct Cache<T> {
    pub(super) objects: AnyCache,
    view: PhantomData<Arc<T>>,
}

// The compiler cannot see that all objects are of the type `T`.
impl<T: RefUnwindSafe> UnwindSafe for Cache<T> {}

impl<T: Keyed> Cache<T> {
    /// An empty copy, not yet synced.
    pub fn new() -> Arc<Cache<T>> {
        Arc::new(Cache { objects: AnyCache::new(), view: PhantomData })
    }

    /// The object with this key (`namespace/name`, or `name`).
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.objects.get(key).map(downcast)
    }

    /// Every object, in no particular order.
    pub fn all(&self) -> Vec<Arc<T>> {
        downcast_all(self.objects.all())
    }

    /// Number of objects.
    pub fn len(&self) -> usize {
        self.objects.by_key.read().len()
    }

    /// Whether there is no object.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns once the first list is complete.
    pub async fn wait_synced(&self) {
        self.objects.wait_synced().await;
    }
}

/// The wait for a first list. The public futures that contain it are `Sync`.
pub(super) type SyncedFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + Sync + 'a>>;

/// A [`Cache`] of any view.
pub(super) struct AnyCache {
    by_key: RwLock<HashMap<Arc<str>, AnyObject>>,
    synced: watch::Sender<bool>,
}

impl AnyCache {
    pub fn new() -> AnyCache {
        AnyCache { by_key: RwLock::default(), synced: watch::Sender::new(false) }
    }

    pub fn get(&self, key: &str) -> Option<AnyObject> {
        self.by_key.read().get(key).cloned()
    }

    pub fn all(&self) -> Vec<AnyObject> {
        self.by_key.read().values().cloned().collect()
    }

    #[inline(never)]
    pub fn wait_synced(&self) -> SyncedFuture<'_> {
        Box::pin(async {
            // The sender lives in `self`, so the wait can only end with the value.
            let _ = self.synced.subscribe().wait_for(|synced| *synced).await;
        })
    }

    pub fn set_synced(&self) {
        self.synced.send_replace(true);
    }

    pub fn apply(&self, new: AnyObject, deltas: &mut Vec<AnyDelta>) {
        let key = new.metadata().key();
        let mut objects = self.by_key.write();
        let old = match objects.get_mut(key.as_str()) {
            // After a resumed watch the same change may come again: never go back in time.
            Some(old) if old.metadata().revision() >= new.metadata().revision() => return,
            Some(old) => Some(std::mem::replace(old, new.clone())),
            None => objects.insert(key.into(), new.clone()),
        };
        deltas.push(AnyDelta { old, new: Some(new) });
    }

    pub fn remove(&self, object: AnyObject, deltas: &mut Vec<AnyDelta>) {
        if self.by_key.write().remove(object.metadata().key().as_str()).is_some() {
            // The event carries the last state, with the deletion's resource version.
            deltas.push(AnyDelta { old: Some(object), new: None });
        }
    }

    /// Applies an object that cannot be decoded. Its last decodable state stays in the cache, because removing it
    /// would look like a deletion. It is removed if it is `deleted` or if another object has its name now.
    pub fn skip(&self, meta: &ObjectMeta, deleted: bool, deltas: &mut Vec<AnyDelta>) {
        let mut objects = self.by_key.write();
        let key = meta.key();
        if objects.get(key.as_str()).is_some_and(|old| deleted || old.metadata().uid != meta.uid) {
            deltas.push(AnyDelta { old: objects.remove(key.as_str()), new: None });
        }
    }

    pub fn replace(&self, listed: Listed) -> Vec<AnyDelta> {
        let mut deltas = Vec::new();
        let mut objects = self.by_key.write();
        let mut before = std::mem::take(&mut *objects);
        objects.reserve(listed.objects.len());
        for meta in listed.undecodable {
            // As in `skip`: the last decodable state stays.
            if let Some((key, old)) = before.remove_entry(meta.key().as_str()) {
                if old.metadata().uid == meta.uid {
                    objects.insert(key, old);
                } else {
                    deltas.push(AnyDelta { old: Some(old), new: None });
                }
            }
        }
        for new in listed.objects {
            let key: Arc<str> = new.metadata().key().into();
            match before.remove(&key) {
                Some(old) if old.metadata().resource_version == new.metadata().resource_version => {
                    objects.insert(key, old);
                }
                old => {
                    objects.insert(key, new.clone());
                    deltas.push(AnyDelta { old, new: Some(new) });
                }
            }
        }
        deltas.extend(before.into_values().map(|old| AnyDelta { old: Some(old), new: None }));
        deltas
    }
}

/// A collection as it was listed.
#[derive(Default)]
pub(super) struct Listed {
    objects: Vec<AnyObject>,
    /// Metadata of the objects that the view does not accept.
    undecodable: Vec<ObjectMeta>,
}

impl Listed {
    pub fn push(&mut self, object: Result<AnyObject, Box<ObjectMeta>>) {
        match object {
            Ok(object) => self.objects.push(object),
            Err(meta) => self.undecodable.push(*meta),
        }
    }
}

/// Implements `Keyed` for views that have a field `metadata`.
#[macro_export]
macro_rules! keyed {
    ($($view:ty),* $(,)?) => {
        $(impl $crate::kube::Keyed for $view {
            fn meta(&self) -> &$crate::kube::ObjectMeta {
                &self.metadata
            }
        })*
    };
}
