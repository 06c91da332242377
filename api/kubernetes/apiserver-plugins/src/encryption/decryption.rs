//! Decrypts what the store returns, and lets watch caches recover values that could not be decrypted at first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kelson_wire::store::{Change, Changes, Object, StoreError, Written};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::providers::{ENCRYPTED, Providers};
use crate::storage::ResourceKeys;

/// Unreadable values of one resource that are kept to be tried again: the first ones and the last ones.
const MAX_SAMPLES: usize = 8;

pub(super) struct Decryption {
    pub providers: ArcSwap<Providers>,
    pub keys: Arc<ResourceKeys>,
    /// By resource.
    unreadable: Mutex<BTreeMap<String, VecDeque<Object>>>,
    /// Resources with values that have become readable, whose watch has yet to end.
    recovered: Mutex<BTreeSet<String>>,
    recovery: Notify,
}

impl Decryption {
    pub fn new(providers: Providers, keys: Arc<ResourceKeys>) -> Decryption {
        let unreadable = Mutex::default();
        let recovered = Mutex::default();
        Decryption { providers: ArcSwap::from_pointee(providers), keys, unreadable, recovered, recovery: Notify::new() }
    }

    /// Replaces the value of an object by its plain form.
    pub async fn open(&self, object: &mut Object) -> Result<(), String> {
        let Some(resource) = self.keys.resource(&object.key) else { return Ok(()) };
        let providers = self.providers.load_full();
        if providers.covers(resource) {
            object.value = providers.open(resource, &object.key, &object.value).await?.plain.into();
        } else if object.value.starts_with(ENCRYPTED.as_bytes()) {
            return Err("identity transformer tried to read encrypted data".into());
        }
        Ok(())
    }

    /// [`Decryption::open`] that leaves bytes that are no object if it fails.
    pub async fn open_or_mark(&self, object: &mut Object) {
        let Err(error) = self.open(object).await else { return };
        let resource = self.keys.resource(&object.key).unwrap_or_default().to_string();
        let mut unreadable = self.unreadable.lock();
        let samples = unreadable.entry(resource).or_default();
        samples.retain(|sample| sample.key != object.key);
        if samples.len() >= MAX_SAMPLES {
            samples.remove(MAX_SAMPLES / 2);
        } else {
            tracing::error!(key = %String::from_utf8_lossy(&object.key), error, "a stored value cannot be decrypted");
        }
        // Copies, which keep no buffer of a whole list alive.
        let key = Bytes::copy_from_slice(&object.key);
        let value = Bytes::copy_from_slice(&object.value);
        samples.push_back(Object { key, value, ..*object });
        object.value = Bytes::from_static(ENCRYPTED.as_bytes());
    }

    pub async fn open_conflict(&self, mut written: Written) -> Written {
        if let Written::Conflict { current: Some(current), .. } = &mut written {
            self.open_or_mark(current).await;
        }
        written
    }

    /// Tries the unreadable values again. A new key, or a plugin that is back, may open them.
    pub async fn retry(&self) {
        let unreadable = self.unreadable.lock().clone();
        for (resource, samples) in unreadable {
            for mut sample in samples {
                if self.open(&mut sample).await.is_ok() {
                    self.unreadable.lock().remove(&resource);
                    self.recovered.lock().insert(resource);
                    self.recovery.notify_waiters();
                    break;
                }
            }
        }
    }

    /// Decrypts the changes of a watch. After a recovery the watch ends as if its history were gone, so that its
    /// reader lists again.
    pub fn open_changes(self: &Arc<Self>, prefix: &[u8], changes: Changes) -> Changes {
        let resource = self.keys.resource(prefix).unwrap_or_default().to_string();
        let state = Some((self.clone(), resource, changes));
        Box::pin(stream::unfold(state, async |state| {
            let (decryption, resource, mut changes) = state?;
            let mut batch = tokio::select! {
                biased;
                () = decryption.recovery_of(&resource) => return Some((Err(StoreError::Compacted { compacted: 0 }), None)),
                batch = changes.next() => batch?,
            };
            decryption.open_batch(batch.as_deref_mut().unwrap_or_default()).await;
            Some((batch, Some((decryption, resource, changes))))
        }))
    }

    async fn open_batch(&self, batch: &mut [Change]) {
        for change in batch {
            if let Change::Put { object, .. } = change {
                self.open_or_mark(object).await;
            }
            if let Change::Put { previous: Some(old), .. } | Change::Delete { previous: Some(old), .. } = change {
                self.open_or_mark(old).await;
            }
        }
    }

    async fn recovery_of(&self, resource: &str) {
        loop {
            let notified = pin!(self.recovery.notified());
            if self.recovered.lock().remove(resource) {
                return;
            }
            notified.await;
        }
    }
}
