//! Probes of a member whose node is blocked, as it is by a disk that hangs.

use std::sync::Arc;
use std::time::Duration;

use kelson_etcd::ServerOptions;
use kelson_raft::Clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::harness::{Server, within};
use crate::poll;

/// Blocks the node's thread at its next check of the leases while it is locked.
#[derive(Debug, Default)]
struct BlockingClock(Mutex<()>);

impl Clock for BlockingClock {
    fn now_ms(&self) -> u64 {
        while self.0.try_lock().is_err() && std::thread::current().name() == Some("kelson-raft") {
            std::thread::park_timeout(Duration::from_millis(5));
        }
        0
    }
}

async fn is_ok(server: &Server, request: &str) -> bool {
    let mut stream = TcpStream::connect(&server.address).await.unwrap();
    let request = format!("{request} HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    within("a response", stream.read_exact(&mut status)).await.unwrap();
    assert!(status.ends_with(b"200") || status.ends_with(b"503"), "{}", String::from_utf8_lossy(&status));
    status.ends_with(b"200")
}

#[tokio::test]
async fn a_blocked_member_is_live_but_not_ready() {
    let clock = Arc::new(BlockingClock::default());
    let server = Server::start_with(ServerOptions::default(), |config| {
        config.clock = clock.clone();
        config.request_timeout = Duration::from_millis(200);
    })
    .await;

    let blocked = clock.0.lock().await;
    poll::until("it is not ready", async || (!is_ok(&server, "GET /readyz").await).then_some(())).await;
    for request in ["GET /health", "GET /readyz/linearizable_read", "POST /v3/maintenance/alarm"] {
        assert!(!is_ok(&server, request).await, "{request}");
    }
    for request in ["GET /livez", "GET /health?serializable=true", "GET /readyz?exclude=linearizable_read"] {
        assert!(is_ok(&server, request).await, "{request}");
    }

    drop(blocked);
    poll::until("it is ready again", async || is_ok(&server, "GET /readyz").await.then_some(())).await;
    server.stop().await;
}
