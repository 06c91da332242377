//! The store of each resource, and the metrics of all calls to stores.

use std::future::Future;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::join_all;
use kelson_wire::store::{BackendError, Changes, Got, ListOptions, Listed, Store, StoreError, Written};
use rustc_hash::FxHashMap;

use crate::metrics::{Metric, REQUEST_BUCKETS, Registry};
use crate::traces::Span;

const LABELS: &[&str] = &["group", "operation", "resource"];
static DURATION: Metric =
    Metric::histogram("etcd_request_duration_seconds", LABELS, REQUEST_BUCKETS, "Time for a call to the store.");
static REQUESTS: Metric = Metric::counter("etcd_requests_total", LABELS, "Calls to the store.");
static ERRORS: Metric = Metric::counter("etcd_request_errors_total", LABELS, "Failed calls to the store.");

/// The name of a resource. The core group is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupResource<'a> {
    pub group: &'a str,
    pub resource: &'a str,
}

impl<'a> GroupResource<'a> {
    /// Reads `secrets` or `deployments.apps`.
    pub fn parse(name: &'a str) -> GroupResource<'a> {
        let (resource, group) = name.split_once('.').unwrap_or((name, ""));
        GroupResource { group, resource }
    }
}

impl std::fmt::Display for GroupResource<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let separator = if self.group.is_empty() { "" } else { "." };
        write!(formatter, "{}{separator}{}", self.resource, self.group)
    }
}

/// Finds the resource that a key belongs to.
pub struct ResourceKeys {
    prefix: String,
    /// Names of the built-in resources, by their directory of one or two segments.
    builtin: FxHashMap<String, String>,
}

impl ResourceKeys {
    /// `prefix` ends with a slash. `builtin` has directories, such as `services/specs`, with names of resources.
    pub fn new(prefix: String, builtin: impl IntoIterator<Item = (String, String)>) -> ResourceKeys {
        ResourceKeys { prefix, builtin: builtin.into_iter().collect() }
    }

    /// The resource of an object's key or of a directory. `None` for the server's own records.
    pub fn resource<'a>(&'a self, key: &'a [u8]) -> Option<GroupResource<'a>> {
        let path = std::str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?;
        let (first, rest) = path.split_once('/')?;
        if let Some(name) = self.builtin.get(first) {
            return Some(GroupResource::parse(name));
        }
        let (second, _) = rest.split_once('/')?;
        match self.builtin.get(&path[..first.len() + 1 + second.len()]) {
            Some(name) => Some(GroupResource::parse(name)),
            // The group of a custom resource has a dot.
            None => first.contains('.').then_some(GroupResource { group: first, resource: second }),
        }
    }
}

/// Another store for the objects of one built-in resource (`--etcd-servers-overrides`).
#[derive(Clone)]
pub struct StoreOverride {
    /// Empty for the core group.
    pub group: String,
    /// The plural name.
    pub resource: String,
    pub store: Arc<dyn Store>,
}

impl StoreOverride {
    pub fn name(&self) -> GroupResource<'_> {
        GroupResource { group: &self.group, resource: &self.resource }
    }
}

impl std::fmt::Debug for StoreOverride {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "StoreOverride({})", self.name())
    }
}

/// Sends each call to the store of its key. Leases and compaction are those of the main store.
pub struct RoutedStore {
    pub main: Arc<dyn Store>,
    pub overrides: Vec<StoreOverride>,
    pub keys: Arc<ResourceKeys>,
    pub registry: Arc<Registry>,
}

