//! The stored objects of a resource, with their watch cache.

use std::sync::Arc;

use kelson_kinds::features::FeatureGates;
use kelson_tree::Value;
use kelson_wire::store::Store;
use tokio_util::task::AbortOnDropHandle;

use super::resource::Resource;
use crate::cache::{self, Cache, Entry, Trees};
use crate::cluster::key_prefix::Prefix;

/// The objects of one resource as the store has them, which all of its versions share.
pub struct Storage {
    /// The resource in the version in which handlers see objects: the stored one of a built-in resource, and the
    /// requested one of a custom resource.
    pub resource: Arc<Resource>,
    pub cache: Arc<Cache>,
    /// Fills the cache for as long as a catalog or a request has the storage.
    reflector: Option<Arc<AbortOnDropHandle<()>>>,
}

impl Storage {
    /// Starts the watch cache of a resource.
    pub fn start(resource: Arc<Resource>, store: Arc<dyn Store>, prefix: &Prefix, trees: &Arc<Trees>) -> Arc<Storage> {
        let cache = Arc::new(Cache::new(resource.clone(), prefix.clone()).with_trees(trees.clone()));
        // The defaults that a stored object gets depend on the gates.
        let run = FeatureGates::current().scope(cache::run(cache.clone(), store));
        let reflector = AbortOnDropHandle::new(tokio::spawn(run));
        Arc::new(Storage { resource, cache, reflector: Some(Arc::new(reflector)) })
    }

    /// The storage of a resource whose objects are never stored.
    pub fn none(resource: &Arc<Resource>) -> Arc<Storage> {
        let cache = Arc::new(Cache::new(resource.clone(), Prefix::default()));
        Arc::new(Storage { resource: resource.clone(), cache, reflector: None })
    }

    /// The same objects in another version of a custom resource.
    pub fn in_version(&self, resource: &Arc<Resource>) -> Arc<Storage> {
        Arc::new(Storage { resource: resource.clone(), cache: self.cache.clone(), reflector: self.reflector.clone() })
    }

    /// The cached object with this name.
    pub fn entry(&self, namespace: &str, name: &str) -> Option<Arc<Entry>> {
        self.cache.get(self.resource.key(namespace, name).as_bytes())
    }

    /// The cached objects of a namespace (empty: of all), in the order of their keys.
    pub fn entries(&self, namespace: &str) -> Vec<Arc<Entry>> {
        self.cache.snapshot(self.resource.prefix(namespace).as_bytes(), b"", 0).entries
    }

    /// [`Storage::entry`] as a tree.
    pub fn object(&self, namespace: &str, name: &str) -> Option<Value> {
        self.entry(namespace, name)?.parse()
    }

    /// [`Storage::entries`] as trees.
    pub fn objects(&self, namespace: &str) -> Vec<Value> {
        self.entries(namespace).iter().filter_map(|entry| entry.parse()).collect()
    }
}
