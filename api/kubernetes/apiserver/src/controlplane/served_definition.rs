//! The resources that are served for one CustomResourceDefinition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelson_kinds::custom::status;
use kelson_tree::Value;
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use crate::custom::{self, WebhookConverter};
use crate::json_scan;
use crate::registry::{Codec, Resource, Served, Storage};
use crate::server::ServerState;

/// How long the watches of a changed or deleted definition go on, so that they deliver their last events.
const WATCH_GRACE: Duration = Duration::from_secs(1);

/// What lasts until the spec or the names of a definition change.
struct Generation {
    /// A hash of the uid, the spec and the accepted names.
    identity: [u8; 32],
    codec: Arc<Codec>,
    webhook: Option<Arc<WebhookConverter>>,
}

impl Drop for Generation {
    fn drop(&mut self) {
        let replaced: CancellationToken = self.codec.replaced.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                tokio::time::sleep(WATCH_GRACE).await;
                replaced.cancel();
            });
        }
    }
}

/// An established definition.
pub(super) struct ServedDefinition {
    generation: Generation,
    /// The objects in their storage version, which need not be served.
    pub storage: Arc<Storage>,
    pub versions: Vec<Arc<Served>>,
    /// Whether it has served versions, and built-in resources keep clients from all of them.
    pub is_unreachable: bool,
}

fn identity(text: &[u8]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for path in [&["metadata", "uid"][..], &["spec"], &["status", "acceptedNames"]] {
        hash.update(&text[json_scan::path(text, path).unwrap_or_default()]);
    }
    hash.finalize().into()
}

/// Whether a custom resource has the keys of a built-in one.
pub(super) fn has_builtin_keys(gateway: &ServerState, resource: &Resource) -> bool {
    gateway.cluster.builtin.iter().any(|builtin| builtin.storage.resource.storage == resource.storage)
}

/// Whether a custom resource has the path or the keys of a built-in one, which takes precedence.
fn is_shadowed(gateway: &ServerState, resource: &Resource) -> bool {
    let has_path =
        |builtin: &Resource| builtin.is(&resource.group, &resource.plural) && builtin.version == resource.version;
    has_builtin_keys(gateway, resource) || gateway.cluster.builtin.iter().any(|builtin| has_path(&builtin.resource))
}

/// Whether built-in resources answer the requests for a custom one. A group version has one source.
fn is_unreachable(gateway: &ServerState, resource: &Resource) -> bool {
    let has_version = |builtin: &Arc<Served>| {
        !builtin.is_disabled && builtin.resource.group == resource.group && builtin.resource.version == resource.version
    };
    is_shadowed(gateway, resource) || gateway.cluster.builtin.iter().any(has_version)
}

impl ServedDefinition {
    /// `None` if the definition is not established. A new spec gets a new watch cache, because the cached objects have
    /// the defaults of their schema.
    pub fn new(
        gateway: &ServerState,
        definition: &Value,
        text: &Bytes,
        old: Option<ServedDefinition>,
    ) -> Option<ServedDefinition> {
        if !status::is_true(definition, "Established") {
            return None;
        }
        let identity = identity(text);
        let (generation, cached) = match old.filter(|old| old.generation.identity == identity) {
            Some(old) => (old.generation, Some(old.storage)),
            None => {
                let webhook = WebhookConverter::of(definition, &gateway.cluster.outbound);
                let codec = Arc::new(custom::codec(definition, text, webhook.clone())?);
                (Generation { identity, codec, webhook }, None)
            }
        };
        let versions = custom::resources(definition, &generation.codec);
        let stored = &versions.iter().find(|version| version.is_storage)?.resource;
        let storage = match cached {
            Some(cached) => cached.in_version(stored),
            None => Storage::start(
                stored.clone(),
                gateway.cluster.store.clone(),
                &gateway.cluster.stores.prefix,
                &gateway.cluster.trees,
            ),
        };
        let served = || versions.iter().filter(|version| version.is_served);
        let is_unreachable = served().next().is_some() && served().all(|one| is_unreachable(gateway, &one.resource));
        let versions = served().filter(|version| !is_shadowed(gateway, &version.resource));
        let versions =
            versions.map(|one| Served::custom(storage.in_version(&one.resource), generation.webhook.clone()));
        Some(ServedDefinition { versions: versions.collect(), generation, storage, is_unreachable })
    }
}
