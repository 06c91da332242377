//! Shared state of all controllers: the client, the informers and their indexes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_wire::clock;
use kelson_wire::kube::informer::{Index, Informer, Startable};
use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, ListParams, ObjectMeta, OwnerReference};
use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::control::ResourceClient;
use crate::controller::{spawn, spawn_supervised};
use crate::dependents::DependentIndex;
use crate::discovery::Discovery;
use crate::features::Features;
use crate::pod_labels::PodsByLabels;
use crate::quota_counts::PendingCounts;
use crate::view::{
    ClusterRole, ConfigMap, ControllerRevision, CronJob, DaemonSet, Deployment, DisruptionBudget, EndpointSlice,
    Endpoints, Job, Lease, Namespace, Node, PartialObject, Pod, ReplicaSet, Service, StatefulSet, VolumeClaim,
};

/// Time between two checks whether a quota has been counted.
const COUNT_POLL: Duration = Duration::from_millis(20);

/// Objects by the uid of their controller.
pub(crate) type ByOwner<T> = Arc<DependentIndex<T>>;
/// Objects by namespace.
pub(crate) type ByNamespace<T> = Arc<Index<Arc<str>, T>>;

/// A client and the shared informers.
#[derive(Clone)]
pub(crate) struct ControllerContext {
    pub client: Client,
    /// Client of the manager, for reads that a controller's role does not allow. In Kubernetes an informer has them.
    pub manager: Client,
    pub config: Arc<Config>,
    pub features: Features,
    pub discovery: Arc<Discovery>,
    pub definitions: Arc<Informer<PartialObject>>,
    pub api_services: Arc<Informer<PartialObject>>,
    pub pods: Arc<Informer<Pod>>,
    pub pods_by_owner: ByOwner<Pod>,
    pub pods_by_labels: Arc<PodsByLabels>,
    /// Pods by node name. Pods without a node have an empty name.
    pub pods_by_node: Arc<Index<Arc<String>, Pod>>,
    /// Finished pods, in a single group.
    pub finished_pods: Arc<Index<(), Pod>>,
    pub replica_sets: Arc<Informer<ReplicaSet>>,
    pub replica_sets_by_owner: ByOwner<ReplicaSet>,
    pub replica_sets_by_namespace: ByNamespace<ReplicaSet>,
    pub deployments: Arc<Informer<Deployment>>,
    pub deployments_by_namespace: ByNamespace<Deployment>,
    pub daemon_sets: Arc<Informer<DaemonSet>>,
    pub daemon_sets_by_namespace: ByNamespace<DaemonSet>,
    pub revisions: Arc<Informer<ControllerRevision>>,
    pub revisions_by_owner: ByOwner<ControllerRevision>,
    pub jobs: Arc<Informer<Job>>,
    pub jobs_by_owner: ByOwner<Job>,
    pub jobs_by_namespace: ByNamespace<Job>,
    pub stateful_sets: Arc<Informer<StatefulSet>>,
    pub replication_controllers: Arc<Informer<ReplicaSet>>,
    pub replication_controllers_by_namespace: ByNamespace<ReplicaSet>,
    pub cron_jobs: Arc<Informer<CronJob>>,
    pub volume_claims: Arc<Informer<VolumeClaim>>,
    pub disruption_budgets: Arc<Informer<DisruptionBudget>>,
    pub disruption_budgets_by_namespace: ByNamespace<DisruptionBudget>,
    pub cluster_roles: Arc<Informer<ClusterRole>>,
    pub nodes: Arc<Informer<Node>>,
    pub leases: Arc<Informer<Lease>>,
    pub namespaces: Arc<Informer<Namespace>>,
    pub service_accounts: Arc<Informer<PartialObject>>,
    pub config_maps: Arc<Informer<ConfigMap>>,
    pub services: Arc<Informer<Service>>,
    pub endpoints: Arc<Informer<Endpoints>>,
    pub slices: Arc<Informer<EndpointSlice>>,
    /// EndpointSlices by `namespace/service`.
    pub slices_by_service: Arc<Index<Arc<str>, EndpointSlice>>,
    pub quota_counts: Arc<PendingCounts>,
    /// Informers that single controllers have requested with [`ControllerContext::watch`].
    requested: Arc<Mutex<Vec<Arc<dyn Startable>>>>,
    /// Those of them that [`ControllerContext::take_requested`] has not returned yet.
    just_requested: Arc<Mutex<Vec<Arc<dyn Startable>>>>,
    removal_handlers: Arc<RwLock<Vec<RemovalHandler>>>,
}

