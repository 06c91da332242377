//! The options `host-whitelist`, `cors` and `max-learners` of etcd.

use kelson_etcd::ServerOptions;
use kelson_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use kelson_wire::pb::etcdserverpb::{MemberAddRequest, RangeRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::harness::{Server, within};

fn channel(server: &Server) -> Channel {
    Endpoint::from_shared(server.url()).unwrap().connect_lazy()
}

/// Returns the response to `GET /version` with these headers.
async fn get(server: &Server, headers: &str) -> String {
    let mut stream = TcpStream::connect(&server.address).await.unwrap();
    let request = format!("GET /version HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    within("a response", stream.read_to_string(&mut response)).await.unwrap();
    response
}

#[tokio::test]
async fn http_requests_for_other_hosts_are_refused() {
    let options = ServerOptions { allowed_hosts: vec!["etcd.example".into()], ..ServerOptions::default() };
    let server = Server::start(options).await;
    assert!(get(&server, "Host: etcd.example:2379").await.starts_with("HTTP/1.1 200 "));
    let refused = get(&server, "Host: other.example:2379").await;
    assert!(refused.starts_with("HTTP/1.1 421 ") && refused.contains("--host-whitelist"), "{refused}");
    KvClient::new(channel(&server)).range(RangeRequest { key: "a".into(), ..Default::default() }).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn only_allowed_origins_get_cors_headers() {
    let allowed = "access-control-allow-origin: ";
    let server = Server::start(ServerOptions::default()).await;
    assert!(get(&server, "Host: a").await.contains(&format!("{allowed}*\r\n")));
    server.stop().await;

    let origin = "https://console.example";
    let options = ServerOptions { allowed_origins: vec![origin.into()], ..ServerOptions::default() };
    let server = Server::start(options).await;
    let response = get(&server, &format!("Host: a\r\nOrigin: {origin}")).await;
    assert!(response.contains(&format!("{allowed}{origin}\r\n")), "{response}");
    assert!(!get(&server, "Host: a\r\nOrigin: https://other.example").await.contains(allowed));
    assert!(!get(&server, "Host: a").await.contains(allowed));
    server.stop().await;
}

#[tokio::test]
async fn learners_above_the_limit_are_refused() {
    let server = Server::start(ServerOptions { max_learners: Some(0), ..ServerOptions::default() }).await;
    let request = MemberAddRequest { peer_ur_ls: vec!["http://127.0.0.1:1".into()], is_learner: true };
    let refused = ClusterClient::new(channel(&server)).member_add(request).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "etcdserver: too many learner members in cluster");
    assert_eq!((refused.code(), refused.message()), expected);
    server.stop().await;
}
