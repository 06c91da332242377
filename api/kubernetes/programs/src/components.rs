//! The settings with which API server, controllers and simulated nodes form one cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::FutureExt;
use kelson_common::tasks::Tasks;
use kelson_controllers::{AccountUser, Connector, Election, Error, PrivateKeyPem};
use kelson_kube::{AuthenticationConfig, FeatureGates, Gateway, RequestHeaderConfig, User};
use kelson_nodesim::{KubeletConfig, Simulator};
use kelson_scheduler::Settings;
use kelson_wire::kube::Client;
use tokio_util::sync::CancellationToken;

use crate::certificates::Certificates;
use crate::features;

/// Connections to the simulated kubelets at a time.
pub(crate) const KUBELET_CONNECTIONS: usize = 256;

/// Network of the pods on nodes with real containers.
const REAL_PODS: &str = "10.112.0.0/12";
/// Most lease renewals of simulated nodes per second. More nodes renew their leases less often than every 10 s.
const RENEWALS: u32 = 5_000;

/// The controllers that write in the life of a scheduled Job, and the workers of each. Many CronJobs are due at once,
/// and writes at the same time share a sync of the store.
const JOB_CONTROLLERS: [&str; 3] = ["cronjob-controller", "job-controller", "garbage-collector-controller"];
const JOB_WORKERS: usize = 100;

/// Issuer of the tokens of service accounts, the same as in clusters of kubeadm.
pub(crate) const TOKEN_ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

/// The API server's settings in a cluster with these certificates. Clients reach it at `advertise`.
pub fn gateway_config(certificates: &Certificates, advertise: SocketAddr) -> Result<kelson_kube::Config> {
    Ok(kelson_kube::Config {
        advertise,
        kubelet_client: Some(certificates.kubelet_client()?),
        authentication: AuthenticationConfig {
            bootstrap_tokens: true,
            service_account_issuers: vec![TOKEN_ISSUER.into()],
            signing_key: Some(certificates.service_account_key()?),
            request_header: Some(RequestHeaderConfig::new(&certificates.proxy_ca()?)),
            ..AuthenticationConfig::default()
        },
        component_roles: true,
        // The addresses of simulated pods exist only behind their kubelets.
        pods_through_kubelets: true,
        resource_metrics: true,
        proxy_client: Some(certificates.proxy_client()?),
        client_ca: certificates.ca_pem().into(),
        enabled_admission_plugins: vec!["NodeRestriction".into()],
        ..kelson_kube::Config::default()
    })
}

/// The controllers' settings in a cluster of simulated nodes.
pub fn controllers_config(certificates: &Certificates) -> Result<kelson_controllers::Config> {
    // Kubelets watch their Secrets and ConfigMaps, so the annotation for caches is not worth a write per node.
    let mut controllers = kelson_controllers::Config::default().controllers;
    controllers.push("-ttl-controller".into());
    Ok(kelson_controllers::Config {
        controllers,
        workers: JOB_CONTROLLERS.iter().map(|name| (name.to_string(), JOB_WORKERS)).collect(),
        root_ca_pem: certificates.ca_pem().into(),
        cluster_signing: Some(certificates.signing_authority()?),
        service_account_key: Some(PrivateKeyPem(certificates.service_account_key()?)),
        approve_kubelet_serving: true,
        simulated_storage: true,
        // For nodes with real containers. Simulated ones choose their own ranges, from other networks.
        allocate_node_cidrs: true,
        cluster_cidrs: vec![REAL_PODS.into()],
        ..kelson_controllers::Config::default()
    })
}

/// Lets the controllers call an API server in this process as their service accounts, with further groups.
pub fn controller_accounts(gateway: &Gateway, groups: &'static [&'static str]) -> Connector {
    let gateway = gateway.clone();
    Arc::new(move |account: AccountUser| {
        let mut user = User { name: account.name, uid: account.uid, groups: account.groups, ..User::default() };
        user.groups.extend(groups.iter().map(|group| (*group).to_owned()));
        gateway.transport(user)
    })
}

/// The simulator's settings, with a kubelet server that the cluster's API server trusts.
pub fn nodesim_config(nodes: u32, listen: SocketAddr, certificates: &Certificates) -> Result<kelson_nodesim::Config> {
    let (cert_pem, key_pem) = certificates.kubelet_server(listen.ip())?;
    Ok(kelson_nodesim::Config {
        nodes: nodes as usize,
        kubelet: Some(KubeletConfig {
            listen,
            cert_pem,
            key_pem,
            client_ca_pem: certificates.ca_pem().into(),
            max_connections: KUBELET_CONNECTIONS,
        }),
        ..kelson_nodesim::Config::default()
    })
}

/// Runs a simulator as one of `tasks`.
pub fn start_simulator(tasks: &mut Tasks, name: &'static str, simulator: Simulator) {
    tasks.start(name, simulator.run(tasks.token()).map(anyhow::Ok));
}

/// Runs the controllers as one of `tasks` while this process leads, with the gates that the API server has then.
pub fn start_elected_controllers(tasks: &mut Tasks, client: Client, settings: kelson_controllers::Config) {
    let token = tasks.token();
    let election = Election::new(client.clone(), "kube-controller-manager", &identity());
    tasks.start("controllers", async move {
        let run = |token: CancellationToken| async move {
            let Some(gates) = token.run_until_cancelled(features::wait_for_gates(&client)).await else {
                return Ok(());
            };
            kelson_controllers::run_with(client, settings, features::controller_features(gates), token).await
        };
        election.lead(token, run).await
    });
}

/// Runs a scheduler. Its metrics are not served.
pub async fn run_scheduler(client: Client, settings: Settings, stop: CancellationToken) -> Result<(), Error> {
    let metrics = settings.new_metrics();
    kelson_scheduler::run_configured(client, settings, metrics, stop).await;
    Ok(())
}

/// Publishes the scheduler's settings in a cluster that has the gates `usual` without flags.
pub fn publish_scheduler(tasks: &mut Tasks, gateway: &Gateway, settings: &Settings, usual: FeatureGates) {
    // The scheduler's role has no rights on ConfigMaps.
    let user = User::new("kelson:scheduler-settings", &["system:masters", "system:authenticated"]);
    let client = Client::new(gateway.transport(user), "kelson");
    let published = settings.publish(client, features::scheduler_features(usual));
    let task = tasks.token().run_until_cancelled_owned(published.then(|()| std::future::pending::<()>()));
    tasks.start("scheduler settings", task.map(|_| anyhow::Ok(())));
}

/// Interval at which so many simulated nodes renew their leases. The controllers must know of a longer one.
pub fn lease_interval(nodes: u32) -> Duration {
    let usual = Duration::from_millis(kelson_nodesim::Timings::default().lease);
    usual.max(Duration::from_secs(1) * nodes / RENEWALS)
}

/// A new identity for a leader election: host name, random number and process id. Two pods in the network of one node
/// have the same host name and process id, and would both lead without the number.
pub fn identity() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{}_{:016x}_{}", host.trim(), rand::random::<u64>(), std::process::id())
}

#[cfg(test)]
mod tests {
    #[test]
    fn candidates_with_the_same_host_name_and_process_id_differ() {
        assert_ne!(super::identity(), super::identity());
    }
}
