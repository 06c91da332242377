//! What all layers of a gateway share.

use std::sync::Arc;

use arc_swap::ArcSwap;
use kelson_generic::egress::EgressSelector;
use kelson_generic::metrics::Registry;
use kelson_wire::store::Store;
use tokio::sync::watch;

use super::CoreResources;
use super::credentials::Credentials;
use super::event_leases::EventLeases;
use super::identity::server_id;
use super::stores::Stores;
use crate::cache::{Trees, Urgency};
use crate::outbound::{Outbound, ServiceResolver};
use crate::registry::{Catalog, Served, Storage};
use crate::{Config, Error};

/// Store, catalog and configuration of a gateway.
pub(crate) struct ClusterState {
    /// All stores as one, with plain values and keys below `/registry`.
    pub store: Arc<dyn Store>,
    pub stores: Stores,
    /// The metrics of the parts that keep none themselves.
    pub registry: Arc<Registry>,
    pub config: Config,
    /// The resources that are served now.
    pub catalog: ArcSwap<Catalog>,
    /// The resources that are not defined by CustomResourceDefinitions.
    pub builtin: Vec<Arc<Served>>,
    pub core: CoreResources,
    /// Revision up to which CustomResourceDefinitions are in the catalog.
    pub definitions: watch::Sender<i64>,
    /// Client for webhooks, aggregated API servers, kubelets and pods.
    pub outbound: Arc<Outbound>,
    pub credentials: Credentials,
    /// Held while this server changes the node ports, so that its writers do not conflict with each other.
    pub node_ports: tokio::sync::Mutex<()>,
    pub urgency: Arc<Urgency>,
    pub trees: Arc<Trees>,
    pub(super) events: EventLeases,
}

impl ClusterState {
    /// Whether an audit log or an audit webhook is configured.
    pub fn is_audited(&self) -> bool {
        self.config.audit.is_some() || self.config.audit_webhook.is_some()
    }

    /// Starts the watch caches of the built-in resources, without waiting for them.
    ///
    /// # Errors
    /// If a configuration file has mistakes, or one of [`CoreResources`] is not served.
    pub async fn start(store: Arc<dyn Store>, config: Config, trees: Trees) -> Result<ClusterState, Error> {
        let trees = Arc::new(trees);
        let registry = Arc::new(Registry::new(&server_id(&config)));
        let egress = config.egress_selector.as_ref().map(|file| EgressSelector::parse(&file.text)).transpose();
        let egress = egress.map_err(|why| Error::Configuration(format!("egress selector configuration: {why}")))?;
        let (stores, store) = Stores::open(store, &config, &registry).await?;
        let builtin =
            config.resources(|resource| Storage::start(resource.clone(), store.clone(), &stores.prefix, &trees));
        let catalog = Catalog::new(builtin.iter().cloned());
        let core = CoreResources::of(&catalog);
        let core =
            core.ok_or_else(|| Error::Configuration("a resource that the gateway itself needs is missing".into()))?;
        let services = ServiceResolver {
            services: core.services.storage.clone(),
            slices: core.endpoint_slices.storage.clone(),
            nodes: core.nodes.storage.clone(),
            pods: core.pods.storage.clone(),
            kubelets: config.kubelet_client.clone().filter(|_| config.pods_through_kubelets),
            kubelet_address_types: config.kubelet_address_types.as_slice().into(),
        };
        Ok(ClusterState {
            store,
            stores,
            registry,
            catalog: ArcSwap::from_pointee(catalog),
            builtin,
            core,
            definitions: watch::Sender::new(0),
            outbound: Outbound::new(egress.unwrap_or_default(), services),
            credentials: Credentials::new(&config),
            node_ports: tokio::sync::Mutex::default(),
            urgency: Arc::default(),
            trees,
            events: EventLeases::default(),
            config,
        })
    }

    /// Waits for [`Config::kubelets_started`], and until the cache has the addresses that the kubelets have reported.
    pub async fn wait_for_kubelets(&self) {
        if let Some(started) = &self.config.kubelets_started {
            started.cancelled().await;
            // Without the store, the cached addresses are the best ones known.
            let _ = self.core.nodes.storage.cache.wait_current(&*self.store).await;
        }
    }
}
