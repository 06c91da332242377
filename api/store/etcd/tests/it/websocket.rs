//! The JSON gateway over WebSockets, as browsers use it.

use futures_util::{SinkExt, StreamExt};
use kelson_etcd::ServerOptions;
use kelson_wire::pb::etcdserverpb::PutRequest;
use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::harness::{Server, within};

/// Returns the response headers of a handshake and the connection.
async fn handshake(server: &Server, path: &str, more: &str) -> (String, TcpStream) {
    let mut stream = TcpStream::connect(&server.address).await.unwrap();
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: etcd\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{more}\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(within("a head", stream.read_u8()).await.unwrap());
    }
    (String::from_utf8(head).unwrap().to_lowercase(), stream)
}

const VERSION: &str = "Sec-WebSocket-Version: 13\r\n";

async fn open(server: &Server, path: &str) -> WebSocketStream<TcpStream> {
    let (head, stream) = handshake(server, path, VERSION).await;
    assert!(head.starts_with("http/1.1 101 "), "{head}");
    assert!(head.contains("sec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo="), "{head}");
    WebSocketStream::from_raw_socket(stream, Role::Client, None).await
}

async fn next(socket: &mut WebSocketStream<TcpStream>) -> Option<Value> {
    match within("a message", socket.next()).await?.unwrap() {
        Message::Text(text) => Some(serde_json::from_str(&text).unwrap()),
        Message::Close(_) => None,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_watch_works_over_a_websocket() {
    let server = Server::start(ServerOptions::default()).await;
    let mut kv = KvClient::connect(server.url()).await.unwrap();
    let mut socket = open(&server, "/v3/watch").await;
    socket.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await.unwrap();
    assert_eq!(next(&mut socket).await.unwrap()["result"]["created"], true);
    for revision in ["2", "3"] {
        kv.put(PutRequest { key: "a".into(), ..Default::default() }).await.unwrap();
        assert_eq!(next(&mut socket).await.unwrap()["result"]["events"][0]["kv"]["mod_revision"], revision);
    }
    // The stream accepts more requests.
    socket.send(Message::text(r#"{"cancel_request":{}}"#)).await.unwrap();
    assert_eq!(next(&mut socket).await.unwrap()["result"]["canceled"], true);
    socket.close(None).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn one_message_is_a_complete_unary_request() {
    let server = Server::start(ServerOptions::default()).await;
    let mut socket = open(&server, "/v3/kv/put").await;
    socket.send(Message::text(r#"{"key":"YQ=="}"#)).await.unwrap();
    assert_eq!(next(&mut socket).await.unwrap()["header"]["revision"], "2");
    assert_eq!(next(&mut socket).await, None, "and that is the end");
    let mut socket = open(&server, "/v3/nothing").await;
    socket.send(Message::text("{}")).await.unwrap();
    assert_eq!(next(&mut socket).await.unwrap()["code"], 5);
    server.stop().await;
}

#[tokio::test]
async fn invalid_handshakes_are_refused() {
    let server = Server::start(ServerOptions::default()).await;
    let (head, _) = handshake(&server, "/v3/watch", "").await;
    assert!(head.starts_with("http/1.1 400 ") && head.contains("sec-websocket-version: 13"), "{head}");
    let (head, _) = handshake(&server, "/health", VERSION).await;
    assert!(head.starts_with("http/1.1 200 "), "{head}");
    let (head, _) = handshake(&server, "/v3/watch", &format!("{VERSION}Sec-WebSocket-Protocol: Bearer, a.1\r\n")).await;
    assert!(head.contains("sec-websocket-protocol: bearer\r\n"), "{head}");
    server.stop().await;
}

/// The shutdown does not wait for an open WebSocket.
#[tokio::test]
async fn a_shutdown_ends_websockets() {
    let options = ServerOptions { shutdown_grace: std::time::Duration::from_secs(600), ..Default::default() };
    let server = Server::start(options).await;
    let mut socket = open(&server, "/v3/watch").await;
    socket.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await.unwrap();
    assert_eq!(next(&mut socket).await.unwrap()["result"]["created"], true);
    let idle = open(&server, "/v3/kv/put").await;
    server.stop().await;
    drop(idle);
}
