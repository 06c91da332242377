//! Resource Manager on a socket.

use kelson_common::tls::{Verifier, client_config};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;

use super::*;
use crate::arm::serve::Server;

/// A certificate and its key in PEM.
fn identity() -> (&'static str, &'static str) {
    let case = include_str!("../../../../shared/common/src/tls/openssl.txt").split("\n## ").nth(1).unwrap();
    case.split_once("# key.pem\n").unwrap()
}

/// A socket that holds little of an unread response.
fn small_socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_send_buffer_size(32 << 10).unwrap();
    socket.set_recv_buffer_size(32 << 10).unwrap();
    socket
}

/// Serves one client that announces `protocols`.
async fn connect(server: Server, protocols: &[&str]) -> TlsStream<TcpStream> {
    let socket = small_socket();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(server.run(socket.listen(1).unwrap()));

    let mut tls = client_config(Verifier::accept_any(), None).unwrap();
    tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let stream = small_socket().connect(address).await.unwrap();
    tokio_rustls::TlsConnector::from(Arc::new(tls)).connect("localhost".try_into().unwrap(), stream).await.unwrap()
}

#[tokio::test]
async fn a_connection_that_is_silent_after_the_handshake_ends() {
    let api = Api::start().await;

    for protocols in [&[][..], &["http/1.1"], &["h2"]] {
        let mut server = Server::new(api.region.clone(), identity()).unwrap();
        server.limits.header_timeout = Duration::from_millis(50);
        let mut client = connect(server, protocols).await;

        let ended = tokio::time::timeout(Duration::from_secs(20), client.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "{protocols:?}");
    }
}

#[tokio::test]
async fn an_unread_response_counts_until_it_is_given_up() {
    let api = Api::start().await;
    let path = format!("{GROUP}/providers/Example.Things/things/large");
    api.ok("PUT", &path, json!({"location": "eastus", "properties": {"text": "x".repeat(600_000)}})).await;

    let mut server = Server::new(api.region.clone(), identity()).unwrap();
    server.limits.send_timeout = Duration::from_millis(500);
    let budget = server.budget.clone();
    let mut client = connect(server, &[]).await;

    let head = format!("GET {} HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {}\r\n\r\n", api.id(&path), api.token);
    client.write_all(head.as_bytes()).await.unwrap();
    client.read_u8().await.unwrap();
    until("the end of the response", async || (budget.total() == 0).then_some(())).await;

    let mut received = Vec::new();
    assert!(client.read_to_end(&mut received).await.is_err() && received.len() < 600_000);
}
