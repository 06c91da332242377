//! Controllers, scheduler and add-ons on the leader.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Method, Request, Response};
use kelson_common::tasks::Tasks;
use kelson_controllers::{AccountUser, Config, Connector, PrivateKeyPem, SigningAuthority};
use kelson_kube::User;
use kelson_raft::Node;
use kelson_wire::kube::client_metrics::ClientMetrics;
use kelson_wire::kube::{Body, BoxError, Client, Gvr, Transport, timestamp};
use serde_json::json;

use crate::context::{AUTHENTICATED, ServerContext};
use crate::keys::{Authority, ClusterKeys};
use crate::kubernetes_version::ComponentFeatures;
use crate::options::ServerOptions;
use crate::stored_objects::{self, KUBE_SYSTEM, StoredObjects};

const CONTROLLERS: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";
/// Duration of the Leases that show which server leads. They are renewed after half of it.
const LEASE_DURATION: Duration = Duration::from_secs(120);
/// Pause after a failed write of a Lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Refuses writes from the moment at which the server no longer leads, or no longer hears most of the others.
struct LeaderOnly {
    transport: Arc<dyn Transport>,
    node: Node,
    metrics: Option<Arc<ClientMetrics>>,
}

#[async_trait::async_trait]
impl Transport for LeaderOnly {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        if request.method() != Method::GET && !(self.node.is_leader() && self.node.has_leader()) {
            return Err("this server no longer leads".into());
        }
        let pending = self.metrics.as_ref().map(|metrics| metrics.begin(request.method()));
        let response = self.transport.call(request).await;
        if let Some(pending) = pending {
            pending.end(response.as_ref().ok().map(Response::status));
        }
        response
    }
}

/// Starts the components as some of `tasks`.
pub fn start(context: &Arc<ServerContext>, keys: &ClusterKeys, tasks: &mut Tasks) {
    let client = |component: &str| {
        Client::new(transport_of(context, component), &format!("system:{component}")).with_field_manager(component)
    };
    let config = controllers_config(&context.options, keys);
    let features = context.features.controllers;
    if context.features.has_controller_accounts {
        let accounts = controller_accounts(context);
        let running =
            kelson_controllers::run_in_process(client(CONTROLLERS), accounts, config, features, tasks.token());
        tasks.start("controllers", running);
    } else {
        tasks.start("controllers", kelson_controllers::run_with(client(CONTROLLERS), config, features, tasks.token()));
    }
    let usual = kelson_kube::FeatureGates::new(context.features.api_server.emulated_minor(), &[].into());
    let published =
        context.scheduler.publish(context.admin(), ComponentFeatures::new(usual.unwrap_or_default()).scheduler);
    let published = tasks.token().run_until_cancelled_owned(published.then(|()| std::future::pending::<()>()));
    tasks.start("scheduler settings", published.map(|_| anyhow::Ok(())));
    let metrics = context.scheduler_metrics.clone();
    let scheduling =
        kelson_scheduler::run_configured(client(SCHEDULER), context.scheduler.clone(), metrics, tasks.token());
    tasks.start("scheduler", scheduling.map(anyhow::Ok));
    let transport = Arc::new(LeaderOnly { transport: context.transport(), node: context.node.clone(), metrics: None });
    let domain = keys.settings.domain().to_owned();
    let addons = kelson_addons::run_with(transport, context.info(), domain, context.health.reporter(), tasks.token());
    tasks.start("add-ons", addons);
    let leases = keep_leases(context.objects.clone(), context.options.name.clone());
    tasks.start("leases", tasks.token().run_until_cancelled_owned(leases).map(|_| anyhow::Ok(())));
}

/// Calls in this process as the user of a component.
fn transport_of(context: &ServerContext, component: &str) -> Arc<dyn Transport> {
    let transport = context.gateway.transport(User::new(&format!("system:{component}"), &[AUTHENTICATED]));
    let metrics = &context.metrics;
    let metrics = if component == SCHEDULER { &metrics.scheduler_client } else { &metrics.controllers_client };
    Arc::new(LeaderOnly { transport, node: context.node.clone(), metrics: Some(metrics.clone()) })
}

/// Calls in this process as the service accounts of the controllers.
fn controller_accounts(context: &ServerContext) -> Connector {
    let connect = kelson_programs::components::controller_accounts(&context.gateway, &[]);
    let node = context.node.clone();
    let metrics = context.metrics.controllers_client.clone();
    Arc::new(move |user: AccountUser| -> Arc<dyn Transport> {
        Arc::new(LeaderOnly { transport: connect(user), node: node.clone(), metrics: Some(metrics.clone()) })
    })
}

/// The administrator's settings with the cluster's keys and ranges.
pub fn controllers_config(options: &ServerOptions, keys: &ClusterKeys) -> Config {
    let signing = |authority: &Authority| SigningAuthority {
        certificate_pem: authority.certificate.clone(),
        key_pem: authority.key.clone(),
    };
    Config {
        root_ca_pem: keys.server_bundle(),
        cluster_signing: Some(signing(&keys.signers.cluster)),
        signers: [("kubernetes.io/kubelet-serving".into(), signing(&keys.signers.kubelet))].into(),
        cluster_signing_duration: options.certificate_lifetime,
        approve_kubelet_serving: true,
        service_account_key: Some(PrivateKeyPem(keys.service_account_key.clone())),
        allocate_node_cidrs: true,
        cluster_cidrs: keys.settings.cluster_cidr.split(',').map(String::from).collect(),
        service_cidr: Some(keys.settings.service_cidr.clone()),
        ..options.controllers.clone()
    }
}

/// Holds the Leases of both components, for tools that read them, and so that no separate process takes them.
async fn keep_leases(objects: StoredObjects, holder: String) {
    loop {
        let written = tokio::try_join!(renew(&objects, CONTROLLERS, &holder), renew(&objects, SCHEDULER, &holder));
        if let Err(error) = &written {
            tracing::debug!(%error, "the Leases of the components are written again");
        }
        tokio::time::sleep(if written.is_ok() { LEASE_DURATION / 2 } else { RETRY_INTERVAL }).await;
    }
}

async fn renew(objects: &StoredObjects, name: &str, holder: &str) -> anyhow::Result<()> {
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name},
        "spec": {
            "holderIdentity": holder,
            "leaseDurationSeconds": LEASE_DURATION.as_secs(),
            "renewTime": timestamp::format_micro(SystemTime::now()),
        },
    });
    if !objects.patch(stored_objects::key(&Gvr::LEASES, KUBE_SYSTEM, name), &lease).await? {
        objects.create(&Gvr::LEASES, name, &lease).await?;
    }
    Ok(())
}
