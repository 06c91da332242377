use std::net::SocketAddr;

use kelson_wire::kube::{Https, Kubeconfig, Transport};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::KubeletClient;
use crate::auth::ClientCertificate;
use crate::pki::{Authority, Identity, kubeconfig};

/// A gateway behind TLS.
struct Server {
    authority: Authority,
    address: SocketAddr,
    shutdown: CancellationToken,
    served: tokio::task::JoinHandle<Result<(), crate::Error>>,
}

impl Server {
    async fn new(cluster: &Cluster, authority: Authority) -> Server {
        let identity = authority.server(&[], "10.96.0.1".parse().unwrap()).unwrap();
        let tls = authority.server_tls(&identity).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shutdown = CancellationToken::new();
        let served = tokio::spawn(cluster.gateway.clone().serve(listener, tls, shutdown.clone()));
        Server { authority, address, shutdown, served }
    }

    fn client(&self, identity: Option<&Identity>) -> Https {
        let (certificate, key) = identity.map_or((Vec::new(), Vec::new()), |identity| {
            (identity.certificate.clone().into_bytes(), identity.key.clone().into_bytes())
        });
        Https::new(&Kubeconfig {
            server: format!("https://{}", self.address),
            certificate_authority: self.authority.certificate().as_bytes().to_vec(),
            client_certificate: certificate,
            client_key: key,
            ..Kubeconfig::default()
        })
        .unwrap()
    }
}

async fn get(client: &Https, path: &str) -> (u16, Value) {
    let request = Request::get(path).body(Bytes::new()).unwrap();
    let response = tokio::time::timeout(DEADLINE, client.call(request)).await.unwrap().unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
}

#[tokio::test]
async fn only_certificates_of_the_cluster_are_believed() {
    let cluster = Cluster::new().await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let unauthorized = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": "Unauthorized", "reason": "Unauthorized", "code": 401});
    let stranger = Authority::ephemeral().unwrap().admin().unwrap();
    assert_eq!(get(&server.client(Some(&stranger)), "/api/v1/pods").await, (401, unauthorized));
    let anonymous = server.client(None);
    assert_eq!((get(&anonymous, "/api/v1/pods").await.0, get(&anonymous, "/version").await.0), (403, 200));
    let admin = server.client(Some(&server.authority.admin().unwrap()));
    assert_eq!(get(&admin, "/api/v1/pods").await.0, 200);
    // A serving certificate is not a client's.
    let serving = server.authority.server(&[], "10.96.0.1".parse().unwrap()).unwrap();
    assert_eq!(get(&server.client(Some(&serving)), "/api/v1/pods").await.0, 401);
}

#[tokio::test]
async fn an_open_connection_follows_the_validity_of_its_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::new().await;
    let server = Server::new(&cluster, Authority::open(directory.path()).unwrap()).await;
    let key = KeyPair::from_pem(&std::fs::read_to_string(directory.path().join("ca.key")).unwrap()).unwrap();
    let issuer = Issuer::from_ca_cert_pem(server.authority.certificate(), key).unwrap();
    let client = |seconds: std::ops::Range<i64>| {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate().unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "system:masters");
        let after =
            |seconds| std::time::SystemTime::from(chrono::Utc::now() + chrono::TimeDelta::seconds(seconds)).into();
        (params.not_before, params.not_after) = (after(seconds.start), after(seconds.end));
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        server.client(Some(&Identity { certificate, key: key.serialize_pem() }))
    };
    // Both connections must begin before the change, which takes another attempt on a slow machine.
    for seconds in [2, 5, 15] {
        let expiring = client(-60..seconds);
        let early = client(seconds..600);
        let codes = async || (get(&expiring, MAPS).await.0, get(&early, MAPS).await.0);
        if codes().await == (200, 401) {
            return poll::until(async || codes().await == (401, 200)).await;
        }
    }
    panic!("the valid certificate is refused, or the early one is accepted");
}

