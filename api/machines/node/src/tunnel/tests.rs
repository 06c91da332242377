use std::convert::Infallible;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kelson_wire::kube::{Body, BoxError, Client, Transport, full};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, UnixStream};
use tokio_util::sync::CancellationToken;

use super::{EgressPolicy, TunnelServer, agent, server};

fn node(name: &str, address: &str, range: &str, created: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "creationTimestamp": created},
        "spec": {"podCIDRs": [range]},
        "status": {"addresses": [{"type": "InternalIP", "address": address}]},
    })
}

#[test]
fn a_node_cannot_claim_the_addresses_of_an_older_one() {
    let nodes = [
        node("new", "192.0.2.1", "10.112.1.0/24", "2021"),
        node("old", "192.0.2.1", "10.112.0.0/24", "2020"),
        node("oldest", "10.112.1.7", "10.112.2.0/24", "2019"),
    ];
    let nodes = nodes.map(|node| Arc::new(serde_json::from_value(node).unwrap()));
    let owner = |address: &str| server::owner(&nodes, address.parse().unwrap());
    assert_eq!(owner("192.0.2.1").as_deref(), Some("old"));
    assert_eq!(owner("10.112.1.7").as_deref(), Some("new"));
    assert_eq!(owner("192.0.2.9"), None);
}

/// The head of the proxy's response, and the connection.
async fn connect(socket: &Path, target: &str) -> std::io::Result<(String, BufReader<UnixStream>)> {
    let mut stream = BufReader::new(UnixStream::connect(socket).await?);
    stream.write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}
    Ok((head, stream))
}

async fn until_refused_with(socket: &Path, target: &str, reason: &str) {
    let mut interval = tokio::time::interval(Duration::from_millis(10));
    let refused = async {
        while !connect(socket, target).await.is_ok_and(|(head, _)| head.contains(reason)) {
            interval.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), refused).await.expect(reason);
}

#[tokio::test]
async fn connections_to_a_node_take_its_tunnel_while_it_is_open() {
    let listed = json!({"metadata": {"resourceVersion": "1"}, "items": [node("a", "127.0.0.1", "10.112.0.0/24", "")]});
    let server = TunnelServer::new(Client::new(Arc::new(OneList(listed)), "test"));
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("egress.sock");
    tokio::spawn(server.clone().serve(socket.clone(), CancellationToken::new()));
    // The port stays reserved, and refuses connections.
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = reserved.local_addr().unwrap().to_string();
    until_refused_with(&socket, &closed, "the node a has no tunnel").await;

    let (near, far) = tokio::io::duplex(1 << 16);
    let source: IpAddr = "203.0.113.7".parse().unwrap();
    let service =
        service_fn(move |request| std::future::ready(Ok::<_, Infallible>(server.accept("a", request, Some(source)))));
    tokio::spawn(
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), service).with_upgrades(),
    );
    let (tunnel, seen) = agent::upgrade(Box::new(near), "server").await.unwrap();
    assert_eq!(seen, Some(source));
    let serving = tokio::spawn(agent::serve(tunnel));
    until_refused_with(&socket, &closed, "through the tunnel of a: Connection refused").await;

    // The answer comes after the end of the request, and is larger than the window of a stream.
    let kubelet = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (head, mut stream) = connect(&socket, &kubelet.local_addr().unwrap().to_string()).await.unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    tokio::spawn(async move {
        let mut client = kubelet.accept().await.unwrap().0;
        let mut request = Vec::new();
        client.read_to_end(&mut request).await.unwrap();
        client.write_all(&request.repeat(200_000)).await.unwrap();
    });
    stream.write_all(b"ping").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    assert!(answer == b"ping".repeat(200_000));

    serving.abort();
    until_refused_with(&socket, &closed, "the node a has no tunnel").await;
}

#[tokio::test]
async fn a_revoked_tunnel_takes_its_open_connections_along() {
    let listed = json!({"metadata": {"resourceVersion": "1"}, "items": [node("a", "127.0.0.1", "10.112.0.0/24", "")]});
    let server = TunnelServer::new(Client::new(Arc::new(OneList(listed)), "test"));
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("egress.sock");
    tokio::spawn(server.clone().serve(socket.clone(), CancellationToken::new()));
    let revoked = CancellationToken::new();
    let revocation = revoked.clone();
    let service = service_fn(move |request| {
        let response = server.accept_until("a", request, None, revocation.clone().cancelled_owned());
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let (near, far) = tokio::io::duplex(1 << 16);
    tokio::spawn(
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), service).with_upgrades(),
    );
    tokio::spawn(agent::serve(agent::upgrade(Box::new(near), "server").await.unwrap().0));
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = reserved.local_addr().unwrap().to_string();
    until_refused_with(&socket, &closed, "through the tunnel of a").await;

    let kubelet = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (_, mut stream) = connect(&socket, &kubelet.local_addr().unwrap().to_string()).await.unwrap();
    let _open = kubelet.accept().await.unwrap();
    revoked.cancel();
    let ended = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut Vec::new())).await.is_ok();
    assert!(ended, "the connection is still open");
    until_refused_with(&socket, &closed, "the node a has no tunnel").await;
}

#[tokio::test]
async fn an_isolated_server_needs_a_relay_or_a_tunnel() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let listed = json!({"metadata": {"resourceVersion": "1"}, "items": []});
    let policy = EgressPolicy::new(vec![("region.test:443".into(), address)], Vec::new());
    let server = TunnelServer::isolated(Client::new(Arc::new(OneList(listed)), "test"), policy);
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("egress.sock");
    tokio::spawn(server.clone().serve(socket.clone(), CancellationToken::new()));
    until_refused_with(&socket, &address.to_string(), "hosted cluster").await;
    assert!(connect(&socket, "region.test:443").await.unwrap().0.starts_with("HTTP/1.1 200"));

    let (near, far) = tokio::io::duplex(1 << 16);
    let service = service_fn(move |request| std::future::ready(Ok::<_, Infallible>(server.accept("a", request, None))));
    tokio::spawn(
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(far), service).with_upgrades(),
    );
    tokio::spawn(agent::serve(agent::upgrade(Box::new(near), "server").await.unwrap().0));
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    until_refused_with(&socket, &reserved.local_addr().unwrap().to_string(), "through the tunnel of a").await;
}

/// An API server with one list that never changes. It does not stream lists.
struct OneList(Value);

#[async_trait::async_trait]
impl Transport for OneList {
    async fn call(&self, request: http::Request<bytes::Bytes>) -> Result<http::Response<Body>, BoxError> {
        match request.uri().query().unwrap_or_default() {
            query if query.contains("sendInitialEvents") => Ok(http::Response::builder().status(422).body(full(""))?),
            query if query.contains("watch=") => std::future::pending().await,
            _ => Ok(http::Response::new(full(self.0.to_string()))),
        }
    }
}
