//! Starts all controllers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_wire::kube::election::LeaderElector;

use kelson_wire::kube::{Client, write_undecodable_objects};
use kelson_wire::panics;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::autoscaling::Autoscalers;
use crate::bootstrap_token::{BootstrapTokens, TokenDuty};
use crate::certificates::{CertificateDuties, Certificates, PodRequestCleaner, TrustBundlePublisher};
use crate::cluster_role::RoleAggregation;
use crate::config::Config;
use crate::context::ControllerContext;
use crate::controller::{Queued, spawn_supervised, start};
use crate::credentials::{AccountKeeper, Connector, Credentials, LocalAccounts, RecentObjects};
use crate::cronjob::CronJobs;
use crate::daemonset::DaemonSets;
use crate::deployment::Deployments;
use crate::device_taint::DeviceTaintEviction;
use crate::disruption::{Disruptions, StaleDisruptions};
use crate::endpoint::{EndpointMirror, EndpointWriter};
use crate::error::Error;
use crate::features::Features;
use crate::garbage_collector::GarbageCollector;
use crate::job::{FinishedJobs, Jobs};
use crate::legacy_token::LegacyTokenCleaner;
use crate::namespace::Namespaces;
use crate::namespace_objects::{DefaultAccounts, RootCaPublisher};
use crate::node_ipam::NodeIpam;
use crate::pod_group::PodGroupProtection;
use crate::replicaset::ReplicaSets;
use crate::resource_claim::ResourceClaims;
use crate::resource_quota::ResourceQuotas;
use crate::service_account_token::ServiceAccountTokens;
use crate::service_cidr::ServiceCidrs;
use crate::startup::{Startup, WORKERS, Waiting, join, reads};
use crate::statefulset::StatefulSets;
use crate::storage_migration::{MIGRATOR, StorageMigrator};
use crate::{lifecycle, storage};

/// Number of workers of the garbage collector, which makes many small writes.
const COLLECTOR_WORKERS: usize = 20;
/// Time after which a cache that is still incomplete is reported, and the garbage collector starts without it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Candidate for a lease, for work that fails with this crate's [`Error`].
pub type Election = LeaderElector<Error>;

/// Returns the metrics of the controllers in Prometheus' text format.
pub fn metrics() -> String {
    let mut text = String::new();
    crate::metrics::write(&mut text);
    crate::queue_metrics::write(&mut text);
    write_undecodable_objects(&mut text);
    panics::write_metric(&mut text);
    text
}

/// Creates the controllers of workloads.
fn workloads(startup: &mut Startup<'_>) {
    let shared = startup.shared.clone();
    startup.add("replicaset-controller", reads!(shared: pods replica_sets), ReplicaSets::new);
    startup.add(
        "replicationcontroller-controller",
        reads!(shared: pods replication_controllers),
        ReplicaSets::replication_controllers,
    );
    startup.add("deployment-controller", reads!(shared: pods replica_sets deployments), Deployments::new);
    startup.add(
        "statefulset-controller",
        reads!(shared: pods revisions stateful_sets volume_claims),
        StatefulSets::new,
    );
    startup.add("cronjob-controller", reads!(shared: jobs cron_jobs), CronJobs::new);
    startup.add("job-controller", reads!(shared: pods jobs), Jobs::new);
    startup.add("ttl-after-finished-controller", reads!(shared: jobs), FinishedJobs::new);
    startup.add("daemonset-controller", reads!(shared: pods nodes revisions daemon_sets), DaemonSets::new);
    startup.add(
        "disruption-controller",
        reads!(shared: pods disruption_budgets deployments replica_sets replication_controllers stateful_sets),
        Disruptions::new,
    );
    startup.add("disruption-controller", reads!(shared: pods), StaleDisruptions::new);
    startup.add("horizontal-pod-autoscaler-controller", reads!(shared: pods), Autoscalers::new);
    if shared.features.dynamic_resources {
        startup.add("resourceclaim-controller", reads!(shared: pods), ResourceClaims::new);
    }
    if shared.features.pod_groups {
        startup.add("podgroup-protection-controller", reads!(shared: pods), PodGroupProtection::new);
    }
    if shared.features.device_taints {
        startup.add("device-taint-eviction-controller", reads!(shared: pods), DeviceTaintEviction::new);
    }
    if let Some(context) = startup.context("resourcequota-controller") {
        let quotas = ResourceQuotas::new(&context);
        let workers = startup.workers("resourcequota-controller", WORKERS);
        startup.add_tasks(Vec::new(), move |tasks, shutdown| quotas.start(workers, tasks, shutdown));
    }
}

