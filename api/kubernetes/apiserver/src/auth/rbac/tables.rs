//! Parsed roles and bindings. An object is parsed again only when it has changed.

use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;
use serde::de::DeserializeOwned;

use super::binding::{Binding, StoredBinding, StoredRole};
use super::policy::Policy;
use super::role::Role;
use crate::cache::{Cache, Entry};
use crate::registry::Catalog;

/// The API group of all four resources.
pub const GROUP: &str = "rbac.authorization.k8s.io";

/// Objects by store key, with the revision that was parsed.
type Table<T> = FxHashMap<Bytes, (i64, Arc<T>)>;

/// The parsed objects and where they come from.
pub struct Tables {
    cluster_roles: (Arc<Cache>, Table<Role>),
    roles: (Arc<Cache>, Table<Role>),
    cluster_bindings: (Arc<Cache>, Table<Binding>),
    bindings: (Arc<Cache>, Table<Binding>),
}

impl Tables {
    /// `None` if the catalog lacks one of the resources.
    pub fn new(catalog: &Catalog) -> Option<Tables> {
        let cache = |plural| Some(catalog.find(GROUP, "v1", plural)?.storage.cache.clone());
        Some(Tables {
            cluster_roles: (cache("clusterroles")?, Table::default()),
            roles: (cache("roles")?, Table::default()),
            cluster_bindings: (cache("clusterrolebindings")?, Table::default()),
            bindings: (cache("rolebindings")?, Table::default()),
        })
    }

    /// The four caches.
    pub fn caches(&self) -> [&Arc<Cache>; 4] {
        [&self.cluster_roles.0, &self.roles.0, &self.cluster_bindings.0, &self.bindings.0]
    }

    /// The index of what the caches have now.
    pub fn policy(&mut self) -> Policy {
        update(&mut self.cluster_roles, |entry| Role::new(parse::<StoredRole>(entry).rules));
        update(&mut self.roles, |entry| Role::new(parse::<StoredRole>(entry).rules));
        for bindings in [&mut self.cluster_bindings, &mut self.bindings] {
            update(bindings, |entry| {
                let StoredBinding { role_ref, subjects } = parse(entry);
                Binding { name: entry.name().into(), namespace: entry.namespace().into(), role_ref, subjects }
            });
        }
        let role = |binding: &Binding| {
            let (source, namespace) = match (binding.role_ref.kind.as_str(), binding.namespace.as_str()) {
                ("ClusterRole", _) => (&self.cluster_roles, ""),
                ("Role", namespace) if !namespace.is_empty() => (&self.roles, namespace),
                _ => return None,
            };
            let key = source.0.resource().key(namespace, &binding.role_ref.name);
            source.1.get(key.as_bytes()).map(|(_, role)| role)
        };
        let bindings = self.cluster_bindings.1.values().chain(self.bindings.1.values());
        Policy::new(bindings.map(|(_, binding)| binding), role)
    }
}

/// Brings a table in line with its cache.
fn update<T>((cache, table): &mut (Arc<Cache>, Table<T>), read: impl Fn(&Entry) -> T) {
    let entries = cache.snapshot(b"", b"", 0).entries;
    let mut next = Table::default();
    next.reserve(entries.len());
    for entry in entries {
        let known = table.remove(&entry.key).filter(|(revision, _)| *revision == entry.revision);
        let parsed = known.unwrap_or_else(|| (entry.revision, Arc::new(read(&entry))));
        next.insert(entry.key.clone(), parsed);
    }
    *table = next;
}

/// An object that does not have the form of its kind grants nothing.
fn parse<T: DeserializeOwned + Default>(entry: &Entry) -> T {
    serde_json::from_slice(&entry.object_bytes()).unwrap_or_else(|error| {
        tracing::warn!(key = %String::from_utf8_lossy(&entry.key), %error, "a role or binding is ignored");
        T::default()
    })
}
