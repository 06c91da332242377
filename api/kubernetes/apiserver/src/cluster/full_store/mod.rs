//! Gives each write its priority while the store is close to its quota. See `docs/design/full-store.md`.
//!
//! This layer is above encryption and below all handlers, so a change has the same priority on every path.

mod priority;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use kelson_tree::Value;
use kelson_wire::space::{Usage, WritePriority};
use kelson_wire::store::{BackendError, Changes, Got, ListOptions, Listed, Store, StoreError, Written};

use crate::{nesting, protobuf};

/// Share of the quota from which writes are classified, in percent. That costs a read and two parses.
const CLASSIFY_PERCENT: u64 = 90;

/// Adds the layer to `store` if `backend`, the store without any layers, honors priorities.
pub(super) fn with_priorities(store: Arc<dyn Store>, backend: &Arc<dyn Store>) -> Arc<dyn Store> {
    if backend.usage().is_some() { Arc::new(PrioritizedStore { store, backend: backend.clone() }) } else { store }
}

struct PrioritizedStore {
    store: Arc<dyn Store>,
    backend: Arc<dyn Store>,
}

fn parse(stored: &Bytes) -> Option<Value> {
    let text = protobuf::stored_json(stored).ok()?;
    serde_json::from_slice(&text).ok().or_else(|| serde_json::from_slice(&nesting::shortened(&text)?).ok())
}

impl PrioritizedStore {
    async fn put_by_priority(
        &self,
        key: Bytes,
        value: Bytes,
        expected: i64,
        lease: i64,
    ) -> Result<Written, BackendError> {
        let mut priority = priority::of_resource(&key).max(WritePriority::current());
        if expected != 0 {
            let Got { revision, object } = self.store.get(key.clone()).await?;
            let old = match object {
                Some(old) if old.mod_revision == expected => old,
                current => return Ok(Written::Conflict { revision, current }),
            };
            if let Some((old, new)) = parse(&old.value).zip(parse(&value)) {
                priority = priority.max(priority::of_update(&key, old, new));
            }
        }
        priority.scope(self.store.try_put(key, value, expected, lease)).await
    }
}

#[async_trait::async_trait]
impl Store for PrioritizedStore {
    async fn try_put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, BackendError> {
        let after = self.usage().map(|now| Usage::new(now.used_bytes + value.len() as u64, now.quota_bytes));
        if after.is_some_and(|after| after.percent() >= CLASSIFY_PERCENT) {
            return Box::pin(self.put_by_priority(key, value, expected, lease)).await;
        }
        self.store.try_put(key, value, expected, lease).await
    }

    async fn put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, StoreError> {
        Ok(self.try_put(key, value, expected, lease).await?)
    }

    async fn delete(&self, key: Bytes, expected: i64) -> Result<Written, StoreError> {
        self.store.delete(key, expected).await
    }

    fn usage(&self) -> Option<Usage> {
        self.backend.usage()
    }

    async fn get(&self, key: Bytes) -> Result<Got, StoreError> {
        self.store.get(key).await
    }

    async fn list(&self, prefix: Bytes, options: ListOptions) -> Result<Listed, StoreError> {
        self.store.list(prefix, options).await
    }

    async fn count(&self, prefix: Bytes) -> Result<(i64, i64), StoreError> {
        self.store.count(prefix).await
    }

    async fn try_delete(&self, key: Bytes, expected: i64) -> Result<Written, BackendError> {
        self.store.try_delete(key, expected).await
    }

    async fn watch(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.store.watch(prefix, start_revision).await
    }

    async fn watch_values(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.store.watch_values(prefix, start_revision).await
    }

    async fn request_progress(&self) -> Result<(), StoreError> {
        self.store.request_progress().await
    }

    async fn request_progress_of(&self, prefix: Bytes) -> Result<(), StoreError> {
        self.store.request_progress_of(prefix).await
    }

    async fn compact(&self, revision: i64) -> Result<(), StoreError> {
        self.store.compact(revision).await
    }

    async fn grant_lease(&self, ttl: i64) -> Result<i64, StoreError> {
        self.store.grant_lease(ttl).await
    }
}