/// Creates the controllers of namespaces, access and certificates.
fn access(startup: &mut Startup<'_>) -> Result<(), Error> {
    let shared = startup.shared.clone();
    startup.add("serviceaccount-controller", reads!(shared: namespaces service_accounts), DefaultAccounts::new);
    if !shared.config.root_ca_pem.is_empty() {
        startup.add(
            "root-ca-certificate-publisher-controller",
            reads!(shared: namespaces config_maps),
            RootCaPublisher::new,
        );
    }
    // A definition that cannot be decoded is missing in discovery, and its objects would stay behind.
    startup.add("namespace-controller", reads!(shared: namespaces definitions), Namespaces::new);
    startup.add("clusterrole-aggregation-controller", reads!(shared: cluster_roles), RoleAggregation::new);
    for (name, duty) in
        [("bootstrap-signer-controller", TokenDuty::Sign), ("token-cleaner-controller", TokenDuty::Clean)]
    {
        startup.add(name, reads!(shared: config_maps), |context| BootstrapTokens::new(context, duty));
    }
    if let Some(context) = startup.context("serviceaccount-token-controller") {
        let tokens = ServiceAccountTokens::new(&context)?;
        startup.add_workers("serviceaccount-token-controller", reads!(shared: service_accounts), tokens);
    }
    startup.add("legacy-serviceaccount-token-cleaner-controller", reads!(shared: config_maps), LegacyTokenCleaner::new);
    let [approver, signer, cleaner] = ["approving", "signing", "cleaner"]
        .map(|duty| startup.context(&format!("certificatesigningrequest-{duty}-controller")));
    let duties = CertificateDuties { approves: approver.is_some(), signs: signer.is_some(), cleans: cleaner.is_some() };
    // The three have the same service account.
    if let Some(context) = approver.or(signer).or(cleaner) {
        let certificates = Certificates::new(&context, duties)?;
        startup.add_workers("certificatesigningrequest-signing-controller", reads!(shared: namespaces), certificates);
    }
    Ok(())
}

/// Creates the controllers of Services and addresses.
fn network(startup: &mut Startup<'_>) -> Result<(), Error> {
    let shared = startup.shared.clone();
    // One controller writes both resources, because the selection of pods takes most of its time.
    let [slices, endpoints] = ["endpointslice-controller", "endpoints-controller"]
        .map(|name| startup.context(name).map(|context| context.client.clone()));
    if slices.is_some() || endpoints.is_some() {
        let name = if slices.is_some() { "endpointslice-controller" } else { "endpoints-controller" };
        let writer = EndpointWriter::new(&shared, slices, endpoints);
        startup.add_workers(name, reads!(shared: pods nodes services endpoints slices), writer);
    }
    startup.add("endpointslice-mirroring-controller", reads!(shared: services endpoints slices), EndpointMirror::new);
    startup.add("service-cidr-controller", Vec::new(), ServiceCidrs::new);
    if let Some(context) = startup.context("node-ipam-controller")
        && let Some(ipam) = NodeIpam::new(&context)?
    {
        startup.add_workers("node-ipam-controller", reads!(shared: nodes), ipam);
    }
    Ok(())
}

/// Creates the controllers of trust bundles, pod certificates and storage migrations.
fn gated(startup: &mut Startup<'_>) {
    let config = startup.shared.config.clone();
    if config.cluster_trust_bundle && !config.root_ca_pem.is_empty() {
        let name = "kube-apiserver-serving-clustertrustbundle-publisher-controller";
        startup.add(name, Vec::new(), TrustBundlePublisher::new);
    }
    if config.pod_certificate_request {
        startup.add("podcertificaterequest-cleaner-controller", Vec::new(), PodRequestCleaner::new);
    }
    if config.storage_version_migrator {
        startup.add(MIGRATOR, Vec::new(), StorageMigrator::new);
    }
}

/// The selected controllers before their start.
struct Controllers {
    context: Arc<ControllerContext>,
    waiting: Vec<Waiting>,
    /// Watches all resources, also for the controllers of namespaces and quotas.
    collector: Option<Arc<GarbageCollector>>,
    /// 0 if the garbage collector is not selected.
    collector_workers: usize,
}

