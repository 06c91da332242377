//! Bodies that arrive slowly or never.

use futures_util::future::select_all;
use kelson_common::tls::{Verifier, client_config};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::pki::Authority;

/// Largest body of these tests, in bytes.
const MAX_BODY: usize = 50_000;

/// Serves a gateway whose tokens are `ada` and `bob`. It starts on a complete cluster, so it sends no requests itself.
async fn serve(request_timeout: Duration) -> SocketAddr {
    let mut config = Config { max_body: MAX_BODY, request_timeout, ..Config::without_controllers() };
    config.authentication.static_tokens = "ada,ada,1,system:masters\nbob,bob,2,system:masters\n".into();
    let gateway = Gateway::start(Arc::new(Cluster::new().await.store), config).await.unwrap();
    let authority = Authority::ephemeral().unwrap();
    let tls = authority.server_tls(&authority.server(&[], "10.96.0.1".parse().unwrap()).unwrap()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(gateway.serve(listener, tls, CancellationToken::new()));
    address
}

/// An HTTP/1.1 connection.
struct Connection(BufReader<tokio_rustls::client::TlsStream<TcpStream>>);

impl Connection {
    /// Announces a body of `length` bytes and sends `start`. An empty token is none.
    async fn post(address: SocketAddr, token: &str, length: usize, start: &str) -> Connection {
        let connector =
            tokio_rustls::TlsConnector::from(Arc::new(client_config(Verifier::accept_any(), None).unwrap()));
        let stream = TcpStream::connect(address).await.unwrap();
        let stream = connector.connect("localhost".try_into().unwrap(), stream).await.unwrap();
        let mut connection = Connection(BufReader::new(stream));
        let head = format!("POST {MAPS} HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {token}\r\n");
        connection.send(&format!("{head}content-length: {length}\r\n\r\n{start}")).await;
        connection
    }

    async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// The code of the next response.
    async fn code(&mut self) -> u16 {
        loop {
            let mut line = String::new();
            let read = tokio::time::timeout(DEADLINE, self.0.read_line(&mut line)).await.expect("a response in time");
            assert_ne!(read.unwrap(), 0, "the connection is closed");
            if let Some((_, status)) = line.split_once("HTTP/1.1 ") {
                return status[..3].parse().unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_refusal_does_not_wait_for_the_body() {
    let address = serve(Duration::from_secs(60)).await;
    let mut anonymous = Connection::post(address, "", 2, "{").await;
    assert_eq!(anonymous.code().await, 403);
    anonymous.send("}GET /version HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert_eq!(anonymous.code().await, 200, "the connection stays usable");
    assert_eq!(Connection::post(address, "wrong", 2, "{").await.code().await, 401);
    assert_eq!(Connection::post(address, "ada", MAX_BODY + 1, "{").await.code().await, 413);
}

#[tokio::test]
async fn a_body_has_a_time_limit() {
    let address = serve(Duration::from_millis(200)).await;
    assert_eq!(Connection::post(address, "ada", 2, "{").await.code().await, 504);
}

#[tokio::test]
async fn unfinished_bodies_of_one_user_are_bounded_and_leave_room_for_others() {
    let address = serve(Duration::from_secs(60)).await;
    let nearly_all = " ".repeat(MAX_BODY - 1);
    let mut stalled = Vec::new();
    for _ in 0..34 {
        stalled.push(Connection::post(address, "ada", MAX_BODY, &nearly_all).await);
    }
    assert_eq!(select_all(stalled.iter_mut().map(|connection| Box::pin(connection.code()))).await.0, 429);
    let create = async |user: &str| {
        let body = config_map(user).to_string() + &" ".repeat(MAX_BODY / 2);
        Connection::post(address, user, body.len(), &body).await.code().await
    };
    assert_eq!(create("bob").await, 201);
    drop(stalled);
    poll::until(async || create("ada").await == 201).await;
}
