//! Two API servers of one cluster that serve different resources.

use std::net::SocketAddr;

use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::*;
use crate::pki::Authority;
use crate::{GatewayOptions, RequestHeaderConfig, RuntimeConfig};

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

struct Servers {
    store: ModelStore,
    authority: Authority,
    proxies: Authority,
}

impl Servers {
    fn new() -> Servers {
        let [authority, proxies] = [(); 2].map(|()| Authority::ephemeral().unwrap());
        Servers { store: ModelStore::new(), authority, proxies }
    }

    /// Serves everything but `disabled` with a certificate of `issuer`, until the guard is dropped.
    async fn start(&self, disabled: &str, issuer: &Authority) -> (Cluster, DropGuard) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let advertise: SocketAddr = listener.local_addr().unwrap();
        let mut config = Config {
            advertise,
            runtime_config: RuntimeConfig::parse(&[(disabled.into(), "false".into())].into()).unwrap(),
            proxy_client: Some(self.proxies.client("proxy", "proxy", &[]).unwrap()),
            keep_interval: Duration::from_millis(200),
            ..Config::without_controllers()
        };
        config.authentication.request_header = Some(RequestHeaderConfig {
            client_ca: self.proxies.certificate().into(),
            allowed_names: Vec::new(),
            username_headers: vec!["X-Remote-User".into()],
            uid_headers: Vec::new(),
            group_headers: vec!["X-Remote-Group".into()],
            extra_header_prefixes: Vec::new(),
        });
        let options = GatewayOptions { peer_ca: Some(self.authority.certificate().into()), ..Default::default() };
        let gateway = Gateway::start_with_options(Arc::new(self.store.clone()), config, options).await.unwrap();
        let tls = self.authority.server_tls(&issuer.server(&[], "10.96.0.1".parse().unwrap()).unwrap()).unwrap();
        let shutdown = CancellationToken::new();
        tokio::spawn(gateway.clone().serve(listener, tls, shutdown.clone()));
        (Cluster { store: self.store.clone(), gateway }, shutdown.drop_guard())
    }
}

async fn groups(cluster: &Cluster, accept: &str) -> Vec<String> {
    let document = cluster.get_as("/apis", accept).await.ok();
    document["items"].as_array().unwrap().iter().map(|group| group["metadata"]["name"].to_string()).collect()
}

#[tokio::test]
async fn a_resource_that_only_a_peer_serves_is_proxied_as_its_user_and_discovered() {
    let servers = Servers::new();
    let (_able, _serving) = servers.start("apps/v1", &servers.authority).await;
    let (cluster, _serving) = servers.start("batch/v1", &servers.authority).await;
    assert_eq!(cluster.get(JOBS).await.ok()["kind"], "JobList");
    let reader =
        user_with(&cluster, "reader", json!({"apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["list"]}));
    let reader = reader.await;
    poll::until(async || cluster.call_as(&reader, Method::GET, JOBS, "").await.code == 200).await;
    assert_eq!(cluster.call_as(&reader, Method::DELETE, JOBS, "").await.code, 403);

    // Nothing goes round in circles, and no path that the peer could read in another way is passed on.
    assert_eq!(cluster.with_headers(&admin(), JOBS, &[("x-kubernetes-peer-proxied", "true")]).await.code, 404);
    assert_eq!(cluster.get(&format!("{JOBS}/a/../../cronjobs")).await.code, 404);

    let whole = Cluster::new().await;
    assert_eq!(groups(&cluster, DISCOVERY).await, groups(&whole, DISCOVERY).await);
    assert!(!groups(&cluster, &format!("{DISCOVERY};profile=nopeer")).await.contains(&"\"batch\"".into()));
}

#[tokio::test]
async fn the_resources_of_a_peer_that_has_left_are_unavailable_before_they_are_unknown() {
    let servers = Servers::new();
    let (_able, serving) = servers.start("apps/v1", &servers.authority).await;
    let (cluster, _serving) = servers.start("batch/v1", &servers.authority).await;
    cluster.get(JOBS).await.ok();
    drop(serving);
    poll::until(async || cluster.get(JOBS).await.body["reason"] == "ServiceUnavailable").await;
    poll::until(async || cluster.get(JOBS).await.code == 404).await;
}

#[tokio::test]
async fn a_server_with_a_certificate_of_another_ca_gets_no_requests() {
    let servers = Servers::new();
    let (_stranger, _serving) = servers.start("apps/v1", &Authority::ephemeral().unwrap()).await;
    let (cluster, _serving) = servers.start("batch/v1", &servers.authority).await;
    assert_eq!(cluster.get(JOBS).await.code, 404);
}