impl Controllers {
    /// Handlers are registered before the first list, so that they are called for all objects.
    fn new(
        connect: &dyn Fn(&'static str) -> Client,
        mut config: Config,
        features: Features,
    ) -> Result<Controllers, Error> {
        features.restrict(&mut config);
        let context = Arc::new(ControllerContext::new(connect(""), config, features));
        let mut startup = Startup { shared: context.clone(), connect, waiting: Vec::new() };
        workloads(&mut startup);
        storage::add_controllers(&mut startup);
        access(&mut startup)?;
        network(&mut startup)?;
        gated(&mut startup);
        lifecycle::add_controllers(&mut startup);
        let (collector, collector_workers) = match startup.context("garbage-collector-controller") {
            Some(own) => (
                Some(GarbageCollector::new(&own, true)),
                startup.workers("garbage-collector-controller", COLLECTOR_WORKERS),
            ),
            None => (context.has_removal_handlers().then(|| GarbageCollector::new(&context, false)), 0),
        };
        Ok(Controllers { context, waiting: startup.waiting, collector, collector_workers })
    }

    fn in_process(
        manager: &Client,
        connect: Connector,
        config: Config,
        features: Features,
    ) -> Result<Controllers, Error> {
        let accounts = LocalAccounts::new(connect);
        let client =
            |account: &'static str| if account.is_empty() { manager.clone() } else { accounts.client(account) };
        let mut controllers = Controllers::new(&client, config, features)?;

        let shared = controllers.context.clone();
        let keeper = AccountKeeper::new(&shared, accounts);
        let starter =
            move |tasks: &mut JoinSet<()>, shutdown: &CancellationToken| start(keeper, WORKERS, tasks, shutdown);
        controllers.waiting.push(Waiting::new(reads!(shared: service_accounts), Box::new(starter)));
        Ok(controllers)
    }
}

/// Runs the selected controllers until `shutdown`. They share one watch per resource, and one client, which needs the
/// rights of all of them. Only one process can run them at a time, see [`Election`].
///
/// # Errors
/// Returns an error if a key or address range of the configuration is invalid. Errors of the API server are retried
/// without limit. A panic skips its object, which is retried with backoff.
pub async fn run(client: Client, config: Config, shutdown: CancellationToken) -> Result<(), Error> {
    run_with(client, config, Features::default(), shutdown).await
}

/// Like [`run`], for another version of Kubernetes or other feature gates. A gate that is also a field of [`Config`]
/// must be on in both.
///
/// # Errors
/// See [`run`].
pub async fn run_with(
    client: Client,
    config: Config,
    features: Features,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    let controllers = Controllers::new(&|_| client.clone(), config, features)?;
    supervise(controllers, shutdown).await
}

/// Like [`run`], with the rights that Kubernetes' default roles give to kube-controller-manager and its controllers.
///
/// # Errors
/// See [`run`].
pub async fn run_as(credentials: Credentials, config: Config, shutdown: CancellationToken) -> Result<(), Error> {
    run_as_with(credentials, config, Features::default(), shutdown).await
}

/// Like [`run_as`], with the features of [`run_with`].
///
/// # Errors
/// See [`run`].
pub async fn run_as_with(
    credentials: Credentials,
    config: Config,
    features: Features,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    let recent = Arc::new(RecentObjects::default());
    let controllers = Controllers::new(&|account| credentials.client(account, &recent), config, features)?;
    supervise(controllers, shutdown).await
}

/// Like [`run_with`], in the process of the API server. Each controller acts as its own service account, through a
/// transport from `connect`. `manager` watches all resources, and reads what the roles of these accounts do not cover.
///
/// # Errors
/// See [`run`].
pub async fn run_in_process(
    manager: Client,
    connect: Connector,
    config: Config,
    features: Features,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    supervise(Controllers::in_process(&manager, connect, config, features)?, shutdown).await
}

/// Boxed, so that only this crate compiles it.
#[inline(never)]
fn supervise(controllers: Controllers, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(start_and_join(controllers, shutdown))
}

async fn start_and_join(controllers: Controllers, shutdown: CancellationToken) -> Result<(), Error> {
    let Controllers { context, waiting, collector, collector_workers } = controllers;
    let mut tasks = JoinSet::new();
    context.start(&mut tasks, &shutdown);
    let mut running: JoinSet<_> = waiting.into_iter().map(|waiting| waiting.run(shutdown.clone())).collect();
    if let Some(collector) = collector {
        let graph_ready = CancellationToken::new();
        let watching = collector.clone();
        let ready = graph_ready.clone();
        spawn_supervised(GarbageCollector::NAME, &mut tasks, &shutdown, move || {
            watching.clone().watch_rest(ready.clone())
        });
        // Collection starts when the graph contains all owners that can be listed.
        let complete = async { tokio::join!(context.wait_synced(SYNC_TIMEOUT), graph_ready.cancelled()) };
        if shutdown.run_until_cancelled(complete).await.is_some() {
            start(collector, collector_workers, &mut tasks, &shutdown);
        }
    }
    running.spawn(join(tasks));
    while let Some(ended) = running.join_next().await {
        if let Err(error) = ended.unwrap_or_else(|error| Err(error.into())) {
            shutdown.cancel();
            return Err(error);
        }
    }
    Ok(())
}