/// Handler for deleted objects of any resource.
type RemovalHandler = Box<dyn Fn(&Gvr, &ObjectMeta) + Send + Sync>;

/// Label of an EndpointSlice with the name of its Service.
pub(crate) const SERVICE_NAME: &str = "kubernetes.io/service-name";

impl ControllerContext {
    /// Creates the informers with empty caches.
    pub(crate) fn new(client: Client, config: Config, features: Features) -> ControllerContext {
        let pods = Informer::<Pod>::new(Gvr::PODS);
        let replica_sets = Informer::<ReplicaSet>::new(Gvr::REPLICA_SETS);
        let deployments = Informer::<Deployment>::new(Gvr::DEPLOYMENTS);
        let daemon_sets = Informer::<DaemonSet>::new(Gvr::DAEMON_SETS);
        let revisions = Informer::<ControllerRevision>::new(Gvr::CONTROLLER_REVISIONS);
        let jobs = Informer::<Job>::new(Gvr::JOBS);
        let replication_controllers = Informer::<ReplicaSet>::new(Gvr::REPLICATION_CONTROLLERS);
        let disruption_budgets = Informer::<DisruptionBudget>::new(Gvr::DISRUPTION_BUDGETS);
        let services = Informer::<Service>::new(Gvr::SERVICES);
        let slices = Informer::<EndpointSlice>::new(Gvr::ENDPOINT_SLICES);
        let discovery = Arc::new(Discovery::new(client.clone()));
        let [definitions, api_services] = [Gvr::CUSTOM_RESOURCE_DEFINITIONS, Gvr::API_SERVICES].map(|gvr| {
            let informer = Informer::new(gvr);
            let discovery = discovery.clone();
            informer.on_change(move |_| discovery.invalidate());
            informer
        });
        ControllerContext {
            manager: client.clone(),
            client,
            config: Arc::new(config),
            features,
            discovery,
            definitions,
            api_services,
            pods_by_owner: DependentIndex::new(&pods, Pod::controller),
            pods_by_labels: PodsByLabels::new(&pods),
            pods_by_node: pods.index(|pod| Some(pod.node.clone())),
            finished_pods: pods.index(|pod| pod.is_finished().then_some(())),
            pods,
            replica_sets_by_owner: DependentIndex::new(&replica_sets, controller),
            replica_sets_by_namespace: replica_sets.index(namespace),
            replica_sets,
            deployments_by_namespace: deployments.index(namespace),
            deployments,
            daemon_sets_by_namespace: daemon_sets.index(namespace),
            daemon_sets,
            revisions_by_owner: DependentIndex::new(&revisions, controller),
            revisions,
            jobs_by_owner: DependentIndex::new(&jobs, controller),
            jobs_by_namespace: jobs.index(namespace),
            jobs,
            stateful_sets: Informer::new(Gvr::STATEFUL_SETS),
            replication_controllers_by_namespace: replication_controllers.index(namespace),
            replication_controllers,
            cron_jobs: Informer::new(Gvr::CRON_JOBS),
            volume_claims: Informer::new(Gvr::VOLUME_CLAIMS),
            disruption_budgets_by_namespace: disruption_budgets.index(namespace),
            disruption_budgets,
            cluster_roles: Informer::new(Gvr::CLUSTER_ROLES),
            nodes: Informer::new(Gvr::NODES),
            leases: Informer::new(Gvr::LEASES),
            namespaces: Informer::new(Gvr::NAMESPACES),
            service_accounts: Informer::new(Gvr::SERVICE_ACCOUNTS),
            config_maps: Informer::new(Gvr::CONFIG_MAPS),
            services,
            endpoints: Informer::new(Gvr::ENDPOINTS),
            slices_by_service: slices.index(|slice: &EndpointSlice| {
                let service = slice.metadata.labels.get(SERVICE_NAME)?;
                Some(join(&slice.metadata.namespace, service))
            }),
            slices,
            requested: Arc::default(),
            just_requested: Arc::default(),
            removal_handlers: Arc::default(),
            quota_counts: Arc::default(),
        }
    }

