//! Watch of the EndpointSlices. It reduces those of each Service to the ports that have a ready endpoint.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_objects::json_view;
use kelson_wire::keyed;
use kelson_wire::kube::{Cache, Delta, Gvr, Keyed, ObjectMeta, Reflector};
use rustc_hash::FxHashMap;

use super::shared::SimulatorState;
use crate::sources::{Source, SourceKind};
use crate::view::TakeOnce;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

#[json_view]
struct Slice {
    metadata: ObjectMeta,
    endpoints: Vec<Endpoint>,
    ports: Vec<Port>,
}

#[json_view]
struct Endpoint {
    conditions: Conditions,
}

#[json_view]
struct Conditions {
    ready: Option<bool>,
    serving: Option<bool>,
}

#[json_view]
struct Port {
    name: Option<Box<str>>,
}

keyed!(Slice);

/// Names of ports by the key of their slice.
type SlicePorts = FxHashMap<String, Vec<Box<str>>>;

/// The slices that have a ready endpoint.
#[derive(Default)]
struct ReadySlices {
    by_service: FxHashMap<Arc<str>, SlicePorts>,
    /// The key of the Service by that of the slice.
    owners: FxHashMap<String, Arc<str>>,
}

impl ReadySlices {
    /// Returns the key of the Service if the slice was ready.
    fn remove(&mut self, key: &str) -> Option<Arc<str>> {
        let service = self.owners.remove(key)?;
        let slices = self.by_service.get_mut(&service)?;
        slices.remove(key);
        if slices.is_empty() {
            self.by_service.remove(&service);
        }
        Some(service)
    }

    /// Returns the key of the Service if the slice is ready.
    fn add(&mut self, slice: Slice) -> Option<Arc<str>> {
        // kube-proxy falls back to terminating endpoints that still serve.
        let is_usable = |state: &Conditions| state.ready != Some(false) || state.serving == Some(true);
        slice.endpoints.iter().find(|endpoint| is_usable(&endpoint.conditions))?;
        let name = slice.metadata.labels.get(SERVICE_LABEL)?;
        let service: Arc<str> = format!("{}/{name}", slice.metadata.namespace).into();

        let ports = slice.ports.into_iter().map(|port| port.name.unwrap_or_default()).collect();
        self.by_service.entry(service.clone()).or_default().insert(slice.metadata.key(), ports);
        self.owners.insert(slice.metadata.key(), service.clone());
        Some(service)
    }

    fn source(&self, service: &str) -> Option<Source> {
        let names: BTreeSet<&str> = self.by_service.get(service)?.values().flatten().map(|name| &**name).collect();
        Some(Source::Endpoints(names.into_iter().map(Box::from).collect()))
    }
}

/// Watches until dropped.
pub(super) async fn run(shared: Arc<SimulatorState>) {
    let mut ready = ReadySlices::default();
    let changed = |deltas: Vec<Delta<TakeOnce<Slice>>>| {
        let mut services = BTreeSet::new();
        for delta in deltas {
            let key = delta.latest().meta().key();
            if delta.new.is_none() {
                services.extend(ready.remove(&key));
            } else if let Some(slice) = delta.latest().take() {
                services.extend(ready.remove(&key));
                services.extend(ready.add(*slice));
            }
        }
        shared.update_agents(|agents, now| {
            for service in services {
                let source = ready.source(&service);
                agents.source_changed(now, SourceKind::Endpoints, service, source);
            }
        });
    };

    let cache = Cache::new();
    let synced = async {
        cache.wait_synced().await;
        shared.update_agents(|agents, now| agents.sources_synced(now, SourceKind::Endpoints));
    };
    tokio::join!(Reflector::all(shared.client.clone(), Gvr::ENDPOINT_SLICES).run(cache.clone(), changed), synced);
}
