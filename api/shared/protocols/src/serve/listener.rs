//! Accepts a bounded number of connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

/// Pause after a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Silence after which the system probes the peer, as in kube-apiserver. It ends the watches, exec streams and tunnels
/// of machines that have vanished.
const KEEPALIVE: Duration = Duration::from_secs(180);

/// A listening socket. Connections beyond its bound wait in the backlog.
pub struct Listener {
    socket: TcpListener,
    places: Arc<Semaphore>,
}

/// A new connection.
#[non_exhaustive]
pub struct Accepted {
    pub stream: TcpStream,
    pub peer: SocketAddr,
    /// The connection counts until this is dropped.
    pub place: OwnedSemaphorePermit,
}

impl Listener {
    pub fn new(socket: TcpListener, max_connections: usize) -> Listener {
        let places = Semaphore::new(max_connections.clamp(1, Semaphore::MAX_PERMITS));
        Listener { socket, places: Arc::new(places) }
    }

    /// Waits for a free place and a connection. Cancelling it loses none.
    pub async fn accept(&self) -> Accepted {
        let place = self.places.clone().acquire_owned().await.expect("the semaphore is never closed");

        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => {
                    configure(&stream);
                    return Accepted { stream, peer, place };
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    /// Handles each connection in a task of its own. It never returns; dropping it ends all connections.
    pub async fn serve<F>(self, mut handle: impl FnMut(TcpStream, SocketAddr) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut connections = JoinSet::new();

        loop {
            let Accepted { stream, peer, place } = tokio::select! {
                accepted = self.accept() => accepted,
                Some(_) = connections.join_next() => continue,
            };

            let connection = handle(stream, peer);
            connections.spawn(async move {
                let _place = place;
                connection.await;
            });
        }
    }
}

/// Sends small messages at once, and probes a silent peer. A failure means that the connection is closed.
pub(super) fn configure(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let _ = SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE));
}