    /// Returns a context with the same informers and another client.
    pub(crate) fn with_client(&self, client: Client) -> Arc<ControllerContext> {
        Arc::new(ControllerContext { client, ..self.clone() })
    }

    /// Creates a pod of a workload, and returns its name. If it is forbidden while a quota still counts pods that have
    /// ended, it is tried once more after that count.
    pub(crate) async fn create_pod(&self, namespace: &str, pod: &impl Serialize) -> Result<String, ApiError> {
        let is_pending = |since| self.quota_counts.is_pending(namespace, since, clock::Instant::now());
        let was_pending = is_pending(clock::Instant::now());
        let created = self.client.create_named(&Gvr::PODS, namespace, pod).await;
        let refused_at = clock::Instant::now();
        if !matches!(created, Err(ApiError::Status { code: 403, .. })) || !(was_pending || is_pending(refused_at)) {
            return created;
        }
        while is_pending(refused_at) {
            clock::sleep_until("resource quota", clock::Instant::now() + COUNT_POLL).await;
        }
        self.client.create_named(&Gvr::PODS, namespace, pod).await
    }

    /// Returns the client for one resource.
    pub(crate) fn api<'a>(&'a self, gvr: &'a Gvr) -> ResourceClient<'a> {
        ResourceClient::new(&self.client, gvr)
    }

    /// Like [`ControllerContext::api`], with [`ControllerContext::manager`].
    pub(crate) fn manager_api<'a>(&'a self, gvr: &'a Gvr) -> ResourceClient<'a> {
        ResourceClient::new(&self.manager, gvr)
    }

    /// Returns a new informer. It is started with the others. Its cache stays empty if the API server does not have the
    /// resource.
    pub(crate) fn watch<T: Keyed>(&self, gvr: Gvr) -> Arc<Informer<T>> {
        self.watch_selected(gvr, "")
    }

    /// Like [`ControllerContext::watch`], for the objects that match a field selector.
    pub(crate) fn watch_selected<T: Keyed>(&self, gvr: Gvr, field_selector: &str) -> Arc<Informer<T>> {
        let params = ListParams { field_selector: field_selector.into(), ..ListParams::default() };
        let informer = Informer::<T>::selected(gvr, params);
        self.requested.lock().push(informer.clone());
        self.just_requested.lock().push(informer.clone());
        informer
    }

    /// Returns the informers that were requested since the last call.
    pub(crate) fn take_requested(&self) -> Vec<Arc<dyn Startable>> {
        std::mem::take(&mut *self.just_requested.lock())
    }