impl RoutedStore {
    fn route<'a>(&'a self, key: &'a [u8]) -> (&'a dyn Store, Option<GroupResource<'a>>) {
        let resource = self.keys.resource(key);
        let other = self.overrides.iter().find(|other| Some(other.name()) == resource);
        (other.map_or(&*self.main, |other| &*other.store), resource)
    }

    async fn measure<T, E>(
        &self,
        operation: &str,
        resource: Option<GroupResource<'_>>,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let is_read = matches!(operation, "get" | "list" | "listWithCount");
        let span = Span::rpc(if is_read { "etcdserverpb.KV/Range" } else { "etcdserverpb.KV/Txn" });
        let started = Instant::now();
        let result = call.await;
        span.into_iter().filter(|_| result.is_err()).for_each(|mut span| span.fail());
        if let Some(GroupResource { group, resource }) = resource {
            let labels = [group, operation, resource];
            self.registry.observe(&DURATION, &labels, started.elapsed().as_secs_f64());
            if result.is_err() {
                self.registry.increment(&ERRORS, &labels);
            }
        }
        result
    }
}

/// Brings `etcd_requests_total` up to date. It has the counts of the histogram, which saves each call a lookup.
pub fn count_requests(registry: &Registry) {
    registry.copy_counts(&DURATION, &REQUESTS);
}

#[async_trait::async_trait]
impl Store for RoutedStore {
    async fn get(&self, key: Bytes) -> Result<Got, StoreError> {
        let (store, resource) = self.route(&key);
        self.measure("get", resource, store.get(key.clone())).await
    }

    async fn list(&self, prefix: Bytes, options: ListOptions) -> Result<Listed, StoreError> {
        let (store, resource) = self.route(&prefix);
        self.measure("list", resource, store.list(prefix.clone(), options)).await
    }

    async fn count(&self, prefix: Bytes) -> Result<(i64, i64), StoreError> {
        let (store, resource) = self.route(&prefix);
        self.measure("listWithCount", resource, store.count(prefix.clone())).await
    }

    async fn put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, StoreError> {
        Ok(self.try_put(key, value, expected, lease).await?)
    }

    async fn delete(&self, key: Bytes, expected: i64) -> Result<Written, StoreError> {
        Ok(self.try_delete(key, expected).await?)
    }

    async fn try_put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, BackendError> {
        let (store, resource) = self.route(&key);
        let operation = if expected == 0 { "create" } else { "update" };
        self.measure(operation, resource, store.try_put(key.clone(), value, expected, lease)).await
    }

    async fn try_delete(&self, key: Bytes, expected: i64) -> Result<Written, BackendError> {
        let (store, resource) = self.route(&key);
        self.measure("delete", resource, store.try_delete(key.clone(), expected)).await
    }

    async fn watch(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.route(&prefix).0.watch(prefix.clone(), start_revision).await
    }

    async fn watch_values(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        self.route(&prefix).0.watch_values(prefix.clone(), start_revision).await
    }

    /// The failure of another store shows in the caches of its resources only.
    async fn request_progress(&self) -> Result<(), StoreError> {
        join_all(self.overrides.iter().map(|other| other.store.request_progress())).await;
        self.main.request_progress().await
    }

    async fn request_progress_of(&self, prefix: Bytes) -> Result<(), StoreError> {
        self.route(&prefix).0.request_progress_of(prefix.clone()).await
    }

    async fn compact(&self, revision: i64) -> Result<(), StoreError> {
        self.main.compact(revision).await
    }

    async fn grant_lease(&self, ttl: i64) -> Result<i64, StoreError> {
        self.main.grant_lease(ttl).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_name_their_resource() {
        let builtin = [("minions", "nodes"), ("services/specs", "services"), ("deployments", "deployments.apps")];
        let keys = ResourceKeys::new("/p/".into(), builtin.map(|(path, name)| (path.into(), name.into())));
        for (key, name) in [
            ("/p/minions/", "nodes"),
            ("/p/services/specs/default/a", "services"),
            ("/p/deployments/default/a", "deployments.apps"),
            ("/p/acme.io/gadgets/a", "gadgets.acme.io"),
            ("/p/ranges/servicenodeports", ""),
            ("/p/masterleases/10.0.0.1", ""),
            ("compact_rev_key", ""),
        ] {
            assert_eq!(keys.resource(key.as_bytes()).unwrap_or_default().to_string(), name, "{key}");
        }
    }
}
