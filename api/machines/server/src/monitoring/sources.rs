//! The sources of metrics that a server makes for its components.

use std::sync::Arc;

use kelson_etcd::LocalStore;
use kelson_wire::kube::client_metrics::ClientMetrics;

pub struct ComponentMetrics {
    pub store: LocalStore,
    pub controllers_client: Arc<ClientMetrics>,
    pub scheduler_client: Arc<ClientMetrics>,
    /// The cluster's version of Kubernetes.
    pub release: (u32, u32, u32),
}

impl ComponentMetrics {
    pub fn new(store: LocalStore, release: (u32, u32, u32)) -> ComponentMetrics {
        let controllers_client = Arc::new(ClientMetrics::in_process());
        let scheduler_client = Arc::new(ClientMetrics::in_process());
        ComponentMetrics { store, controllers_client, scheduler_client, release }
    }
}