    /// Adds a handler for deleted objects. The garbage collector sees those of all resources but Events.
    pub(crate) fn on_removal<C: Send + Sync + 'static>(&self, controller: &Arc<C>, handler: fn(&C, &Gvr, &ObjectMeta)) {
        let controller = Arc::downgrade(controller);
        self.removal_handlers.write().push(Box::new(move |gvr, object| {
            if let Some(controller) = controller.upgrade() {
                handler(&controller, gvr, object);
            }
        }));
    }

    /// Whether a controller follows the deletions of all resources.
    pub(crate) fn has_removal_handlers(&self) -> bool {
        !self.removal_handlers.read().is_empty()
    }

    /// Calls the handlers for a deleted object.
    pub(crate) fn removed(&self, gvr: &Gvr, object: &ObjectMeta) {
        self.removal_handlers.read().iter().for_each(|handler| handler(gvr, object));
    }

    /// Starts the informers and the discovery.
    pub(crate) fn start(&self, tasks: &mut JoinSet<()>, shutdown: &CancellationToken) {
        macro_rules! start {
            ($($informer:ident)*) => {
                $(spawn(tasks, shutdown, Box::pin(self.$informer.clone().run(self.client.clone())));)*
            };
        }
        macro_rules! start_if_served {
            ($($informer:ident)*) => { $(self.$informer.clone().start(self.client.clone(), tasks, shutdown);)* };
        }
        start!(pods replica_sets deployments daemon_sets revisions jobs nodes leases namespaces service_accounts);
        start!(config_maps services endpoints slices);
        start_if_served!(stateful_sets replication_controllers cron_jobs volume_claims);
        start_if_served!(disruption_budgets cluster_roles definitions api_services);
        let discovery = self.discovery.clone();
        spawn_supervised("discovery", tasks, shutdown, move || {
            let discovery = discovery.clone();
            async move { discovery.run().await }
        });
        for informer in self.requested.lock().iter() {
            informer.clone().start(self.client.clone(), tasks, shutdown);
        }
    }

    fn informers(&self) -> Vec<Arc<dyn Startable>> {
        let mut all = self.requested.lock().clone();
        macro_rules! add {
            ($($informer:ident)*) => { $(all.push(self.$informer.clone());)* };
        }
        add!(pods replica_sets deployments daemon_sets revisions jobs nodes leases namespaces service_accounts);
        add!(config_maps services endpoints slices definitions api_services);
        add!(stateful_sets replication_controllers cron_jobs volume_claims disruption_budgets cluster_roles);
        all
    }

    /// Returns a resource whose cache is incomplete, if there is one.
    pub(crate) fn unsynced(&self) -> Option<&'static str> {
        let found = self
            .informers()
            .into_iter()
            .find(|informer| tokio::task::coop::unconstrained(informer.synced()).now_or_never().is_none());
        found.map(|informer| informer.resource())
    }

    /// Waits until all caches are complete, or for `limit`. Logs those that are not.
    pub(crate) async fn wait_synced(&self, limit: Duration) {
        let deadline = Instant::now() + limit;
        for informer in self.informers() {
            if timeout_at(deadline, informer.synced()).await.is_err() {
                let resource = informer.resource();
                tracing::warn!("the controllers that read {resource} wait; `kubectl get {resource} -A` may show why");
            }
        }
    }
}

/// Returns the key `namespace/name`.
pub(crate) fn join(namespace: &str, name: &str) -> Arc<str> {
    let mut key = String::with_capacity(namespace.len() + 1 + name.len());
    key.push_str(namespace);
    key.push('/');
    key.push_str(name);
    key.into()
}

/// Returns the key of the controller in the owner references, if it has this kind.
pub(crate) fn controller_key(meta: &ObjectMeta, kind: &str) -> Option<Arc<str>> {
    meta.controller().filter(|owner| owner.kind == kind).map(|owner| join(&meta.namespace, &owner.name))
}

/// Like [`controller_key`], for a pod, whose owners are not in its metadata.
pub(crate) fn pod_controller_key(pod: &Pod, kind: &str) -> Option<Arc<str>> {
    pod.controller().filter(|owner| owner.kind == kind).map(|owner| join(&pod.metadata.namespace, &owner.name))
}

fn namespace<T: Keyed>(object: &T) -> Option<Arc<str>> {
    Some(object.meta().namespace.clone())
}

fn controller<T: Keyed>(object: &T) -> Option<&OwnerReference> {
    object.meta().controller()
}
