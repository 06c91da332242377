//! The public face of the gateway: its start, and calls in the same process.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Extensions, Request, Response};
use kelson_generic::config_file::{self, ConfigFile, Reload};
use kelson_generic::flow::FlowControl;
use kelson_generic::traces::Tracer;
use kelson_wire::kube::{Body, BoxError, Transport};
use kelson_wire::space::WritePriority;
use kelson_wire::store::Store;
use tokio_util::task::AbortOnDropHandle;

use crate::admission::{self, AdmissionState, PluginSet, Table};
use crate::aggregator::{self, Aggregator};
use crate::audit::AuditRecorder;
use crate::auth::enrollment::Reader;
use crate::auth::rbac::{self, Rbac};
use crate::auth::{AccessControl, Authenticator, AuthorizerChain};
use crate::cache::Trees;
use crate::cluster::{Backend, ClusterState, identity};
use crate::controlplane::custom_resources::{self, Definitions};
use crate::controlplane::progress::{StartProgress, Step};
use crate::controlplane::{bootstrap, compaction, elections, flow_control, leases, token_tracking};
use crate::interceptor::Interceptor;
use crate::peers::{PeerTracker, Peers};
use crate::server::body::BodyBudget;
use crate::server::discovery::DiscoveryCache;
use crate::server::inflight::InflightLimits;
use crate::server::metrics::Metrics;
use crate::server::offload::Offload;
use crate::server::openapi::OpenApiCache;
use crate::server::{ServerState, local, recovery, revocation};
use crate::upgrade_check::RecentRequests;
use crate::{Config, Error, GatewayOptions, User};

/// Seats of Priority and Fairness at most, which keeps its sums small.
const MAX_SEATS: u32 = 1 << 20;
/// Longest time of [`Gateway::wait_registered`].
const REGISTRATION_PATIENCE: Duration = Duration::from_secs(3);

/// A running gateway. Clones share it; the watch caches stop with the last one.
#[derive(Clone)]
pub struct Gateway(pub(crate) Arc<ServerState>);