#[tokio::test]
async fn requests_are_served_during_the_shutdown_delay() {
    let config = Config { shutdown_delay: Duration::from_secs(3600), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await.started().await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let client = || server.client(Some(&server.authority.admin().unwrap()));
    assert_eq!(get(&client(), "/readyz").await.0, 200);
    server.shutdown.cancel();
    poll::until(async || get(&client(), "/readyz").await.0 == 500).await;
    assert_eq!((get(&client(), "/livez").await.0, get(&client(), MAPS).await.0), (200, 200));
}

#[tokio::test]
async fn the_kubeconfig_leads_to_the_server() {
    let cluster = Cluster::new().await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("config");
    let url = format!("https://{}", server.address);
    std::fs::write(&file, kubeconfig(&url, server.authority.certificate(), &server.authority.admin().unwrap()))
        .unwrap();
    let client = Https::new(&Kubeconfig::load(&file).unwrap()).unwrap();
    assert_eq!(get(&client, "/api/v1/namespaces/default").await.1["metadata"]["name"], "default");
}

#[tokio::test]
async fn a_large_body_is_cut_off() {
    let cluster = Cluster::with(Config { max_body: 100_000, ..Config::without_controllers() }).await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let client = server.client(Some(&server.authority.admin().unwrap()));
    let request = Request::post(MAPS).body(Bytes::from(vec![b'x'; 200_000])).unwrap();
    let response = client.call(request).await.unwrap();
    assert_eq!(response.status(), 413);
}

#[tokio::test]
async fn shutdown_ends_watches_and_then_the_server() {
    let cluster = Cluster::new().await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let client = server.client(Some(&server.authority.admin().unwrap()));
    let request = Request::get("/api/v1/namespaces?watch=true").body(Bytes::new()).unwrap();
    let watch = client.call(request).await.unwrap().into_body();
    let mut events = Events { body: watch, buffer: BytesMut::new() };
    assert_eq!(events.brief().await.0, "ADDED");
    server.shutdown.cancel();
    while events.next().await.is_some() {}
    tokio::time::timeout(DEADLINE, server.served).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn a_read_whose_connection_closes_is_repeated_and_a_write_is_not() {
    let authority = Authority::ephemeral().unwrap();
    let identity = authority.server(&[], "10.96.0.1".parse().unwrap()).unwrap();
    let mut tls = (*authority.server_tls(&identity).unwrap().config).clone();
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        // Every other connection closes after its request.
        for responds in [false, true].into_iter().cycle() {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            if responds {
                let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}";
                stream.write_all(response).await.unwrap();
            }
            stream.shutdown().await.unwrap();
        }
    });
    let certificate_authority = authority.certificate().as_bytes().to_vec();
    let client = Https::new(&Kubeconfig { server, certificate_authority, ..Kubeconfig::default() }).unwrap();
    assert_eq!(get(&client, "/version").await, (200, json!({})));
    let write = Request::post("/api/v1/namespaces").body(Bytes::new()).unwrap();
    client.call(write).await.map(drop).unwrap_err();
}

/// A kubelet that responds to one request with the request line and the name of the client.
async fn kubelet(authority: &Authority, identity: Identity) -> SocketAddr {
    let tls = authority.server_tls(&identity).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let acceptor = tokio_rustls::TlsAcceptor::from(tls.config.clone());
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let client = tls.client(stream.get_ref().1.peer_certificates().unwrap_or_default());
            let user = if let ClientCertificate::User(user) = client { user.name.clone() } else { String::new() };
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            let head = String::from_utf8(head).unwrap();
            let line = head.lines().next().unwrap();
            let (status, body) = if line.contains("previous") {
                ("400 Bad Request", "previous terminated container \"c\" in pod \"p\" not found".to_string())
            } else {
                ("200 OK", format!("{user} {line}"))
            };
            let answer =
                format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    address
}

async fn pod_on_a_node(cluster: &Cluster, kubelet: SocketAddr) {
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
        "status": {
            "addresses": [{"type": "InternalIP", "address": kubelet.ip().to_string()}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet.port()}},
        },
    });
    cluster.post("/api/v1/nodes", node).await.ok();
    let mut pod = pod("p");
    pod["spec"]["nodeName"] = json!("n1");
    cluster.post(PODS, pod).await.ok();
}

#[tokio::test]
async fn logs_come_from_the_kubelet() {
    let authority = Authority::ephemeral().unwrap();
    let identity = authority.client("kubelet-client", "kube-apiserver-kubelet-client", &["system:masters"]).unwrap();
    let client = KubeletClient { identity, authority: authority.certificate().to_string() };
    let cluster = Cluster::with(Config { kubelet_client: Some(client), ..Config::without_controllers() }).await;
    // The certificate names the address, or only the node.
    let address = kubelet(&authority, authority.kubelet("k", "many", &["127.0.0.1"]).unwrap()).await;
    pod_on_a_node(&cluster, address).await;
    let log = cluster.get(&format!("{PODS}/p/log?tailLines=5&follow=true&timestamps=false")).await;
    assert_eq!(
        log.text,
        "kube-apiserver-kubelet-client GET /containerLogs/default/p/c?follow=true&tailLines=5 HTTP/1.1"
    );
    assert_eq!(log.headers["content-type"], "text/plain");
    let message = "previous terminated container \"c\" in pod \"p\" not found";
    cluster.get(&format!("{PODS}/p/log?previous=true")).await.fails(400, message);
    cluster.get(&format!("{PODS}/p/log?container=x")).await.fails(400, "container x is not valid for pod p");
    assert_eq!(cluster.get(&format!("{PODS}/p/log?tailLines=-1")).await.code, 422);
    cluster.get(&format!("{PODS}/q/log")).await.fails(404, "pods \"q\" not found");
}

