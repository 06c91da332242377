//! Where `proxy` leads. All addresses are those of this test's own sockets.

use super::super::outbound::Webhook;
use super::*;
use crate::KubeletClient;
use crate::pki::Authority;

const SERVICES: &str = "/api/v1/namespaces/default/services";

#[tokio::test]
async fn a_service_leads_only_to_pods_of_its_namespace() {
    let cluster = Cluster::new().await;
    let (_reserved, closed) = closed_port();
    cluster.post(SERVICES, json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}})).await.ok();
    // Validation refuses loopback addresses.
    for (namespace, name, ip) in
        [("default", "web", "127.0.0.1"), ("other", "web", "127.0.0.1"), ("default", "new", "")]
    {
        let pod = json!({"metadata": {"name": name, "namespace": namespace}, "status": {"podIPs": [{"ip": ip}]}});
        plant(&cluster.store, &format!("/registry/pods/{namespace}/{name}"), pod.to_string()).await;
    }
    let through = async |target: Value| {
        let slice = json!({
            "metadata": {"name": "s", "labels": {"kubernetes.io/service-name": "s"}}, "addressType": "IPv4",
            "ports": [{"port": closed.port()}], "endpoints": [{"addresses": ["127.0.0.1"], "targetRef": target}],
        });
        plant(&cluster.store, "/registry/endpointslices/default/s", slice.to_string()).await;
        // The caches are current after a list.
        for path in [PODS, SERVICES, "/apis/discovery.k8s.io/v1/endpointslices"] {
            cluster.get(path).await.ok();
        }
        cluster.get(&format!("{SERVICES}/s/proxy/")).await
    };
    let pod = |namespace: &str, name: &str| json!({"kind": "Pod", "namespace": namespace, "name": name});
    for target in [pod("other", "web"), pod("default", "absent"), pod("default", "new"), Value::Null] {
        through(target).await.fails(503, "no endpoints available for service \"s\"");
    }
    // This endpoint is chosen, and then refused for its address.
    through(pod("default", "web")).await.fails(400, "address not allowed");
    let spec = json!({"type": "ExternalName", "externalName": "127.0.0.1", "ports": [{"port": closed.port()}]});
    plant(&cluster.store, "/registry/services/specs/default/s", json!({"metadata": {}, "spec": spec}).to_string())
        .await;
    assert_eq!(through(Value::Null).await.code, 503);
}

/// A cluster whose node `n1` names a server of the test as its kubelet, and trusts `authority` for kubelets.
async fn with_node(kubelet: SocketAddr, authority: &str, pods_through_kubelets: bool) -> Cluster {
    let identity = Authority::ephemeral().unwrap().admin().unwrap();
    let kubelet_client = Some(KubeletClient { identity, authority: authority.into() });
    let cluster =
        Cluster::with(Config { kubelet_client, pods_through_kubelets, ..Config::without_controllers() }).await;
    let status = json!({
        "addresses": [{"type": "InternalIP", "address": kubelet.ip().to_string()}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet.port()}},
    });
    cluster.post("/api/v1/nodes", json!({"metadata": {"name": "n1"}, "status": status})).await.ok();
    cluster
}

#[tokio::test]
async fn a_node_does_not_lead_to_this_machine() {
    let server = Webhook::start(&["127.0.0.1"]).await;
    let cluster = with_node(server.address, "", false).await;
    cluster.get("/api/v1/nodes/n1/proxy/pods").await.fails(400, "address not allowed");
}

#[tokio::test]
async fn a_node_does_not_lead_to_an_api_server_of_its_cluster() {
    let authority = Authority::ephemeral().unwrap();
    let tls = authority.server_tls(&authority.server(&[], "10.96.0.1".parse().unwrap()).unwrap()).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let cluster = with_node(listener.local_addr().unwrap(), authority.certificate(), true).await;
    tokio::spawn(cluster.gateway.clone().serve(listener, tls, Default::default()));
    let message = "error trying to reach service: the server at the address of the node has no certificate of a node";
    cluster.get("/api/v1/nodes/n1/proxy/version").await.fails(503, message);
}

#[tokio::test]
async fn the_server_behind_a_proxy_gets_the_parsed_path() {
    let kubelet = Webhook::start(&["127.0.0.1"]).await;
    let cluster = with_node(kubelet.address, &kubelet.identity.certificate, true).await;
    for (path, sent) in [
        ("/api/v1/nodes/n1/proxy/a%20b/?c=d", "/a%20b/?c=d"),
        ("/api/v1/nodes/n1/proxy/a/%2e%2e//../%62", "/b"),
        ("//api/v1/nodes/n1/proxy/a", "/a"),
        ("/api/v1/nodes/n1:10250/proxy/stats/summary", "/stats/summary"),
    ] {
        assert_eq!(cluster.get(path).await.text, format!("HTTP/1.1 {sent} "), "{path}");
    }
}

#[tokio::test]
async fn a_refused_upgrade_leaves_no_tunnel_to_the_server_behind_a_proxy() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let refuse = |_| async {
        let refusal = http::Response::builder().status(StatusCode::BAD_REQUEST);
        Ok(refusal.body(kelson_wire::kube::full("no upgrade")).unwrap())
    };
    let kubelet = Webhook::with_handler(&["127.0.0.1"], refuse).await;
    let cluster = with_node(kubelet.address, &kubelet.identity.certificate, true).await;
    let (mut near, far) = tokio::io::duplex(1 << 16);
    let gateway = cluster.gateway.clone();
    let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
        let gateway = gateway.clone();
        let request = request.map(|_| Bytes::new());
        async move { Ok::<_, std::convert::Infallible>(gateway.handle(&admin(), request).await) }
    });
    let server = hyper::server::conn::http1::Builder::new();
    tokio::spawn(server.serve_connection(hyper_util::rt::TokioIo::new(far), service).with_upgrades());

    let requests = "GET /api/v1/nodes/n1/proxy/a HTTP/1.1\r\nHost: a\r\n\
                    Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n\
                    GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    near.write_all(requests.as_bytes()).await.unwrap();
    let mut responses = String::new();
    tokio::time::timeout(DEADLINE, near.read_to_string(&mut responses)).await.unwrap().unwrap();
    assert_eq!(responses.matches("no upgrade").count(), 1, "{responses}");
    assert!(responses.contains("gitVersion"), "the API server answers the second request: {responses}");
}
