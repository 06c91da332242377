//! The layers between the gateway and its stores: priorities, the key prefix, encryption, and the choice of the store.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use bytes::Bytes;
use kelson_generic::encryption::EncryptedStore;
use kelson_generic::metrics::Registry;
use kelson_generic::storage::{ResourceKeys, RoutedStore, StoreOverride};
use kelson_kinds::features::Feature;
use kelson_wire::store::{Store, StoreError};

use super::full_store::with_priorities;
use super::key_prefix::{Prefix, with_prefix};
use crate::registry::{Resource, Storage};
use crate::{Config, Error};

/// One store, without the layers.
#[derive(Clone)]
pub(crate) struct Backend {
    pub store: Arc<dyn Store>,
    /// Revision up to which its history is gone; 0 before the first compaction.
    pub compacted: Arc<AtomicI64>,
}

pub(crate) struct Stores {
    pub main: Backend,
    /// Each with the directory of its resource.
    pub overrides: Vec<(String, Backend)>,
    pub encryption: Option<Arc<EncryptedStore>>,
    pub prefix: Prefix,
}

impl Stores {
    /// Also returns the store with all layers.
    ///
    /// # Errors
    /// If the encryption or an override is misconfigured.
    pub async fn open(
        main: Arc<dyn Store>,
        config: &Config,
        registry: &Arc<Registry>,
    ) -> Result<(Stores, Arc<dyn Store>), Error> {
        let prefix = Prefix::new(&config.store_prefix);
        let builtin = config.resources(Storage::none);
        let stored = builtin.iter().map(|served| &served.storage.resource);
        let keys = Arc::new(ResourceKeys::new(prefix.text(), stored.map(|one| (one.storage.clone(), one.qualified()))));
        let backend = |store: &Arc<dyn Store>| Backend { store: store.clone(), compacted: Arc::default() };
        let mut stores = Stores { main: backend(&main), overrides: Vec::new(), encryption: None, prefix };
        let mut overrides = Vec::new();
        // The last one for a resource counts.
        for other in config.store_overrides.iter().rev() {
            let found = builtin.iter().find(|served| served.resource.is(&other.group, &other.resource));
            let unknown = || format!("--etcd-servers-overrides: {} is not a built-in resource", other.name());
            let resource = &found.ok_or_else(unknown).map_err(Error::Configuration)?.storage.resource;
            stores.overrides.push((resource.storage.clone(), backend(&other.store)));
            let group = resource.group.clone();
            let resource = resource.plural.clone();
            overrides.push(StoreOverride { group, resource, store: other.store.clone() });
        }
        let mut store: Arc<dyn Store> =
            Arc::new(RoutedStore { main, overrides, keys: keys.clone(), registry: registry.clone() });
        if let Some(file) = &config.encryption {
            let allows_kms_v1 = config.features.enabled(Feature::KMSv1);
            let encrypted = EncryptedStore::new(store, keys, file, allows_kms_v1, registry.clone()).await;
            let encrypted =
                encrypted.map_err(|why| Error::Configuration(format!("encryption configuration: {why}")))?;
            store = stores.encryption.insert(Arc::new(encrypted)).clone();
        }
        let store = with_priorities(with_prefix(store, stores.prefix.clone()), &stores.main.store);
        Ok((stores, store))
    }

    /// The main store first.
    pub fn all(&self) -> impl Iterator<Item = &Backend> {
        std::iter::once(&self.main).chain(self.overrides.iter().map(|(_, backend)| backend))
    }

    /// The store with the objects of a resource, and with their leases and revisions.
    pub fn of(&self, resource: &Resource) -> &Backend {
        self.overrides.iter().find(|(directory, _)| *directory == resource.storage).map_or(&self.main, |(_, own)| own)
    }

    /// Whether the value of a key passes through a provider of encryption.
    pub fn is_encrypted(&self, key: &Bytes) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.covers(&self.prefix.stored(key.clone())))
    }

    /// Whether an object would be encrypted with another key now, so that even an update without a change is written.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn is_stale(&self, key: &Bytes) -> Result<bool, StoreError> {
        match &self.encryption {
            Some(encryption) => Box::pin(encryption.is_stale(self.prefix.stored(key.clone()))).await,
            None => Ok(false),
        }
    }
}