#[tokio::test]
async fn a_request_for_logs_waits_for_a_kubelet_that_starts_at_another_port() {
    let authority = Authority::ephemeral().unwrap();
    let identity = authority.client("kubelet-client", "kube-apiserver-kubelet-client", &["system:masters"]).unwrap();
    let kubelet_client = Some(KubeletClient { identity, authority: authority.certificate().to_string() });
    let started = CancellationToken::new();
    let config = Config { kubelet_client, kubelets_started: Some(started.clone()), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await;
    let (_reserved, earlier) = closed_port();
    pod_on_a_node(&cluster, earlier).await;
    let path = format!("{PODS}/p/log");
    let mut log = std::pin::pin!(cluster.get(&path));
    assert!(tokio::time::timeout(std::time::Duration::from_millis(100), &mut log).await.is_err());

    let address = kubelet(&authority, authority.kubelet("k", "many", &["127.0.0.1"]).unwrap()).await;
    let mut node = cluster.get("/api/v1/nodes/n1").await.ok();
    node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"] = address.port().into();
    cluster.put("/api/v1/nodes/n1/status", node).await.ok();
    started.cancel();
    assert!(log.await.text.starts_with(b"kube-apiserver-kubelet-client GET /containerLogs/default/p/c"));
}

#[tokio::test]
async fn a_kubelet_must_be_who_it_says() {
    let authority = Authority::ephemeral().unwrap();
    let identity = authority.client("kubelet-client", "kube-apiserver-kubelet-client", &["system:masters"]).unwrap();
    let client = KubeletClient { identity, authority: authority.certificate().to_string() };
    let stranger = Authority::ephemeral().unwrap();
    for (signer, node, fine) in [(&authority, "n1", true), (&authority, "n2", false), (&stranger, "n1", false)] {
        let cluster =
            Cluster::with(Config { kubelet_client: Some(client.clone()), ..Config::without_controllers() }).await;
        let address = kubelet(signer, signer.kubelet("k", node, &[]).unwrap()).await;
        pod_on_a_node(&cluster, address).await;
        let log = cluster.get(&format!("{PODS}/p/log")).await;
        assert_eq!(log.code == 200, fine, "{node} {}", log.body);
    }
}

#[tokio::test]
async fn a_watch_over_a_websocket_has_one_event_in_each_message() {
    use futures_util::StreamExt;
    use tokio_tungstenite::WebSocketStream;
    use tokio_tungstenite::tungstenite::protocol::Role;

    let cluster = Cluster::new().await;
    for name in ["a", "b"] {
        cluster.post(MAPS, config_map(name)).await.ok();
    }
    for accept in ["application/json", "application/vnd.kubernetes.protobuf"] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let gateway = cluster.gateway.clone();
        let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
            let gateway = gateway.clone();
            let request = request.map(|_| Bytes::new());
            async move { Ok::<_, std::convert::Infallible>(gateway.handle(&admin(), request).await) }
        });
        let connection =
            hyper::server::conn::http1::Builder::new().serve_connection(hyper_util::rt::TokioIo::new(far), service);
        tokio::spawn(connection.with_upgrades());
        let mut stream = near;
        let mut head = Vec::new();
        let handshake = format!(
            "GET /api/v1/watch/namespaces/default/configmaps HTTP/1.1\r\nHost: a\r\nAccept: {accept}\r\n\
             Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a\r\n\r\n"
        );
        stream.write_all(handshake.as_bytes()).await.unwrap();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        assert!(head.starts_with(b"HTTP/1.1 101"));
        let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
        for name in ["a", "b"] {
            let message = tokio::time::timeout(DEADLINE, socket.next()).await.unwrap().unwrap().unwrap();
            if message.is_text() {
                assert_eq!(kelson_tree::parse(&message.into_data()).unwrap()["object"]["metadata"]["name"], name);
            } else {
                assert!(accept.ends_with("protobuf") && message.into_data().starts_with(b"\n\x05ADDED"));
            }
        }
    }
}

#[tokio::test]
async fn a_request_with_refused_credentials_gets_an_audit_id() {
    let cluster = Cluster::new().await;
    let server = Server::new(&cluster, Authority::ephemeral().unwrap()).await;
    let request = Request::get(PODS).header("authorization", "Bearer wrong").body(Bytes::new()).unwrap();

    let response = tokio::time::timeout(DEADLINE, server.client(None).call(request)).await.unwrap().unwrap();
    assert_eq!(response.status(), 401);
    assert_eq!(response.headers()["audit-id"].len(), 36);
}