impl Gateway {
    /// Opens the gateway on a store: starts the watch caches, waits until they are complete, and creates what every
    /// cluster has (the four namespaces, the `kubernetes` Service). What admission refuses is created later.
    ///
    /// # Errors
    /// If the store fails, or the configuration or the variable `KELSON_FAST_PATHS_OFF` has a mistake.
    pub fn start(store: Arc<dyn Store>, config: Config) -> BoxFuture<'static, Result<Gateway, Error>> {
        Gateway::start_with(store, config, None)
    }

    /// [`Gateway::start`] with an interceptor of its requests.
    ///
    /// # Errors
    /// As there.
    pub fn start_with(
        store: Arc<dyn Store>,
        config: Config,
        interceptor: Option<Arc<dyn Interceptor>>,
    ) -> BoxFuture<'static, Result<Gateway, Error>> {
        Gateway::start_with_options(store, config, GatewayOptions { interceptor, ..GatewayOptions::default() })
    }

    /// [`Gateway::start`] with optional parts.
    ///
    /// # Errors
    /// As there.
    #[inline(never)]
    pub fn start_with_options(
        store: Arc<dyn Store>,
        config: Config,
        options: GatewayOptions,
    ) -> BoxFuture<'static, Result<Gateway, Error>> {
        Box::pin(async move {
            config.features.scope(Gateway::open(store, config, options, Trees::default(), admission::table)).await
        })
    }

    /// [`Gateway::start`] with the parts that tests replace.
    pub(crate) async fn open(
        store: Arc<dyn Store>,
        config: Config,
        options: GatewayOptions,
        trees: Trees,
        table: fn(&ClusterState) -> Table,
    ) -> Result<Gateway, Error> {
        let plugins = PluginSet::new(&config.enabled_admission_plugins, &config.disabled_admission_plugins);
        let plugins = plugins.map_err(|message| Error::Bootstrap { what: "admission".into(), message })?;
        let plugins = plugins.gated(&config.features);
        let missing = || Error::Bootstrap {
            what: "the catalog".into(),
            message: "a resource that the gateway itself needs is missing".into(),
        };
        let peers = Peers::new(&config, &options)?;
        let GatewayOptions { interceptor, tracing, .. } = options;
        let mut cluster = ClusterState::start(store, config, trees).await?;
        if let Some(interceptor) = &interceptor {
            cluster.store = interceptor.wrap_store(cluster.store.clone());
        }
        let config = &cluster.config;
        let catalog = cluster.catalog.load_full();
        let rbac = Rbac::new(&catalog).ok_or_else(missing)?;
        let authorizer = Arc::new(AuthorizerChain::new(&cluster, &rbac).map_err(Error::Configuration)?);
        let access = AccessControl { authenticator: Authenticator::new(&cluster).await?, authorizer, rbac };
        let admission = AdmissionState::new(plugins, table(&cluster), &cluster).map_err(Error::Configuration)?;
        admission::initialize_metrics(&cluster.registry);
        let audit = AuditRecorder::open(&cluster)?.map(Arc::new);
        let tracer = tracing.map(|file| tracer(&cluster, &file)).transpose()?;
        let mut background = maintenance(&cluster, &access);
        if let Some(tracer) = tracer.clone() {
            background.push(AbortOnDropHandle::new(recovery::spawn(move || tracer.clone().run())));
        }
        if !admission.manifests.is_unused() {
            let manifests = admission.manifests.clone();
            let registry = cluster.registry.clone();
            let gates = config.features;
            let follow = move || gates.scope(manifests.clone().follow(registry.clone()));
            background.push(AbortOnDropHandle::new(recovery::spawn(follow)));
        }
        // Reports a store that cannot be read, which the caches would wait for.
        for backend in Vec::from_iter(cluster.stores.all()) {
            backend.store.get(Bytes::from_static(b"/registry/.revision")).await?;
        }
        for storage in Vec::from_iter(catalog.storages()) {
            storage.cache.wait_ready().await;
        }
        let progress = StartProgress::default();
        progress.finish(Step::Caches);
        progress.finish(Step::Admission);
        if let Some(client) = &config.kubelet_client {
            client.check()?;
        }
        let followed = Arc::downgrade(&access.rbac);
        background.push(AbortOnDropHandle::new(recovery::spawn(move || rbac::follow(followed.clone()))));
        let seats =
            u32::try_from(config.max_reads.saturating_add(config.max_writes)).unwrap_or(u32::MAX).min(MAX_SEATS);
        let gateway = Gateway(Arc::new(ServerState {
            access,
            admission,
            aggregator: Aggregator::default(),
            peers,
            interceptor,
            discovery: DiscoveryCache::default(),
            openapi: OpenApiCache::default(),
            audit,
            tracer,
            metrics: Metrics::default(),
            recent_requests: RecentRequests::new(config),
            flow: config.priority_and_fairness.then(|| FlowControl::new(seats)),
            flow_changes: Arc::default(),
            limits: InflightLimits::new(config),
            bodies: BodyBudget::new(config.max_body),
            responses: Default::default(),
            offload: Offload::default(),
            progress,
            has_left: AtomicBool::new(false),
            cluster,
            _background: background,
        }));
        let mut definitions = Definitions::default();
        definitions.refresh(&gateway.0).await;
        gateway.0.progress.finish(Step::Definitions);
        let is_complete = WritePriority::Critical.scope(Box::pin(bootstrap::start(&gateway.0))).await?;
        flow_control::start(&gateway.0).await;
        // The first request already finds the resources of the other API servers.
        let mut tracker = PeerTracker::default();
        Box::pin(tracker.refresh(&gateway.0)).await;
        gateway.spawn(move |state| std::mem::take(&mut tracker).run(state));
        gateway.spawn_controllers(definitions, is_complete);
        Ok(gateway)
    }

    /// Starts the tasks that hold the gateway weakly and end with it. A full store accepts their few writes.
    fn spawn_controllers(&self, mut definitions: Definitions, is_complete: bool) {
        // After a panic the definitions are compiled anew.
        self.spawn(move |state| custom_resources::run(state, std::mem::take(&mut definitions)));
        self.spawn(aggregator::run);
        self.spawn(move |state| bootstrap::keep_objects(state, is_complete));
        self.spawn(bootstrap::keep_endpoint);
        self.spawn(bootstrap::keep_allocations);
        self.spawn(flow_control::run);
        self.spawn(flow_control::keep_objects);
        self.spawn(elections::run);
        self.spawn(leases::keep_identity);
        self.spawn(token_tracking::run);
        self.spawn(revocation::end_shared_tokens);
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        mut run: impl FnMut(Weak<ServerState>) -> F + Send + 'static,
    ) {
        let state = Arc::downgrade(&self.0);
        let gates = self.0.cluster.config.features;
        recovery::spawn(move || WritePriority::Critical.scope(gates.scope(run(state.clone()))));
    }

    /// Waits until the APIServices of this server's own versions are written. A webhook can delay that, so the wait
    /// ends after a few seconds.
    pub async fn wait_registered(&self) {
        let _ = tokio::time::timeout(REGISTRATION_PATIENCE, self.0.aggregator.registered.cancelled()).await;
    }

    /// A way to call the gateway in process as `user`: the same handlers, without TLS and HTTP framing.
    pub fn transport(&self, user: User) -> Arc<dyn Transport> {
        local::transport(self.0.clone(), user)
    }

    /// Completes within seconds after the certificate of a node has expired, or has lost its CA or its enrollment.
    /// `request` has the extensions of an upgrade request that an [`Extension`](crate::Extension) has got.
    pub fn credential_ended(&self, user: &User, request: &Extensions) -> BoxFuture<'static, ()> {
        revocation::until_ended(&self.0, user, request)
    }

    /// Whether a machine has a valid [`Enrollment`](crate::Enrollment) under the name of this node.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn is_enrolled(&self, node: &str) -> Result<bool, BoxError> {
        Reader::stored(&self.0.cluster).is_enrolled(node).await.map_err(|error| error.message().into())
    }

    /// Answers one request. Never fails: refusals are `Status` objects.
    #[inline(never)]
    pub fn handle<'a>(&'a self, user: &'a User, request: Request<Bytes>) -> BoxFuture<'a, Response<Body>> {
        Box::pin(local::answer(&self.0, user, request, false))
    }
}

fn tracer(cluster: &ClusterState, file: &ConfigFile) -> Result<Arc<Tracer>, Error> {
    let tracer = Tracer::new(file, &identity::server_id(&cluster.config), cluster.outbound.egress.clone());
    tracer.map(Arc::new).map_err(|why| Error::Configuration(format!("tracing configuration: {why}")))
}

/// Starts the tasks that compact the stores, renew keys and follow configuration files.
fn maintenance(cluster: &ClusterState, access: &AccessControl) -> Vec<AbortOnDropHandle<()>> {
    let config = &cluster.config;
    let mut tasks = Vec::new();
    let interval = config.compaction_interval;
    for Backend { store, compacted } in cluster.stores.all().filter(|_| !interval.is_zero()) {
        let store = store.clone();
        let compacted = compacted.clone();
        tasks.push(recovery::spawn(move || compaction::run(store.clone(), interval, compacted.clone())));
    }
    let store = cluster.store.clone();
    tasks.push(recovery::spawn(move || compaction::advance_caches(store.clone(), interval)));
    let follow = |file: &Option<ConfigFile>, target: Arc<dyn Reload>| {
        let file = file.clone().filter(|file| file.is_followed)?;
        let registry = cluster.registry.clone();
        Some(recovery::spawn(move || config_file::follow(file.clone(), target.clone(), registry.clone())))
    };
    tasks.extend(follow(&config.authorization_file, access.authorizer.clone()));
    if let Some(encryption) = cluster.stores.encryption.clone() {
        tasks.extend(follow(&config.encryption, encryption.clone()));
        tasks.push(recovery::spawn(move || encryption.clone().maintain()));
    }
    if let Some(jwt) = access.authenticator.jwt.clone() {
        tasks.extend(follow(&config.authentication.file, jwt.clone()));
        tasks.push(recovery::spawn(move || jwt.clone().maintain()));
    }
    if let Some(signer) = access.authenticator.service_accounts.as_ref().and_then(|tokens| tokens.external.clone()) {
        tasks.push(recovery::spawn(move || signer.clone().maintain()));
    }
    tasks.into_iter().map(AbortOnDropHandle::new).collect()
}
